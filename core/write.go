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

// A writeOp is a request that changes something. It runs in rounds, each on a newer view, until its batch commits or its
// rejection is confirmed:
//
//	attempt ─► rejected? ───────────► confirmRejection ─┐
//	   │       nothing to commit? ──► read ─────────────┤ the view was stale:
//	   │       an external call? ───► callExternal ─────┤ next round
//	   ▼                                                │
//	prepare ────────────────────────────────────────────┤
//	   ▼                                                │
//	commit ─► a guard failed ───────────────────────────┘
//
// Each step returns what comes next. DESIGN.md follows two writes through the steps.
type writeOp struct {
	p     *Pipeline
	keys  *keys
	r     *request
	trail *auditTrail
	lock  *lockHandle // the write lock of the key that it writes
	slot  *queueSlot  // its slot at an external system
	// throttle is its slot among the writes of its class. It is given up before any wait that is not for a commit.
	throttle queueSlot

	atLeast  uint64 // the view of this round reflects this index; 0: any view will do
	rejected bool   // the state machine has rejected a batch
	asked    int    // number of external calls so far
}

// stepResult is the result of a step.
type stepResult struct {
	do    stepAction
	value any    // the response, with stepDone
	index uint64 // the index that the next round's view must reflect
}

type stepAction uint8

const (
	stepContinue stepAction = iota // the next step of this round
	stepRetry                      // another round, because the view may be too old
	stepNextPart                   // another round, because the request has made progress: a commit, or an external call
	stepDone                       // the request is complete
)

// maxAttempts limits how often a write is retried after a conflict. On each node, writers of one secret are serialized, so only
// conflicts with other nodes count.
const maxAttempts = 64

// write runs a request to completion. Its first view reflects the index atLeast.
func (p *Pipeline) write(ctx context.Context, keys *keys, r *request, account *auditTrail, atLeast uint64) (_ any, err error) {
	defer func() {
		if err != nil {
			err = p.explainInterruption(ctx, r, err)
		}
	}()
	waiting := span.Step(ctx, "wait for other writers")
	turn, err := p.writeLocks.acquire(ctx, r.lockKey)
	waiting.End(err != nil)
	if err != nil {
		return nil, err
	}
	defer turn.release()
	w := &writeOp{p: p, keys: keys, r: r, trail: account, lock: turn, slot: &queueSlot{queues: p.queues}, atLeast: atLeast}
	defer w.slot.release()
	defer p.idempotencyAccounts.release(r.idempotency)
	defer w.throttle.release()
	if err := w.enterThrottle(ctx); err != nil {
		return nil, err
	}
	for lost := 0; lost < maxAttempts; {
		n, err := w.round(ctx)
		if err != nil || n.do == stepDone {
			return n.value, err
		}
		w.atLeast = n.index
		if lost++; n.do == stepNextPart {
			lost = 0
		}
	}
	return nil, errOvertaken()
}

func errOvertaken() error {
	return fault.Refuse(conclavev1.Reason_REASON_CONFLICT, "concurrent writes kept changing the data that this request depends on", "try again")
}

// round takes the request through its steps once, and returns whether another round follows.
func (w *writeOp) round(ctx context.Context) (stepResult, error) {
	a, err := w.attempt(ctx, w.atLeast)
	var question *engine.Question
	switch {
	case errors.As(err, &question):
		return w.callExternal(ctx, question)
	case err != nil:
		return w.confirmRejection(ctx, a.index, err)
	case a.replay: // a credential in the stored response may have expired since
		if n, err := w.current(ctx, a.index); err != nil || n.do != stepContinue {
			return n, err
		}
		return a.end(a.commit)
	case len(a.batch.Operations) == 0:
		return w.read(ctx, &a)
	}
	if n, err := w.prepare(ctx, &a); err != nil || n.do != stepContinue {
		return n, err
	}
	return w.commit(ctx, &a)
}

// end completes the request with the result of the commit.
func (a *attempt) end(c engine.Commit) (stepResult, error) {
	value, err := a.reply.answer(c)
	return stepResult{do: stepDone, value: value}, err
}

