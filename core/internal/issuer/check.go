package issuer

import (
	"errors"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/conclave-secrets/conclave/core/people"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/access/issued"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
)

// The checks guard whole spaces, so the number of guards does not grow with the number of keys.

// Invalid reports whether a credential may not be used now: Blocked or Revoked.
func Invalid(t *people.Tx, chain Chain) (bool, error) {
	if blocked, err := Blocked(t, chain); err != nil || blocked {
		return blocked, err
	}
	return Revoked(t, chain)
}

// Blocked reports whether a personal credential comes from a disabled entity, or from a partner outside the time of its terms.
func Blocked(t *people.Tx, chain Chain) (bool, error) {
	for _, i := range chain {
		if i.Service {
			continue
		}
		if p, err := Person(t, i); err != nil ||
			p != nil && (p.Disabled || p.Partner != nil && (i.At < p.Partner.Created.At.UnixNano() || p.Partner.Over(t.Tx))) {
			return true, err
		}
	}
	return false, nil
}

// Revoked reports whether a suspension or a cutoff covers a credential.
func Revoked(t *people.Tx, chain Chain) (bool, error) {
	for _, i := range chain {
		keys, err := AllKeys(t, i)
		if err != nil {
			return true, err
		}
		if revoked, err := revokedBy(t.Tx, i, keys); err != nil || revoked {
			return true, err
		}
	}
	return false, nil
}

// revokedBy is Revoked for one issuer, and some of its keys.
func revokedBy(t *txn.Tx, i *storev1.Issuer, keys []string) (bool, error) {
	if i.Service {
		return cutOff(t, issued.Service, keys, i.At)
	}
	return RevokedSince(t, keys, i.At)
}

// RevokedSince reports whether one of the keys is suspended, or was suspended or cut off after the cluster time at.
func RevokedSince(t *txn.Tx, keys []string, at int64) (bool, error) {
	if off, err := Suspended(t, keys); err != nil || off {
		return true, err
	}
	if until, err := latest(t, txn.SpaceEnded, keys); err != nil || !until.IsZero() && at <= until.UnixNano() {
		return true, err
	}
	return cutOff(t, issued.Personal, keys, at)
}

// Suspended reports whether one of the keys is suspended.
func Suspended(t *txn.Tx, keys []string) (bool, error) {
	since, err := SuspendedSince(t, keys)
	return err != nil || !since.IsZero(), err
}

// SuspendedSince returns the time of the latest suspension among the keys, or the zero time.
func SuspendedSince(t *txn.Tx, keys []string) (time.Time, error) {
	return latest(t, txn.SpaceOff, keys)
}

func latest(t *txn.Tx, space fsm.Space, keys []string) (last time.Time, err error) {
	if len(keys) == 0 {
		return last, nil
	}
	if revision, err := t.GuardSpace(space); err != nil || revision == 0 {
		return last, err
	}
	at := &timestamppb.Timestamp{}
	for _, name := range keys {
		if name == "" {
			continue
		}
		key, err := t.Barrier.Blind(space, []string{name})
		if err != nil {
			return last, err
		}
		if there, err := t.Peek(key, at); err != nil {
			return last, err
		} else if there && at.AsTime().After(last) {
			last = at.AsTime()
		}
	}
	return last, nil
}

// A period is a range of cluster time. The last one of a record ends at the record's commit time, which its writer cannot know.
type period struct {
	From int64 `json:"from,omitempty"`
	To   int64 `json:"to,omitempty"` // exclusive
}

// cutoffs has, by key, the periods in which everything issued is revoked.
var cutoffs = map[issued.Purpose]txn.Table[[]period]{
	issued.Personal: {Space: txn.SpaceRevoked, Kind: 1},
	issued.Service:  {Space: txn.SpaceRevoked, Kind: 2},
}

func periodsOf(t *txn.Tx, purpose issued.Purpose, name string) ([]period, error) {
	if revision, err := t.GuardSpace(txn.SpaceRevoked); err != nil || revision == 0 {
		return nil, err
	}
	key, err := cutoffs[purpose].Key(t, name)
	if err != nil {
		return nil, err
	}
	return periodsAt(t, key)
}

func periodsAt(t *txn.Tx, key fsm.Key) ([]period, error) {
	r, err := t.View.Record(key)
	if err != nil || r == nil {
		return nil, err
	}
	all, err := txn.Table[[]period]{}.At(t, key)
	if err != nil || len(*all) == 0 {
		return nil, err
	}
	(*all)[len(*all)-1].To = int64(r.Written)
	return *all, nil
}

func cutOff(t *txn.Tx, purpose issued.Purpose, keys []string, at int64) (bool, error) {
	for _, key := range keys {
		all, err := periodsOf(t, purpose, key)
		if err != nil || slices.ContainsFunc(all, func(p period) bool { return p.From <= at && at < p.To }) {
			return true, err
		}
	}
	return false, nil
}

// StageCutoff stages the revocation of what a key has issued for a purpose between the cluster time from and the commit. Before
// feature level 8 it stages nothing.
func StageCutoff(t *txn.Tx, purpose issued.Purpose, key string, from int64) error {
	if !Recorded(t) {
		return nil
	}
	record, err := cutoffs[purpose].Key(t, key)
	if err != nil {
		return err
	}
	return stageCutoffAt(t, record, from)
}

func stageCutoffAt(t *txn.Tx, key fsm.Key, from int64) error {
	if _, err := t.GuardSpace(txn.SpaceRevoked); err != nil {
		return err
	}
	all, err := periodsAt(t, key)
	if err != nil {
		return err
	}
	for len(all) > 0 && all[len(all)-1].To >= from {
		all, from = all[:len(all)-1], min(from, all[len(all)-1].From)
	}
	value, err := t.Encode(new(append(all, period{From: from})))
	if err != nil {
		return err
	}
	return t.Put(key, value, nil)
}

// LostCutoff compares a record of txn.SpaceRevoked in the snapshot of a site that a promotion has replaced. If it has a cutoff that live
// lacks, the result stages that again, up to the time of its commit. Otherwise it is nil.
func LostCutoff(old, live *txn.Tx, key fsm.Key) (func(*txn.Tx) error, error) {
	if key[1] != cutoffs[issued.Personal].Kind && key[1] != cutoffs[issued.Service].Kind {
		return nil, nil
	}
	lost, errOld := periodsAt(old, key)
	have, errLive := periodsAt(live, key)
	for _, p := range lost {
		if !slices.ContainsFunc(have, func(h period) bool { return h.From <= p.From && h.To >= p.To }) {
			return func(t *txn.Tx) error { return stageCutoffAt(t, key, p.From) }, errLive
		}
	}
	return nil, errors.Join(errOld, errLive)
}
