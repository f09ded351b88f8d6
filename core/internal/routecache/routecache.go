// Package routecache compiles the routes and the manifest of a backend. For a backend without state, such as that of sys/ with its
// several hundred routes, it does so once in a process, and not again for each unsealing or each node of a test.
package routecache

import (
	"fmt"
	"reflect"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
	"github.com/conclave-secrets/conclave/internal/runtime/memo"
)

// Compiled is what a backend declares for one set of mount options. Callers share it, and must not change it.
type Compiled struct {
	Declared []engine.Route // in the backend's order
	Routes   *engine.Routes
	Manifest manifest.Manifest
}

type key struct {
	backend reflect.Type
	options string
}

var cache memo.Map[key, *Compiled]

// maxCached bounds the cache, because users choose the options.
const maxCached = 64

// Compile returns the routes and the manifest of a backend. Its error is that of the backend's Routes.
func Compile(b engine.Backend, options map[string]string) (*Compiled, error) {
	kind := reflect.TypeOf(b)
	if kind.Size() > 0 { // its handlers may refer to its state, which belongs to one node
		return compile(b, options)
	}
	k := key{kind, fmt.Sprintf("%q", options)}
	if known, ok := cache.Find(k); ok {
		return known, nil
	}
	compiled, err := compile(b, options)
	if err != nil {
		return nil, err
	}
	cache.Keep(k, compiled, maxCached)
	return compiled, nil
}

func compile(b engine.Backend, options map[string]string) (*Compiled, error) {
	routes, err := b.Routes(options)
	if err != nil {
		return nil, err
	}
	return &Compiled{Declared: routes, Routes: engine.CompileRoutes(routes), Manifest: manifest.Of(b, options, routes)}, nil
}
