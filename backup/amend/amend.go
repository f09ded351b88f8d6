// Package amend decides what a restore into a running cluster must not roll back, because cluster members, applications and
// external systems are not rolled back either:
//
//	the keys, the authority, the key of gossip     the members have them
//	names that are switched off                    whoever has left must not be back
//	who has used what                              or a grant that is in use would look unused
//	incidents                                      a restore may be one of their steps
//	approvals and partners                         what was used, refused or ended must not hold again
//	alerts, honey secrets, channels                or a restore would wipe the traces of an attack
//	backup schedules                               or a restore would stop the backups, and forget which files exist
//	invitations, secret ids, MFA codes             what works once must not work twice (KeepUsed)
//	credentials of outside systems                 they are what those systems have
//	mounts with users in outside systems           without their configuration nobody could remove the users
//	keys with which programs encrypt               the programs still have the ciphertexts
//
// The state machine carries this data over in the restore's log entry (fsm/carryover.go). It always preserves the revocation of
// tokens and leases.
//
// Example: someone deleted a mount at noon, and the snapshot of 11:00 has it. A database was configured at 11:30, and
// its root password rotated. After the restore both are there, and the password is the one that the database has.
//
// Start at Present. KeepAccess extends a plan to all users and permissions.
package amend

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
)

// A Plan describes how the cluster is restored to a snapshot.
type Plan struct {
	Stay   []fsm.Staying       // records that keep their current value
	Mounts *storev1.MountTable // the mount table after the restore
	// Returned are the ids of mounts where the restore brings back deleted records that must match an external system. It lists only
	// mounts whose backends can be woken to reconcile them.
	Returned []string
}

// Present plans the restore of then, a state machine with the contents of a snapshot. now is a transaction on the current state,
// and guards its mount table.
func Present(now *mounts.Tx, then *fsm.Machine) (*Plan, error) {
	p := &Plan{}
	for _, space := range []fsm.Space{txn.SpaceAuthority, txn.SpaceAnchor, txn.SpaceCeremony, txn.SpaceOff, txn.SpaceEnded, txn.SpaceRevoked,
		txn.SpaceUse, txn.SpaceIncident,
		txn.SpaceApproval, txn.SpacePartner,
		txn.SpaceAlert, txn.SpaceSpent, txn.SpaceSchedule,
	} {
		p.Stay = append(p.Stay, fsm.Staying{Prefix: fsm.Key{byte(space)}})
	}
	old, err := then.View()
	if err == nil {
		err = errors.Join(p.mounts(now, old), old.Close())
	}
	if err != nil {
		return nil, fmt.Errorf("merging current state into the snapshot: %w", err)
	}
	return p, nil
}

// mounts plans the restore of each mount. A mount that is also in the snapshot keeps the current records that must match an
// external system. A newer mount is kept with all its records if it changes external systems, or if all its data must match one.
func (p *Plan) mounts(now *mounts.Tx, old *fsm.View) error {
	present, err := now.Table()
	if err == nil {
		p.Mounts, err = tableOf(now, old)
	}
	if err != nil {
		return err
	}
	both := map[string]bool{}
	for _, row := range p.Mounts.Mounts {
		both[row.Id] = true
		// A mount that was disabled after the snapshot is restored without its tokens, also by any later restore.
		row.TokensEndedAt = txn.TimestampOf(now.Now())
		if m := present.ByID[row.Id]; m != nil && !m.Row.Ending {
			row.TokensEndedAt, row.Synced = m.Row.TokensEndedAt, m.Row.Synced
		}
	}
	for _, id := range present.IDs() {
		m := present.ByID[id]
		var dirs []engine.Staying
		if outward, ok := m.Backend.(engine.Outward); ok {
			dirs = outward.Outward()
		}
		if !both[id] && m.Type != "identity" { // that mount is in every snapshot, but in no stored table
			whole := slices.ContainsFunc(dirs, func(d engine.Staying) bool { return len(d.Dir) == 0 })
			if _, acts := m.Backend.(engine.Effects); !acts && !whole {
				continue
			}
			dirs = []engine.Staying{{}}
			row := txn.CloneMessage(m.Row)
			row.Path = free(row.Path, "newer", p.Mounts.Mounts)
			p.Mounts.Mounts = append(p.Mounts.Mounts, row)
		}
		returns, err := p.keep(now, old, id, dirs)
		if err != nil {
			return err
		}
		if _, wakes := m.Backend.(engine.Waker); returns && wakes {
			p.Returned = append(p.Returned, id)
		}
	}
	return nil
}

// keep preserves directories of a mount, and reports whether its backend must reconcile them after the restore.
func (p *Plan) keep(now *mounts.Tx, old *fsm.View, id string, dirs []engine.Staying) (returns bool, err error) {
	for _, d := range dirs {
		prefix, err := now.Barrier.BlindPrefix(txn.SpaceSecret, append([]string{id}, d.Dir...))
		if err != nil {
			return false, err
		}
		p.Stay = append(p.Stay, fsm.Staying{Prefix: prefix, Deleted: d.Deleted})
		if d.Wake {
			if err := txn.Each(now.View, fsm.Records, prefix, func(fsm.Key) error { returns = true; return nil }); err != nil {
				return false, err
			}
		}
		if !d.Deleted {
			continue
		}
		err = txn.Each(old, fsm.Records, prefix, func(key fsm.Key) error {
			r, err := now.View.Record(key)
			returns = returns || err == nil && r == nil
			return err
		})
		if err != nil {
			return false, err
		}
	}
	return returns, nil
}

// free returns path, or a similar path if it overlaps a mount in the snapshot. No path below another mount is free, so in that
// case the suffix goes on that mount's segment: team/db/ moves to team-newer1/db/ if team/ exists.
func free(path, suffix string, mounts []*storev1.Mount) string {
	aside := path
	for _, m := range mounts {
		if !m.Ending && strings.HasPrefix(path, m.Path) {
			aside = m.Path
		}
	}
	taken := func(path string) bool {
		return slices.ContainsFunc(mounts, func(m *storev1.Mount) bool {
			return !m.Ending && (strings.HasPrefix(path, m.Path) || strings.HasPrefix(m.Path, path))
		})
	}
	name := path
	for n := 1; taken(name); n++ {
		name = fmt.Sprintf("%s-%s%d/%s", strings.TrimSuffix(aside, "/"), suffix, n, path[len(aside):])
	}
	return name
}

// tableOf reads the mounts of a snapshot.
func tableOf(now *mounts.Tx, old *fsm.View) (*storev1.MountTable, error) {
	table := &storev1.MountTable{}
	r, err := old.Record(mounts.TableKey)
	if err != nil || r == nil {
		return table, err
	}
	return table, now.Decode(mounts.TableKey, r, table)
}
