package catalogue_test

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"path"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"unicode"

	"github.com/conclave-secrets/conclave/catalogue"
	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/rights"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/engine/openapi"
	"github.com/conclave-secrets/conclave/internal/testkit/testexamples"
)

// This file generates the reference of the HTTP API from each route and its OpenAPI description.

const apiFolder = "../docs/reference/api"

// systemTopics divide the system mount into pages, by the first segment of a path.
var systemTopics = []struct{ page, title, segments string }{
	{"sys-mounts", "mounts and tools", "auth internal mounts namespaces plugins remount tools version-history"},
	{"sys-policies", "policies, quotas and approvals", "capabilities capabilities-accessor capabilities-self control-group controls policies policy quotas"},
	{"sys-leases", "leases and response wrapping", "leases renew revoke revoke-force revoke-prefix wrapping"},
	{"sys-projects", "projects and environments", "change-requests environments projects references revert-fields variables"},
	{"sys-users", "users, MFA and third parties", "device-login identity invitations locked-users mfa partners"},
	{"sys-sync", "connections and sync", "connections syncs"},
	{"sys-audit", "audit log, alerts and incidents", "alerts audit audit-hash incidents match"},
	{"sys-insight", "insight and compliance", "access-review insight rules security-profile"},
	{"sys-cluster", "keys, backups and members", "adopt config generate-root generate-root-token key-status members peer-unseal rekey rewrap rotate storage"},
}

// An apiPage is a generated page.
type apiPage struct {
	name, title, summary string
	text                 strings.Builder
	contents             [][]string
	tables               map[string]string // a link to the endpoint that has each table first
}

// apiPages are the pages in the order of their index.
type apiPages []*apiPage

func (all *apiPages) page(name, title, summary string) *apiPage {
	if i := slices.IndexFunc(*all, func(p *apiPage) bool { return p.name == name }); i >= 0 {
		return (*all)[i]
	}
	*all = append(*all, &apiPage{name: name, title: title, summary: summary, tables: map[string]string{}})
	return (*all)[len(*all)-1]
}

// An endpoint is a route at the default path of its mount.
type endpoint struct {
	engine.Route
	mount  string
	routes *engine.Routes
	page   *apiPage
}

// endpoints returns all endpoints, and adds their pages.
func endpoints(t *testing.T, pages *apiPages) (all []endpoint) {
	for _, e := range catalogue.Entries(catalogue.Limits{}) {
		routes, err := e.Backend.Routes(e.Options)
		if err != nil {
			t.Fatal(err)
		}
		compiled, mount := engine.CompileRoutes(routes), e.Path
		name, title := strings.ReplaceAll(strings.TrimSuffix(mount, "/"), "/", "-"), "HTTP: "+mount
		if version := e.Options["version"]; version != "" {
			name, title, mount = "kv"+version, "HTTP: kv, version "+version, testexamples.Mount(mount)
		}
		routes = slices.Clone(compiled.All())
		slices.SortStableFunc(routes, func(a, b engine.Route) int {
			return cmp.Or(strings.Compare(a.Path, b.Path), cmp.Compare(a.Verb, b.Verb))
		})
		for _, r := range routes {
			if r.Stray {
				continue
			}
			one := endpoint{Route: r, mount: mount, routes: compiled}
			if mount != "sys/" {
				one.page = pages.page(name, title, e.Backend.Summary())
			}
			first, _, _ := strings.Cut(r.Path, "/")
			for _, topic := range systemTopics {
				if mount == "sys/" {
					page := pages.page(topic.page, "HTTP: sys/, "+topic.title, topic.title)
					if slices.Contains(strings.Fields(topic.segments), first) {
						one.page = page
					}
				}
			}
			if one.page == nil {
				t.Fatalf("add %q to systemTopics", first)
			}
			all = append(all, one)
		}
	}
	return all
}

// path returns the endpoint's path, with each variable as spell writes it.
func (e endpoint) path(spell func(name string) string) string {
	return testexamples.Path(e.mount, e.Route, spell)
}

