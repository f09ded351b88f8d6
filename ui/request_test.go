package ui

import (
	"context"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conclave-secrets/conclave/core"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// withoutQuorum is a node that responds only to local reads.
type withoutQuorum struct{ Node }

func (withoutQuorum) Serve(ctx context.Context, _ core.Caller, q core.Request) (*core.Reply, error) {
	if q.Read.GetConsistency() == conclavev1.Consistency_CONSISTENCY_LOCAL {
		return &core.Reply{}, nil
	}
	<-ctx.Done()
	return nil, ctx.Err()
}

func TestPageWithAloneWaitsForAQuorumOnlyOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := &Visit{
			h:    &handler{Node: withoutQuorum{}},
			r:    httptest.NewRequest(http.MethodGet, "/ui/cluster", nil),
			page: Page{Alone: true},
		}
		began := time.Now()
		for range 3 {
			if err := v.Read("sys/members", nil); err != nil {
				t.Fatal(err)
			}
		}
		if took := time.Since(began); took != 1500*time.Millisecond {
			t.Errorf("three reads took %v, want 1.5s", took)
		}
	})
}
