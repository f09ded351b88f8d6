// Package cubbyhole is the engine for private values of a token. No other token can read them, whatever its
// policies, and they are removed with the token.
//
// Invariant: every path that this package touches begins with the caller's engine.Caller.TokenID, which no request can choose. A
// value is a record that the token's lease owns (engine.Tx.PutOwned), so it is removed when the token expires or is revoked.
//
// Response wrapping is implemented in core, not here. Start at Backend.
package cubbyhole

import (
	"cmp"

	"github.com/conclave-secrets/conclave/engine"
)

// Backend is the engine. The zero value has the default limits.
type Backend struct {
	// MaxValueBytes limits one value, encoded. 0: 1 MiB.
	MaxValueBytes int
	// MaxPathBytes limits a path. 0: engine.MaxPathBytes.
	MaxPathBytes int
	// MaxKeys limits a listing. 0: 1,048,576.
	MaxKeys int
}

var _ engine.Backend = Backend{}

// Type implements engine.Backend.
func (Backend) Type() string { return "cubbyhole" }

// Summary implements engine.Backend.
func (Backend) Summary() string { return "private values of each token, removed with the token" }

// Routes implements engine.Backend. There are no options.
func (b Backend) Routes(map[string]string) ([]engine.Route, error) {
	return engine.Each([]engine.Route{
		engine.NewRoute(engine.Route{Verb: engine.VerbRead, Path: "{path...}", Summary: "read a value"}, b.read),
		engine.WithExists(engine.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: "{path...}", Writes: true,
			Summary: "write a value, replacing the current one"}, b.write),
			func(c *engine.Call, r *writeRequest) (bool, error) {
				_, there, err := b.value(c, r.Path)
				return there, err
			}),
		engine.NewRoute(engine.Route{Verb: engine.VerbDelete, Path: "{path...}", Writes: true, Summary: "remove a value"}, b.delete),
		engine.NewRoute(engine.Route{Verb: engine.VerbList, Path: "{path*}", Summary: "list the values and directories in a directory"}, b.list),
		engine.NewRoute(engine.Route{Verb: engine.VerbScan, Path: "{path*}", Summary: "list the values below a directory, at any depth"}, b.scan),
	}, func(r *engine.Route) { r.ByDefault = r.Verb != engine.VerbScan }), nil
}

type pathRequest struct {
	Path string `path:"path" doc:"path of the value"`
}

type writeRequest struct {
	Path string        `path:"path" doc:"path of the value"`
	Data engine.Object `body:"object"`
}

func (b Backend) maxValue() int { return cmp.Or(b.MaxValueBytes, 1<<20) }

func (b Backend) maxKeys() int { return cmp.Or(b.MaxKeys, 1<<20) }

// own prefixes a path with the caller's token id.
func own(c *engine.Call, p engine.Path) (engine.Path, error) {
	if c.Caller.TokenID == "" {
		return nil, engine.Invalid("a cubbyhole belongs to a token, and the request has none")
	}
	return append(engine.Path{c.Caller.TokenID}, p...), nil
}

func (b Backend) path(c *engine.Call, s string) (engine.Path, error) {
	p, err := engine.ParsePath(s, b.MaxPathBytes)
	if err != nil {
		return nil, err
	}
	return own(c, p)
}

// value reads the value at a path, and reports whether there is one.
func (b Backend) value(c *engine.Call, path string) (value engine.Object, there bool, err error) {
	p, err := b.path(c, path)
	if err != nil {
		return nil, false, err
	}
	there, err = engine.GetJSON(c, p, &value)
	return value, there, err
}

func (b Backend) read(c *engine.Call, r *pathRequest) (*engine.Object, error) {
	value, there, err := b.value(c, r.Path)
	if err != nil {
		return nil, err
	}
	if !there {
		return nil, &engine.NotFoundError{What: "value"}
	}
	return &value, nil
}

func (b Backend) write(c *engine.Call, r *writeRequest) (*struct{}, error) {
	p, err := b.path(c, r.Path)
	if err != nil {
		return nil, err
	}
	if len(r.Data) == 0 {
		return nil, engine.Invalid("missing data fields")
	}
	if err := engine.CheckObject(r.Data); err != nil {
		return nil, err
	}
	encoded, err := engine.EncodeJSON(r.Data)
	if err != nil {
		return nil, err
	}
	if len(encoded) > b.maxValue() {
		return nil, &engine.TooLargeError{What: "value", Bytes: len(encoded), Limit: b.maxValue()}
	}
	return nil, c.PutOwned(p, encoded)
}

func (b Backend) delete(c *engine.Call, r *pathRequest) (*struct{}, error) {
	p, err := b.path(c, r.Path)
	if err != nil {
		return nil, err
	}
	return nil, c.DeleteRecord(p)
}

func (b Backend) list(c *engine.Call, r *engine.ListRequest) (*engine.ListAnswer, error) {
	dir, err := engine.ParseDirectory(r.Path, b.MaxPathBytes)
	if err != nil {
		return nil, err
	}
	names, err := r.Page(c, b.maxKeys(), func(after string, limit int) ([]string, bool, error) { return in(c)(dir, after, limit) })
	return &engine.ListAnswer{Keys: names}, err
}

func (b Backend) scan(c *engine.Call, r *engine.ListRequest) (*engine.ListAnswer, error) {
	names, err := r.Scan(c, b.maxKeys(), b.MaxPathBytes, in(c))
	return &engine.ListAnswer{Keys: names}, err
}

// in lists the caller's own directories.
func in(c *engine.Call) engine.Lister {
	return func(dir engine.Path, after string, limit int) ([]string, bool, error) {
		dir, err := own(c, dir)
		if err != nil {
			return nil, false, err
		}
		return c.Records(dir, after, limit)
	}
}
