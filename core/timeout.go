package core

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/conclave-secrets/conclave/core/fault"
	"github.com/conclave-secrets/conclave/engine"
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

// explainInterruption corrects the error of a request that was interrupted. The step that failed knows neither that earlier commits
// of the request remain, nor whether the request ended for want of a leader, at its deadline, or because its caller canceled it.
func (x *execution) explainInterruption(ctx context.Context, err error) error {
	cause := fault.Explain(err, x.writing || x.r.writes)
	ended := ctx.Err() != nil && errors.Is(err, ctx.Err())
	interrupted := ended || slices.Contains(interruptions, cause.Reason)
	if !interrupted && ctx.Err() == nil {
		return err
	}
	if e := x.callerError(ctx, cause, err); e != nil {
		e.Cause = err
		cause, err = e, e
	}
	if !interrupted || !x.r.continued {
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

// callerError returns the error for a request that ended because its caller stopped waiting, and otherwise nil. cause explains err.
func (x *execution) callerError(ctx context.Context, cause *Error, err error) *Error {
	_, explained := errors.AsType[*Error](err) // a handler's own message says which steps were done
	canceled, noLeader := errors.Is(ctx.Err(), context.Canceled), cause.Reason == conclavev1.Reason_REASON_NO_LEADER
	switch {
	case cause.Reason == conclavev1.Reason_REASON_OUTSIDE && canceled && !engine.RefusedAlone(err):
		// Drivers report a canceled call as a timeout or a broken connection. Their text stays, because the system may also have failed.
		e := *cause
		e.Message = "the caller canceled the request or disconnected, which may have caused this error: " + cause.Message
		return &e
	case x.p.ledger.Silence() >= recentContact: // the missing leader is the cause
		return nil
	case noLeader && x.writing && errors.Is(errors.Join(err, ctx.Err()), context.DeadlineExceeded):
		return fault.Refuse(conclavev1.Reason_REASON_OVERLOADED, "the request timed out before it could be committed", "try again with a longer timeout")
	case noLeader && canceled:
		return fault.Refuse(conclavev1.Reason_REASON_OVERLOADED, "the caller canceled the request or disconnected, and nothing was done", "")
	case cause.Reason == conclavev1.Reason_REASON_UNKNOWN_OUTCOME && canceled && !explained:
		e := fault.Unknown()
		e.Message = "the outcome is unknown: the caller canceled the request or disconnected"
		return e
	}
	return nil
}
