package core_test

import (
	"context"
	"encoding/json"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
)

// timed records its callers' deadlines.
type timed struct {
	core.Ledger
	longest time.Duration
}

func (l *timed) note(ctx context.Context) {
	left := time.Duration(1 << 62)
	if deadline, bounded := ctx.Deadline(); bounded {
		left = time.Until(deadline)
	}
	l.longest = max(l.longest, left)
}

func (l *timed) Propose(ctx context.Context, b *fsm.Batch) (fsm.Result, error) {
	l.note(ctx)
	return l.Ledger.Propose(ctx, b)
}

func (l *timed) ReadIndex(ctx context.Context) (uint64, error) {
	l.note(ctx)
	return l.Ledger.ReadIndex(ctx)
}

func (l *timed) WaitApplied(ctx context.Context, index uint64) error {
	l.note(ctx)
	return l.Ledger.WaitApplied(ctx, index)
}

// A request without a deadline gets a response before its client is likely to give up and retry. A request with a deadline gets
// its full time.
func TestRequestsWithoutADeadlineAreAnswered(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		o := coretest.New(t)
		ledger := &timed{Ledger: o.Ledger.Ledger}
		o.Ledger.Ledger = ledger
		ask := func(ctx context.Context) time.Duration {
			t.Helper()
			ledger.longest = 0
			for _, q := range []core.Request{
				{Verb: write, Path: "secret/data/x", IdempotencyKey: "k", Input: engine.Input{Body: engine.Object{"data": json.RawMessage(`{}`)}}},
				{Verb: read, Path: "secret/data/x"},
			} {
				if _, err := o.Pipeline.Serve(ctx, o.Root, q); err != nil {
					t.Fatal(err)
				}
			}
			return ledger.longest
		}
		if longest := ask(t.Context()); longest == 0 || longest > 10*time.Second {
			t.Errorf("the cluster may take %v, want at most 10 s", longest)
		}
		ctx, cancel := context.WithTimeout(t.Context(), 40*time.Second)
		defer cancel()
		if longest := ask(ctx); longest < 30*time.Second {
			t.Errorf("of 40 s, the cluster may take %v", longest)
		}
	})
}
