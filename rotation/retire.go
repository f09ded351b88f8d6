package rotation

import (
	"context"
	"errors"
	"time"

	"github.com/conclave-secrets/conclave/engine"
)

const (
	// retiring is the Failure of a rotation whose mount is disabled.
	retiring = "the mount was disabled"
	// retireTime is how long a disabled mount is kept for a target that fails. Nobody can correct its settings any more.
	retireTime = 7 * 24 * time.Hour
)

// Surplus reports whether the target may have another credential than Current.
func (r *Rotation[C]) Surplus() bool {
	return r.Previous != nil || r.Next != nil || r.Abandoned != nil || r.Intent != nil || r.Deactivated() != nil
}

// Retire replaces Advance when the mount is disabled: it revokes every credential except Current, and except a Previous that is
// also stored elsewhere. The caller stores the rotation.
func (r *Rotation[C]) Retire(c *engine.Call, wake engine.Wake, target func() (Target[C], error)) error {
	switch now := c.Now(); {
	case !r.Surplus():
		r.Revoked = nil
		return nil
	case r.Failure != retiring:
		r.Failure, r.Failing, r.Hold = retiring, now, now
		c.Timely()
		if r.Next == nil && r.Intent == nil {
			c.Again()
			return nil
		}
		r.Hold, wake.In = now.Add(Resume), Resume // a request may still be creating or installing a credential
		c.Wake(wake)
		return nil
	case now.Before(r.Hold) || now.Sub(r.Failing) > retireTime:
		return nil
	}
	to, err := target()
	if err != nil {
		return err
	}
	if err := r.Purge(c, to); err != nil {
		return err
	}
	issuer, issues := to.(Issuer[C])
	if intent := r.Intent; issues && intent != nil {
		c.Before(func(ctx context.Context) error { return issuer.Discard(ctx, *intent) })
	}
	if r.Current == nil && !r.Installed && !issues { // the account may still have its original password, which Revoke could replace
		r.Next, r.Abandoned = nil, nil
	}
	if r.Previous != nil {
		err := awaitHolders(c, Rule{}, to, *r.Previous, r.Current, r.forced())
		if w, waits := errors.AsType[*Waiting](err); waits && w.Person {
			r.Previous = nil
		} else if err != nil {
			return err
		}
	}
	for _, surplus := range []*C{r.Previous, r.Next, r.Abandoned} {
		if surplus == nil || !to.Overlaps() {
			continue
		}
		act, err := to.Revoke(c, *surplus, r.Current)
		if err != nil {
			return err
		}
		if act != nil {
			c.Before(unattended(act))
		}
	}
	r.Previous, r.Next, r.Abandoned, r.Intent, r.Failure = nil, nil, nil, nil, ""
	r.Restoring = false
	return nil
}

// unattended does not wait for a person. The response of the disable has told them what to do.
func unattended(act Act) Act {
	return func(ctx context.Context) error {
		err := act(ctx)
		if w, waits := errors.AsType[*Waiting](err); waits && w.Person {
			return nil
		}
		return err
	}
}
