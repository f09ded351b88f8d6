package core

import (
	"context"

	"github.com/conclave-secrets/conclave/auth"
	"github.com/conclave-secrets/conclave/core/fault"
	"github.com/conclave-secrets/conclave/core/usage"
)

// Every request of every transport passes the same stages, in this order:
//
//	admit         the node is unsealed; the request gets its id; a write waits for its lock and its queue
//	route         the mount and the handler of its path (route.go)
//	authenticate  the caller's token; then rate-limit quotas (authorize.go)
//	authorize     the caller's policies: denies, MFA, reasons and approvals (authorize.go)
//	handle        the backend reads and stages its writes (handle.go, backendcall.go); compliance rules (rules.go); lease-count quotas (package quotas)
//	audit         the request's record is on disk before its effect
//	commit        Raft orders the batch, and the state machine checks its guards (write.go)
//	await         a synchronous revocation waits until external systems have removed its credentials (removal.go)
//	respond       the response's audit record, and usage
//
// A request without an effect, such as a read or a denied one, skips audit and commit, and has only the response's record. An
// external call is an effect too, and so is the use of a limited-use token. A read that has one is repeated as a write (read.go).

// submit sets a request's deadline, paces it, and processes it.
func (p *Pipeline) submit(ctx context.Context, r *request) (any, error) {
	if r.class != (writeClass{}) {
		if err := p.budget.take(&r.budget, r.class.name); err != nil {
			return nil, err // without an audit record, as at the transport's own limit
		}
	}
	defer p.budget.release(&r.budget)
	ctx, cancel := begin(ctx)
	defer cancel()
	alone := p.pacer.enter(r.class)
	defer p.pacer.leave()
	if alone && p.views.starter != nil && !r.watch && r.effect == nil { // an effect must wait for the quorum
		return p.processOverlapped(ctx, r)
	}
	return p.process(ctx, r)
}

// process takes a request through the stages. The loop repeats after a stale view, a conflict or an external call.
func (p *Pipeline) process(ctx context.Context, r *request) (any, error) {
	x, err := p.admit(ctx, r)
	if err != nil {
		return nil, err
	}
	defer x.trail.leave()
	defer x.releaseLocks() // after a panic

	var next stepResult
	for err = x.enqueue(ctx); err == nil && next.do != stepDone; {
		a := x.attempt(ctx, next)       // opens a view, and calls evaluate: route, authenticate, authorize, handle
		next, err = x.nextStep(ctx, &a) // write.go: commit, repeat or respond
		if err != nil || next.do != stepProceed {
			continue
		}
		if err = x.audit(ctx, &a); err != nil {
			break
		}
		next, err = x.commit(ctx, &a)
	}
	if err == nil && r.removal != nil {
		x.awaitRemoval(ctx, next)
	}
	return x.respond(ctx, next.value, err)
}

// evaluate runs the stages that share one view. They only read it and fill a batch, so they can be repeated. Between them, a
// retried request gets the response of its first execution (idempotency.go).
func (a *attempt) evaluate(t *tx, r *request) error {
	routed, err := route(t, r)
	if err != nil {
		return a.rejectCaller(t, r, routed, err)
	}
	identified, err := authenticate(t, r, routed)
	if err != nil {
		return a.rejectCaller(t, r, routed, err)
	}
	if err := a.nameRecord(t, r, routed); err != nil {
		return err
	}
	allowed, err := authorize(t, r, identified)
	if err != nil {
		return a.rejectRequest(t, r, identified, allowed, err)
	}
	if a.lookFirst { // after a conflict, which may have been with that first execution
		if err := a.replayStored(t, r, routed); err != nil || a.replay {
			return err
		}
	}
	a.reply, err = handle(t, allowed)
	return a.storeOrReplay(t, r, routed, err)
}

// admit fails on a sealed node, which cannot write an audit record. Every later failure gets one.
func (p *Pipeline) admit(ctx context.Context, r *request) (execution, error) {
	keys, err := p.gate.open()
	if err == nil {
		r.id, err = auth.NewUUID(p.rand)
	}
	if err != nil {
		return execution{}, fault.Explain(err, r.writes)
	}
	r.charge = p.rateLimitFunc(ctx, keys)
	r.anonymousCall = anonymousCall{of: p.failureLimiter}
	return execution{p: p, keys: keys, r: r, trail: newAuditTrail(keys.recorder, r), slot: queueSlot{queues: p.queues}}, nil
}

// enqueue completes the admission. Only a write waits.
func (x *execution) enqueue(ctx context.Context) error {
	if err := x.r.caller.CheckReason(); err != nil {
		return err
	}
	if err := x.r.idempotency.check(); err != nil {
		return err
	}
	if !x.r.writes {
		return nil
	}
	return x.beginWrite(ctx)
}

// audit writes the record of a request that is about to commit, unless an earlier round has.
func (x *execution) audit(ctx context.Context, a *attempt) error {
	if a.reply.rejection != nil {
		x.trail.rejected()
	}
	return x.trail.request(ctx)
}

// respond records the outcome of a request, and only then returns it.
func (x *execution) respond(ctx context.Context, value any, err error) (any, error) {
	p, r := x.p, x.r
	x.releaseLocks()
	if err != nil {
		err = x.explainInterruption(ctx, err)
	}
	if err == nil && r.effect != nil { // an operation of the node; see Perform
		err = r.effect(ctx, x.trail)
	}
	var refusal *Error
	if err != nil {
		refusal = x.explain(err)
	}
	r.anonymousCall.end(refusal)
	var use usage.Sight
	counts := p.describeAccess(&use, r, value, refusal)
	done := r.parts.settle(refusal)
	x.trail.parts = partEntries(done)
	if err := x.trail.response(ctx, value, refusal); err != nil {
		return nil, r.explain(err)
	}
	if err := r.awaitQuorum(ctx, x.trail); err != nil { // see overlap.go
		return nil, err
	}
	p.recordParts(ctx, x.keys, done)
	if counts {
		p.recordUse(ctx, x.keys, r, &use)
	}
	if refusal != nil {
		return nil, refusal
	}
	return value, nil
}
