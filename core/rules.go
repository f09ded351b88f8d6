package core

import (
	"cmp"
	"encoding/json"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/core/rights"
	"github.com/conclave-secrets/conclave/core/ruling"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
)

// This file enforces compliance rules on requests. It checks only requests to the path that returns a secret. So it never blocks
// the routes that edit a rule, or a rotation, which has its own path.

// appended holds the versions that a handler has staged. All belong to one secret.
type appended struct {
	name     engine.Path
	versions [][]byte
	ttl      time.Duration // of the last one
}

// itemAt returns the name of the secret that a path returns, or "".
func itemAt(m *mounts.Mount, path string) string { return m.ItemAt(strings.TrimPrefix(path, m.Path)) }

// returnsSecret reports whether a route, which may be nil, has the class ReadsSecret.
func returnsSecret(m *mounts.Mount, r *engine.Route) bool {
	return m != nil && r != nil && m.Manifest.ClassOf(r)&manifest.ReadsSecret != 0
}

// checkRead fails if a compliance rule denies a read.
func (b *backendCall) checkRead() error {
	if b.mount.KeepsItems() && (b.q.Verb == engine.VerbRead || returnsSecret(b.mount, b.match.Route)) {
		return checkReadRules(b.t, b.mount, b.q)
	}
	return nil
}

// checkStagedVersions checks what the handler has written against the compliance rules and the known leaks.
func (b *backendCall) checkStagedVersions() error {
	t, m := b.t, b.mount
	if t.appended.versions == nil {
		return b.checkUndeleted()
	}
	if itemAt(m, b.q.Path) == "" {
		return nil
	}
	warnings, errRules := checkWriteRules(t, b.call, m, b.q)
	leaks, errLeaks := t.keys.leaked.Check(&t.Tx, b.call, m, t.appended.name, t.appended.versions[len(t.appended.versions)-1])
	if err := cmp.Or(errRules, errLeaks); err != nil {
		return err
	}
	b.answer = withWarnings(b.answer, slices.Concat(warnings, leaks))
	return nil
}

// checkUndeleted checks versions that the handler restores against the known leaks.
func (b *backendCall) checkUndeleted() error {
	if !b.mount.Manifest.Versioned {
		return nil
	}
	staged := b.t.Batch.Operations
	n := slices.IndexFunc(staged, func(op fsm.Operation) bool { return op.Kind == fsm.OpUndeleteVersions })
	if n < 0 {
		return nil
	}
	leaks, err := b.t.keys.leaked.CheckUndeleted(&b.t.Tx, b.call, b.mount, staged[n])
	if err != nil {
		return err
	}
	b.answer = withWarnings(b.answer, leaks)
	return nil
}

func checkReadRules(t *tx, m *mounts.Mount, q *Request) error {
	rules, err := t.keys.rules.Heeded(&t.Tx)
	if err != nil || !rules.Reads() {
		return err
	}
	if name := itemAt(m, rights.Canonical(m, q.Path)); name != "" {
		return rules.Read(&t.Tx, m.Path+name)
	}
	return nil
}

func checkWriteRules(t *tx, call *engine.Call, m *mounts.Mount, q *Request) (warnings []string, err error) {
	rules, err := t.keys.rules.Heeded(&t.Tx)
	backend, keeps := struct {
		engine.Inventory
		engine.Keeper
	}{m.Manifest.Inventory, m.Manifest.Keeper}, m.KeepsItems() && m.Manifest.Keeper != nil
	if err != nil || !keeps || !rules.Writes() {
		return nil, err
	}
	patch := sync.OnceValue(func() (sent engine.Object) {
		if q.Verb != engine.VerbPatch || json.Unmarshal(q.Input.Body["data"], &sent) != nil {
			return nil
		}
		return sent
	})
	var returning func() ([][]string, error)
	if history := m.Manifest.History; history != nil {
		returning = func() ([][]string, error) { return history.Returning(call, t.appended.name, t.appended.versions) }
	}
	return rules.Write(&t.Tx, ruling.Write{Call: call, Backend: backend, Name: t.appended.name, Versions: t.appended.versions,
		MayRead:   callerAccess{t}.May(m.Path+backend.ReadPath(m.Options, t.appended.name.String()), engine.VerbRead) && checkReadRules(t, m, q) == nil,
		Untouched: func(field string) bool { return patch() != nil && patch()[field] == nil }, Returning: returning})
}
