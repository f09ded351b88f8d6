// Package leases manages leases: those that clients grant, those of dynamic credentials in external systems, and the tree in
// which leases and tokens own one another. Start at Tx.RenewLease and Tx.Intend.
package leases

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/conclave-secrets/conclave/core/fault"
	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/core/quotas"
	"github.com/conclave-secrets/conclave/core/tokens"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
	"github.com/conclave-secrets/conclave/seal"
)

// Tx is the lease part of a transaction.
type Tx struct {
	*txn.Tx
	Mounts *mounts.Tx
	Quotas *quotas.Tx
	Tokens *tokens.Tx
}

// This file has the leases that clients grant, and the operations on those of credentials. The id of a lease is
// a path: a prefix that the caller has chosen, and a random last segment. The routes are in core/sys.

const (
	maxLeaseBytes  = 64 << 10 // encoded payload of a lease
	maxLeaseListed = 1000
)

func (t *Tx) leaseKey(id string) (fsm.Key, error) {
	p, err := engine.ParsePath(id, 0)
	if err != nil {
		return nil, err
	}
	return t.Barrier.Blind(txn.SpaceLease, p)
}

// usableLease reads a lease that is valid and whose owners are all valid. It also returns one that is being revoked.
func (t *Tx) usableLease(id string) (fsm.Key, *fsm.Lease, error) {
	key, err := t.leaseKey(id)
	if err != nil {
		return nil, nil, err
	}
	l, usable, err := t.View.Lease(key)
	if err == nil && l == nil {
		key, l, usable, err = t.byAlias(id)
	}
	if err != nil {
		return nil, nil, err
	}
	if !usable && (l == nil || l.State != fsm.LeaseRevoking) {
		return nil, nil, fault.Refuse(conclavev1.Reason_REASON_NOT_FOUND, "no such lease: it may have expired or been revoked", "")
	}
	return key, l, nil
}

// describe returns a lease without its payload. A lease expires with its owner, so it reports the earlier of the two times.
func describe(id string, l *fsm.Lease) *conclavev1.Lease {
	out := &conclavev1.Lease{
		Id: id, State: l.State.String(), Generation: l.Generation, Ttl: durationpb.New(l.TTL),
		IssuedAt: timestamppb.New(l.Issued.Time()), ExpiresAt: timestamppb.New(l.Ends().Time()),
	}
	if l.MaxExpires != 0 {
		out.MaxExpiresAt = timestamppb.New(l.MaxExpires.Time())
		out.MaxTtl = durationpb.New(time.Duration(l.MaxExpires - l.Issued))
	}
	return out
}

// Open adds the decrypted payload of a lease to its description.
func (t *Tx) Open(key fsm.Key, l *fsm.Lease, out *conclavev1.Lease) error {
	data, err := t.LeaseData(key, l)
	if err != nil {
		return err
	}
	out.Owner, out.Data = data.Owner, data.Data
	return nil
}

// GrantLease stages a lease and describes it. The times are missing, because they are known only after the commit.
func (t *Tx) GrantLease(r *conclavev1.GrantLeaseRequest) (*conclavev1.GrantLeaseResponse, error) {
	ttl, maxTTL := r.Ttl.AsDuration(), r.MaxTtl.AsDuration()
	switch {
	case ttl <= 0:
		return nil, engine.Invalid("a lease needs a ttl above zero")
	case ttl > fsm.MaxTTL || maxTTL > fsm.MaxTTL:
		return nil, engine.Invalid("the ttl of a lease is above 100 years")
	case maxTTL < 0:
		return nil, engine.Invalid("max_ttl must not be negative")
	case maxTTL > 0 && ttl > maxTTL:
		return nil, engine.Invalid("ttl is above max_ttl")
	}
	id, err := newLeaseID(t.Rand, r.Prefix)
	if err != nil {
		return nil, err
	}
	key, err := t.leaseKey(id)
	if err != nil {
		return nil, err
	}
	op := fsm.Operation{Kind: fsm.OpGrantLease, Key: key, TTL: ttl, MaxTTL: maxTTL, State: fsm.LeaseActive}
	if err := t.countIn(&op, id); err != nil {
		return nil, err
	}
	if r.Owner != "" {
		ownerKey, owner, err := t.usableLease(r.Owner)
		if absent, ok := errors.AsType[*fault.Error](err); ok {
			return nil, fault.Refuse(absent.Reason, "the owner is not a lease, or has expired or been revoked", "grant the owner first: conclave lease grant")
		}
		if err != nil {
			return nil, err
		}
		if owner.Depth >= fsm.MaxLeaseDepth {
			return nil, engine.Invalid("the chain of parent leases would be longer than %d", fsm.MaxLeaseDepth)
		}
		op.Lease = ownerKey
	}
	if op.Value, err = t.SealLease(key, &storev1.LeaseData{Id: id, Owner: r.Owner, Data: r.Data}); err != nil {
		return nil, err
	}
	t.Stage(op)
	if err := t.Quotas.TakePlaces(op, r.Prefix, t.Tokens.Claimant()); err != nil {
		return nil, err
	}
	lease := &conclavev1.Lease{Id: id, State: fsm.LeaseActive.String(), Generation: 1, Owner: r.Owner, Data: r.Data, Ttl: r.Ttl}
	if maxTTL > 0 {
		lease.MaxTtl = r.MaxTtl
	}
	return &conclavev1.GrantLeaseResponse{Lease: lease}, nil
}

