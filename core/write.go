package core

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/conclave-secrets/conclave/core/fault"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/telemetry/span"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// A request that changes something runs in rounds, each on a newer view, until its batch commits or its
// rejection is confirmed:
//
//	attempt ─► rejected? ───────────► confirmRejection ─┐
//	   │       nothing to commit? ──► finishUnchanged ──┤ the view was stale:
//	   │       an external call? ───► callExternal ─────┤ next round
//	   ▼                                                │
//	prepare ────────────────────────────────────────────┤
//	   ▼                                                │
//	commit ─► a guard failed ───────────────────────────┘
//
// Each step returns what comes next. DESIGN.md follows two writes through the steps.

// maxAttempts limits how often a write is retried after a conflict. On each node, writers of one secret are serialized, so only
// conflicts with other nodes count.
const maxAttempts = 64

// beginWrite waits for the request's write lock, and for a slot among the writes of its class.
func (x *execution) beginWrite(ctx context.Context) (err error) {
	x.writing = true
	if x.r.budget.group == "" && x.p.writeLocks.busy(x.r.lockKey) { // its holder may be waiting for a hung system
		if err := x.p.budget.move(&x.r.budget, lockWaiters); err != nil {
			return err
		}
	}
	waiting := span.Step(ctx, "wait for other writers")
	x.lock, err = x.p.writeLocks.acquire(ctx, x.r.lockKey)
	waiting.End(err != nil)
	if err != nil {
		return err
	}
	return x.enterThrottle(ctx)
}

// releaseLocks releases what a write still holds.
func (x *execution) releaseLocks() {
	if x.lock != nil {
		x.throttle.release()
		x.p.idempotencyAccounts.release(x.r.idempotency)
		x.slot.release()
		x.lock.release()
	}
}

func errOvertaken() error {
	return fault.Refuse(conclavev1.Reason_REASON_CONFLICT, "concurrent writes kept changing the data that this request depends on", "try again")
}

// nextStep decides what follows an attempt. With stepProceed, its batch is ready to be committed.
func (x *execution) nextStep(ctx context.Context, a *attempt) (stepResult, error) {
	question, asks := errors.AsType[*engine.Question](a.err)
	switch {
	case !x.writing:
		return x.finishRead(ctx, a)
	case x.retries >= maxAttempts:
		return stepResult{}, errOvertaken()
	case asks:
		return x.callExternal(ctx, question)
	case a.err != nil:
		return x.confirmRejection(ctx, a.index, a.err)
	case a.replay: // a credential in the stored response may have expired since
		if n, err := x.current(ctx, a.index); err != nil || n.do != stepProceed {
			return n, err
		}
		return a.end(a.commit)
	case len(a.batch.Operations) == 0:
		return x.finishUnchanged(ctx, a)
	}
	return x.prepare(ctx, a)
}

// openForWrite opens the view of an attempt, after it has obtained the lease for its idempotency record.
func (x *execution) openForWrite(ctx context.Context, a *attempt, atLeast uint64) (_ *fsm.View, err error) {
	if x.r.idempotency != nil {
		x.p.idempotencyAccounts.release(x.r.idempotency)
		a.lookFirst = atLeast > 0
		if a.lease, err = x.p.idempotencyLeases.current(ctx); err != nil {
			return nil, cmp.Or(x.p.writable(), err) // nodes with full disks cannot elect a leader, so report the full disk as the cause
		}
	}
	return x.p.views.at(ctx, max(atLeast, x.lock.minIndex()))
}

// maxExternalCalls limits the external calls of one request, because each result may lead to another call.
const maxExternalCalls = 32

