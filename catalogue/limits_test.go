package catalogue_test

import (
	"errors"
	"fmt"
	"maps"
	"net/url"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/catalogue"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/format/fieldlimit"
)

// eachRoute calls visit for each JSON route of the catalogue.
func eachRoute(t *testing.T, visit func(catalogue.Entry, engine.Route)) {
	for _, e := range catalogue.Entries(catalogue.Limits{}) {
		routes, err := e.Backend.Routes(e.Options)
		if err != nil {
			t.Fatal(err)
		}
		for _, r := range engine.CompileRoutes(routes).All() {
			visit(e, r)
		}
	}
}

// Every field of every route rejects a value above its limit, and the error names the field and the limit, but not the value.
func TestEveryFieldHasALimit(t *testing.T) {
	filler, fields := strings.Repeat("z", 32<<20+1), 0
	quoted := []byte(`"` + filler + `"`)
	eachRoute(t, func(e catalogue.Entry, r engine.Route) {
		for _, p := range r.Parameters() {
			if p.InPath {
				continue
			}
			fields++
			limit := fieldlimit.Bytes(p.MaxBytes)
			forms := map[string]engine.Input{"body": {Body: engine.Object{p.Name: quoted}}}
			if limit <= fieldlimit.Text {
				forms["query"] = engine.Input{Query: url.Values{p.Name: {filler[:limit+1]}}}
			}
			for form, in := range forms {
				_, err := (&engine.Match{Route: &r}).Bind(in)
				if !errors.As(err, new(*engine.InvalidError)) || err.Error() != limit.Exceeded(p.Name) {
					t.Errorf("%s %s%s, %s in the %s: got %.200v, want the limit of %v", r.Verb, e.Path, r.Path, p.Name, form, err, limit)
				}
			}
		}
	})
	if fields < 1000 {
		t.Errorf("only %d fields were found", fields)
	}
}

// A route whose fields the user names has no limits by field, so it must limit the whole body itself.
func TestRoutesWithoutDeclaredFieldsAreReviewed(t *testing.T) {
	limitedBy := map[string]string{
		"old/{path...}":             "limits.max_value_bytes",
		"cubbyhole/{path...}":       "limits.max_value_bytes",
		"secret/metadata/{path...}": "the limits of metadata",
		"sys/wrapping/wrap":         "the size of a record, and limits.max_wrapped_bytes",
	}
	eachRoute(t, func(e catalogue.Entry, r engine.Route) {
		if r.TakesBody() && limitedBy[e.Path+r.Path] == "" {
			t.Errorf("%s %s%s takes any body: limit its size, and list it here", r.Verb, e.Path, r.Path)
		}
	})
}

// The manual states the default limits, and every field that has another.
func TestTheManualStatesTheLimitsOfFields(t *testing.T) {
	declared := map[string]map[int][]string{} // by mount type and limit
	eachRoute(t, func(e catalogue.Entry, r engine.Route) {
		mount := e.Backend.Type()
		if e.IsLogin() {
			mount = "auth/" + mount
		}
		for _, p := range r.Parameters() {
			if p.InPath || p.MaxBytes == int(fieldlimit.Default(p.Type)) {
				continue
			}
			if declared[mount] == nil {
				declared[mount] = map[int][]string{}
			}
			declared[mount][p.MaxBytes] = append(declared[mount][p.MaxBytes], p.Name)
		}
	})
	table := "<!-- fields -->\n| mount type | fields | limit |\n|---|---|---|\n"
	for _, mount := range slices.Sorted(maps.Keys(declared)) {
		for _, limit := range slices.Sorted(maps.Keys(declared[mount])) {
			names := slices.Compact(slices.Sorted(slices.Values(declared[mount][limit])))
			table += fmt.Sprintf("| `%s` | `%s` | %v |\n", mount, strings.Join(names, "`, `"), fieldlimit.Bytes(limit))
		}
	}
	const page = "../docs/reference/limits.md"
	have, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	want := regexp.MustCompile(`(?s)<!-- fields -->.*<!-- /fields -->`).ReplaceAllLiteralString(string(have), table+"\n<!-- /fields -->")
	if *update {
		if err := os.WriteFile(page, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	} else if want != string(have) {
		t.Errorf("%s is out of date: run 'make generate'", page)
	}
	for _, row := range []string{table, fmt.Sprintf("single value | %v |", fieldlimit.Text), fmt.Sprintf("everything in it | %v |", fieldlimit.List)} {
		if !strings.Contains(want, row) {
			t.Errorf("%s lacks %q", page, row)
		}
	}
}
