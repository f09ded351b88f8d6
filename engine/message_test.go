package engine_test

import (
	"testing"

	"github.com/conclave-secrets/conclave/engine"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

func readNothing(*engine.Call, *conclavev1.GetSecretRequest) (*conclavev1.GetSecretResponse, error) {
	return &conclavev1.GetSecretResponse{}, nil
}

const get = conclavev1.Secrets_Get_FullMethodName

// A route that answers messages alone is found for its method, and in no other way.
func TestRoutesForMessagesAlone(t *testing.T) {
	routes := engine.CompileRoutes([]engine.Route{
		engine.WithMethod(engine.Route{Verb: engine.VerbRead, Path: "data/{path...}"}, get, readNothing, nil),
		engine.WithMethod(engine.Route{Verb: engine.VerbRead, Path: "self"}, get, readNothing, nil),
		engine.NewRoute(engine.Route{Verb: engine.VerbRead, Path: "other"}, func(*engine.Call, *struct{}) (*struct{}, error) { return nil, nil }),
	})
	for _, c := range []struct {
		method string
		verb   engine.Verb
		path   string
		want   string // "": none
	}{
		{get, engine.VerbRead, "data/a/b", "data/{path...}"},
		{get, engine.VerbRead, "data/", "data/{path...}"}, // the handler says what is wrong with the path
		{get, engine.VerbRead, "data/..", "data/{path...}"},
		{get, engine.VerbRead, "self", "self"},
		{get, engine.VerbRead, "self/x", ""},
		{get, engine.VerbRead, "other", ""},
		{get, engine.VerbDelete, "data/a", ""},
		{conclavev1.Secrets_Put_FullMethodName, engine.VerbRead, "data/a", ""},
	} {
		got := ""
		if m, ok := routes.Answering(c.method, c.verb, c.path); ok {
			got = m.Route.Path
		}
		if got != c.want {
			t.Errorf("%s: %v %s leads to %q, want %q", c.method, c.verb, c.path, got, c.want)
		}
	}
	if m, known := routes.Find(engine.VerbRead, "data/a"); known || m.Route != nil {
		t.Errorf("by verb and path it is found: %v", m.Route)
	}
	if all := routes.All(); len(all) != 1 || len(routes.At("data/a")) != 0 {
		t.Errorf("help has %d routes, and %d of the path", len(all), len(routes.At("data/a")))
	}
}

// A table that could never work is rejected when the program starts.
func TestWrongMethods(t *testing.T) {
	for what, make := range map[string]func(){
		"another's request": func() { engine.WithMethod(engine.Route{}, conclavev1.Secrets_Put_FullMethodName, readNothing, nil) },
		"no method":         func() { engine.WithMethod(engine.Route{}, "/conclave.v1.Secrets/Unknown", readNothing, nil) },
		"a service":         func() { engine.WithMethod(engine.Route{}, "/conclave.v1/Secrets", readNothing, nil) },
		"no answer":         func() { engine.CompileRoutes([]engine.Route{{Verb: engine.VerbRead, Path: "x"}}) },
		"existence of others": func() {
			engine.WithExists(engine.WithMethod(engine.Route{}, get, readNothing, nil), func(*engine.Call, *struct{}) (bool, error) { return true, nil })
		},
	} {
		t.Run(what, func(t *testing.T) {
			defer func() {
				if recover() == nil {
					t.Error("it is taken")
				}
			}()
			make()
		})
	}
}
