package core

import (
	"context"
	"fmt"
	"testing"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
)

// The error, and so the audit record, says that the caller has canceled an external call, and keeps what the driver has reported.
func TestCanceledCallDoesNotBlameTheSystem(t *testing.T) {
	t.Parallel()
	const reported = "PostgreSQL: the statement failed"
	for _, test := range []struct {
		disconnects, refused bool
		want                 string
	}{
		{want: reported},
		{disconnects: true, want: "the caller canceled the request or disconnected, which may have caused this error: " + reported},
		{disconnects: true, refused: true, want: reported},
	} {
		c := newHouse(t)
		ctx, cancel := context.WithCancel(t.Context())
		_, err := c.pipeline.submit(ctx, c.request(func(t *tx) (reply, error) {
			t.First = append(t.First, func(context.Context) error {
				if test.disconnects {
					cancel()
				}
				return fmt.Errorf("creating a user: %w", &engine.OutsideError{System: "PostgreSQL", Why: "the statement failed", Refused: test.refused})
			})
			t.Stage(fsm.Operation{Kind: fsm.OpPutRecord, Key: touched, Value: []byte("user")})
			return emptyReply(), nil
		}))
		cancel()
		if err == nil || err.Error() != test.want || engine.RefusedAlone(err) != test.refused {
			t.Errorf("%+v: got %v", test, err)
		}
	}
}
