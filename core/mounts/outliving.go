package mounts

import (
	"context"
	"errors"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/compat/levels"
	"github.com/conclave-secrets/conclave/internal/leader/outliving"
)

// The revocations of a disabled mount stay under its id, where a restore that brings the mount back finds them in the same commit.

func (t *Tx) purgeDir(id string, dir engine.Path) error {
	below, err := t.Prefix(id, dir)
	if err == nil {
		t.Stage(fsm.Operation{Kind: fsm.OpPurgePrefix, Key: below})
	}
	return err
}

func (t *Tx) mayOutlive(m *Mount) bool {
	return m.Manifest.RevocationsMatter != nil && t.View.FeatureLevel() >= levels.Outliving
}

// purgeData stages the removal of a mount's data, except for revocations that still matter.
func (t *Tx) purgeData(m *Mount) error {
	if !t.mayOutlive(m) {
		return t.purgeDir(m.ID, nil)
	}
	period, err := m.Manifest.RevocationsMatter(t.Call(context.Background(), m)) // it reads only local state
	if err != nil {
		return err
	} else if period <= 0 {
		return t.purgeDir(m.ID, nil)
	}
	for _, d := range m.Manifest.Data {
		if !d.Outlives {
			err = errors.Join(err, t.purgeDir(m.ID, d.Dir))
		}
	}
	if err != nil {
		return err
	}
	return outliving.Mounts.Put(t.Tx, m.ID, &outliving.Mount{ID: m.ID, Until: t.Now().Add(period).UTC()})
}

// forgetRevocations stages the removal of those that no longer matter, for a few mounts.
func (t *Tx) forgetRevocations(table *Table) error {
	left := 4
	return outliving.Mounts.Each(t.Tx, func(m *outliving.Mount) error {
		if left == 0 || table.ByID[m.ID] != nil || m.Until.After(t.Now()) {
			return nil
		}
		left--
		if err := t.purgeDir(m.ID, nil); err != nil {
			return err
		}
		return outliving.Mounts.Delete(t.Tx, m.ID)
	})
}
