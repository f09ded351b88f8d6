package workspace

import (
	"strings"

	"github.com/conclave-secrets/conclave/core/internal/delegate"
	"github.com/conclave-secrets/conclave/core/internal/unguarded"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
	"github.com/conclave-secrets/conclave/internal/plugin/safeguard"
	"github.com/conclave-secrets/conclave/internal/plugin/services"
)

// SecretsChanged is manifest.Manifest.SecretsChanged. It warns of what a request to a kv mount, or the deletion of a static role, does to applications, and
// lets the security profile reject a deletion that harms them.
func SecretsChanged(call *engine.Call, staged manifest.StagedSecrets) ([]string, error) {
	var result *comparison
	var expiring []string
	err := withReader(call, unguarded.TooMany, func(r *reader) error {
		drafts, err := r.stagedDrafts(staged)
		if err != nil {
			return err
		}
		result, err = r.harmOf(drafts)
		if err != nil {
			return err
		}
		expiring, err = r.expiryWarnings(drafts)
		if err != nil {
			return err
		}
		return r.guarded(func() error { return r.recordDeletions(drafts) })
	})
	if err != nil {
		return nil, err
	}
	warnings := append(result.notes("", nil), expiring...)
	if !staged.Deletes || !result.harms() {
		return warnings, nil
	}
	why := strings.TrimSuffix(strings.Join(warnings, " "), ".") + ". First remove its variables with 'conclave env unset', or change what refers to it"
	return warnings, services.Must[safeguard.Host](call.Tx).RefuseDeletion(why)
}

// stagedDrafts returns the changed secrets as they will be.
func (r *reader) stagedDrafts(staged manifest.StagedSecrets) (map[place]*secret, error) {
	m := r.table.ByID[staged.MountID]
	after := r.afterwards(staged.After)
	drafts := map[place]*secret{}
	for _, path := range staged.Paths {
		at := place{m, path.String()}
		if at.isRole() {
			role, err := describeRoleIn(after.mounted(m), at)
			if err != nil {
				return nil, err
			}
			if !role.Readable { // otherwise the request has deleted something else of that name
				drafts[at] = role
			}
			continue
		}
		draft, err := after.unchecked(at)
		if err != nil {
			return nil, err
		}
		drafts[at] = draft
	}
	return drafts, nil
}

// afterwards returns a reader of one mount's staged secrets. It shares nothing that r has read.
func (r *reader) afterwards(tx engine.Tx) *reader {
	after := (&reader{c: r.c, table: r.table}).with(nil)
	after.content = func(string) engine.Tx { return tx }
	return after
}

// DependsOn is manifest.Manifest.DependsOn. It reports whether a secret is in a project, or has ever been the target of a reference.
func DependsOn(call *engine.Call, mountID string, secret engine.Path) (bool, error) {
	t := services.Must[delegate.Host](call.Tx).TokensTx()
	table, err := t.Mounts.Table()
	if err != nil {
		return false, err
	}
	at := place{table.ByID[mountID], secret.String()}
	if len(secret) > 2 {
		p, _, err := t.Rights.Project(secret[0])
		if err != nil || p.Mount == at.mount.Path {
			return true, err
		}
	}
	tx := t.Engines.Enter(mountID)
	dir, err := linksDir(tx, at)
	if err != nil {
		return false, err
	}
	links, _, err := tx.Records(dir, "", 1)
	return len(links) > 0, err
}
