// Package timed stores temporary grants of policies to entities. Package approvals creates them, and package people adds them to
// each token's identity.
//
// Invariant: a grant applies only while cluster time is before its expiry, whether or not it has been removed.
//
// All grants are in one record, which each node decodes once per revision. So a caller without a grant costs one lookup of the
// space's revision, and one guard covers all grants.
package timed

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/runtime/memo"
	"github.com/conclave-secrets/conclave/seal"
)

// A Grant gives a policy to all tokens of an entity.
type Grant struct {
	ID     string    `json:"id"` // of the request that was approved
	Entity string    `json:"entity"`
	Who    string    `json:"who"` // the requester, such as userpass/ann
	Policy string    `json:"policy"`
	Since  time.Time `json:"since"`
	Until  time.Time `json:"until"`
}

// Leases returns the group of the leases that were obtained through this grant, and expire with it.
func (g *Grant) Leases() fsm.Key { return append(slices.Clone(key), g.ID...) }

// key is the key of the record. Package approvals uses the other kinds of this space.
var key = fsm.Key{byte(txn.SpaceApproval), 0}

// IsKey reports whether the record at k is the list of grants, in JSON.
func IsKey(k fsm.Key) bool { return slices.Equal(k, key) }

// maxGrants bounds the record.
const maxGrants = 2000

// Cache is a node's cache of the grants.
type Cache = atomic.Pointer[table]

type table struct {
	space    fsm.Revision // also changes with each approval request
	revision fsm.Revision // of the record; 0: there is none
	byEntity map[string][]Grant
}

// Of returns the active grants of an entity, and of those merged into it. A guard covers changes, but not expiry; see GuardUntil.
func Of(t *txn.Tx, cache *Cache, entity string, merged []string) (found []Grant, err error) {
	known, err := current(t, cache)
	if err != nil {
		return nil, err
	}
	t.Guard(fsm.Guard{Kind: fsm.GuardRecord, Key: key, Revision: known.revision})
	found = append(found, known.byEntity[entity]...)
	for _, id := range merged {
		found = append(found, known.byEntity[id]...)
	}
	return lasting(t, found), nil
}

// current reads the record, which may be large, only if its space has changed.
func current(t *txn.Tx, cache *Cache) (*table, error) {
	space, err := t.View.SpaceRevision(txn.SpaceApproval)
	if err != nil {
		return nil, err
	}
	return memo.AtRevision(cache, space, func(known *table) fsm.Revision { return known.space },
		func() (*table, error) { return load(t, space, cache.Load()) })
}

// load reuses the grants of last, which may be nil, if their record is unchanged.
func load(t *txn.Tx, space fsm.Revision, last *table) (*table, error) {
	r, err := t.View.Record(key)
	if err != nil {
		return nil, err
	}
	known := &table{space: space}
	switch {
	case r == nil:
	case last != nil && last.revision == r.Revision:
		known.revision, known.byEntity = last.revision, last.byEntity
	default:
		all, err := decode(t, r)
		if err != nil {
			return nil, err
		}
		known.revision, known.byEntity = r.Revision, map[string][]Grant{}
		for _, g := range all {
			known.byEntity[g.Entity] = append(known.byEntity[g.Entity], g)
		}
	}
	return known, nil
}

// InForce lists the grants that are active at the time of the transaction.
func InForce(t *txn.Tx) ([]Grant, error) {
	r, err := t.Row(key)
	if err != nil || r == nil {
		return nil, err
	}
	all, err := decode(t, r)
	return lasting(t, all), err
}

func decode(t *txn.Tx, r *fsm.Record) (all []Grant, err error) {
	value, err := t.OpenSealed(seal.TableRecord, key, 0, r.Value)
	if err != nil {
		return nil, err
	}
	err = engine.DecodeJSON(value, &all)
	return all, err
}

func lasting(t *txn.Tx, all []Grant) []Grant {
	return slices.DeleteFunc(all, func(g Grant) bool { return Over(t, g.Until) })
}

// Over reports whether cluster time has reached end.
func Over(t *txn.Tx, end time.Time) bool { return !t.View.Time().Time().Before(end) }

// GuardUntil lets the batch commit only before end. A watch is reauthorized at that time.
func GuardUntil(t *txn.Tx, end time.Time) {
	t.Guard(fsm.Guard{Kind: fsm.GuardBefore, Key: key, Number: uint64(end.UnixNano())})
}

// Add stages a grant.
func Add(t *txn.Tx, g Grant) error {
	all, err := InForce(t)
	if err != nil {
		return err
	}
	if len(all) >= maxGrants {
		return engine.Invalid("there are already %d temporary grants, which is the limit: revoke one first", maxGrants)
	}
	return store(t, append(all, g))
}

// End stages the revocation of a grant, and of the leases that were obtained through it.
func End(t *txn.Tx, id string) error { return EndAll(t, []string{id}) }

// EndAll is End for several grants. A batch can have only one call of either.
func EndAll(t *txn.Tx, ids []string) error {
	all, err := InForce(t)
	if err != nil {
		return err
	}
	kept := []Grant{}
	for _, g := range all {
		if slices.Contains(ids, g.ID) {
			t.Stage(fsm.Operation{Kind: fsm.OpRevokeGroup, Key: g.Leases()})
		} else {
			kept = append(kept, g)
		}
	}
	if len(kept) == len(all) {
		return nil
	}
	return store(t, kept)
}

func store(t *txn.Tx, all []Grant) error {
	value, err := t.Encode(all)
	if err != nil {
		return err
	}
	return t.Put(key, value, nil)
}

// maxDuration limits how far in the future an expiry may be.
const maxDuration = 10 * 365 * 24 * time.Hour

// ParseEnd parses a field with a future time: in RFC 3339 format, or as a duration from now.
func ParseEnd(field, text string, now time.Time) (time.Time, error) {
	end, err := time.Parse(time.RFC3339, text)
	if err != nil {
		d, err := engine.ParseDuration(text)
		if err != nil || text == "" {
			return end, engine.Invalid("the field %q needs a time such as 2027-01-31T18:00:00Z, or a duration such as 8h or 90d", field)
		}
		end = now.Add(d)
	}
	if !end.After(now) || end.Sub(now) > maxDuration {
		return end, engine.Invalid("the time in the field %q must be in the future, at most ten years from now", field)
	}
	return end.UTC(), nil
}
