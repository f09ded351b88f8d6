package controls

import (
	"cmp"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/core/alerts"
	"github.com/conclave-secrets/conclave/core/internal/unguarded"
	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/core/partners"
	"github.com/conclave-secrets/conclave/core/quotas"
	"github.com/conclave-secrets/conclave/core/ruling"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/policy"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
	"github.com/conclave-secrets/conclave/rule"
)

// MoveMount is the move of a mount to another path.
func MoveMount(m *storev1.Mount, to string) Change {
	return func(k *check) error {
		if to == m.Path {
			return nil
		}
		all := moved(m.Path, to)
		err := k.uncovered(m.Path, to)
		if err == nil {
			err = k.relocatePolicies(all, false, to)
		}
		if err == nil {
			err = k.relocateRules(all[0])
		}
		if err == nil {
			err = k.relocateQuotas(all[0])
		}
		if err == nil {
			err = k.relocatePartners(all[0])
		}
		if err == nil {
			err = k.freezeExemptions(m.Path)
		}
		if err == nil {
			err = k.rebind(to, m.Accessor)
		}
		if err == nil && len(k.writes) > 0 && strings.HasPrefix(to, mounts.IdentityPath) { // copied rules would later apply to entities and groups
			return &engine.InvalidError{Why: "controls cannot be carried to " + mounts.IdentityPath + ": choose another path"}
		}
		k.ceded(m.Id, to)
		if err != nil {
			return err
		}
		if err := k.declared(k.table.ByID[m.Id], to); err != nil {
			return err
		}
		return k.formerPaths(k.table.ByID[m.Id], to)
	}
}

// ConvertKV is the conversion of a kv mount from version 1 to 2. Compliance rules use the same names for secrets in both
// versions.
func ConvertKV(m *storev1.Mount) Change {
	return func(k *check) error {
		r := converted(m.Path)
		if err := k.relocatePolicies([]relocation{r}, true, "the kv 2 paths of "+m.Path); err != nil {
			return err
		}
		if err := k.relocateQuotas(r); err != nil {
			return err
		}
		return k.relocatePartners(r)
	}
}

// CreateMount is a new mount, which may replace a deleted one.
func CreateMount(m *storev1.Mount) Change {
	return func(k *check) error {
		if k.ceded(m.Id, m.Path); !strings.HasPrefix(m.Path, mounts.AuthPrefix) {
			return nil
		}
		return k.rebind(m.Path, m.Accessor)
	}
}

// DeleteMount is the deletion of a mount.
func DeleteMount(m *storev1.Mount) Change {
	return func(k *check) error {
		err := k.uncovered(m.Path, "")
		if err == nil {
			err = k.pathControls(trimmed(m.Path))
		}
		if err == nil {
			err = k.declared(k.table.ByID[m.Id], "")
		}
		if strings.HasPrefix(m.Path, mounts.AuthPrefix) {
			if err != nil {
				return err
			}
			return k.deleteAuthMethod(m)
		}
		marks, failure := alerts.AllHoney(k.c.Tokens.Tx)
		if n := len(where(marks, func(h *alerts.Honey) bool { return h.Mount == m.Id })); n > 0 {
			k.name("mount", m.Path, "its honeytokens (%d) are deleted with it", n)
		}
		return cmp.Or(err, failure)
	}
}

// uncovered reports the grants that will apply to a built-in mount once the mount that hides it is moved, or is deleted (to ==
// "").
func (k *check) uncovered(from, to string) error {
	builtIn, err := k.c.Mounts.Uncovered(from, to)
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
				k.name("policy", p.name, "%s then grants access to the built-in %s (%s): remove or narrow it unless that is intended",
					describe(grants), m.Path, m.Row.Description)
			}
		}
	}
	return err
}

// pathControls reports the controls for the path of a mount that is deleted.
func (k *check) pathControls(path string) error {
	const stays = "%s stays, and applies to the next mount there only if that has the same paths"
	stored, err := ruling.Load(k.c.Tokens.Tx)
	if err != nil {
		return err
	}
	for _, r := range stored.Rules {
		if i := slices.IndexFunc(r.Paths, func(p rule.Pattern) bool { return names(string(p), path) }); i >= 0 {
			k.name("rule", r.Name, stays, r.Paths[i])
		}
	}
	if err := k.namePolicies(stays, func(b policy.Block) bool { return names(b.Pattern, path) }); err != nil {
		return err
	}
	return k.eachQuota(func(_ quotas.QuotaKind, q *storev1.Quota) {
		if names(q.Path, path) {
			k.name("quota", q.Name, stays, q.Path)
		}
	})
}