func (e endpoint) heading() string { return testexamples.Heading(e.mount, e.Route) }

func anchorOf(heading string) string {
	return strings.Map(func(r rune) rune {
		switch {
		case r == ' ':
			return '-'
		case r == '-', r == '_', unicode.IsLetter(r), unicode.IsDigit(r):
			return unicode.ToLower(r)
		}
		return -1
	}, heading)
}

// permission says what a policy must grant.
func (e endpoint) permission() string {
	switch {
	case e.Open:
		return "none; it needs no token"
	case e.Filtered:
		return "any in this mount. The response has only what the token's other permissions allow"
	}
	text := "`" + rights.CapabilityOf(e.Verb).String() + "`"
	if e.TellsCreation() {
		text = "`create` (if it does not exist yet) or " + text
	}
	if e.Sudo {
		text += ", and `sudo`,"
	}
	text += " on `" + e.path(strings.ToUpper) + "`"
	if strings.HasSuffix(e.Path, "*}") {
		text += ", or on `" + path.Dir(e.path(strings.ToUpper)) + "` if the request's path ends there"
	}
	switch {
	case e.Anonymous:
		text += ". Without a token, it returns less"
	case e.ByDefault:
		text += ", which the policy `default` grants"
	}
	return text
}

// failures lists the status codes that the request itself can cause.
func (e endpoint) failures() string {
	var all []string
	if len(e.Parameters()) > 0 || e.TakesBody() {
		all = append(all, "400 for invalid input")
	}
	if !e.Open {
		all = append(all, "403 without that permission")
	}
	if e.Verb.Lists() {
		all = append(all, "404 if there is nothing to list")
	} else if e.Verb == engine.VerbRead && strings.Contains(e.Path, "{") {
		all = append(all, "404 if it does not exist")
	}
	if e.Writes {
		all = append(all, "409 if the outcome is unknown")
	}
	return strings.Join(append(all, "[those of every endpoint](../api.md#errors)"), "; ")
}

func markdown(text string) string {
	return strings.NewReplacer("|", `\|`, "<", `\<`, "*", `\*`, "[", `\[`, "\n", " ").Replace(text)
}

func sentence(text string) string {
	return markdown(strings.ToUpper(text[:1]) + strings.TrimSuffix(text[1:], ".") + ".")
}

func markdownTable(head string, rows [][]string) string {
	text := "| " + head + " |\n" + strings.Repeat("|---", len(rows[0])) + "|\n"
	for _, row := range rows {
		text += "| " + strings.Join(row, " | ") + " |\n"
	}
	return text
}

// fields writes a table of fields, or a link to an equal one above.
func (p *apiPage) fields(label, heading string, rows [][]string) {
	if len(rows) == 0 {
		return
	}
	text := markdownTable(label+" | type | description", rows)
	if first := p.tables[text]; first != "" && len(rows) > 4 {
		fmt.Fprintf(&p.text, "\nIts %ss are those of %s.\n", label, first)
		return
	}
	p.tables[text] = fmt.Sprintf("[%s](#%s)", heading, anchorOf(heading))
	p.text.WriteString("\n" + text)
}

// schemaRows flattens schemas into rows.
type schemaRows struct{ named map[string]*openapi.Schema }

func (s schemaRows) resolve(v *openapi.Schema) *openapi.Schema {
	switch {
	case v.Ref != "":
		return s.resolve(s.named[v.Ref[strings.LastIndexByte(v.Ref, '/')+1:]])
	case len(v.AllOf) == 1:
		return s.resolve(v.AllOf[0])
	}
	return v
}

func (s schemaRows) typeOf(v *openapi.Schema) string {
	switch v = s.resolve(v); {
	case v.Items != nil:
		return "list of " + s.typeOf(v.Items)
	case v.AdditionalProperties != nil && v.Properties == nil && s.typeOf(v.AdditionalProperties) != "any":
		return "map of " + s.typeOf(v.AdditionalProperties)
	}
	return cmp.Or(map[string]string{"duration": "duration", "byte": "base64", "date-time": "time"}[v.Format], v.Type, "any")
}

