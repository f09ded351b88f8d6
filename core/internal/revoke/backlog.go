package revoke

import (
	"errors"
	"slices"
	"time"

	"github.com/conclave-secrets/conclave/core/internal/issuer"
	"github.com/conclave-secrets/conclave/core/leases"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/fsm"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
)

// takeOverAfter is how long a request can run. The leader waits that long, because the request reports only what it removes itself.
const takeOverAfter = time.Minute

// Begin adds the revocation to the backlog, so that the target's tokens are rejected from this commit on, and are removed even if
// no Step follows. The same batch must have the target's suspension or cutoffs.
func (p *Progress) Begin(t *leases.Tx) error {
	r := issuer.Removal{ID: t.View.Index(), Keys: p.Target.Keys, Due: t.View.Time().Time().Add(takeOverAfter).UTC()}
	if who := t.Tokens.Who; who != nil {
		r.Caller = who.Key
	}
	p.removal, t.Dated = r.ID, true
	return issuer.EditBacklog(t.Tx, func(b issuer.Backlog) issuer.Backlog { return append(b, r) })
}

// end stages taking the revocation out of the backlog, or handing it over to the leader if tokens are left.
func (p *Progress) end(t *leases.Tx) error {
	return issuer.EditBacklog(t.Tx, func(b issuer.Backlog) issuer.Backlog {
		if i := slices.IndexFunc(b, func(r issuer.Removal) bool { return r.ID == p.removal }); i >= 0 && p.deferred == 0 {
			return slices.Delete(b, i, i+1)
		} else if i >= 0 {
			b[i].Due = t.View.Time().Time().UTC()
		}
		return b
	})
}

// A Sweep is the leader's pass over all tokens, for some removals of the backlog. A new leader starts again, and finds those that are left.
type Sweep struct {
	removals issuer.Backlog
	after    fsm.Key
}

// NewSweep returns a sweep for the removals that are due, or nil if there are none.
func NewSweep(t *txn.Tx, now time.Time) (*Sweep, error) {
	b, err := issuer.ReadBacklog(t)
	if b = slices.DeleteFunc(b, func(r issuer.Removal) bool { return r.Due.After(now) }); err != nil || len(b) == 0 {
		return nil, err
	}
	return &Sweep{removals: b}, nil
}

// sweptPerStep bounds the tokens that one step of a sweep reads.
const sweptPerStep = 4096

var errBatchFull = errors.New("the batch is full")

// Step stages the revocation of the next tokens. It returns the sweep that continues after the commit, or nil at the end.
func (s Sweep) Step(t *leases.Tx) (*Sweep, error) {
	last := s.after
	next, err := txn.Slice(t.View, fsm.Records, fsm.Key{byte(txn.SpaceToken)}, s.after, sweptPerStep, func(key fsm.Key) error {
		if len(t.Batch.Operations) == fsm.MaxOperations-1 {
			return errBatchFull
		}
		last = key
		token := &storev1.Token{}
		if there, err := t.Peek(key, token); err != nil || !there {
			return err
		}
		covered, err := s.removals.Covers(t.Tokens.Rights.People, key, token)
		if err != nil || !covered {
			return err
		}
		t.Stage(fsm.Operation{Kind: fsm.OpRevokeLease, Key: key})
		_, err = t.Row(key) // if it expires meanwhile, the guard has the step repeated, and not rejected
		return err
	})
	if errors.Is(err, errBatchFull) {
		next, err = last, nil
	}
	if err != nil || next != nil {
		return &Sweep{s.removals, next}, err
	}
	return nil, issuer.EditBacklog(t.Tx, func(b issuer.Backlog) issuer.Backlog {
		return slices.DeleteFunc(b, func(r issuer.Removal) bool { return s.removals.Has(r.ID) })
	})
}
