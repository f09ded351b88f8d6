package testmanifest

import (
	"errors"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
)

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
		m, f := manifest.Manifest{Shortcuts: []manifest.Shortcut{{Routes: []string{c[0]}, Operations: []manifest.Operation{{Verb: engine.VerbWrite, Path: c[1]}}}}}, &faults{}
		checkShortcuts(f, &m, routes)
		if err := errors.Join(*f...); err == nil || !strings.Contains(err.Error(), c[2]) {
			t.Errorf("%q: got %v", c, err)
		}
	}
}
