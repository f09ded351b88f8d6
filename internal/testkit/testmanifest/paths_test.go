package testmanifest

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
)

// A declarer is a backend that has only a manifest.
type declarer struct {
	engine.Backend
	declared manifest.Manifest
}

func (d declarer) Manifest(map[string]string) manifest.Manifest { return d.declared }

func TestOmissionsOfPaths(t *testing.T) {
	routes := []engine.Route{{Verb: engine.VerbRead, Path: "crl"}, {Verb: engine.VerbRead, Path: "key"}}
	one := func(move, disable manifest.Fate) []manifest.Path {
		return []manifest.Path{{Name: "URLs", OnMove: move, OnDisable: disable}}
	}
	serving := func(path string) []manifest.Path {
		return []manifest.Path{{Name: "URLs", OnMove: manifest.Served, OnDisable: manifest.Deleted, Serves: func(r *engine.Route) bool { return r.Path == path }}}
	}
	for want, m := range map[string]manifest.Manifest{
		"<nil>":                    {Paths: serving("crl")},
		"does not declare Paths":   {},
		"backups does not declare": manifest.Join(manifest.Manifest{Name: "backups"}),
		"needs Name, OnMove":       {Paths: one(manifest.Follows, "")},
		"the hook Moved":           {Paths: one(manifest.Rewritten, manifest.Deleted)},
		"the hook Disabled":        {Paths: one(manifest.Follows, manifest.Named)},
		"the hook Retire":          {Paths: one(manifest.Follows, manifest.Revoked)},
		"the hook Serves":          {Paths: one(manifest.Served, manifest.Deleted)},
		"needs manifest.Rotations": {Paths: []manifest.Path{}, Hooks: manifest.Hooks{Rotating: struct{ engine.Rotating }{}}},
		"a mount with leases":      {Paths: serving("crl"), Hooks: manifest.Hooks{Effects: struct{ engine.Effects }{}}},
		"key cannot be served":     {Paths: serving("key")},
	} {
		var f faults
		m.Routes = manifest.Routes{manifest.Other: {"crl"}, manifest.ReadsSecret: {"key"}}
		classified := manifest.Of(declarer{declared: m}, nil, routes)
		classified.Hooks = m.Hooks
		checkPaths(&f, &classified, routes)
		if len(f) > 1 || !strings.Contains(fmt.Sprint(errors.Join(f...)), want) {
			t.Errorf("got %v, want %s", f, want)
		}
	}
}