// of returns a field's row, and those of the fields inside it.
func (s schemaRows) of(name string, v *openapi.Schema, doc string, depth int) (rows [][]string) {
	if name != "" {
		doc = strings.TrimSuffix(strings.TrimSuffix(doc, "seconds, or a duration such as 90s, 1h30m or 2d"), "; ") // the type says that
		rows, name = [][]string{{"`" + name + "`", s.typeOf(v), markdown(doc)}}, name+"."
	}
	for v = s.resolve(v); v.Items != nil || v.AdditionalProperties != nil && v.Properties == nil; v = s.resolve(cmp.Or(v.Items, v.AdditionalProperties)) {
		if v.Items == nil {
			name += "KEY."
		}
	}
	for _, field := range v.Order {
		if depth > 0 {
			rows = append(rows, s.of(name+field, v.Properties[field], v.Properties[field].Description, depth-1)...)
		}
	}
	return rows
}

var describer = openapi.Describer{Apart: []reflect.Type{reflect.TypeFor[core.Auth](), reflect.TypeFor[core.Reply]()}}

// describe returns the endpoint's part of an OpenAPI document.
func (e endpoint) describe() (*openapi.PathItem, *openapi.Operation, schemaRows) {
	document := describer.Document([]openapi.Mount{{Path: e.mount, Routes: engine.CompileRoutes([]engine.Route{e.Route})}}, false)
	item := document.Paths[slices.MaxFunc(slices.Collect(maps.Keys(document.Paths)), func(a, b string) int { return len(a) - len(b) })]
	return item, cmp.Or(item.Get, item.Post, item.Patch, item.Delete), schemaRows{document.Components.Schemas}
}

func (e endpoint) write(t *testing.T, example testexamples.Example, shared sharedFields) {
	item, op, s := e.describe()
	p := e.page
	p.contents = append(p.contents, []string{fmt.Sprintf("[%s](#%s)", e.heading(), anchorOf(e.heading())), sentence(op.Summary)})
	fmt.Fprintf(&p.text, "\n## %s\n\n%s\n\n- Permission: %s.\n- Errors: %s.\n", e.heading(), strings.TrimSpace(sentence(op.Summary)+" "+markdown(op.Description)),
		e.permission(), e.failures())
	p.text.WriteString(e.example(t, example))
	var variables [][]string
	for _, v := range item.Parameters {
		if v.Description == "" || strings.HasPrefix(v.Description, ";") {
			t.Errorf("%s: the path variable %s has no description: add the tag doc", e.heading(), v.Name)
		}
		if strings.Contains(e.Path, "{"+v.Name+"*}") {
			v.Description += "; optional"
		}
		variables = append(variables, []string{"`:" + v.Name + "`", "string", markdown(v.Description)})
	}
	p.fields("path variable", e.heading(), variables)
	label := "query parameter"
	if op.RequestBody != nil {
		label = "request field"
	}
	p.fields(label, e.heading(), shared.link(e.marked(t, e.requestRows(), example)))
	switch ok := op.Responses["200"]; {
	case e.AnswersRaw():
		fmt.Fprintf(&p.text, "\nThe response is `%s`, without the JSON envelope.\n", strings.Join(e.ContentTypes, "` or `"))
	case len(ok.Content["application/json"].Schema.AllOf) == 2:
		p.fields("response field", e.heading(), e.explained(s.of("", ok.Content["application/json"].Schema.AllOf[1].Properties["data"], "", 3)))
	case e.Response() == reflect.TypeFor[core.Auth]() || strings.HasPrefix(e.mount, "auth/") && e.Open:
		p.text.WriteString("\nThe response has a token in [`auth`](../api.md#responses).\n")
	}
}

// requestDepth is more than the nesting of any request, so that all its fields are listed.
const requestDepth = 8

// requestRows returns the query parameters, or the fields of the body.
func (e endpoint) requestRows() (rows [][]string) {
	_, op, s := e.describe()
	for _, v := range op.Parameters {
		if v.Name != "list" {
			rows = append(rows, s.of(v.Name, v.Schema, v.Description, 0)...)
		}
	}
	if op.RequestBody != nil {
		for _, content := range op.RequestBody.Content {
			rows = append(rows, s.of("", content.Schema, "", requestDepth)...)
		}
	}
	return rows
}

