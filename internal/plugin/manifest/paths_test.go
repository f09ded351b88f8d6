package manifest

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/engine"
)

func TestOmissionsOfPaths(t *testing.T) {
	routes := []engine.Route{{Verb: engine.VerbRead, Path: "crl"}, {Verb: engine.VerbRead, Path: "key"}}
	one := func(move, disable Fate) []Path { return []Path{{Name: "URLs", OnMove: move, OnDisable: disable}} }
	serving := func(path string) []Path {
		return []Path{{Name: "URLs", OnMove: Served, OnDisable: Deleted, Serves: func(r *engine.Route) bool { return r.Path == path }}}
	}
	for want, m := range map[string]Manifest{
		"<nil>":                    {Paths: serving("crl")},
		"does not declare Paths":   {},
		"backups does not declare": Join(Manifest{Name: "backups"}),
		"needs Name, OnMove":       {Paths: one(Follows, "")},
		"the hook Moved":           {Paths: one(Rewritten, Deleted)},
		"the hook Disabled":        {Paths: one(Follows, Named)},
		"the hook Retire":          {Paths: one(Follows, Revoked)},
		"the hook Serves":          {Paths: one(Served, Deleted)},
		"needs manifest.Rotations": {Paths: []Path{}, Hooks: Hooks{Rotating: struct{ engine.Rotating }{}}},
		"a mount with leases":      {Paths: serving("crl"), Hooks: Hooks{Effects: struct{ engine.Effects }{}}},
		"key cannot be served":     {Paths: serving("key")},
	} {
		var f faults
		m.classes = Routes{Other: {"crl"}, ReadsSecret: {"key"}}.classify(routes)
		if m.checkPaths(&f, routes); len(f) > 1 || !strings.Contains(fmt.Sprint(errors.Join(f...)), want) {
			t.Errorf("got %v, want %s", f, want)
		}
	}
}
