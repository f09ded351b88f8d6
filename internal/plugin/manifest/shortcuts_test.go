package manifest

import (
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