func (k *check) relocateRules(r relocation) error {
	t := k.c.Tokens.Tx
	stored, err := ruling.Load(t)
	if err != nil {
		return err
	}
	for _, old := range stored.Rules {
		var more []string
		for _, path := range old.Paths {
			more = append(more, where(r.patterns(string(path)), func(p string) bool { return !slices.Contains(old.Paths, rule.Pattern(p)) })...)
		}
		if len(more) > 0 {
			extended, err := old.WithPaths(more)
			if err != nil {
				return errNotCarried("rule", old.Name, err)
			}
			by, err := k.c.Tokens.CallerName()
			if err != nil {
				return err
			}
			k.carry(func() error { return ruling.Put(t, extended, by) }, "rule", old.Name,
				"extended to %s; update your own copy of the rule, too", strings.Join(more, ", "))
		}
		for _, e := range stored.Exceptions[old.Name] { // an exception is evidence of someone's decision, so it is not edited
			if paths := r.patterns(string(e.Path)); len(paths) > 0 && e.Holds(t.Now()) {
				k.name("rule", old.Name, "the exception %d does not extend to %s: add another one if it is still needed", e.ID, paths[0])
			}
		}
	}
	return nil
}

// eachQuota visits and guards all quotas.
func (k *check) eachQuota(visit func(quotas.QuotaKind, *storev1.Quota)) error {
	if _, err := k.c.Quotas.GuardSpace(txn.SpaceQuota); err != nil {
		return err
	}
	defer unguarded.Read(k.c.Quotas.Tx, unguarded.TooMany)()
	for _, kind := range []quotas.QuotaKind{quotas.LeaseCount, quotas.RateLimit} {
		all, err := k.c.Quotas.Quotas(kind)
		if err != nil {
			return err
		}
		for _, name := range all {
			q, err := k.c.Quotas.Quota(kind, name)
			if err != nil {
				return err
			}
			visit(kind, q)
		}
	}
	return nil
}

// quotaPattern returns a pattern for the paths that a quota limits.
func quotaPattern(q *storev1.Quota) string {
	if strings.HasSuffix(q.Path, "*") {
		return q.Path
	}
	return strings.TrimPrefix(q.Path+"/*", "/")
}

// relocateQuotas changes the path of a quota, which has only one.
func (k *check) relocateQuotas(r relocation) error {
	return k.eachQuota(func(kind quotas.QuotaKind, q *storev1.Quota) {
		switch {
		case len(r.patterns(quotaPattern(q))) == 0:
		case len(r.to) > 1 && slices.ContainsFunc(r.to, func(to string) bool { return names(q.Path, to) }): // it was written for kv 2
		case strings.HasPrefix(q.Path+"/", r.from+"/"):
			q.Path, q.WrittenPath = r.to[0]+q.Path[len(r.from):], ""
			k.carry(func() error { _, err := k.c.Quotas.PutQuota(kind, q); return err }, "quota", q.Name, "moves to %s", q.Path)
		default:
			k.name("quota", q.Name, "%s does not cover %s: add a quota there", q.Path, r.to[0])
		}
	})
}

func (k *check) relocatePartners(r relocation) error {
	all, err := partners.InForce(k.c.Tokens.Tx)
	for _, p := range all {
		if left := where(p.Paths, func(path string) bool { return len(r.patterns(path)) > 0 }); len(left) > 0 {
			k.name("partner", p.Name, "%s does not extend to %s/: change the partner's paths", strings.Join(left, ", "), r.to[0])
		}
	}
	return err
}

func (k *check) freezeExemptions(path string) error {
	method, isAuth := strings.CutPrefix(strings.ToLower(path), mounts.AuthPrefix)
	if !isAuth {
		return nil
	}
	freeze, err := alerts.FreezeRule(k.c.Tokens.Tx)
	for _, pattern := range freeze.Exempt {
		if strings.HasPrefix(strings.ToLower(pattern), method) {
			k.name("freeze exemption", pattern, "names the old path, so an alert can suspend these users")
		}
	}
	return err
}
