package core

import (
	"context"
	"errors"

	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/engine"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// finishRead completes a read. One that must commit something or call an external system continues as a write, on a current view.
func (x *execution) finishRead(ctx context.Context, a *attempt) (stepResult, error) {
	if a.err == nil && (a.replay || len(a.batch.Operations) == 0 && len(a.First) == 0 && !a.reply.again) {
		return a.end(a.commit)
	}
	if a.err != nil && !errors.Is(a.err, txn.ErrStaged) && !errors.As(a.err, new(*engine.Question)) {
		return stepResult{}, a.err
	}
	x.r.overlap.abandon()
	next, err := x.confirmed(ctx, stepNextPart)
	if err != nil {
		return next, err
	}
	return next, x.beginWrite(ctx)
}

// explain converts an error for the caller. Weaker consistency does not help a read that has become a write.
func (x *execution) explain(err error) *Error {
	e := x.r.explain(err)
	if x.writing && !x.r.writes && e.Reason == conclavev1.Reason_REASON_NO_LEADER {
		e.Hint = "this read must be recorded, so it needs a quorum: try again, or check the nodes with 'conclave operator members'"
	}
	return e
}
