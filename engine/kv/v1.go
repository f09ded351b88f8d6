package kv

import (
	"encoding/json"
	"time"

	"github.com/conclave-secrets/conclave/engine"
)

// v1 serves Vault's routes of version 1: one value at each path.
//
// The value is the current version of a secret, which version 2 would show as well. Writing a new one destroys
// the one before, because version 1 does not let anyone read overwritten values. The limit of versions does
// not change, so a mount that becomes version 2 begins to keep a history.
type v1 struct{ *Engine }

type v1Write struct {
	Path string        `path:"path" doc:"path of the secret"`
	Data engine.Object `body:"object" doc:"the secret's fields"`
}

func (k v1) routes() []engine.Route {
	return []engine.Route{
		engine.NewRoute(engine.Route{Verb: engine.VerbRead, Path: "{path...}", Summary: "read a secret"}, k.read),
		engine.WithExists(engine.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: "{path...}", Writes: true,
			Summary:     "write a secret, replacing the current one",
			Description: "A field named ttl or lease tells readers how long they may cache the secret."}, k.write),
			func(c *engine.Call, r *v1Write) (bool, error) { return k.exists(c, r.Path) }),
		engine.NewRoute(engine.Route{Verb: engine.VerbDelete, Path: "{path...}", Writes: true, Summary: "remove a secret"}, k.purgeSecret),
		engine.NewRoute(engine.Route{Verb: engine.VerbList, Path: "{path*}", Summary: "list the secrets and directories in a directory"}, k.keys),
		engine.NewRoute(engine.Route{Verb: engine.VerbScan, Path: "{path*}", Summary: scanSummary}, k.scan),
		k.searchRoute(),
	}
}

func (k v1) read(c *engine.Call, r *secretPath) (*engine.Object, error) {
	p, err := k.path(r.Path)
	if err != nil {
		return nil, err
	}
	_, v, err := version(c, p, 0)
	if err != nil {
		return nil, err
	}
	if v.Deleted || v.Destroyed {
		return nil, &engine.NotFoundError{What: "secret"}
	}
	object, err := objectOf(v)
	if err != nil {
		return nil, err
	}
	c.UseFor(timeToUse(object, c.Mount.DefaultTTL))
	return &object, nil
}

// timeToUse returns how long a reader may cache the secret: its own ttl field, or else the mount's default.
func timeToUse(o engine.Object, otherwise time.Duration) time.Duration {
	for _, name := range []string{"ttl", "lease"} {
		raw, there := o[name]
		if !there {
			continue
		}
		var d engine.Duration
		if err := json.Unmarshal(raw, &d); err != nil {
			return otherwise // the field is the user's, and may mean something else
		}
		return time.Duration(d)
	}
	return otherwise
}

func (k v1) write(c *engine.Call, r *v1Write) (*struct{}, error) {
	if len(r.Data) == 0 {
		return nil, engine.Invalid("missing data fields")
	}
	data, err := fieldsOf(r.Data)
	if err != nil {
		return nil, err
	}
	value, err := k.encode(data)
	if err != nil {
		return nil, err
	}
	// Do this before the new version is appended, because that may push the old one out.
	if err := k.change(c, r.Path, engine.Destroy, nil, skipInvalid); err != nil {
		return nil, err
	}
	p, err := k.path(r.Path)
	if err != nil {
		return nil, err
	}
	if err := recordFingerprints(c, p, true, value); err != nil {
		return nil, err
	}
	_, err = c.AppendVersion(p, value, 0)
	return nil, err
}
