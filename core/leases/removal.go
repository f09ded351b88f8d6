package leases

import (
	"errors"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/core/tokens"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/fsm"
)

// A Removal is what a revocation leaves to the leader: leases that are still to be revoked, and credentials that external systems must
// remove. The row of a lease stays until both are done, so any node can follow a Removal on its own replica.
//
// Invariant: Next drops a lease only when it is done, which it then stays. So all calls together read each row about once.
type Removal struct {
	leases []fsm.Key
	ranges []leaseRange
	// Partial means that the revoked tokens own too many leases to follow them all.
	Partial bool
}

// A leaseRange is the leases below a prefix.
type leaseRange struct {
	prefix fsm.Key
	issuer *mounts.Mount // only those of this mount; nil: all
	done   fsm.Key       // the last one that is done; nil: none yet
}

// Follow adds the revocation of a lease, or of a prefix, that the request has staged. A lease that is no longer valid is followed too,
// because a repeated request must not report success earlier than the first one.
func (r *Removal) Follow(t *Tx, id string, prefix bool) error {
	if ofTokens(id) {
		if err := r.followTokens(t, id, prefix); err != nil {
			return err
		}
	}
	if prefix {
		return r.followPrefix(t, id)
	}
	key, err := t.leaseKey(id)
	if err != nil {
		return err
	}
	r.leases = append(r.leases, key)
	moved, l, _, err := t.byAlias(id)
	if err != nil || l == nil {
		return err
	}
	r.leases = append(r.leases, moved)
	return nil
}

func (r *Removal) followPrefix(t *Tx, prefix string) error {
	below, err := t.leasesBelow(prefix)
	if err != nil {
		return err
	}
	r.ranges = []leaseRange{{prefix: below.own}}
	for _, a := range below.moved {
		r.ranges = append(r.ranges, leaseRange{prefix: a.prefix, issuer: a.mount})
	}
	return nil
}

// followTokens adds the credentials that the revoked tokens own. They must be found now, because the revocation deletes the index of
// what a token owns.
func (r *Removal) followTokens(t *Tx, id string, prefix bool) error {
	w := ownedWalk{view: t.View, left: maxLeaseWalked}
	err := w.revokedTokens(t, id, prefix)
	r.leases = append(r.leases, w.credentials...)
	if errors.Is(err, errTooManyOwned) {
		r.Partial = true
		return nil
	}
	return err
}

// An ownedWalk collects the leases with external credentials in some trees.
type ownedWalk struct {
	view        *fsm.View
	left        int // how many more rows it may read
	credentials []fsm.Key
}

var errTooManyOwned = errors.New("the tokens own too many leases")

func (w *ownedWalk) revokedTokens(t *Tx, id string, prefix bool) error {
	table, err := t.Mounts.Table()
	if err != nil {
		return err
	}
	if m, _ := table.Find(strings.Trim(id, "/")); prefix && m != nil && m.IsTokenStore() { // most of these have a batch of their own
		var all []fsm.Key
		err := t.eachTokenLease(strings.Trim(id, "/"), func(_ string, token *tokens.Token) { all = append(all, token.LeaseKey) })
		if err != nil {
			return err
		}
		for _, key := range all {
			if err := w.tree(key); err != nil {
				return err
			}
		}
		return nil
	}
	for _, op := range t.Batch.Operations {
		switch op.Kind {
		case fsm.OpRevokeLease:
			err = w.tree(op.Key)
		case fsm.OpRevokeGroup:
			err = w.trees(w.view.Grouped(op.Key))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// tree ends, because granting a lease limits its depth.
func (w *ownedWalk) tree(key fsm.Key) error {
	if w.left == 0 {
		return errTooManyOwned
	}
	w.left--
	l, _, err := w.view.Lease(key)
	if err != nil || l == nil {
		return err
	}
	if l.Effect != nil && fsm.Space(key[0]) == txn.SpaceLease {
		w.credentials = append(w.credentials, slices.Clone(key))
	}
	return w.trees(w.view.Owned(key))
}

// trees takes the results of a call that opens an iterator, and closes it.
func (w *ownedWalk) trees(keys *fsm.Keys, err error) error {
	if err != nil {
		return err
	}
	for err == nil && keys.Next() {
		err = w.tree(keys.Key())
	}
	return errors.Join(err, keys.Close())
}

// Next returns a lease that is not done, or nil if all are. The revocation was committed at index, which the view must reflect.
func (r *Removal) Next(view *fsm.View, index uint64) (*fsm.Lease, error) {
	for ; len(r.leases) > 0; r.leases = r.leases[1:] {
		l, _, err := view.Lease(r.leases[0])
		if err != nil || remains(l) {
			return l, err
		}
	}
	for ; len(r.ranges) > 0; r.ranges = r.ranges[1:] {
		l, err := r.ranges[0].next(view, index)
		if err != nil || l != nil {
			return l, err
		}
	}
	return nil, nil
}

// next skips the leases that were granted after the revocation.
func (r *leaseRange) next(view *fsm.View, index uint64) (_ *fsm.Lease, err error) {
	keys, err := view.Keys(fsm.Leases, r.prefix)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, keys.Close()) }()
	for more := startAfter(keys, r.done); more; more = keys.Next() {
		key := keys.Key()
		l, _, err := view.Lease(key)
		if err != nil {
			return nil, err
		}
		if remains(l) && l.Granted <= index && (r.issuer == nil || issuedBy(r.issuer, l)) {
			return l, nil
		}
		r.done = key
	}
	return nil, nil
}

// remains reports whether a lease is still to be revoked, or its credential to be removed.
func remains(l *fsm.Lease) bool {
	return l != nil && l.State != fsm.LeaseEnding && l.State != fsm.LeaseReleasing
}