// countIn makes a new lease count towards the mount in its id, and be revoked when that mount is disabled.
func (t *Tx) countIn(grant *fsm.Operation, id string) error {
	table, err := t.Mounts.Table()
	if err != nil {
		return err
	}
	if m, _ := table.Find(id); m != nil {
		grant.Tally, grant.Groups = mounts.LeaseTally(m.ID), []fsm.Key{mounts.Group(m.ID)}
		return nil
	}
	grant.Tally = mounts.LeaseTally("")
	return nil
}

func (t *Tx) SealLease(key fsm.Key, data *storev1.LeaseData) ([]byte, error) {
	if err := t.CheckLevel(data); err != nil {
		return nil, err
	}
	raw, err := proto.Marshal(data)
	if err != nil {
		return nil, engine.Invalid("the data of the lease cannot be encoded")
	}
	if len(raw) > maxLeaseBytes {
		return nil, &engine.TooLargeError{What: "lease", Bytes: len(raw), Limit: maxLeaseBytes}
	}
	return t.Seal(seal.TableLease, key, 0, raw)
}

// RenewLease stages a renewal and describes the lease. ExpiresAt is set to the owners' expiry, because the lease's own is known
// only after the commit.
func (t *Tx) RenewLease(r *conclavev1.RenewLeaseRequest) (*conclavev1.RenewLeaseResponse, error) {
	if r.Ttl.AsDuration() < 0 || r.Ttl.AsDuration() > fsm.MaxTTL {
		return nil, engine.Invalid("the ttl of a renewal must lie between 0 and 100 years")
	}
	if token, err := t.tokenOfLease(r.Id); err != nil || token != nil {
		return nil, cmp.Or[error](err, &engine.InvalidError{Why: "tokens cannot be renewed through this endpoint"})
	}
	key, l, err := t.usableLease(r.Id)
	if err != nil {
		return nil, err
	}
	if l.State != fsm.LeaseActive {
		return nil, fault.Refuse(conclavev1.Reason_REASON_LEASE_EXPIRED, "the lease is "+l.State.String()+" and cannot be renewed", "grant a new one")
	}
	if l.Effect != nil {
		if err := t.renewEffect(key, l, r.Ttl.AsDuration()); err != nil {
			return nil, err
		}
	}
	t.Guard(fsm.Guard{Kind: fsm.GuardLease, Key: key, Number: l.Generation, State: l.State})
	t.Stage(fsm.Operation{Kind: fsm.OpRenewLease, Key: key, TTL: r.Ttl.AsDuration()})
	t.Dated = true
	out, limit, err := t.describeForCaller(r.Id, *l)
	if err != nil {
		return nil, err
	}
	out.Generation++
	out.ExpiresAt = nil
	if limit != 0 {
		out.ExpiresAt = timestamppb.New(limit.Time())
	}
	if ttl := r.Ttl.AsDuration(); ttl > 0 {
		out.Ttl = durationpb.New(ttl)
	}
	return &conclavev1.RenewLeaseResponse{Lease: out}, t.Open(key, l, out)
}

// renewalDelay bounds how much cluster time may pass between the view on which a renewal was decided and its commit. Engines
// renew credentials for at least that much longer; see engine.Effects.
const renewalDelay = 20 * time.Second