// attempt evaluates a write on a view at or after atLeast, which is 0 for the first time.
//
// The first attempt does not read the request's idempotency record, because few requests are retries, and the guard on the record
// catches those. Later attempts read it first. So does an attempt that fails, because the cause may be that the request was
// already executed.
func (w *writeOp) attempt(ctx context.Context, atLeast uint64) (a attempt, err error) {
	var recordLease fsm.Key
	if w.r.idempotency != nil {
		w.p.idempotencyAccounts.release(w.r.idempotency)
		if recordLease, err = w.p.idempotencyLeases.current(ctx); err != nil {
			return a, cmp.Or(w.p.writable(), err) // nodes with full disks cannot elect a leader, so report the full disk as the cause
		}
	}
	err = w.p.readLocalAt(ctx, w.keys, max(atLeast, w.lock.minIndex()), func(t *tx) error {
		defer span.Step(ctx, "evaluate").End(false)
		t.trail, t.continued, t.Mounts.Answers, t.pipeline, t.Ledger = w.trail, w.r.continued, &w.r.answers, w.p, w.p.ledger
		t.Custody.Handover = w.p.handover
		a.index, a.batch = t.View.Index(), &t.Batch
		a.commit = engine.Commit{Index: a.index, Time: t.Now()}
		err := a.evaluate(t, w.r, recordLease, atLeast > 0)
		a.Wishes = t.Wishes
		return err
	})
	return a, err
}

// maxExternalCalls limits the external calls of one request, because each result may lead to another call.
const maxExternalCalls = 32

// callExternal makes a handler's external call while no view is open. The next round sees everything that was committed before
// the call returned.
func (w *writeOp) callExternal(ctx context.Context, q *engine.Question) (stepResult, error) {
	if q.Outside && w.atLeast == 0 {
		// The call may change an external system. So make it only after a round on a current view, which also detects whether the
		// request was already executed.
		return w.confirmed(ctx, stepRetry)
	}
	if w.asked++; w.asked > maxExternalCalls {
		return stepResult{}, errOvertaken()
	}
	w.throttle.release()
	if !w.r.writes {
		w.lock.release() // a read must not block writes
	}
	if q.Outside {
		if err := w.trail.request(ctx); err != nil {
			return stepResult{}, err
		}
	} else {
		w.trail.leave() // no audit record comes until the call returns
		defer w.trail.enter()
	}
	step := span.Step(ctx, "ask")
	failure := q.Put(ctx)
	step.End(failure != nil)
	if ctx.Err() != nil { // the caller has disconnected
		return stepResult{}, cmp.Or(failure, ctx.Err())
	}
	return w.confirmed(ctx, stepNextPart)
}

// confirmed starts another round, on a view that reflects every write acknowledged so far.
func (w *writeOp) confirmed(ctx context.Context, do stepAction) (stepResult, error) {
	index, err := w.p.views.confirm(ctx)
	return stepResult{do: do, index: index}, err
}

// current continues if a view at index reflects every write acknowledged so far. Otherwise it starts another round on such a
// view.
func (w *writeOp) current(ctx context.Context, index uint64) (stepResult, error) {
	// atLeast was confirmed after the request arrived, so a view that reflects it shows every earlier write. Confirming again would
	// find a newer index whenever others write, and the request might never finish.
	if w.atLeast > 0 {
		return stepResult{}, nil
	}
	n, err := w.confirmed(ctx, stepRetry)
	if err == nil && index >= n.index {
		return stepResult{}, nil
	}
	return n, err
}

// confirmRejection returns the rejection once the view at index, on which it was decided, is known to be current. Otherwise it
// starts another round.
func (w *writeOp) confirmRejection(ctx context.Context, index uint64, refusal error) (stepResult, error) {
	if !dependsOnView(refusal) {
		return stepResult{}, refusal
	}
	// Confirming the view takes a while. Release the write lock meanwhile, so that unauthorized callers cannot block authorized
	// ones.
	w.lock.release()
	w.throttle.release()
	n, err := w.current(ctx, index)
	if err != nil {
		return n, err
	}
	if n.do == stepContinue {
		return n, refusal
	}
	return n, w.lock.reacquire(ctx)
}

// read completes a request that has nothing to commit. No guard would detect a stale view, so the view is confirmed.
func (w *writeOp) read(ctx context.Context, a *attempt) (stepResult, error) {
	if !w.confirmsLater(a) {
		if n, err := w.current(ctx, a.index); err != nil || n.do != stepContinue {
			return n, err
		}
	}
	if err := w.act(ctx, a); err != nil {
		return stepResult{}, err
	}
	w.trail.commit()
	if a.reply.again {
		w.r.continued = true
		return w.confirmed(ctx, stepNextPart)
	}
	return a.end(a.commit)
}

