package core

import (
	"slices"
	"time"

	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
)

// This file calls the hooks of the features that copy secrets to other systems.

// A scheduledChange is a change of a secret whose deliveries a transaction has scheduled.
type scheduledChange struct {
	path   engine.Path
	offers bool
}

// covers reports whether a further change in the same transaction needs no other deliveries.
func (s scheduledChange) covers(next scheduledChange) bool {
	return slices.Equal(s.path, next.path) && (s.offers || !next.offers)
}

// sourceChange describes an operation on the existing versions of a secret. Its reads need no guard: a concurrent change that
// matters writes the entries of the secret's syncs, and those are guarded.
func (t *mounted) sourceChange(op fsm.Operation) (manifest.SourceChange, error) {
	change := manifest.SourceChange{Purged: op.Kind == fsm.OpPurgeSecret}
	if op.Kind != fsm.OpUndeleteVersions {
		return change, nil
	}
	head, err := t.View.Head(op.Key)
	if err != nil || head == nil || !slices.Contains(op.Numbers, head.Current) {
		return change, err
	}
	current, err := t.View.Version(op.Key, head.Current)
	if err != nil || current == nil || current.Destroyed || !current.Deleted(t.View.Time()) {
		return change, err
	}
	change.Offered = txn.Wall(current.Created)
	return change, nil
}

// scheduleSyncs schedules the deliveries of a secret in the transaction that changes its versions.
func (t *mounted) scheduleSyncs(p engine.Path, change manifest.SourceChange) error {
	table, err := t.Mounts.Table()
	if err != nil {
		return err
	}
	next := scheduledChange{p, !change.Offered.IsZero()}
	if m := table.ByID[t.id]; m == nil || !m.Row.Synced || t.synced.covers(next) {
		return nil
	}
	t.synced = next
	sys, features, err := t.systemFeatures()
	if err != nil {
		return err
	}
	for i := range features {
		hook := features[i].SourceChanged
		if hook == nil {
			continue
		}
		wakes, err := hook(sys, t.id, p, change)
		if err != nil {
			return err
		}
		if err := t.wakeLater(sys.id, wakes); err != nil {
			return err
		}
	}
	return nil
}

// CredentialChanged implements kvapi.Synced.
func (t *mounted) CredentialChanged(path []string) error {
	return t.scheduleSyncs(path, manifest.SourceChange{})
}

// Undelivered implements kvapi.Synced.
func (t *mounted) Undelivered(path []string, at time.Time) ([]string, error) {
	sys, features, err := t.systemFeatures()
	if err != nil {
		return nil, err
	}
	var all []string
	for i := range features {
		hook := features[i].Undelivered
		if hook == nil {
			continue
		}
		names, err := hook(sys, t.id, path, at)
		if err != nil {
			return nil, err
		}
		all = append(all, names...)
	}
	return all, nil
}

// systemFeatures returns the transaction of the system mount, and the manifests of its features.
func (t *tx) systemFeatures() (*mounted, []manifest.Manifest, error) {
	table, err := t.Mounts.Table()
	if err != nil {
		return nil, nil, err
	}
	system, _ := table.Find(mounts.SystemPath)
	return t.in(system), system.Manifest.Parts, nil
}