// renewEffect extends the credential in the external system before the renewal commits, so that no credential expires before its
// lease. If the renewal does not commit, the lease expires at its old time and then revokes the credential. The credential's new
// expiry is never earlier than the lease's old one.
func (t *Tx) renewEffect(key fsm.Key, l *fsm.Lease, ttl time.Duration) error {
	if err := OwnsOutside(t.View); err != nil {
		return err
	}
	data, err := t.LeaseData(key, l)
	if err != nil {
		return err
	}
	if data.Fixed {
		return engine.Invalid("lease is not renewable")
	}
	backend, call, err := t.Effects(context.Background(), data.Mount)
	if err != nil {
		return err
	}
	until := t.Now().Add(cmp.Or(ttl, l.TTL))
	if limit := l.MaxExpires.Time(); l.MaxExpires != 0 && until.After(limit) {
		until = limit
	}
	if as := l.Expires.Time(); until.Before(as) {
		until = as
	}
	t.System = fsm.Key(string(l.Effect) + " renewals") // their own queue, or a lease could expire behind a burst of new ones
	t.Guard(fsm.Guard{Kind: fsm.GuardBefore, Key: key, Number: uint64(t.View.Time().Add(renewalDelay))})
	act, err := backend.Renew(call, data.Undo, t.WallTime(t.Now).Add(until.Sub(t.Now())))
	if err == nil && act != nil {
		t.First = append(t.First, act)
	}
	return err
}

// RevokeLease stages the revocation of a lease, or of all leases below a prefix.
func (t *Tx) RevokeLease(r *conclavev1.RevokeLeaseRequest) (*conclavev1.RevokeLeaseResponse, error) {
	op := fsm.Operation{Kind: fsm.OpRevokeLease}
	token, err := t.tokenOfLease(r.Id)
	switch {
	case err != nil:
	case r.Prefix:
		var below selection
		if below, err = t.leasesBelow(r.Id); err == nil {
			op.Kind, op.Key, err = fsm.OpRevokePrefix, below.own, t.revokeAliases(below)
		}
		if err == nil && ofTokens(r.Id) {
			err = t.revokeTokensBelow(r.Id)
		}
	case token != nil:
		op.Key = token.LeaseKey
	default:
		op.Key, _, err = t.usableLease(r.Id)
	}
	if err != nil {
		return nil, err
	}
	t.Stage(op)
	return &conclavev1.RevokeLeaseResponse{}, nil
}

// leasesBelow selects all leases below a path. The path must not be empty, because all leases of a mount are
// revoked only by disabling it.
func (t *Tx) leasesBelow(prefix string) (selection, error) {
	p, err := engine.ParsePath(strings.TrimSuffix(prefix, "/"), 0)
	if err != nil {
		return selection{}, err
	}
	return t.selectLeases(p, nil)
}

// maxForgotten limits the leases that one run force-revokes, and proposalConcurrency the batches that it proposes at once.
const maxForgotten, proposalConcurrency = 1024, 32

// ForgetLeases force-revokes the leases below a prefix, even if their credentials cannot be revoked; no later attempt is made. It
// reports whether there were any, in which case there may be more.
//
// Each lease gets its own batch, because the undoer may remove some first, and the state machine rejects a batch with a missing
// lease.
func (t *Tx) ForgetLeases(prefix string) (some bool, err error) {
	below, err := t.leasesBelow(prefix)
	if err == nil && ofTokens(prefix) {
		err = t.revokeTokensBelow(prefix)
	}
	if err != nil {
		return false, err
	}
	keys, err := t.View.Keys(fsm.Leases, below.scan)
	if err != nil {
		return false, err
	}
	var ends []*fsm.Batch
	for len(ends) < maxForgotten && keys.Next() {
		key := keys.Key()
		l, _, _, err := below.lease(t.View, key)
		if err != nil {
			errClose := keys.Close()
			return false, cmp.Or(err, errClose)
		}
		if l == nil || l.State == fsm.LeaseEnding || l.State == fsm.LeaseReleasing {
			continue
		}
		end := &fsm.Batch{Operations: []fsm.Operation{{Kind: fsm.OpRevokeLease, Key: key}}}
		if l.Effect != nil {
			end.Operations = append(end.Operations, fsm.Operation{Kind: fsm.OpEndLease, Key: key})
		}
		ends = append(ends, end)
	}
	if len(ends) > 0 {
		ledger := t.Ledger
		t.First = append(t.First, func(ctx context.Context) error { return proposeAll(ctx, ledger, ends) })
	}
	return len(ends) > 0, keys.Close()
}

