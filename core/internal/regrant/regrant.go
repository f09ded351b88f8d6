// Package regrant ends the confirmation of a grant that is removed and given again, because the reviewer has not seen the new one.
//
// Invariant: the batch that gives a confirmed grant again also marks it, whichever route staged it. Start at Mark.
package regrant

import (
	"cmp"
	"encoding/hex"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/core/internal/accounts"
	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/core/people"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/access/review"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
	"github.com/conclave-secrets/conclave/seal"
)

// Decisions are keyed by verdict and grant.
var Decisions = txn.Table[review.Decision]{Space: txn.SpaceReview, Kind: 1}

// marked is keyed by Key.Record, so that a write of a large group needs only one more operation.
var marked = txn.Table[marks]{Space: txn.SpaceReview, Kind: 2}

type marks struct {
	Grants []string `json:"grants"` // the ids of those that were given again after their last confirmation
}

// A Key identifies a grant by parts that renaming does not change.
type Key struct {
	Record string // the entity, group or account that stores the grant
	parts  string
}

func keyOf(record string, parts ...string) Key { return Key{record, strings.Join(parts, "\x00")} }

// OfPolicy identifies a policy of an entity or group.
func OfPolicy(holder, policy string) Key { return keyOf(holder, holder, "policy", policy) }

// OfMember identifies a membership.
func OfMember(member, group string) Key { return keyOf(group, member, "group", group) }

// OfAccount identifies a policy of an account. group is the provider's group whose logins get it, or "".
func OfAccount(m *mounts.Mount, a *accounts.Account, policy, group string) Key {
	id := m.ID + strings.TrimPrefix(a.Path, m.Path)
	if group == "" {
		return keyOf(id, id, policy)
	}
	return keyOf(id, id, policy, group)
}

// ID returns the id that reviewers see.
func (k Key) ID(t *txn.Tx) (string, error) {
	hash, err := t.Barrier.ID("access review", []byte(k.parts))
	if err != nil {
		return "", err
	}
	return hex.EncodeToString(hash[:8]), nil
}

// Marked returns the ids of a record's grants that were given again after their last confirmation. It adds no guard.
func Marked(t *txn.Tx, record string) ([]string, error) {
	m, err := marked.Peek(t, record)
	return cmp.Or(m, &marks{}).Grants, err
}

// Clear stages the removal of a grant's mark.
func Clear(t *txn.Tx, record, id string) error {
	m, err := marked.Get(t, record)
	if err != nil || m == nil || !slices.Contains(m.Grants, id) {
		return err
	}
	if m.Grants = sliceops.Remove(m.Grants, id); len(m.Grants) == 0 {
		return marked.Delete(t, record)
	}
	return marked.Put(t, record, m)
}

// Mark marks the confirmed grants that the transaction's batch gives again. auth is the auth method whose accounts it may write, or nil.
func Mark(t *txn.Tx, auth *mounts.Mount) error {
	for _, op := range t.Batch.Operations {
		identity := people.IsEntityKey(op.Key) || people.IsGroupKey(op.Key)
		if op.Kind != fsm.OpPutRecord || !identity && (auth == nil || fsm.Space(op.Key[0]) != txn.SpaceSecret) {
			continue
		}
		decode := identityGrants
		if !identity {
			segments, err := t.Barrier.Unblind(txn.SpaceSecret, op.Key)
			if err != nil {
				return err
			}
			path := strings.Join(segments[1:], "/")
			if a, err := accounts.Of(auth, path, nil); err != nil {
				return err
			} else if a == nil || segments[0] != auth.ID {
				continue
			}
			decode = func(value []byte) ([]Key, error) { return accountGrants(auth, path, value) }
		}
		if err := markWrite(t, op, decode); err != nil {
			return err
		}
	}
	return nil
}

func identityGrants(value []byte) (all []Key, err error) {
	var g people.Group // an entity has the same id and policies, and no members
	err = engine.DecodeJSON(value, &g)
	for _, name := range g.Policies {
		all = append(all, OfPolicy(g.ID, name))
	}
	for _, member := range slices.Concat(g.Entities, g.Groups) {
		all = append(all, OfMember(member, g.ID))
	}
	return all, err
}

func accountGrants(m *mounts.Mount, path string, value []byte) (all []Key, _ error) {
	a, err := accounts.Of(m, path, value)
	if err != nil {
		return nil, err
	}
	for _, name := range a.Own() {
		all = append(all, OfAccount(m, a, name, ""))
	}
	for group, names := range a.ByGroup {
		for _, name := range names {
			all = append(all, OfAccount(m, a, name, group))
		}
	}
	return all, nil
}

func markWrite(t *txn.Tx, op fsm.Operation, decode func([]byte) ([]Key, error)) error {
	_, before, errBefore := t.Read(op.Key)
	after, err := t.OpenSealed(seal.TableRecord, op.Key, 0, op.Value)
	if err := cmp.Or(errBefore, err); err != nil {
		return err
	}
	had := map[Key]bool{}
	if before != nil {
		if old, err := decode(before); err == nil { // a damaged record gave nothing, and must not prevent its own repair
			for _, k := range old {
				had[k] = true
			}
		}
	}
	now, err := decode(after)
	if err != nil {
		return err
	}
	var again []string
	for _, k := range slices.DeleteFunc(slices.Clone(now), func(k Key) bool { return had[k] }) {
		id, errID := k.ID(t)
		confirmed, err := Decisions.Peek(t, string(review.Confirmed)+id)
		if err := cmp.Or(errID, err); err != nil {
			return err
		} else if confirmed != nil {
			again = append(again, id)
		}
	}
	if again == nil {
		return nil
	}
	m, err := marked.Get(t, now[0].Record)
	if err != nil {
		return err
	}
	again = append(again, cmp.Or(m, &marks{}).Grants...)
	return marked.Put(t, now[0].Record, &marks{sliceops.SortedSet(again)})
}
