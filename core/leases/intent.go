package leases

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/conclave-secrets/conclave/core/fault"
	"github.com/conclave-secrets/conclave/core/internal/ownerexpiry"
	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/core/tokens"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/access/issued"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
	"github.com/conclave-secrets/conclave/seal"
)

// Changes to external systems (effects) follow the steps that engine.Intent describes. The first step is part of the request's
// own batch. Package core executes effects (effect.go), and package duties undoes them.
//
// Invariant: an effect exists in an external system only while a lease records it. The lease is committed before Act begins, and
// is removed only after Undo has succeeded.

// settleTime is added to the time that an intent allows for Act: StartTime for Act to begin, and ten seconds in which a request
// that Act has sent may still arrive (engine/reach). It is measured in cluster time, which never runs ahead of a leader's clock.
const (
	settleTime = StartTime + 10*time.Second
	StartTime  = 5 * time.Second
)

// maxUndo bounds, in bytes, what a lease stores for undoing its effect.
const maxUndo = 32 << 10

// Intent is a planned change to an external system, whose lease is staged.
type Intent struct {
	engine.Intent
	Grant  fsm.Operation // grants the lease
	Lasts  time.Duration // its TTL, or less if its owner expires earlier; see ownerexpiry.Limits
	Staged time.Time
	// Kept means that the response is stored under an idempotency key, for retries.
	Kept bool
}

// SystemKey returns the key that identifies one of a mount's external systems in the store.
func SystemKey(mountID, system string) fsm.Key {
	return append(mounts.Effects(mountID), mounts.Digest(system)...)
}

// Undoing implements engine.Host.
func (t *Tx) Undoing(visit func(undo []byte)) error {
	return txn.Each(t.View, fsm.Leases, fsm.Key{byte(txn.SpaceLease)}, func(key fsm.Key) error {
		l, _, err := t.View.Lease(key)
		if err != nil || l == nil || l.Effect == nil {
			return err
		}
		data, err := t.LeaseData(key, l)
		if err == nil {
			visit(data.Undo)
		}
		return err
	})
}

// Intend stages the pending lease of an intent and returns the lease's id.
func (t *Tx) Intend(m *mounts.Mount, path string, i *engine.Intent) (*Intent, string, error) {
	if i.Act == nil || i.System == "" || i.Within <= 0 || len(i.Undo) > maxUndo || i.Wake != "" && i.Renewable {
		return nil, "", fmt.Errorf("a mount of type %s returned an incomplete intent", m.Type)
	}
	if err := OwnsOutside(t.View); err != nil {
		return nil, "", err
	}
	i.MaxTTL = shorter(i.MaxTTL, m.MaxTTL)
	groups := []fsm.Key{mounts.Group(m.ID)}
	if t.Tokens.Who != nil {
		if t.Tokens.Who.Token.UsesLeft == 1 {
			return nil, "", fault.Refuse(conclavev1.Reason_REASON_INVALID, "the token has one use left, so the credential would be revoked together with it",
				"use a token with more uses")
		}
		groups = append(groups, t.Tokens.Who.Key) // ReleaseToken revokes this group
		if t.Tokens.Who.Token.Batch() {           // a batch token has no lease that could own this one
			groups = append(groups, mounts.Group(t.Tokens.Who.Token.Mount))
			i.MaxTTL = shorter(i.MaxTTL, time.Duration(t.Tokens.Who.Token.Expires-t.View.Time()))
		}
		if g := t.Tokens.Who.Grant; g != nil { // a credential obtained through temporary access expires with that access
			groups = append(groups, g.Leases())
			i.MaxTTL = shorter(i.MaxTTL, g.Until.Sub(t.Now()))
		}
	}
	i.TTL = shorter(i.TTL, i.MaxTTL)
	id, err := newLeaseID(t.Rand, path)
	if err != nil {
		return nil, "", err
	}
	key, err := t.leaseKey(id)
	if err != nil {
		return nil, "", err
	}
	op := fsm.Operation{Kind: fsm.OpGrantLease, Key: key, TTL: i.Within + settleTime,
		State: fsm.LeasePending, Effect: SystemKey(m.ID, i.System), Tally: mounts.LeaseTally(m.ID), Groups: groups}
	if t.Tokens.Who != nil {
		op.Lease = t.Tokens.Who.Owner
	}
	issuers, err := tokens.Issuers(t.Tokens, issued.Personal)
	if err != nil {
		return nil, "", err
	}
	if op.Value, err = t.SealLease(key, &storev1.LeaseData{Id: id, Mount: m.ID, Undo: i.Undo, Wake: i.Wake, Fixed: !i.Renewable,
		Issuers: issuers}); err != nil {
		return nil, "", err
	}
	t.Stage(op)
	t.System, t.Room = op.Effect, i.Parallel
	lasts := i.TTL
	limited, err := ownerexpiry.Limits(t.Tokens, op.Lease)
	if err != nil {
		return nil, "", err
	}
	if owner, _, err := t.View.Lease(op.Lease); err != nil {
		return nil, "", err
	} else if owner != nil && limited {
		lasts = min(lasts, time.Duration(owner.Ends()-t.View.Time()))
	}
	return &Intent{Intent: *i, Grant: op, Lasts: lasts, Staged: time.Now()}, id, t.Quotas.TakePlaces(op, path, t.Tokens.Claimant())
}

// shorter returns the shorter of two times, where 0 means no limit.
func shorter(a, b time.Duration) time.Duration {
	if a <= 0 || b > 0 && b < a {
		return b
	}
	return a
}

// newLeaseID generates the id of a new lease below a prefix.
func newLeaseID(random io.Reader, prefix string) (string, error) {
	p, err := engine.ParsePath(strings.TrimSuffix(prefix, "/"), 0)
	if err != nil {
		return "", err
	}
	raw := make([]byte, 15)
	if _, err := io.ReadFull(random, raw); err != nil {
		return "", fmt.Errorf("generating a lease id: %w", err)
	}
	return p.String() + "/" + strings.ToLower(tokens.TokenLetters.EncodeToString(raw)), nil
}

// LeaseData reads and decrypts the payload of a lease.
func (t *Tx) LeaseData(key fsm.Key, l *fsm.Lease) (*storev1.LeaseData, error) {
	raw, err := t.OpenSealed(seal.TableLease, key, 0, l.Value)
	if err != nil {
		return nil, err
	}
	data := &storev1.LeaseData{}
	if err := proto.Unmarshal(raw, data); err != nil {
		return nil, fmt.Errorf("reading a lease: %w", err)
	}
	return data, nil
}

// ErrNoUndo: this release cannot undo the effects of the mount.
var ErrNoUndo = errors.New("this release cannot revoke the credentials of that mount type")

// Effects returns the engine that revokes and renews a mount's dynamic credentials, and a Call for it.
func (t *Tx) Effects(ctx context.Context, mountID string) (engine.Effects, *engine.Call, error) {
	table, err := t.Mounts.Table()
	if err != nil {
		return nil, nil, err
	}
	m := table.ByID[mountID]
	if m == nil {
		return nil, nil, ErrNoUndo
	}
	backend := m.Manifest.Effects
	if backend == nil {
		return nil, nil, ErrNoUndo
	}
	return backend, t.Mounts.Call(ctx, m), nil
}