// proposeAll proposes batches, and ignores rejections by the state machine.
func proposeAll(ctx context.Context, ledger txn.Ledger, all []*fsm.Batch) error {
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(proposalConcurrency)
	for _, b := range all {
		group.Go(func() error {
			_, err := ledger.Propose(ctx, b)
			return err
		})
	}
	return group.Wait()
}

// RemainingLeases counts the leases left below a revoked prefix. It counts rows, valid or not: a row stays until everything that
// the lease owned is gone and its external credentials are revoked.
func (t *Tx) RemainingLeases(r *conclavev1.RemainingLeasesRequest) (*conclavev1.RemainingLeasesResponse, error) {
	dir, err := engine.ParseDirectory(r.Prefix, 0)
	if err != nil {
		return nil, err
	}
	below, err := t.selectLeases(dir, r.Cursor)
	if err != nil {
		return nil, err
	}
	if len(r.Cursor) > 0 && !bytes.HasPrefix(r.Cursor, below.scan) {
		return nil, engine.Invalid("the cursor does not belong to this prefix")
	}
	keys, err := t.View.Keys(fsm.Leases, below.scan)
	if err != nil {
		return nil, err
	}
	resp := &conclavev1.RemainingLeasesResponse{}
	walked := 0
	for there := startAfter(keys, r.Cursor); there; there = keys.Next() {
		if walked++; walked > maxLeaseWalked {
			resp.More = true
			break
		}
		resp.Cursor = keys.Key()
		l, _, _, err := below.lease(t.View, resp.Cursor)
		switch {
		case err != nil:
			errClose := keys.Close()
			return nil, cmp.Or(err, errClose)
		case l == nil || l.Granted > r.GrantedUntil:
		case l.State == fsm.LeaseRevoking:
			resp.Waiting++
		default:
			resp.Ending++
		}
	}
	if err := keys.Close(); err != nil {
		return nil, err
	}
	return resp, t.countWhole(resp, r.Prefix)
}

// countWhole replaces an incomplete count with the mount's total, if the path is a mount. The state machine maintains that total.
func (t *Tx) countWhole(resp *conclavev1.RemainingLeasesResponse, path string) error {
	if !resp.More || resp.Ending+resp.Waiting == 0 {
		return nil
	}
	table, err := t.Mounts.Table()
	if err != nil {
		return err
	}
	m, rest := table.Find(path)
	if m == nil || rest != "" {
		return nil
	}
	alive, err := t.Mounts.CountOf(m.ID, false)
	if err != nil {
		return err
	}
	waiting, err := t.Mounts.CountOf(m.ID, true)
	resp.Ending, resp.Waiting, resp.More = alive-waiting, waiting, false
	return err
}

// startAfter moves to the first key after a cursor, or to the first key if there is no cursor.
func startAfter(keys *fsm.Keys, cursor fsm.Key) bool {
	if len(cursor) > 0 {
		return keys.Seek(append(bytes.Clone(cursor), 0))
	}
	return keys.Next()
}

func (t *Tx) LookupLease(r *conclavev1.LookupLeaseRequest) (*conclavev1.LookupLeaseResponse, error) {
	if t.Watched {
		return &conclavev1.LookupLeaseResponse{}, t.guardActive(r.Id)
	}
	token, err := t.tokenOfLease(r.Id)
	if err != nil {
		return nil, err
	}
	if token != nil {
		return &conclavev1.LookupLeaseResponse{Lease: describe(r.Id, token.Lease)}, nil
	}
	key, l, err := t.usableLease(r.Id)
	if err != nil {
		return nil, err
	}
	out, _, err := t.describeForCaller(r.Id, *l)
	if err != nil {
		return nil, err
	}
	return &conclavev1.LookupLeaseResponse{Lease: out}, t.Open(key, l, out)
}

// guardActive fails unless a lease is active. A watch reports only the end of that state, and no renewal.
func (t *Tx) guardActive(id string) error {
	if token, err := t.tokenOfLease(id); err != nil || token != nil {
		return cmp.Or[error](err, &engine.InvalidError{Why: "the lease of a token cannot be watched"})
	}
	key, l, err := t.usableLease(id)
	if e, ok := errors.AsType[*fault.Error](err); ok && e.Reason == conclavev1.Reason_REASON_NOT_FOUND || err == nil && l.State != fsm.LeaseActive {
		return &engine.NotFoundError{What: "lease"}
	} else if err != nil {
		return err
	}
	t.Guard(fsm.Guard{Kind: fsm.GuardLease, Key: key, Number: l.Generation, State: l.State})
	return nil
}

