package core

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/conclave-secrets/conclave/core/fault"
	"github.com/conclave-secrets/conclave/fsm"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// An HTTP request carries no deadline. Clients wait for 15 to 60 seconds, and some then retry. So a request without a deadline
// waits at most clusterTimeout for each call to the cluster, and then returns what is known of its outcome. Time spent in
// external systems does not count.
const clusterTimeout = 10 * time.Second

// unbounded marks the context of a request without a deadline.
type unbounded struct{}

// begin limits the duration of a request, even if its caller allows more.
func begin(ctx context.Context) (context.Context, context.CancelFunc) {
	if _, bounded := ctx.Deadline(); !bounded {
		ctx = context.WithValue(ctx, unbounded{}, true)
	}
	return context.WithTimeout(ctx, maxRequestTime)
}

// timeoutLedger is a Ledger that limits how long requests without a deadline wait.
type timeoutLedger struct{ Ledger }

func bound(ctx context.Context) (context.Context, context.CancelFunc) {
	if ctx.Value(unbounded{}) == nil {
		return ctx, func() {}
	}
	return context.WithTimeout(ctx, clusterTimeout)
}

func (l timeoutLedger) Propose(ctx context.Context, b *fsm.Batch) (fsm.Result, error) {
	ctx, cancel := bound(ctx)
	defer cancel()
	return l.Ledger.Propose(ctx, b)
}

func (l timeoutLedger) ReadIndex(ctx context.Context) (uint64, error) {
	ctx, cancel := bound(ctx)
	defer cancel()
	return l.Ledger.ReadIndex(ctx)
}

func (l timeoutLedger) WaitApplied(ctx context.Context, index uint64) error {
	ctx, cancel := bound(ctx)
	defer cancel()
	return l.Ledger.WaitApplied(ctx, index)
}

// recentContact is how lately a node must have heard from a leader to conclude that there is one.
const recentContact = time.Second

// interruptions are the reasons for which the cluster, and not the handler, ends a request.
var interruptions = []conclavev1.Reason{conclavev1.Reason_REASON_NO_LEADER, conclavev1.Reason_REASON_OVERLOADED,
	conclavev1.Reason_REASON_DISK_FULL, conclavev1.Reason_REASON_UNKNOWN_OUTCOME}

// explainInterruption corrects the error of a write that was interrupted. The step that failed knows neither that earlier commits
// of the request remain, nor whether the time went into waiting for a leader or into other work.
func (p *Pipeline) explainInterruption(ctx context.Context, r *request, err error) error {
	cause := fault.Explain(err, true)
	ended := ctx.Err() != nil && errors.Is(err, ctx.Err())
	if !ended && !slices.Contains(interruptions, cause.Reason) {
		return err
	}
	if cause.Reason == conclavev1.Reason_REASON_NO_LEADER && errors.Is(errors.Join(err, ctx.Err()), context.DeadlineExceeded) &&
		p.ledger.Silence() < recentContact {
		cause = fault.Refuse(conclavev1.Reason_REASON_OVERLOADED, "the request timed out before it could be committed", "try again with a longer timeout")
		cause.Cause, err = err, cause
	}
	if !r.continued {
		return err
	}
	e := fault.Unknown()
	e.Message, e.Hint = "the request timed out after a part of its steps", "send it again to complete it, or allow more time with --timeout"
	if ctx.Err() == nil {
		e.Message, e.Hint = "the request stopped after a part of its steps: "+cause.Message, "send it again to complete it"
	}
	e.RetryAfter, e.Cause = cause.RetryAfter, err
	return e
}

// explainCancellation corrects the error of a request whose caller has stopped waiting, which would otherwise blame the leader.
func (p *Pipeline) explainCancellation(ctx context.Context, r *request, err error) error {
	if !errors.Is(ctx.Err(), context.Canceled) || p.ledger.Silence() >= recentContact {
		return err
	}
	e := *fault.Explain(err, r.writes)
	switch {
	case e.Reason == conclavev1.Reason_REASON_NO_LEADER:
		e.Reason, e.Message, e.Hint = conclavev1.Reason_REASON_OVERLOADED, "the caller canceled the request or disconnected, and nothing was done", ""
	case e.Message == fault.Unknown().Message: // a more specific one says which steps were done
		e.Message = "the outcome is unknown: the caller canceled the request or disconnected"
	default:
		return err
	}
	e.Cause = err
	return &e
}
