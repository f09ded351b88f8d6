package routecache

import (
	"errors"
	"testing"

	"github.com/conclave-secrets/conclave/engine"
)

// stateless has one route, whose path is the option "path".
type stateless struct{}

func (stateless) Type() string    { return "test" }
func (stateless) Summary() string { return "a test" }

var errNoPath = errors.New("no path")

func (stateless) Routes(options map[string]string) ([]engine.Route, error) {
	if options["path"] == "" {
		return nil, errNoPath
	}
	handle := func(*engine.Call, *struct{}) (*struct{}, error) { return nil, nil }
	return []engine.Route{engine.NewRoute(engine.Route{Verb: engine.VerbRead, Path: options["path"]}, handle)}, nil
}

type stateful struct {
	stateless
	node int
}

func TestOnlyStatelessBackendsWithEqualOptionsShareRoutes(t *testing.T) {
	compiled := func(b engine.Backend, path string) *Compiled {
		c, err := Compile(b, map[string]string{"path": path})
		if err != nil {
			t.Fatal(err)
		}
		if match, _ := c.Routes.Find(engine.VerbRead, path); match.Route == nil {
			t.Fatalf("%T has no route for %s", b, path)
		}
		return c
	}
	first := compiled(stateless{}, "a")
	if compiled(stateless{}, "b") == first {
		t.Error("other options get the same routes")
	}
	if compiled(stateless{}, "a") != first {
		t.Error("a stateless backend is compiled twice")
	}
	if compiled(stateful{node: 1}, "a") == compiled(stateful{node: 2}, "a") {
		t.Error("two backends with state share their routes")
	}
	if _, err := Compile(stateless{}, nil); !errors.Is(err, errNoPath) {
		t.Errorf("invalid options: %v", err)
	}
}
