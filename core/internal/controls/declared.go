package controls

import (
	"crypto/x509"
	"slices"
	"strings"
	"sync"

	"github.com/conclave-secrets/conclave/core/internal/deny"
	"github.com/conclave-secrets/conclave/core/internal/unguarded"
	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
)

// declared reports and carries along what the manifests say depends on a mount: its own, and those of the features of sys/. to is empty
// if the mount is disabled.
func (k *Check) declared(m *mounts.Mount, to string) error {
	denied, err := deny.For(&k.Call.Tokens)
	if err != nil {
		return err
	}
	if k.Call.Now().Sub(m.Row.CreatedAt.AsTime()) < freshFor {
		k.fresh = m.Path
	}
	system, _ := k.table.Find(mounts.SystemPath)
	owners := []*mounts.Mount{m, system}
	for _, other := range k.table.ByPath {
		if to == "" && m.Manifest.CA != nil && other.ID != m.ID && other.Manifest.Revocations != nil {
			owners = append(owners, other)
		}
	}
	revoked := sync.OnceValues(func() ([]*x509.Certificate, error) {
		return m.Manifest.CA.RevokedCertificates(k.Call.Mounts.Call(k.Call.Context, m))
	})
	change := manifest.Change{MountID: m.ID, From: m.Path, To: to}
	change.Policies = change.Rewritten(k.found)
	for _, owner := range owners {
		found, err := k.references(owner, change, revoked)
		if err != nil {
			return err
		}
		for _, r := range found {
			if r.Kind == "" {
				k.found, k.rewrites = append(k.found, r), k.rewrites+1
				continue
			}
			r.Path = owner.Path + r.Path
			if to == "" && r.Carried && r.Write == nil && !k.Call.Mounts.KeepsFormerPaths() { // a leader of that release does not call Retire
				r.Carried, r.Detail = false, r.Detail+"; check that, because a node runs an earlier release"
			}
			if denied.Secret(r.Path) {
				r.Path = deny.Mask
				r.Detail = "it is affected, and your policies deny reading it: ask somebody who may"
			}
			k.found = append(k.found, r)
		}
	}
	return nil
}

// references guards only what a mount reads for its own move, which it may rewrite. The other hooks read more than a batch can guard.
func (k *Check) references(owner *mounts.Mount, change manifest.Change, revokedByMount func() ([]*x509.Certificate, error)) (all []manifest.Reference, err error) {
	t := &k.Call.Mounts
	if owner.ID != change.MountID || change.To == "" {
		defer unguarded.Read(t.Tx, unguarded.TooMany)()
	}
	if keeper := owner.Manifest.Revocations; keeper != nil && owner.ID != change.MountID {
		revoked, err := revokedByMount()
		if err != nil || len(revoked) == 0 {
			return nil, err
		}
		r, err := keeper.KeepRevocations(t.Call(k.Call.Context, owner), change, revoked)
		if err != nil || r.Kind == "" {
			return nil, err
		}
		return []manifest.Reference{r}, nil
	}
	return owner.Manifest.References(t.Call(k.Call.Context, owner), change, false)
}

// formerPaths reports what keeps working at the paths that a mount has had, and what does not.
func (k *Check) formerPaths(m *mounts.Mount, to string) error {
	var kept []string
	if k.Call.Mounts.KeepsFormerPaths() {
		kept = mounts.FormerPaths(m.Row, to)
	}
	leases, err := k.Call.Mounts.CountOf(m.ID, false)
	for _, path := range append(slices.Clone(m.Row.FormerPaths), m.Path) {
		why := "only the last eight paths are remembered"
		if kept == nil {
			why = "a node runs an earlier release"
		}
		switch remembered := slices.Contains(kept, path); {
		case path == to:
		case remembered && path == m.Path && m.Manifest.Serves(nil):
			k.Carry(nil, "path", path, "%s keep working there, until something else is mounted there", served(m))
		case !remembered && m.Manifest.Serves(nil):
			k.Name("path", path, "%s stop working there, because %s: change them to %s", served(m), why, to)
		case !remembered && leases > 0 && path != m.UsageID():
			k.Name("path", path, "leases that were issued there do not follow, because %s: revoke them by that prefix", why)
		}
	}
	return err
}

// ceded reports the other mounts that stop being served at a former path, because a mount takes it.
func (k *Check) ceded(id, path string) {
	for _, m := range k.table.ByPath {
		if paths := m.Cedes(path); m.ID != id && len(paths) > 0 {
			k.Name("path", strings.Join(paths, ", "), "%s no longer reach the mount that is now at %s, but this one: change them, or reissue what has them",
				served(m), m.Path)
		}
	}
}

func served(m *mounts.Mount) string {
	var names []string
	for _, p := range m.Manifest.Paths {
		if p.Serves != nil {
			names = append(names, p.Name)
		}
	}
	return strings.Join(names, " and ")
}
