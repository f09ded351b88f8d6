package engine_test

import (
	"testing"

	"github.com/conclave-secrets/conclave/engine"
)

// Meets detects a policy rule that no route can match.
func TestRulesMeetRoutes(t *testing.T) {
	path := func(path string) engine.Route {
		return engine.NewRoute(engine.Route{Verb: engine.VerbRead, Path: path, Stray: path == "{path*}"}, func(*engine.Call, *struct {
			Path string `path:"path"`
		}) (*struct{}, error) {
			return nil, nil
		})
	}
	routes := engine.CompileRoutes([]engine.Route{path("data/{path...}"), path("metadata/{path*}"), path("config"), path("roles/{path}/id"), path("{path*}")})
	for rule, want := range map[string]bool{
		"data/app": true, "data/*": true, "data/app/*": true, "+/app": true, "*": true, "da*": true, "metadata": true,
		"metadata/": true, "config": true, "config/": true,
		"roles/x/id": true, "roles/+/id": true, "roles/*": true, "roles/{{…}}/id": true, "{{…}}": true,
		"": false, "app": false, "app/*": false, "shop/+": false, "roles/x": false, "roles/x/secret": false, "config/x": false,
		"dat/": false, "roles/x/id/y": false,
	} {
		if got := routes.Meets(rule); got != want {
			t.Errorf("a rule for %q meets a route: %v, want %v", rule, got, want)
		}
	}
}

// Policies see one canonical path for a request.
func TestProperPaths(t *testing.T) {
	route := func(verb engine.Verb, path, replaced string, anyCase bool) engine.Route {
		return engine.NewRoute(engine.Route{Verb: verb, Path: path, Replaced: replaced, AnyCase: anyCase}, func(*engine.Call, *struct {
			Name string `path:"name"`
		}) (*struct{}, error) {
			return nil, nil
		})
	}
	routes := engine.CompileRoutes([]engine.Route{
		route(engine.VerbRead, "policies/{name...}", "", true),
		route(engine.VerbRead, "policy/{name...}", "policies/{name...}", true),
		route(engine.VerbWrite, "policy/{name...}", "policies/{name...}", true),
		route(engine.VerbWrite, "renew/{name*}", "leases/renew/{name*}", false),
		route(engine.VerbWrite, "leases/renew/{name*}", "", false),
		route(engine.VerbWrite, "mounts/auth/{name...}/tune", "auth/{name...}/tune", false),
		route(engine.VerbRead, "mounts/{name...}", "", false),
	})
	for path, want := range map[string]string{
		"policy/Team/A":          "policies/team/a",
		"policies/Team":          "policies/team",
		"renew":                  "leases/renew",
		"renew/Db/creds/X":       "leases/renew/Db/creds/X",
		"leases/renew/Db":        "leases/renew/Db",
		"mounts/auth/a/b/tune":   "auth/a/b/tune",
		"mounts/secret":          "mounts/secret",
		"nothing/answers/{name}": "nothing/answers/{name}",
	} {
		if got := routes.Proper(path); got != want {
			t.Errorf("%s is judged at %s, want %s", path, got, want)
		}
	}
}
