package integration_test

import (
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"net/url"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/conclave-secrets/conclave/catalogue"
	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/engine/enginetest"
	"github.com/conclave-secrets/conclave/engine/openapi"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// openAPISpec fetches the OpenAPI document that a caller sees.
func openAPISpec(o *coretest.Harness, c core.Caller, query string) map[string]any {
	o.T.Helper()
	values, err := url.ParseQuery(query)
	if err != nil {
		o.T.Fatal(err)
	}
	r, err := o.Pipeline.Serve(o.T.Context(), c, core.Request{Verb: engine.VerbRead, Path: "sys/internal/specs/openapi", Input: engine.Input{Query: values}})
	if err != nil {
		o.T.Fatal(err)
	}
	return asJSON(o.T, r.Data)
}

func asJSON(t *testing.T, v any) map[string]any {
	t.Helper()
	raw, err := json.Marshal(v)
	if err != nil {
		t.Fatal(err)
	}
	var out map[string]any
	if err := json.Unmarshal(raw, &out); err != nil {
		t.Fatal(err)
	}
	return out
}

// The document is valid OpenAPI 3.0, and has every route of every mount.
func TestOpenAPI(t *testing.T) {
	t.Parallel()
	o := coretest.New(t)
	o.Must(o.Root, engine.VerbWrite, "sys/mounts/old", `{"type":"kv"}`)
	o.Must(o.Root, engine.VerbWrite, "sys/mounts/second", `{"type":"kv","options":{"version":"2"}}`)
	for _, query := range []string{"", "generic_mount_paths=true"} {
		doc := openAPISpec(o, o.Root, query)
		for _, wrong := range enginetest.CheckOpenAPI(doc) {
			t.Errorf("%q: %s", query, wrong)
		}
		paths := doc["paths"].(map[string]any)
		for _, want := range map[string][]string{
			"": {"get /secret/data/{path}", "post /secret/data/{path}", "patch /second/data/{path}", "get /secret/metadata/{path}/", "get /secret/metadata/",
				"get /old/{path}", "delete /sys/mounts/{path}", "post /sys/mounts/{path}/tune", "post /auth/token/create",
				"post /sys/wrapping/unwrap", "get /cubbyhole/{path}"},
			"generic_mount_paths=true": {"get /{kv_mount_path}/data/{path}", "get /{kv_mount_path}/{path}", "post /auth/token/create", "get /sys/mounts"},
		}[query] {
			method, path, _ := strings.Cut(want, " ")
			item, _ := paths[path].(map[string]any)
			if item[method] == nil {
				t.Errorf("%q: the document lacks %s", query, want)
			}
		}
	}
	paths := openAPISpec(o, o.Root, "")["paths"].(map[string]any)
	if item := paths["/sys/wrapping/unwrap"].(map[string]any); item["x-vault-unauthenticated"] != true {
		t.Errorf("unwrap: %v", item)
	}
	if item := paths["/sys/remount"].(map[string]any); item["x-vault-sudo"] != true {
		t.Errorf("remount: %v", item)
	}
	if item := paths["/secret/data/{path}"].(map[string]any); item["x-vault-createSupported"] != true {
		t.Errorf("data: %v", item)
	}
	if paths["/secret/{path}"] != nil {
		t.Error("the document describes what only tells that a path is wrong")
	}
}

// A caller sees the mounts that it may use, and no other.
func TestOpenAPIShowsWhatMayBeUsed(t *testing.T) {
	t.Parallel()
	o := coretest.New(t)
	o.Must(o.Root, engine.VerbWrite, "sys/mounts/hidden", `{"type":"kv"}`)
	o.Must(o.Root, engine.VerbWrite, "sys/policies/acl/team", coretest.TeamPolicy)
	o.Must(o.Root, engine.VerbWrite, "sys/policies/acl/spec", `{"policy":"path \"sys/internal/specs/openapi\" { capabilities = [\"read\"] }"}`)
	member, _ := o.CreateToken(`{"policies":["team","spec"]}`)
	seen := map[string]bool{}
	for path := range openAPISpec(o, member, "")["paths"].(map[string]any) {
		first, _, _ := strings.Cut(strings.TrimPrefix(path, "/"), "/")
		seen[first] = true
	}
	if seen["hidden"] || !seen["secret"] || !seen["sys"] {
		t.Errorf("seen: %v", seen)
	}
	team, _ := o.CreateToken(`{"policies":["team"],"no_default_policy":true}`)
	_, err := o.Send(team, engine.VerbRead, "sys/internal/specs/openapi", "")
	coretest.WantReason(t, err, conclavev1.Reason_REASON_DENIED)
	_, err = o.Send(core.Caller{}, engine.VerbRead, "sys/internal/specs/openapi", "")
	coretest.WantReason(t, err, conclavev1.Reason_REASON_UNAUTHENTICATED)
}

// Help is available, for any path in a mount, to callers with any permission in it.
func TestHelp(t *testing.T) {
	t.Parallel()
	o := coretest.New(t)
	o.Must(o.Root, engine.VerbWrite, "sys/mounts/hidden", `{"type":"kv"}`)
	o.Must(o.Root, engine.VerbWrite, "sys/policies/acl/team", coretest.TeamPolicy)
	team, _ := o.CreateToken(`{"policies":["team"],"no_default_policy":true}`)
	help := func(c core.Caller, path string) (map[string]any, error) {
		r, err := o.Pipeline.Serve(t.Context(), c, core.Request{Verb: engine.VerbRead, Path: path, Help: true})
		if err != nil {
			return nil, err
		}
		return asJSON(t, r.Data), nil
	}
	got, err := help(team, "secret/data/elsewhere")
	if err != nil {
		t.Fatal(err)
	}
	text, _ := got["help"].(string)
	if !strings.Contains(text, "READ secret/data/{path...}") || strings.Contains(text, "metadata/") || got["see_also"] == nil {
		t.Errorf("help: %v", got)
	}
	for _, wrong := range enginetest.CheckOpenAPI(got["openapi"].(map[string]any)) {
		t.Error(wrong)
	}
	got, err = help(team, "secret")
	if text, _ := got["help"].(string); err != nil || !strings.Contains(text, "LIST secret/metadata/{path*}") {
		t.Errorf("help for a mount: %v %v", text, err)
	}
	if e := o.Audit.Last(); e.Path != "secret" || e.Auth.Accessor == "" {
		t.Errorf("the log says %+v", e)
	}
	for _, path := range []string{"hidden/x", "nowhere", "sys/mounts"} {
		_, err := help(team, path)
		coretest.WantReason(t, err, conclavev1.Reason_REASON_DENIED)
	}
	_, err = help(o.Root, "nowhere")
	coretest.WantReason(t, err, conclavev1.Reason_REASON_NOT_FOUND)
	_, err = help(core.Caller{}, "secret/data/a")
	coretest.WantReason(t, err, conclavev1.Reason_REASON_UNAUTHENTICATED)
	once, _ := o.CreateToken(`{"policies":["team"],"num_uses":1}`)
	if _, err = help(once, "secret"); err != nil {
		t.Error(err)
	}
	_, err = help(once, "secret")
	coretest.WantReason(t, err, conclavev1.Reason_REASON_UNAUTHENTICATED)
}

// The counts match the stored objects.
func TestCounts(t *testing.T) {
	t.Parallel()
	o := coretest.New(t)
	count := func(path, query string) map[string]any {
		t.Helper()
		values, err := url.ParseQuery(query)
		if err != nil {
			t.Fatal(err)
		}
		r, err := o.Pipeline.Serve(t.Context(), o.Root, core.Request{Verb: engine.VerbRead, Path: path, Input: engine.Input{Query: values}})
		if err != nil {
			t.Fatal(err)
		}
		return asJSON(t, r.Data)
	}
	total := func() any {
		return count("sys/internal/counters/tokens", "")["counters"].(map[string]any)["service_tokens"].(map[string]any)["total"]
	}
	if total() != 1.0 {
		t.Errorf("the root token alone counts %v", total())
	}
	_, a := o.CreateToken(`{}`)
	o.CreateToken(`{}`)
	o.Must(o.Root, engine.VerbWrite, "auth/token/revoke-accessor", `{"accessor":"`+a.Token.Accessor+`"}`)
	if total() != 2.0 {
		t.Errorf("after one of two was revoked: %v", total())
	}
	for _, prefix := range []string{"secret/a", "secret/b", "elsewhere"} {
		if _, err := core.Send[*conclavev1.GrantLeaseResponse](t.Context(), o.Pipeline, o.Root,
			&conclavev1.GrantLeaseRequest{Prefix: prefix, Ttl: hour}); err != nil {
			t.Fatal(err)
		}
	}
	if got := fmt.Sprint(count("sys/leases/count", "")); got != "map[counts:map[:1 secret/:2] lease_count:3]" {
		t.Error(got)
	}
	if got := fmt.Sprint(count("sys/leases/count", "type=irrevocable")); got != "map[counts:map[] lease_count:0]" {
		t.Error(got)
	}
	_, err := o.Pipeline.Serve(t.Context(), o.Root,
		core.Request{Verb: engine.VerbRead, Path: "sys/leases/count", Input: engine.Input{Query: url.Values{"type": {"other"}}}})
	coretest.WantReason(t, err, conclavev1.Reason_REASON_INVALID)
	if r := o.Must(o.Root, engine.VerbWrite, "sys/leases/tidy", ""); len(r.Warnings) != 1 {
		t.Errorf("tidy: %+v", r)
	}
}

var hour = durationpb.New(time.Hour)

var update = flag.Bool("update", false, "add new schemas to testdata/schemas.txt")

// Generated clients name their classes after the schemas, whose names come from Go types. Renaming a type must not change them.
func TestOpenAPISchemaNamesStay(t *testing.T) {
	t.Parallel()
	var mounts []openapi.Mount
	for _, m := range catalogue.Entries(catalogue.Limits{}) {
		routes, err := m.Backend.Routes(m.Options)
		if err != nil {
			t.Fatal(err)
		}
		mounts = append(mounts, openapi.Mount{Path: m.Path, Type: m.Backend.Type(), Routes: engine.CompileRoutes(routes)})
	}
	have := asJSON(t, openapi.Describer{}.Document(mounts, false))["components"].(map[string]any)["schemas"].(map[string]any)
	released, err := os.ReadFile("testdata/schemas.txt")
	if err != nil {
		t.Fatal(err)
	}
	for name := range strings.FieldsSeq(string(released)) {
		if have[name] == nil {
			t.Errorf("the schema %s is gone; if its Go type was renamed, add it to engine/openapi/released.go", name)
		}
		delete(have, name)
	}
	if len(have) == 0 || t.Failed() {
		return
	}
	added := slices.Sorted(maps.Keys(have))
	if !*update {
		t.Fatalf("testdata/schemas.txt lacks %s: run make generate", added)
	}
	all := append(strings.Fields(string(released)), added...)
	slices.Sort(all)
	if err := os.WriteFile("testdata/schemas.txt", []byte(strings.Join(all, "\n")+"\n"), 0o644); err != nil {
		t.Fatal(err)
	}
}