// marked checks that each request field has a description, and marks those that are required.
func (e endpoint) marked(t *testing.T, rows [][]string, example testexamples.Example) [][]string {
	for _, row := range rows {
		if row[2] == "" {
			t.Errorf("%s: the request field %s has no description: add the tag doc", e.heading(), row[0])
		}
		if when := example.Required[strings.Trim(row[0], "`")]; when != "" {
			row[2] = "**" + when + "**: " + row[2]
		}
	}
	// AppRole's routes for one setting accept all fields of a role, and ignore the others.
	if e.mount == "auth/approle/" && strings.HasPrefix(e.Path, "role/{role_name}/") && rowIndex(rows, "bind_secret_id") >= 0 {
		alternatives := fmt.Sprint(example.Required)
		return slices.DeleteFunc(rows, func(row []string) bool {
			return !strings.HasPrefix(row[2], "**") && !strings.Contains(alternatives, row[0])
		})
	}
	return rows
}

// explained gives each response field without a description that of the request field which sets it.
func (e endpoint) explained(rows [][]string) [][]string {
	for _, r := range e.routes.All() {
		if r.Path != e.Path || r.Verb != engine.VerbWrite || e.Verb != engine.VerbRead {
			continue
		}
		for _, p := range r.Parameters() {
			if i := slices.IndexFunc(rows, func(row []string) bool { return row[0] == "`"+p.Name+"`" && row[2] == "" }); i >= 0 {
				rows[i][2] = markdown(p.Doc)
			}
		}
	}
	return rows
}

// The API reference is what the routes and the .proto files say.
func TestAPIPages(t *testing.T) {
	var pages apiPages
	all := endpoints(t, &pages)
	examples := testexamples.Read(t, "../"+testexamples.File)
	shared := newSharedFields(t, all)
	for _, e := range all {
		example, found := examples[e.heading()]
		if !found {
			t.Errorf("%s has no example: add a request to a script in core/internal/apiexamples/testdata, and run 'make generate'", e.heading())
		}
		e.write(t, example, shared)
	}
	writeServices(t, &pages, all)

	const note = "Generated by `make generate`. [Using the API](../api.md) explains tokens, responses and errors.\n"
	files, index := map[string]string{}, [][]string{}
	for _, p := range pages {
		files[p.name+".md"] = fmt.Sprintf("# %s\n\n%s\n\n%s\n%s%s", p.title, sentence(p.summary), note, markdownTable("request | purpose", p.contents), &p.text)
		index = append(index, []string{fmt.Sprintf("[%s](%s.md)", p.title, p.name), sentence(p.summary)})
	}
	const nodePage = "node.md" // a test of package server writes it
	index = append(index, []string{"[HTTP: a node's own endpoints](" + nodePage + ")", "Initialisation, unsealing, health and snapshots."})
	files[sharedPage] = "# Shared fields\n\n" + note + shared.text()
	index = append(index, []string{"[Shared fields](" + sharedPage + ")", "Request fields that many endpoints have."})
	files["README.md"] = "# API reference\n\n" + note + "\nPaths begin with the default path of their mount. If yours is mounted elsewhere, use that path.\n\n" +
		markdownTable("page | contents", index)
	existing, _ := filepath.Glob(apiFolder + "/*.md") // the pattern is valid
	for _, path := range existing {
		if name := filepath.Base(path); files[name] == "" && name != nodePage {
			t.Errorf("%s is no longer generated: delete it", path)
		}
	}
	for name, want := range files {
		path := filepath.Join(apiFolder, name)
		if *update {
			if err := os.WriteFile(path, []byte(want), 0o644); err != nil {
				t.Fatal(err)
			}
		}
		if got, err := os.ReadFile(path); err != nil || string(got) != want {
			t.Errorf("%s is out of date: run 'make generate' (%v)", path, err)
		}
	}
}
