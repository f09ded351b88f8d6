package rotation

import (
	"errors"
	"time"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/compat/levels"
	"github.com/conclave-secrets/conclave/internal/plugin/services"
)

// Reversible is a Target that can make a credential valid again after Revoke, as with a password that can be set again.
type Reversible[C any] interface {
	// Reactivate makes old valid again, and leaves current valid.
	Reactivate(c *engine.Call, old, current C) (Act, error)
}

// A Deactivator is a Reversible whose Revoke is final, so that it needs another way to make a credential invalid.
type Deactivator[C any] interface {
	Reversible[C]
	// Deactivate is like Revoke, but keeps the credential at the target. If the action's error wraps errors.ErrUnsupported, Revoke follows.
	Deactivate(c *engine.Call, previous, current C) (Act, error)
	// Purge deletes a deactivated credential.
	Purge(c *engine.Call, deactivated C) (Act, error)
}

// revoked is a credential that the target rejects, and that Undo can make valid again.
type revoked[C any] struct {
	Credential C         `json:"credential"`
	Until      time.Time `json:"until"`
	// Deactivated means that the target still has it.
	Deactivated bool `json:"deactivated,omitempty"`
}

// undoTime is how long a revocation can be undone, unless the next rotation begins earlier.
const undoTime = 24 * time.Hour

// invalidate makes Previous invalid. If that is undoable and the target allows it, the credential is kept as Revoked.
func (r *Rotation[C]) invalidate(c *engine.Call, wake engine.Wake, to Target[C], undoable bool) (err error) {
	_, reversible := to.(Reversible[C])
	keep := undoable && reversible && services.Reached(c, levels.ObservedUse)
	deactivated := false
	if deactivator, ok := to.(Deactivator[C]); ok && keep {
		if deactivated, err = r.deactivate(c, to, deactivator); err != nil {
			return err
		}
		keep = deactivated
	}
	if !deactivated {
		act, err := to.Revoke(c, *r.Previous, r.Current)
		if err != nil {
			return err
		}
		if err := r.perform(c, to, "revoke", act); err != nil {
			return err
		}
	}
	if keep {
		r.Revoked = &revoked[C]{*r.Previous, c.Now().Add(undoTime), deactivated}
		if r.Revoked.Until.Before(r.Due) {
			wakeAt(c, wake, r.Revoked.Until)
		}
	}
	return nil
}

// deactivationTime is how long a target may go on accepting a deactivated credential. After that, it is revoked for good.
const deactivationTime = 2 * time.Minute

// deactivate reports whether the target has deactivated Previous.
func (r *Rotation[C]) deactivate(c *engine.Call, to Target[C], deactivator Deactivator[C]) (bool, error) {
	if so := r.checksSoFar(); so.waitIsOver() && c.Now().Sub(so.Revoking) > deactivationTime {
		return false, nil
	}
	act, err := deactivator.Deactivate(c, *r.Previous, *r.Current)
	if err != nil || act == nil {
		return false, err
	}
	err = r.perform(c, to, "deactivate", act)
	if errors.Is(err, errors.ErrUnsupported) {
		return false, nil
	}
	return err == nil, err
}

// UndoUntil returns until when Undo is possible, or zero if it is not.
func (r *Rotation[C]) UndoUntil() time.Time {
	switch {
	case r.Revoked == nil:
		return time.Time{}
	case r.Due.Before(r.Revoked.Until):
		return r.Due
	}
	return r.Revoked.Until
}

// purgeIsDue reports whether the time for Undo is over.
func (r *Rotation[C]) purgeIsDue(now time.Time) bool {
	return r.Revoked != nil && !now.Before(r.UndoUntil())
}

// Deactivated returns the credential that the target still has although it rejects it, or nil.
func (r *Rotation[C]) Deactivated() *C {
	if r.Revoked == nil || !r.Revoked.Deactivated {
		return nil
	}
	return &r.Revoked.Credential
}

// Purge makes the last revocation final. It may ask the target. The caller stores the rotation.
func (r *Rotation[C]) Purge(c *engine.Call, to Target[C]) error {
	if deactivator, ok := to.(Deactivator[C]); ok && r.Deactivated() != nil {
		act, err := deactivator.Purge(c, *r.Deactivated())
		if err != nil {
			return err
		}
		if err := r.perform(c, to, "purge", act); err != nil {
			return err
		}
	}
	r.Revoked = nil
	return nil
}

// Undo begins another grace period for the credential that was revoked last. The caller stores the rotation, and calls Advance in the next run of its
// handler. So the target accepts the credential only when it is Previous again.
func (r *Rotation[C]) Undo(c *engine.Call, wake engine.Wake, rule Rule) error {
	switch {
	case r.Restoring && !r.forced():
		c.Again()
		return nil
	case r.Previous != nil:
		return engine.Invalid("there is nothing to undo: the previous credential has not been revoked yet")
	case r.Revoked == nil || r.purgeIsDue(c.Now()):
		return engine.Invalid("the previous credential cannot be made valid again. That is possible for a day after its revocation or until the next rotation, " +
			"only if the target supports it, and never after --now, --end-grace or an incident: give its consumers the current credential")
	}
	c.Timely()
	r.Previous, r.Revoked, r.Restoring = &r.Revoked.Credential, nil, true
	r.Until = c.Now().Add(max(time.Duration(rule.Grace), minUndoGrace))
	wakeAt(c, wake, r.Until)
	wakeAt(c, wake, c.Now().Add(Resume)) // if the process dies before the next step
	c.Again()
	return nil
}

// minUndoGrace leaves the time to complete an Undo and to repair a consumer, even if the rule's grace period is shorter.
const minUndoGrace = 10 * time.Minute

// restore makes Previous valid again, and tests it.
func (r *Rotation[C]) restore(c *engine.Call, wake engine.Wake, rule Rule, to Target[C]) error {
	reversible, ok := to.(Reversible[C])
	if !ok {
		return engine.Invalid("the target can no longer make the previous credential valid again")
	}
	act, err := reversible.Reactivate(c, *r.Previous, *r.Current)
	if err != nil {
		return err
	}
	if err := r.perform(c, to, "reactivate", act); err != nil {
		return err
	}
	if act, err = to.Verify(c, *r.Previous); err != nil {
		return err
	}
	err = r.perform(c, to, "verify", act)
	if _, waits := errors.AsType[*Waiting](err); waits {
		return &Waiting{For: "the provider to accept the previous key again"}
	}
	if err != nil {
		return err
	}
	r.Restoring = false
	r.beginChecks(c, wake, rule, to)
	return nil
}