// ListLeases lists leases without their data.
func (t *Tx) ListLeases(r *conclavev1.ListLeasesRequest) (*conclavev1.ListLeasesResponse, error) {
	dir, err := engine.ParseDirectory(r.Prefix, 0)
	if err != nil {
		return nil, err
	}
	below, err := t.selectLeases(dir, r.Cursor)
	if err != nil {
		return nil, err
	}
	limit := int(min(r.Limit, maxLeaseListed))
	if limit == 0 {
		limit = maxLeaseListed
	}
	if ofTokens(r.Prefix) {
		return t.tokenLeases(r, limit)
	}
	switch {
	case (r.Unsorted || r.ExpiringWithin != nil) && r.After != "":
		return nil, engine.Invalid("this listing continues from a cursor, not after an id")
	case r.ExpiringWithin != nil:
		keys, err := t.View.Expiring(t.View.Time().Add(max(r.ExpiringWithin.AsDuration(), 0)))
		if err != nil {
			return nil, err
		}
		return t.leasePage(below, keys, r.Cursor, limit, fsm.SplitExpiring)
	case r.Unsorted:
		if len(r.Cursor) > 0 && !bytes.HasPrefix(r.Cursor, below.scan) {
			return nil, engine.Invalid("the cursor does not belong to this listing")
		}
		keys, err := t.View.Keys(fsm.Leases, below.scan)
		if err != nil {
			return nil, err
		}
		return t.leasePage(below, keys, r.Cursor, limit, func(k fsm.Key) (fsm.Key, bool) { return k, true })
	}
	return t.leasesByID(below, r.After, limit)
}

// leasesByID lists leases sorted by id. It has to read every selected lease, because stored keys are blinded and sort
// differently.
func (t *Tx) leasesByID(below selection, after string, limit int) (*conclavev1.ListLeasesResponse, error) {
	found := txn.NewPage(after, limit, (*conclavev1.Lease).GetId)
	err := txn.Each(t.View, fsm.Leases, below.scan, func(key fsm.Key) error {
		l, err := t.listed(below, key)
		if l != nil {
			found.Add(l)
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	resp := &conclavev1.ListLeasesResponse{}
	resp.Leases, resp.More = found.Done()
	return resp, nil
}

// maxLeaseWalked limits the rows that are read for one page, so a page may be short or empty although more follow.
const maxLeaseWalked = 20_000

// leasePage lists leases in the order of keys, from a cursor on, and closes keys. id returns the lease that a
// key belongs to, if it belongs to one.
func (t *Tx) leasePage(below selection, keys *fsm.Keys, cursor fsm.Key, limit int,
	id func(fsm.Key) (fsm.Key, bool)) (*conclavev1.ListLeasesResponse, error) {
	resp := &conclavev1.ListLeasesResponse{}
	walked := 0
	for there := startAfter(keys, cursor); there; there = keys.Next() {
		if walked++; walked > maxLeaseWalked || len(resp.Leases) == limit {
			resp.More, resp.Cursor = true, cursor
			break
		}
		cursor = keys.Key()
		key, ok := id(cursor)
		if !ok {
			continue
		}
		l, err := t.listed(below, key)
		if err != nil {
			errClose := keys.Close()
			return nil, cmp.Or(err, errClose)
		}
		if l != nil {
			resp.Leases = append(resp.Leases, l)
		}
	}
	return resp, keys.Close()
}

// listed describes the lease at key. It returns nil if the lease is not selected, has expired or was revoked.
func (t *Tx) listed(below selection, key fsm.Key) (*conclavev1.Lease, error) {
	l, usable, via, err := below.lease(t.View, key)
	if err != nil || l == nil || (!usable && l.State != fsm.LeaseRevoking) {
		return nil, err
	}
	segments, err := t.Barrier.Unblind(txn.SpaceLease, key)
	if err != nil {
		return nil, err
	}
	id := engine.Path(segments).String()
	if via != nil {
		id = via.mount.Path + strings.TrimPrefix(id, via.former)
	}
	return describe(id, l), nil
}
