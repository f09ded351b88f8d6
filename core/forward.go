package core

import (
	"context"
	"encoding/json"
	"slices"

	"github.com/conclave-secrets/conclave/core/tokens"
	"github.com/conclave-secrets/conclave/engine"
)

// A Write is a request that a handler sends for its caller.
type Write struct {
	Path string
	Body json.RawMessage
}

// WriteAsCaller sends a request with the caller's token, as engine.Ask sends a query: the handler runs again afterwards, and done is
// called once if it has succeeded. It is authorised and audited like any request, and commits only if nothing that the handler has
// read so far has changed. The route needs the class CallsMembers.
func (c *Call) WriteAsCaller(w Write, done func()) error {
	p, caller, guards := c.pipeline, c.tx.Caller, slices.Clone(c.Batch.Guards)
	if caller.Holding == HeldWrapped { // unwrapping would send only this request, not the handler's
		caller.Holding = HeldRepeated
	}
	_, err := engine.Ask(c.Call, w, func(ctx context.Context, w Write) (none struct{}, err error) {
		q := Request{Verb: engine.VerbWrite, Path: w.Path, Raw: w.Body, identify: func(t *tx) (*tokens.Identity, error) {
			for _, g := range guards {
				t.Guard(g)
			}
			t.delegated = false
			return t.Tokens.Identify(caller)
		}}
		if err = json.Unmarshal(w.Body, &q.Input.Body); err == nil {
			if _, err = p.Serve(ctx, caller, q); err == nil {
				done()
			}
		}
		return none, err
	})
	return err
}