// confirmsLater starts the overlap, if the request's first attempt has no effect and its view reflects the read index.
func (w *writeOp) confirmsLater(a *attempt) bool {
	if w.atLeast > 0 || len(a.First) > 0 || a.reply.intent != nil || a.reply.again {
		return false
	}
	index, started := w.r.overlap.start(w.p.views)
	if !started || index > a.index {
		w.r.overlap.abandon()
		return false
	}
	return true
}

// prepare checks that the disk has space for the batch, and waits for a slot at the external system that the request needs. After
// a wait, the request is evaluated again.
func (w *writeOp) prepare(ctx context.Context, a *attempt) (stepResult, error) {
	if adds(a.batch, !w.r.writes) {
		if err := w.p.writable(); err != nil {
			return stepResult{}, err
		}
	}
	if a.System != nil {
		w.throttle.release()
		waited, err := w.slot.acquire(ctx, string(a.System), a.Room)
		if err != nil {
			return stepResult{}, err
		}
		if waited { // much may have changed
			return w.confirmed(ctx, stepRetry)
		}
	}
	if !a.wantsCurrent() {
		return stepResult{}, nil
	}
	// Guards detect neither a new key nor that the view's cluster time is stale in an idle cluster. Confirming the view fixes both.
	return w.current(ctx, a.index)
}

// commit writes the audit record, runs the external actions that must succeed first, and proposes the batch.
func (w *writeOp) commit(ctx context.Context, a *attempt) (stepResult, error) {
	if a.reply.rejection != nil {
		w.trail.rejected()
	}
	if err := w.trail.request(ctx); err != nil {
		return stepResult{}, err
	}
	if err := w.act(ctx, a); err != nil {
		return stepResult{}, err
	}
	result, err := w.p.ledger.Propose(ctx, a.batch)
	if result.Code != fsm.Conflict && result.Code != fsm.Refused && !errors.Is(err, fsm.ErrNotDone) {
		w.r.idempotency.keepReserved()
	}
	if err != nil {
		if a.reply.intent != nil {
			err = explainUncommitted(err)
		}
		return stepResult{}, err
	}
	switch result.Code {
	case fsm.Applied:
		return w.applied(ctx, a, result)
	case fsm.Conflict:
		if a.record != nil && result.Guard == a.record.guard {
			w.p.idempotencyLeases.drop(a.record.lease)
		}
	case fsm.Refused:
		// The view was too old to show why the state machine rejects the batch. On a newer one, the route either returns its own error
		// or has nothing left to do.
		if w.rejected {
			return stepResult{}, fault.RefusedBatch(result.Reason)
		}
		w.rejected = true
	default:
		return stepResult{}, fault.Unknown()
	}
	return stepResult{do: stepRetry, index: result.Index}, nil
}

// applied runs after a commit. It starts the next part of a multi-commit request, makes the external change if there is one, and
// responds.
func (w *writeOp) applied(ctx context.Context, a *attempt, result fsm.Result) (stepResult, error) {
	w.lock.wrote(result.Index)
	w.trail.commit()
	for _, run := range a.Committed {
		run()
	}
	if a.reply.again {
		w.r.continued = true
		return stepResult{do: stepNextPart, index: result.Index}, nil
	}
	if a.reply.intent != nil {
		w.lock.release() // external calls must not block other writes
		if err := traceExternal(ctx, effect{a.reply.intent, w.p}.execute); err != nil {
			return stepResult{}, err
		}
	}
	return a.end(engine.Commit{Index: result.Index, Time: result.Time.Time()})
}

// act runs the external actions that must succeed before the commit. A failure may mean that the request's subject is gone: a
// renewal may find that its database user was dropped. If the request is then rejected on a current view, the caller gets that
// more informative error.
func (w *writeOp) act(ctx context.Context, a *attempt) error {
	if len(a.First) > 0 || a.reply.intent != nil {
		w.throttle.release()
	}
	failure := a.actFirst(ctx, w.trail)
	if failure == nil {
		return nil
	}
	index, err := w.p.views.confirm(ctx)
	if err != nil {
		return failure
	}
	if _, err := w.attempt(ctx, index); err != nil && dependsOnView(err) {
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
