package sys

import (
	"cmp"
	"encoding/json"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/issuer"
	"github.com/conclave-secrets/conclave/core/wrapped"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/secret/redact"
)

type wrapRequest struct {
	Body engine.Object `body:"object" doc:"what to wrap"`
}

type unwrapRequest struct {
	Token string `json:"token" secret:"true" doc:"the wrapping token; without it, the caller's own"`
}

// errNoWrapping is the error for every invalid wrapping token, whatever the cause.
var errNoWrapping = &engine.InvalidError{Why: "wrapping token is not valid or does not exist"}

func wrappingRoutes() []engine.Route {
	return []engine.Route{
		core.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: "wrapping/wrap", Parallel: true, ByDefault: true,
			Form: engine.AtTop, Summary: "Wrap the request body."},
			func(c *core.Call, r *wrapRequest) (*json.RawMessage, error) {
				if !c.Wraps {
					return nil, engine.Invalid("endpoint requires response wrapping to be used")
				}
				raw, err := json.Marshal(r.Body)
				return (*json.RawMessage)(&raw), err
			}),
		core.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: core.UnwrapPath, Writes: true, Open: true, Parallel: true, ByDefault: true,
			Summary: "Return a wrapped response, once."}, unwrap),
		core.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: "wrapping/lookup", Open: true, ByDefault: true, Summary: "Describe a wrapped response."},
			lookupWrapped),
		core.NewRoute(engine.Route{Verb: engine.VerbRead, Path: "wrapping/lookup", Open: true, Summary: "Describe a wrapped response."}, lookupWrapped),
		core.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: "wrapping/rewrap", Writes: true, Open: true, Parallel: true,
			Summary: "Move a wrapped response to a new wrapping token."}, rewrap),
	}
}

// WrappingToken implements core.Unwrapping: it is the token in the request's body or, without one, the caller's own.
func (r *unwrapRequest) WrappingToken(own redact.Bytes) redact.Bytes {
	if r.Token == "" {
		return own
	}
	return redact.New([]byte(r.Token))
}

// find returns the response that is wrapped under the request's token.
func (r *unwrapRequest) find(c *core.Call) (*wrapped.Answer, error) {
	w, err := c.Wrapped.FindWrapped(r.WrappingToken(c.CallerToken()))
	if err != nil || w == nil {
		return nil, cmp.Or[error](err, errNoWrapping)
	}
	if invalid, err := issuer.Invalid(&c.People, w.Issuers); err != nil || invalid {
		return nil, cmp.Or[error](err, errNoWrapping)
	}
	return w, nil
}

func unwrap(c *core.Call, r *unwrapRequest) (*core.Reply, error) {
	w, err := r.find(c)
	if err != nil {
		return nil, err
	}
	return c.Unwrap(w)
}

func rewrap(c *core.Call, r *unwrapRequest) (*core.Reply, error) {
	w, err := r.find(c)
	if err != nil {
		return nil, err
	}
	info, err := c.Wrapped.Rewrap(w)
	return &core.Reply{Wrap: info}, err
}

type wrappedData struct {
	CreationPath string `json:"creation_path"`
	CreationTime string `json:"creation_time"`
	CreationTTL  int64  `json:"creation_ttl"`
}

func lookupWrapped(c *core.Call, r *unwrapRequest) (*wrappedData, error) {
	w, err := r.find(c)
	if err != nil {
		return nil, err
	}
	return &wrappedData{w.CreationPath, nanos(w.CreatedAt), seconds(w.Ttl)}, nil
}
