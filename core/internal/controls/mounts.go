package controls

import (
	"strings"

	"github.com/conclave-secrets/conclave/core/internal/unguarded"
	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/core/quotas"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/policy"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
)

// MoveMount is the move of a mount to another path.
func MoveMount(m *storev1.Mount, to string) Change {
	return func(k *Check) error {
		if to == m.Path {
			return nil
		}
		if err := k.controlsOfFeatures(m, to); err != nil {
			return err
		}
		if len(k.writes()) > 0 && strings.HasPrefix(to, mounts.IdentityPath) { // copied rules would later apply to entities and groups
			return &engine.InvalidError{Why: "controls cannot be carried to " + mounts.IdentityPath + ": choose another path"}
		}
		k.ceded(m.Id, to)
		if err := k.declared(k.table.ByID[m.Id], to); err != nil {
			return err
		}
		return k.formerPaths(k.table.ByID[m.Id], to)
	}
}

// ConvertKV is the conversion of a kv mount from version 1 to 2. Compliance rules use the same names for secrets in both
// versions.
func ConvertKV(m *storev1.Mount) Change {
	return func(k *Check) error { return k.controlsOfFeatures(m, m.Path) }
}

// CreateMount is a new mount, which may replace a deleted one.
func CreateMount(m *storev1.Mount) Change {
	return func(k *Check) error {
		k.ceded(m.Id, m.Path)
		if !strings.HasPrefix(m.Path, mounts.AuthPrefix) {
			return nil
		}
		return k.rebind(m.Path, m.Accessor)
	}
}

// DeleteMount is the deletion of a mount.
func DeleteMount(m *storev1.Mount) Change {
	return func(k *Check) error {
		if err := k.controlsOfFeatures(m, ""); err != nil {
			return err
		}
		return k.declared(k.table.ByID[m.Id], "")
	}
}

// MovePolicies extends the policy rules that deny or set conditions to a mount's new path.
func MovePolicies(k *Check, c MountChange) error {
	return k.relocatePolicies(moved(c.Mount.Path, c.To), false, c.To)
}

// ConvertPolicies extends them to the paths of kv version 2.
func ConvertPolicies(k *Check, c MountChange) error {
	return k.relocatePolicies([]relocation{c.relocation()}, true, "the kv 2 paths of "+c.To)
}

// PoliciesOfMount names those for a mount that is disabled.
func PoliciesOfMount(k *Check, c MountChange) error {
	return k.namePolicies(Stays, func(b policy.Block) bool { return c.NamedBy(b.Pattern) })
}

// Rebind gives a moved auth method the MFA enforcements of a deleted one at its new path.
func Rebind(k *Check, c MountChange) error { return k.rebind(c.To, c.Mount.Accessor) }

// Uncovered reports the grants that will apply to a built-in mount once the mount that hides it is moved or disabled.
func Uncovered(k *Check, c MountChange) error {
	builtIn, err := k.Call.Mounts.Uncovered(c.Mount.Path, c.To)
	if err != nil || len(builtIn) == 0 {
		return err
	}
	all, err := k.policies()
	for _, m := range builtIn {
		for _, p := range all {
			grants := where(p.blocks, func(b policy.Block) bool {
				rest, matches := below(b.Pattern, trimmed(m.Path))
				return matches && !denies(b) && m.Routes.Meets(strings.TrimPrefix(rest, "/"))
			})
			if len(grants) > 0 {
				k.Name("policy", p.name, "%s then grants access to the built-in %s (%s): remove or narrow it unless that is intended",
					describe(grants), m.Path, m.Row.Description)
			}
		}
	}
	return err
}

// EachQuota visits and guards all quotas.
func (k *Check) EachQuota(visit func(quotas.QuotaKind, *storev1.Quota)) error {
	if _, err := k.Call.Quotas.GuardSpace(txn.SpaceQuota); err != nil {
		return err
	}
	defer unguarded.Read(k.Call.Quotas.Tx, unguarded.TooMany)()
	for _, kind := range []quotas.QuotaKind{quotas.LeaseCount, quotas.RateLimit} {
		all, err := k.Call.Quotas.Quotas(kind)
		if err != nil {
			return err
		}
		for _, name := range all {
			q, err := k.Call.Quotas.Quota(kind, name)
			if err != nil {
				return err
			}
			visit(kind, q)
		}
	}
	return nil
}

// QuotaPattern returns a pattern for the paths that a quota limits.
func QuotaPattern(q *storev1.Quota) string {
	if strings.HasSuffix(q.Path, "*") {
		return q.Path
	}
	return strings.TrimPrefix(q.Path+"/*", "/")
}
