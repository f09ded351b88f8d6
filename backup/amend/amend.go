// Package amend decides what a restore into a running cluster must not roll back, because cluster members, applications and
// external systems are not rolled back either. It has no list of its own: each feature's manifest classifies its data.
//
// The state machine carries this data over in the restore's log entry (fsm/carryover.go). It always preserves the revocation of
// tokens and leases.
//
// Example: someone deleted a mount at noon, and the snapshot of 11:00 has it. A database was configured at 11:30, and
// its root password rotated. After the restore both are there, and the password is the one that the database has.
//
// Start at Present, which KeepSelected completes. KeepAccess extends a plan to all users and permissions.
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
	"github.com/conclave-secrets/conclave/internal/compat/levels"
	"github.com/conclave-secrets/conclave/internal/leader/outliving"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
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
	old, err := then.View()
	if err == nil {
		err = errors.Join(p.mounts(now, old), old.Close())
	}
	if err != nil {
		return nil, fmt.Errorf("merging current state into the snapshot: %w", err)
	}
	return p, nil
}

// mounts plans the restore of each mount: of those in the snapshot, and of newer ones.
func (p *Plan) mounts(now *mounts.Tx, old *fsm.View) error {
	present, err := now.Table()
	if err == nil {
		p.Mounts, err = tableOf(now, old)
	}
	if err != nil {
		return err
	}
	if system, _ := present.Find(mounts.SystemPath); system == nil || system.Manifest.Parts == nil {
		return errors.New("the catalog lacks the system mount, which declares what a restore must keep")
	}
	both := map[string]bool{mounts.IdentityID: true} // that mount is in every snapshot, but in no stored table
	for _, row := range p.Mounts.Mounts {
		both[row.Id] = true
		// A mount that was disabled after the snapshot is restored without its tokens, also by any later restore.
		row.TokensEndedAt = txn.TimestampOf(now.Now())
		if m := present.ByID[row.Id]; m == nil {
			err = errors.Join(err, p.returning(now, row))
		} else if !m.Row.Ending {
			row.TokensEndedAt, row.Synced = m.Row.TokensEndedAt, m.Row.Synced
		}
	}
	for _, id := range present.IDs() {
		m := present.ByID[id]
		if err == nil && both[id] {
			err = p.existing(now, old, m)
		} else if err == nil {
			err = p.newer(now, old, m)
		}
	}
	err = errors.Join(err, p.keepRevocations(now, present))
	if now.KeepsFormerPaths() {
		p.keepFormerPaths(present)
	}
	return err
}

// keepRevocations keeps what has outlived disabled mounts, whether they return now or in a later restore.
func (p *Plan) keepRevocations(now *mounts.Tx, present *mounts.Table) error {
	return outliving.Mounts.Each(now.Tx, func(m *outliving.Mount) (err error) {
		at := slices.IndexFunc(p.Mounts.Mounts, func(row *storev1.Mount) bool { return row.Id == m.ID })
		if present.ByID[m.ID] != nil {
			return nil
		} else if at < 0 {
			return p.stay(now, m.ID, nil, fsm.Staying{})
		}
		for _, d := range now.Cache.Catalog.Manifest(p.Mounts.Mounts[at]).Data {
			_, deletedReturn := d.Kept(false)
			if d.Outlives {
				err = errors.Join(err, p.stay(now, m.ID, d.Dir, fsm.Staying{Deleted: deletedReturn}))
			}
		}
		return err
	})
}

// keepFormerPaths treats a change of a mount's path as a move, because lease ids and URLs with its current path remain.
func (p *Plan) keepFormerPaths(present *mounts.Table) {
	for _, row := range p.Mounts.Mounts {
		m := present.ByID[row.Id]
		if m == nil {
			continue
		}
		row.FormerPaths = mounts.FormerPaths(m.Row, row.Path)
		restored := &mounts.Mount{Row: row, Manifest: m.Manifest}
		for _, other := range p.Mounts.Mounts {
			ceded := restored.Cedes(other.Path)
			if other != row && !other.Ending {
				row.FormerPaths = sliceops.RemoveAll(row.FormerPaths, ceded)
			}
		}
	}
}

// existing keeps the external data of a mount that is also in the snapshot.
func (p *Plan) existing(now *mounts.Tx, old *fsm.View, m *mounts.Mount) error {
	for _, d := range m.Manifest.Data {
		kept, deletedReturn := d.Kept(false)
		if !kept {
			continue
		}
		if err := p.keep(now, m, d, deletedReturn); err != nil {
			return err
		}
		if d.InDir() && m.Manifest.Waker != nil && !slices.Contains(p.Returned, m.ID) {
			if wakes, err := needsReconciling(now, old, m, d); err != nil {
				return err
			} else if wakes {
				p.Returned = append(p.Returned, m.ID)
			}
		}
	}
	return nil
}