// callExternal makes a handler's external call while no view is open. The next round sees everything that was committed before
// the call returned.
func (x *execution) callExternal(ctx context.Context, q *engine.Question) (stepResult, error) {
	if q.Outside && x.atLeast == 0 {
		// The call may change an external system. So make it only after a round on a current view, which also detects whether the
		// request was already executed.
		return x.confirmed(ctx, stepRetry)
	}
	if x.asked++; x.asked > maxExternalCalls {
		return stepResult{}, errOvertaken()
	}
	x.throttle.release()
	if err := x.p.budget.move(&x.r.budget, x.r.mount); err != nil {
		return stepResult{}, err
	}
	if !x.r.writes {
		x.lock.release() // a read must not block writes
	}
	if q.Outside {
		if err := x.trail.request(ctx); err != nil {
			return stepResult{}, err
		}
	} else {
		x.trail.leave() // no audit record comes until the call returns
		defer x.trail.enter()
	}
	step := span.Step(ctx, "ask")
	failure := q.Put(ctx)
	step.End(failure != nil)
	if ctx.Err() != nil { // the caller has disconnected
		if failure != nil {
			return stepResult{}, failure
		}
		return stepResult{}, ctx.Err()
	}
	return x.confirmed(ctx, stepNextPart)
}

// confirmed starts another round, on a view that reflects every write acknowledged so far.
func (x *execution) confirmed(ctx context.Context, do stepAction) (stepResult, error) {
	index, err := x.p.views.confirm(ctx)
	return stepResult{do: do, index: index}, err
}

// current continues if a view at index reflects every write acknowledged so far. Otherwise it starts another round on such a
// view.
func (x *execution) current(ctx context.Context, index uint64) (stepResult, error) {
	// atLeast was confirmed after the request arrived, so a view that reflects it shows every earlier write. Confirming again would
	// find a newer index whenever others write, and the request might never finish.
	if x.atLeast > 0 {
		return stepResult{}, nil
	}
	n, err := x.confirmed(ctx, stepRetry)
	if err == nil && index >= n.index {
		return stepResult{}, nil
	}
	return n, err
}

// confirmRejection returns the rejection once the view at index, on which it was decided, is known to be current. Otherwise it
// starts another round.
func (x *execution) confirmRejection(ctx context.Context, index uint64, refusal error) (stepResult, error) {
	if !dependsOnView(refusal) {
		return stepResult{}, refusal
	}
	// Confirming the view takes a while. Release the write lock meanwhile, so that unauthorized callers cannot block authorized
	// ones.
	x.lock.release()
	x.throttle.release()
	n, err := x.current(ctx, index)
	if err != nil {
		return n, err
	}
	if n.do == stepProceed {
		return n, refusal
	}
	return n, x.lock.reacquire(ctx)
}

// finishUnchanged completes a request that has nothing to commit. No guard would detect a stale view, so the view is confirmed.
func (x *execution) finishUnchanged(ctx context.Context, a *attempt) (stepResult, error) {
	if !x.confirmsLater(a) {
		if n, err := x.current(ctx, a.index); err != nil || n.do != stepProceed {
			return n, err
		}
	}
	if err := x.act(ctx, a); err != nil {
		return stepResult{}, err
	}
	x.trail.commit()
	if a.reply.again {
		x.r.continued = true
		return x.confirmed(ctx, stepNextPart)
	}
	return a.end(a.commit)
}

// confirmsLater starts the overlap, if the request's first attempt has no effect and its view reflects the read index.
func (x *execution) confirmsLater(a *attempt) bool {
	if x.atLeast > 0 || len(a.First) > 0 || a.reply.intent != nil || a.reply.again {
		return false
	}
	index, started := x.r.overlap.start(x.p.views)
	if !started || index > a.index {
		x.r.overlap.abandon()
		return false
	}
	return true
}

// prepare checks that the disk has space for the batch, and waits for a slot at the external system that the request needs. After
// a wait, the request is evaluated again.
func (x *execution) prepare(ctx context.Context, a *attempt) (stepResult, error) {
	if adds(a.batch, !x.r.writes) {
		if err := x.p.writable(); err != nil {
			return stepResult{}, err
		}
	}
	if a.System != nil {
		x.throttle.release()
		if err := x.p.budget.move(&x.r.budget, string(a.System)); err != nil {
			return stepResult{}, err
		}
		waited, err := x.slot.acquire(ctx, string(a.System), a.Room)
		if err != nil {
			return stepResult{}, err
		}
		if waited { // much may have changed
			return x.confirmed(ctx, stepRetry)
		}
	}
	if !a.wantsCurrent() {
		return stepResult{}, nil
	}
	// Guards detect neither a new key nor that the view's cluster time is stale in an idle cluster. Confirming the view fixes both.
	return x.current(ctx, a.index)
}

