package core_test

import (
	"context"
	"encoding/json"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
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

// abandoned is a ledger whose callers give up while they wait for it.
type abandoned struct {
	core.Ledger
	cancel  context.CancelFunc
	outcome error
	silence time.Duration
}

func (l *abandoned) Silence() time.Duration { return l.silence }

func (l *abandoned) Propose(ctx context.Context, _ *fsm.Batch) (fsm.Result, error) {
	l.cancel()
	return fsm.Result{}, errors.Join(l.outcome, ctx.Err())
}

func (l *abandoned) ReadIndex(ctx context.Context) (uint64, error) {
	l.cancel()
	return 0, ctx.Err()
}

// The audit log gets the same error, and must not suggest that a healthy cluster had no leader.
func TestACanceledRequestDoesNotBlameTheLeader(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		verb    engine.Verb
		outcome error
		silence time.Duration
		reason  conclavev1.Reason
		text    string
	}{
		{read, nil, 0, conclavev1.Reason_REASON_OVERLOADED, "the caller canceled"},
		{write, fsm.ErrNotDone, 0, conclavev1.Reason_REASON_OVERLOADED, "the caller canceled"},
		{write, fsm.ErrUnknown, 0, conclavev1.Reason_REASON_UNKNOWN_OUTCOME, "the outcome is unknown: the caller canceled"},
		{write, fsm.ErrNotDone, time.Minute, conclavev1.Reason_REASON_NO_LEADER, "there is no leader"},
	} {
		o := coretest.New(t)
		o.Must(o.Root, write, "secret/data/x", `{"data": {"a": "b"}}`)
		ctx, cancel := context.WithCancel(t.Context())
		o.Ledger.Ledger = &abandoned{o.Ledger.Ledger, cancel, c.outcome, c.silence}
		q := core.Request{Verb: c.verb, Path: "secret/data/x"}
		if c.verb == write {
			q.Input.Body = engine.Object{"data": json.RawMessage(`{"a": "c"}`)}
		}
		_, err := o.Pipeline.Serve(ctx, o.Root, q)
		if e, ok := errors.AsType[*core.Error](err); !ok || e.Reason != c.reason || !strings.HasPrefix(e.Message, c.text) {
			t.Errorf("%+v: got %#v", c, err)
		}
	}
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
