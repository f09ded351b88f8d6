package manifest

import (
	"errors"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/engine"
)

func TestShortcutsTakeTheirRoutesVariables(t *testing.T) {
	for _, c := range [][4]string{
		{"copy/{name}/now", "m/copy/a/now", "roles/{name}/secret", "roles/a/secret"},
		{"copy/{path...}", "m/copy/a/{path}", "data/{path}", "data/a/{path}"},
		{"copy/{path*}", "m/copy/a/b/", "data/{path}/+", "data/a/b/+"},
		{"copy/{path*}", "m/copy/", "data/{path}/+", "data/+"},
	} {
		s := Shortcut{Operations: []Operation{{Path: c[2]}}}
		got, err := s.Resolve(&engine.Call{Path: c[1], Mount: engine.Mount{Path: "m/"}}, &engine.Route{Path: c[0]}, nil)
		if err != nil || got[0].Path != c[3] {
			t.Errorf("%q: got %v, %v", c, got, err)
		}
	}
}

func TestMistakesInShortcutsAreFound(t *testing.T) {
	route := func(r engine.Route) engine.Route {
		return engine.NewRoute(r, func(*engine.Call, *struct{}) (*struct{}, error) { return nil, nil })
	}
	routes := []engine.Route{route(engine.Route{Verb: engine.VerbWrite, Path: "purge"}), route(engine.Route{Verb: engine.VerbWrite, Path: "login", Open: true})}
	for _, c := range [][3]string{
		{"purg", "purge", "matches no route"},
		{"purge", "revoke", "which is no route"},
		{"purge", "/sys/revoke/{name}", "which is no route"},
		{"login", "purge", "needs no token"},
	} {
		m, f := Manifest{Shortcuts: []Shortcut{{Routes: []string{c[0]}, Operations: []Operation{{Verb: engine.VerbWrite, Path: c[1]}}}}}, &faults{}
		m.checkShortcuts(f, routes)
		if err := errors.Join(*f...); err == nil || !strings.Contains(err.Error(), c[2]) {
			t.Errorf("%q: got %v", c, err)
		}
	}
}
