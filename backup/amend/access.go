package amend

import (
	"slices"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
)

// singleUser is an auth method that stores credentials with a limited number of uses.
type singleUser interface {
	// SingleUse returns the paths of such credentials in a snapshot.
	SingleUse(snapshot engine.Tx, now time.Time) ([]engine.Path, error)
}

// KeepUsed makes the restore keep the current state of the snapshot's single-use credentials. It does not check whether they were
// used, so it also covers a use just before the restore commits. then is a transaction on the snapshot.
func (p *Plan) KeepUsed(now, then *mounts.Tx) error {
	present, err := now.Table()
	if err != nil {
		return err
	}
	old, err := then.Table()
	if err != nil {
		return err
	}
	for _, m := range old.ByPath {
		method, ok := m.Backend.(singleUser)
		if !ok {
			continue
		}
		records, err := method.SingleUse(then.Engines.Enter(m.ID), now.Now())
		if err != nil {
			return err
		}
		if outward, ok := m.Backend.(engine.Outward); ok && present.ByID[m.ID] != nil { // Present keeps these directories
			for _, d := range outward.Outward() {
				records = slices.DeleteFunc(records, func(r engine.Path) bool {
					return !d.Deleted && slices.Equal(r[:min(len(r), len(d.Dir))], d.Dir)
				})
			}
		}
		for _, record := range records {
			if err := p.keepBelow(now, m.ID, record); err != nil {
				return err
			}
		}
	}
	// The expiring records here are MFA proofs, and logins that await MFA.
	return txn.Each(then.View, fsm.Records, fsm.Key{byte(txn.SpaceFactor)}, func(key fsm.Key) error {
		r, err := then.View.Record(key)
		if r != nil && r.Lease != nil {
			p.Stay = append(p.Stay, fsm.Staying{Prefix: slices.Clone(key)})
		}
		return err
	})
}

// keepBelow makes the restore keep the current records of a mount at and below a path.
func (p *Plan) keepBelow(now *mounts.Tx, id string, path engine.Path) error {
	prefix, err := now.Barrier.BlindPrefix(txn.SpaceSecret, append([]string{id}, path...))
	p.Stay = append(p.Stay, fsm.Staying{Prefix: prefix})
	return err
}

// accessSpaces are the key spaces that determine access, together with the data of the auth methods.
var accessSpaces = []fsm.Space{txn.SpaceToken, txn.SpaceShared, txn.SpaceWrapping, txn.SpacePolicy, txn.SpaceEntity, txn.SpaceGroup, txn.SpaceFactor,
	txn.SpaceQuota, txn.SpaceRule}

// KeepAccess makes the restore keep the current auth methods, users, tokens and permissions. Secrets engines keep their current
// paths and kv versions, because the current policies refer to those. A deleted engine whose path is in use is restored at
// PATH-restored1/.
func (p *Plan) KeepAccess(now *mounts.Tx) error {
	present, err := now.Table()
	if err != nil {
		return err
	}
	for _, space := range accessSpaces {
		p.Stay = append(p.Stay, fsm.Staying{Prefix: fsm.Key{byte(space)}})
	}
	var rows, returning []*storev1.Mount
	kept := []string{"identity"} // ids; that mount has the roles of identity tokens
	for _, m := range present.ByPath {
		if holdsAccess(m.Row) {
			rows, kept = append(rows, m.Row), append(kept, m.ID)
		}
	}
	for _, row := range p.Mounts.Mounts {
		switch m := present.ByID[row.Id]; {
		case holdsAccess(row) && m == nil:
			kept = append(kept, row.Id) // so that its data stays deleted
		case holdsAccess(row):
		case m != nil && !m.Row.Ending:
			rows = append(rows, m.Row)
		default:
			returning = append(returning, row)
		}
	}
	for _, row := range returning {
		row.Path = free(row.Path, "restored", rows)
		rows = append(rows, row)
	}
	p.Mounts.Mounts = rows
	for _, id := range kept {
		if err := p.keepBelow(now, id, nil); err != nil {
			return err
		}
	}
	return nil
}

// holdsAccess reports whether a mount's data belongs to users or their tokens.
func holdsAccess(row *storev1.Mount) bool {
	return strings.HasPrefix(row.Path, mounts.AuthPrefix) || row.Type == "cubbyhole"
}