// commit runs the external actions that must succeed first, and proposes the batch.
func (x *execution) commit(ctx context.Context, a *attempt) (stepResult, error) {
	if err := x.act(ctx, a); err != nil {
		return stepResult{}, err
	}
	result, err := x.p.ledger.Propose(ctx, a.batch)
	if result.Code != fsm.Conflict && result.Code != fsm.Refused && !errors.Is(err, fsm.ErrNotDone) {
		x.r.idempotency.keepReserved()
	}
	if err != nil {
		if a.reply.intent != nil {
			err = explainUncommitted(err)
		}
		return stepResult{}, err
	}
	switch result.Code {
	case fsm.Applied:
		return x.applied(ctx, a, result)
	case fsm.Conflict:
		if a.record != nil && result.Guard == a.record.guard {
			x.p.idempotencyLeases.drop(a.record.lease)
		}
	case fsm.Refused:
		// The view was too old to show why the state machine rejects the batch. On a newer one, the route either returns its own error
		// or has nothing left to do.
		if x.rejected {
			return stepResult{}, fault.RefusedBatch(result.Reason)
		}
		x.rejected = true
	default:
		return stepResult{}, fault.Unknown()
	}
	return stepResult{do: stepRetry, index: result.Index}, nil
}

// applied runs after a commit. It starts the next part of a multi-commit request, makes the external change if there is one, and
// responds.
func (x *execution) applied(ctx context.Context, a *attempt, result fsm.Result) (stepResult, error) {
	x.lock.wrote(result.Index)
	x.trail.commit()
	for _, run := range a.Committed {
		run()
	}
	if a.reply.again {
		x.r.continued = true
		return stepResult{do: stepNextPart, index: result.Index}, nil
	}
	if a.reply.intent != nil {
		x.lock.release() // external calls must not block other writes
		if err := traceExternal(ctx, effect{a.reply.intent, x.p}.execute); err != nil {
			return stepResult{}, err
		}
	}
	return a.end(engine.Commit{Index: result.Index, Time: result.Time.Time()})
}

// act runs the external actions that must succeed before the commit. A failure may mean that the request's subject is gone: a
// renewal may find that its database user was dropped. If the request is then rejected on a current view, the caller gets that
// more informative error.
func (x *execution) act(ctx context.Context, a *attempt) error {
	if len(a.First) > 0 || a.reply.intent != nil {
		x.throttle.release()
	}
	failure := a.actFirst(ctx, x.trail)
	if failure == nil {
		return nil
	}
	index, err := x.p.views.confirm(ctx)
	if err != nil {
		return failure
	}
	if err := x.evaluateAt(ctx, &attempt{}, index); err != nil && dependsOnView(err) {
		return err
	}
	return failure
}

// actFirst records the request and then runs the functions in First.
func (a *attempt) actFirst(ctx context.Context, account *auditTrail) error {
	if len(a.First) == 0 {
		return nil
	}
	if err := account.request(ctx); err != nil {
		return err
	}
	for _, act := range a.First {
		if err := traceExternal(ctx, act); err != nil {
			return err
		}
	}
	return nil
}

// removing lists the operations that free disk space, at once or later.
var removing = []fsm.OperationKind{
	fsm.OpDeleteRecord, fsm.OpDeleteVersions, fsm.OpDestroyVersions, fsm.OpPurgeSecret, fsm.OpPurgePrefix, fsm.OpSetLimits,
	fsm.OpRevokeLease, fsm.OpEndLease, fsm.OpRevokeGroup, fsm.OpRevokePrefix, fsm.OpReleaseLease, fsm.OpExpireLeases,
}

// adds reports whether a batch must be rejected while the disk is nearly full. A batch that removes something is allowed although
// it writes a little, because rejecting it would keep the disk full. So is a read that only counts a use of its token.
func adds(b *fsm.Batch, read bool) bool {
	has := func(kinds ...fsm.OperationKind) bool {
		return slices.ContainsFunc(b.Operations, func(o fsm.Operation) bool { return slices.Contains(kinds, o.Kind) })
	}
	if has(fsm.OpAppendVersion) {
		return true
	}
	if read {
		return has(fsm.OpGrantLease)
	}
	return !has(removing...)
}
