package core

import (
	"context"
	"errors"
	"time"

	"github.com/conclave-secrets/conclave/core/fault"
	"github.com/conclave-secrets/conclave/core/leases"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/network/backoff"
	"github.com/conclave-secrets/conclave/internal/runtime/panics"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
	"github.com/conclave-secrets/conclave/seal"
)

// An effect is a change to an external system (an intent) whose lease is committed, and that is about to be executed.
type effect struct {
	*leases.Intent
	p *Pipeline
}

// execute makes the external change. On error, the change is undone and the caller gets no credential.
func (e effect) execute(ctx context.Context) error {
	// If this process was suspended, the lease may already have been revoked, and it is too late to act.
	late, cancelLate := context.WithDeadline(ctx, e.Staged.Add(leases.StartTime+e.Within))
	defer cancelLate()
	acting, cancel := context.WithTimeout(late, e.Within)
	err := panics.Catch(func() error { return e.Act(acting) }) // the change may have happened, so it is undone after a panic too
	cancel()
	if err != nil {
		e.abandon(ctx, engine.RefusedAlone(err))
		return err
	}
	if err = e.confirmLease(ctx); err != nil && !(e.Kept && errors.Is(err, fsm.ErrUnknown)) {
		e.abandon(ctx, false)
	}
	// If the outcome is unknown and the response is stored, the lease may be active, and the caller may have received the response
	// from another node. So the effect must not be undone.
	return err
}

// confirmLease makes the lease of the effect active.
func (e effect) confirmLease(ctx context.Context) error {
	result, err := e.p.ledger.Propose(ctx, &fsm.Batch{
		Guards:     []fsm.Guard{{Kind: fsm.GuardLease, Key: e.Grant.Key, Number: 1, State: fsm.LeasePending}},
		Operations: []fsm.Operation{{Kind: fsm.OpConfirmLease, Key: e.Grant.Key, TTL: e.TTL, MaxTTL: e.MaxTTL}},
	})
	switch {
	case err != nil:
		return err
	case result.Code == fsm.Applied:
		return nil
	}
	return fault.Refuse(conclavev1.Reason_REASON_CONFLICT,
		"the credential was created and then revoked: its token was revoked, its mount was disabled, or creating it took too long", "try again")
}

// abandonTime limits one attempt to revoke the lease of a failed request. The caller waits for the first attempt.
const abandonTime = 5 * time.Second

// abandon has the effect undone now, even if the caller has disconnected. settled means that the external change can no longer
// take place. In that case the lease is confirmed first, so that it does not linger until its deadline.
func (e effect) abandon(ctx context.Context, settled bool) {
	end := fsm.Operation{Kind: fsm.OpRevokeLease, Key: e.Grant.Key}
	if settled {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), abandonTime)
		defer cancel()
		// If this fails, the deadline of the intent has the same effect.
		_, _ = e.p.ledger.Propose(ctx, &fsm.Batch{Operations: []fsm.Operation{{Kind: fsm.OpConfirmLease, Key: e.Grant.Key}, end}})
		return
	}
	if e.revokeLease(context.WithoutCancel(ctx), end) {
		return
	}
	// Retry until it succeeds. The lease may be active, if only the response to its confirmation was lost, or it may be gone. No
	// other node knows that the credential never reached the caller.
	go func() {
		pauses := &backoff.Exponential{First: 100 * time.Millisecond, Max: 30 * time.Second}
		for done := false; !done; done = e.revokeLease(context.Background(), end) {
			backoff.Sleep(context.Background(), pauses.Next())
		}
	}()
}

// revokeLease revokes the effect's lease, and reports whether that succeeded.
func (e effect) revokeLease(ctx context.Context, end fsm.Operation) bool {
	ctx, cancel := context.WithTimeout(ctx, abandonTime)
	defer cancel()
	result, err := e.p.ledger.Propose(ctx, &fsm.Batch{Operations: []fsm.Operation{end}})
	if err == nil && result.Reason == fsm.RefusedLeaseUnknown {
		// The machine may have been suspended while Act ran. Then the lease was revoked and removed before Act finished, and the
		// credential that Act created afterwards needs a new lease.
		err = e.grantAgain(ctx, end)
	}
	return err == nil || errors.Is(err, fsm.ErrStopped)
}

// grantAgain commits a new lease together with its revocation. The data key may have been rotated since the first lease, so the
// value is encrypted again.
func (e effect) grantAgain(ctx context.Context, end fsm.Operation) error {
	var batch *fsm.Batch
	err := e.p.readLocal(ctx, func(t *tx) error {
		again := e.Grant
		again.Lease, again.Tally = nil, nil
		value, err := t.OpenSealed(seal.TableLease, again.Key, 0, again.Value)
		if err != nil {
			return err
		}
		if again.Value, err = t.Seal(seal.TableLease, again.Key, 0, value); err != nil {
			return err
		}
		t.Stage(again)
		t.Stage(end)
		batch = &t.Batch
		return nil
	})
	if err != nil {
		return err
	}
	result, err := e.p.ledger.Propose(ctx, batch)
	if err == nil && result.Code == fsm.Conflict {
		return errOvertaken()
	}
	return err
}

// explainUncommitted returns the error for an intent whose lease may not have been committed. No external change was made, and a
// lease that was committed anyway expires at its deadline. So the request is "not done", even if the outcome of its batch is
// unknown.
func explainUncommitted(err error) error {
	if !errors.Is(err, fsm.ErrUnknown) {
		return err
	}
	e := fault.Refuse(conclavev1.Reason_REASON_NO_LEADER, "the cluster did not respond in time, so no credential was created", "try again")
	e.Cause = err
	return e
}
