package http

import (
	"context"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/engine"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
	"github.com/conclave-secrets/conclave/transport/door"
)

// A node serves a CRL from its own state only if it gets no quorum.
func TestPKIFallsBackToLocalReads(t *testing.T) {
	for name, c := range map[string]struct {
		linearizable func(context.Context) error
		local        bool
	}{
		"no leader":     {func(context.Context) error { return &core.Error{Reason: conclavev1.Reason_REASON_NO_LEADER} }, true},
		"no response":   {func(ctx context.Context) error { <-ctx.Done(); return ctx.Err() }, true},
		"another error": {func(context.Context) error { return &core.Error{Reason: conclavev1.Reason_REASON_NOT_FOUND} }, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			w := httptest.NewRecorder()
			PKI(door.New(door.Options{}), slog.New(slog.DiscardHandler), func(ctx context.Context, _ core.Caller, q core.Request) (*core.Reply, error) {
				if q.Read.GetConsistency() != conclavev1.Consistency_CONSISTENCY_LOCAL {
					return nil, c.linearizable(ctx)
				}
				return &core.Reply{MountType: "pki", Data: &engine.Raw{Body: []byte("crl")}}, ctx.Err()
			}).ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/v1/pki/crl", nil))
			if (w.Body.String() == "crl") != c.local {
				t.Errorf("%s: got %d %s", name, w.Code, w.Body)
			}
		})
	}
}
