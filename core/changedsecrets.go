package core

import (
	"path"
	"slices"

	"github.com/conclave-secrets/conclave/core/internal/unguarded"
	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
)

// This file shows the features what a request to a kv version 2 mount has staged, whichever route it has. It also shows
// them the deletion of a static role whose credential a variable may refer to.

// warnOfChangedSecrets adds the warnings of the features that depend on the changed secrets. They may also reject the request.
func (b *backendCall) warnOfChangedSecrets() error {
	t, paths := b.t, b.changedSecrets()
	if paths == nil || t.compared {
		return nil
	}
	table, err := t.Mounts.Table()
	if err != nil {
		return err
	}
	system, _ := table.Find(mounts.SystemPath)
	if system == nil {
		return nil
	}
	for i := range system.Manifest.Parts {
		feature := &system.Manifest.Parts[i]
		if feature.SecretsChanged == nil {
			continue
		}
		call := t.Mounts.Call(b.call.Context, system)
		concerned, err := b.concerns(feature, call, paths)
		if err != nil {
			return err
		}
		if !concerned {
			continue
		}
		if err := b.showChange(feature, call, paths); err != nil {
			return err
		}
	}
	return nil
}

// changedSecrets returns the secrets and credentials that the request may have changed.
func (b *backendCall) changedSecrets() []engine.Path {
	if b.mount.Manifest.Versioned {
		return b.t.changed
	}
	if b.match.Route.Verb != engine.VerbDelete {
		return nil
	}
	return b.mount.Manifest.ReferableOf(path.Base(b.call.Path))
}

// concerns reports whether a feature must see a change. Each sees a deletion, because only a confirmed view has the newest references.
func (b *backendCall) concerns(feature *manifest.Manifest, call *engine.Call, paths []engine.Path) (_ bool, err error) {
	t := b.t
	if t.deletesVersions() {
		return true, nil
	}
	defer unguarded.Read(&t.Tx, unguarded.Informational)()
	own, fork := t.View, t.View.Fork() // a walk of the request's own view would make it wait for a quorum
	t.View = fork
	defer func() {
		t.View = own
		closeView(fork, &err)
	}()
	for _, secret := range paths {
		depends, err := feature.DependsOn(call, b.mount.ID, secret)
		if err != nil || depends {
			return depends, err
		}
	}
	return false, nil
}

func (b *backendCall) showChange(feature *manifest.Manifest, call *engine.Call, paths []engine.Path) (err error) {
	t := b.t
	preview, err := t.View.Preview(t.Batch.Operations)
	if err != nil {
		return err
	}
	defer closeView(preview, &err)
	warnings, err := feature.SecretsChanged(call, manifest.StagedSecrets{
		MountID: b.mount.ID,
		Paths:   paths,
		Deletes: t.deletesVersions() || !b.mount.Manifest.Versioned,
		After:   newTx(preview, t.keys, t.Rand, false).Enter(b.mount.ID),
	})
	if err != nil {
		return err
	}
	b.answer = withWarnings(b.answer, warnings)
	return nil
}

// deletesVersions reports whether the staged batch deletes or destroys versions of a secret.
func (t *tx) deletesVersions() bool {
	return slices.ContainsFunc(t.Batch.Operations, func(op fsm.Operation) bool {
		return op.Kind == fsm.OpDeleteVersions || op.Kind == fsm.OpDestroyVersions || op.Kind == fsm.OpPurgeSecret
	})
}