// newer keeps a secrets engine that is newer than the snapshot, with all its data, unless it has only content.
func (p *Plan) newer(now *mounts.Tx, old *fsm.View, m *mounts.Mount) error {
	needed := m.Manifest.Irreplaceable()
	for _, d := range m.Manifest.Data {
		if !needed && d.Class&manifest.External != 0 && d.InDir() {
			var err error
			if needed, err = holds(now, now.View, m.ID, d.Dir, func(fsm.Key) (bool, error) { return true, nil }); err != nil {
				return err
			}
		}
	}
	if !needed || holdsAccess(m.Row) {
		return nil
	}
	row := txn.CloneMessage(m.Row)
	row.Path = free(row.Path, "newer", p.Mounts.Mounts)
	p.Mounts.Mounts = append(p.Mounts.Mounts, row)
	secrets := now.View.FeatureLevel() >= levels.KeptSecrets
	if m.Manifest.KeyValue && !secrets { // only its rotators can be kept, which write their credentials again
		return p.existing(now, old, m)
	}
	return p.stay(now, m.ID, nil, fsm.Staying{Secrets: secrets})
}

// returning plans for a mount that was disabled after the snapshot, which is all that is left of its data.
func (p *Plan) returning(now *mounts.Tx, row *storev1.Mount) (err error) {
	m := now.Cache.Catalog.Manifest(row)
	for _, d := range m.Data {
		if d.OnlyCurrent {
			err = errors.Join(err, p.stay(now, row.Id, d.Dir, fsm.Staying{}))
		}
	}
	if m.Waker != nil && m.Has(manifest.External) {
		p.Returned = append(p.Returned, row.Id)
	}
	return err
}

// keep makes the restore leave the current records of one kind.
func (p *Plan) keep(now *mounts.Tx, m *mounts.Mount, d manifest.Data, deletedReturn bool) error {
	for _, space := range d.Spaces {
		p.Stay = append(p.Stay, fsm.Staying{Prefix: fsm.Key{space}, Deleted: deletedReturn})
	}
	if d.InDir() {
		return p.stay(now, m.ID, d.Dir, fsm.Staying{Deleted: deletedReturn})
	}
	return nil
}

// KeepSelected makes the restore keep the single secrets that manifests select, such as rotated ones. then is a transaction on the
// snapshot. now must be read-only, because a guard on each secret would not fit into a batch.
func (p *Plan) KeepSelected(now, then *mounts.Tx) error {
	present, err := now.Table()
	if err != nil || now.View.FeatureLevel() < levels.KeptSecrets {
		return err
	}
	for _, row := range p.Mounts.Mounts {
		m := present.ByID[row.Id]
		for i := 0; m != nil && i < len(m.Manifest.Data); i++ {
			if each := m.Manifest.Data[i].Select; each != nil {
				selecting := each(now.Engines.Enter(m.ID), then.Engines.Enter(m.ID), func(at engine.Path) {
					err = errors.Join(err, p.stay(now, m.ID, at, fsm.Staying{Secrets: true, Exact: true}))
				})
				err = errors.Join(err, selecting)
			}
		}
	}
	return err
}

// stay adds s for a path of a mount.
func (p *Plan) stay(now *mounts.Tx, id string, path engine.Path, s fsm.Staying) (err error) {
	s.Prefix, err = now.Prefix(id, path)
	p.Stay = append(p.Stay, s)
	return err
}

// needsReconciling reports whether the backend must be woken after the restore, because of one kind of its records.
func needsReconciling(now *mounts.Tx, old *fsm.View, m *mounts.Mount, d manifest.Data) (needs bool, err error) {
	if d.Reconcile {
		needs, err = holds(now, now.View, m.ID, d.Dir, func(fsm.Key) (bool, error) { return true, nil })
	}
	if _, deletedReturn := d.Kept(false); needs || err != nil || !deletedReturn {
		return needs, err
	}
	return holds(now, old, m.ID, d.Dir, func(key fsm.Key) (bool, error) {
		r, err := now.View.Record(key)
		return r == nil, err
	})
}

// holds reports whether a directory of a mount has a record that passes a test.
func holds(now *mounts.Tx, view *fsm.View, id string, dir engine.Path, test func(fsm.Key) (bool, error)) (found bool, err error) {
	prefix, err := now.Prefix(id, dir)
	if err != nil {
		return false, err
	}
	err = txn.Each(view, fsm.Records, prefix, func(key fsm.Key) (err error) {
		if !found {
			found, err = test(key)
		}
		return err
	})
	return found, err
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
