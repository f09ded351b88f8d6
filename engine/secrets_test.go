package engine_test

import (
	"testing"

	"github.com/conclave-secrets/conclave/engine"
)

// A field may appear in the audit log in clear text only if the routes have it, and none marks it or a part of it as secret.
func TestMayShow(t *testing.T) {
	type part struct {
		Key  string `json:"key" secret:"true"`
		More []part `json:"more"`
	}
	type tree struct {
		Below []*tree `json:"below"`
	}
	type common struct {
		Bundle string `json:"pem_bundle,omitempty" secret:"true"`
	}
	type request struct {
		common
		Name string `path:"name"`
		ID   string `json:"id"`
		Pin  string `json:"pin" secret:"true"`
	}
	type answer struct {
		ID    string           `json:"id" secret:"true"`
		Pin   string           `json:"pin"`
		Parts map[string]*part `json:"parts"`
		Tree  tree             `json:"tree"`
		Size  int              `json:"size,omitempty"`
	}
	routes := engine.CompileRoutes([]engine.Route{engine.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: "{name}"}, func(*engine.Call, *request) (*answer, error) { return nil, nil })})
	for field, want := range map[string]bool{"name": true, "size": true, "tree": true,
		"pem_bundle": false, "id": false, "pin": false, "parts": false, "unknown": false, "": false} {
		if got := routes.MayShow(field); got != want {
			t.Errorf("MayShow(%q) is %v, want %v", field, got, want)
		}
	}
}
