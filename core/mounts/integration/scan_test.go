package integration_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/engine"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

const scan = engine.VerbScan

// A scan enters a directory only if the caller may scan that one too, through any API. Permission to list is not permission to
// scan.
func TestAttackScans(t *testing.T) {
	t.Parallel()
	o := coretest.New(t)
	for _, path := range []string{"top", "app/db", "app/in/x", "team/x", "team/deep/y"} {
		o.Must(o.Root, write, "secret/data/"+path, `{"data": {"k": "v"}}`)
	}
	const all = `path "secret/metadata/*" { capabilities = ["scan"] } `
	for rules, want := range map[string]string{
		all: "app/db app/in/x team/deep/y team/x top",
		`path "secret/metadata" { capabilities = ["scan"] }`:                       "top, and more",
		`path "secret/*" { capabilities = ["list", "read", "sudo"] }`:              "refused",
		`path "secret/metadata/app/*" { capabilities = ["scan"] }`:                 "refused",
		all + `path "secret/metadata/" { capabilities = ["deny"] }`:                "refused",
		all + `path "secret/metadata/team/" { capabilities = ["deny"] }`:           "app/db app/in/x top, and more",
		all + `path "secret/metadata/team/*" { capabilities = ["deny"] }`:          "app/db app/in/x top, and more",
		all + `path "secret/metadata/team/deep" { capabilities = ["deny"] }`:       "app/db app/in/x team/x top, and more",
		all + `path "secret/metadata/+/deep/" { capabilities = ["read", "list"] }`: "app/db app/in/x team/x top, and more",
		// as a listing
		all + `path "secret/metadata/team/x" { capabilities = ["deny"] }`:                                    "app/db app/in/x team/deep/y team/x top",
		all + "path \"secret/metadata/team/*\" {\n capabilities = [\"scan\"]\n required_reason = true\n}":    "app/db app/in/x top, and more",
		all + "path \"secret/metadata/team/*\" {\n capabilities = [\"scan\"]\n max_wrapping_ttl = \"1m\"\n}": "app/db app/in/x top, and more",
	} {
		c := o.CallerWith("p", rules)
		got := "refused"
		if r, err := o.Send(c, scan, "secret/metadata", ""); err == nil {
			got = found(strings.Fields(strings.Trim(fmt.Sprint(coretest.Data(t, r)["keys"]), "[]")), len(r.Warnings) > 0)
		}
		if got != want {
			t.Errorf("%s\na scan shows %s; want %s", rules, got, want)
		}
		got = "refused"
		if r, err := core.Send[*conclavev1.ScanSecretsResponse](t.Context(), o.Pipeline, c, &conclavev1.ScanSecretsRequest{}); err == nil {
			got = found(r.Names, r.Withheld)
		}
		if got != want {
			t.Errorf("%s\na typed scan shows %s; want %s", rules, got, want)
		}
	}
}

func found(names []string, withheld bool) string {
	text := strings.Join(names, " ")
	if withheld {
		text += ", and more"
	}
	return text
}

// A scan must satisfy the rules of each directory that it enters: here, response wrapping.
func TestScanMeetsTheRulesOfEachDirectory(t *testing.T) {
	t.Parallel()
	o := coretest.New(t)
	o.Must(o.Root, write, "secret/data/team/x", `{"data": {"k": "v"}}`)
	c := o.CallerWith("p", "path \"secret/metadata/*\" { capabilities = [\"scan\"] }\npath \"secret/metadata/team/*\" {\n capabilities "+
		"= [\"scan\"]\n max_wrapping_ttl = \"1m\"\n}")
	r, err := o.Pipeline.Serve(t.Context(), c, core.Request{Verb: scan, Path: "secret/metadata", WrapTTL: time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	opened := o.Must(core.Caller{Token: r.Wrap.Token}, write, "sys/wrapping/unwrap", "")
	if keys := fmt.Sprint(coretest.Data(t, opened)["keys"]); keys != "[team/x]" || len(opened.Warnings) > 0 {
		t.Errorf("a wrapped scan shows %s, and says %q", keys, opened.Warnings)
	}
}
