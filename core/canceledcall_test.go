package core

import (
	"context"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
)

// The error, and so the audit record, blames an external system only if the caller still waited for it.
func TestCanceledCallDoesNotBlameTheSystem(t *testing.T) {
	t.Parallel()
	for disconnects, want := range map[bool]string{true: "the caller canceled the request", false: "the statement took too long"} {
		c := newHouse(t)
		ctx, cancel := context.WithCancel(t.Context())
		_, err := c.pipeline.submit(ctx, c.request(func(t *tx) (reply, error) {
			t.First = append(t.First, func(context.Context) error {
				if disconnects {
					cancel()
				}
				return &engine.OutsideError{System: "PostgreSQL", Why: "the statement took too long"}
			})
			t.Stage(fsm.Operation{Kind: fsm.OpPutRecord, Key: touched, Value: []byte("user")})
			return emptyReply(), nil
		}))
		cancel()
		if err == nil || !strings.Contains(err.Error(), "PostgreSQL: "+want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
