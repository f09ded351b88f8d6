package lostwrites

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/conclave-secrets/conclave/core/tokens"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
)

// leaseKinds has the spaces whose leases are credentials.
var leaseKinds = map[fsm.Space]string{
	txn.SpaceToken: "token", txn.SpaceLease: "lease", txn.SpaceWrapping: "wrapping token", txn.SpaceAdmission: "join token",
}

// leases finds the tokens and leases that are valid here, and that the old site has revoked.
func (c *comparison) leases() error {
	return txn.Each(c.live.View, fsm.Leases, nil, func(key fsm.Key) error {
		if err := c.ctx.Err(); err != nil {
			return err
		}
		l, err := c.ended(key)
		if err != nil || l == nil {
			return err
		}
		if covered, err := c.endsWithOwner(l); err != nil || covered {
			return err
		}
		return c.addLease(slices.Clone(key), l)
	})
}

// ended returns the live lease of a replicated credential, if only the snapshot has ended it before its expiry.
func (c *comparison) ended(key fsm.Key) (*fsm.Lease, error) {
	if len(key) == 0 || leaseKinds[fsm.Space(key[0])] == "" {
		return nil, nil
	}
	l, usable, err := c.live.View.Lease(key)
	if err != nil || !usable || c.sincePromotion(l.Granted) || l.Ends() <= c.old.View.Time() {
		return nil, err
	}
	if _, usable, err := c.old.View.Lease(key); err != nil || usable {
		return nil, err
	}
	return l, nil
}

func (c *comparison) endsWithOwner(l *fsm.Lease) (bool, error) {
	owner, err := c.ended(l.Owner)
	if err != nil || owner == nil {
		return false, err
	}
	orphans, err := c.leftOrphans(l.Owner)
	return !orphans, err
}

// leftOrphans reports whether a child of a revoked token is still valid in the snapshot.
func (c *comparison) leftOrphans(key fsm.Key) (found bool, _ error) {
	if found, known := c.orphans[string(key)]; known {
		return found, nil
	}
	children, err := c.live.View.Owned(key)
	if err != nil {
		return false, err
	}
	for more := children.Seek(nil); more && !found && err == nil; more = children.Next() {
		_, found, err = c.old.View.Lease(children.Key())
	}
	c.orphans[string(key)] = found
	return found, errors.Join(err, children.Close())
}

func (c *comparison) addLease(key fsm.Key, l *fsm.Lease) error {
	space := fsm.Space(key[0])
	w := &Write{Kind: leaseKinds[space], Detail: "was revoked", Revocation: true}
	validUntil := c.Promoted // a lease that was renewed since the promotion cannot have expired before it
	switch space {
	case txn.SpaceToken:
		ttl, err := c.describeToken(w, key)
		if err != nil {
			return err
		}
		validUntil = max(validUntil, l.Issued.Add(ttl))
	case txn.SpaceLease:
		segments, err := c.live.Barrier.Unblind(space, key)
		if err != nil {
			return err
		}
		w.Name = engine.Path(segments).String()
		w.Repeat = manifest.Write("sys/leases/revoke", manifest.Body{"lease_id": w.Name})
	default:
		w.Name, w.Detail, w.Stage = fmt.Sprintf("sys/tokens/%x", key[:8]), "was used or revoked", stage(fsm.OpRevokeLease, key)
	}
	if c.sincePromotion(l.Revision) && validUntil < c.old.View.Time() {
		w.Detail, w.Explicit = w.Detail+", or has expired there because it was renewed only here", true
	}
	c.found = append(c.found, w)
	return nil
}

// describeToken completes w, and returns the TTL with which the token was created.
func (c *comparison) describeToken(w *Write, key fsm.Key) (time.Duration, error) {
	token := &tokens.Token{Token: &storev1.Token{}}
	if _, err := c.live.Peek(key, token.Token); err != nil {
		return 0, err
	}
	accessor, err := tokens.AccessorOf(c.live.Barrier, key)
	if err != nil {
		return 0, err
	}
	w.Name, w.Detail = "auth/token/accessors/"+accessor, "of "+token.LoginName(c.live.table)+" was revoked"
	w.Repeat = manifest.Write("auth/token/revoke-accessor", manifest.Body{"accessor": accessor})
	orphans, err := c.leftOrphans(key)
	if orphans {
		w.Detail, w.Repeat, w.Stage = w.Detail+" without its children", nil, stage(fsm.OpReleaseLease, key)
	}
	for own := c.live.Who.Lease; own != nil && err == nil; {
		if bytes.Equal(own, key) {
			w.Detail, w.Explicit = w.Detail+"; your token depends on it", true
		}
		var l *fsm.Lease
		l, _, err = c.live.View.Lease(own)
		own = cmp.Or(l, &fsm.Lease{}).Owner
	}
	return token.CreationTtl.AsDuration(), err
}

func stage(kind fsm.OperationKind, key fsm.Key) func(*txn.Tx) error {
	return func(t *txn.Tx) error {
		t.Stage(fsm.Operation{Kind: kind, Key: key})
		return nil
	}
}
