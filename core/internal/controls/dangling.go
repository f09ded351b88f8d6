package controls

import (
	"cmp"
	"regexp"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/approvals"
	"github.com/conclave-secrets/conclave/core/factors"
	"github.com/conclave-secrets/conclave/core/internal/deny"
	"github.com/conclave-secrets/conclave/core/internal/needs"
	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/core/partners"
	"github.com/conclave-secrets/conclave/core/people"
	"github.com/conclave-secrets/conclave/core/quotas"
	"github.com/conclave-secrets/conclave/core/ruling"
	"github.com/conclave-secrets/conclave/policy"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
	"github.com/conclave-secrets/conclave/rule"
)

// Dangling lists the controls that refer to a path, auth method, group, entity or MFA method that does not exist.
func Dangling(c *core.Call) ([]Finding, error) {
	return Preview(c, func(k *Check) error {
		mfa, errMFA := c.Factors.Rules()
		groups, err := c.People.Groups()
		if err := cmp.Or(errMFA, err); err != nil {
			return err
		}
		if err := k.danglingPolicies(mfa, groups); err != nil {
			return err
		}
		if err := k.danglingEnforcements(mfa, groups); err != nil {
			return err
		}
		if err := k.danglingRules(); err != nil {
			return err
		}
		if err := k.danglingTerms(groups); err != nil {
			return err
		}
		if err := k.danglingRecords(); err != nil {
			return err
		}
		return k.EachQuota(func(_ quotas.QuotaKind, q *storev1.Quota) {
			if !k.served(QuotaPattern(q)) {
				k.Name("quota", q.Name, "no mount serves %s", q.Path)
			}
		})
	})
}

// danglingRecords checks the references and invariants that the manifests declare.
func (k *Check) danglingRecords() error {
	t := &k.Call.Mounts
	denied, errDenied := deny.For(&k.Call.Tokens)
	found, err := needs.Violations(k.Call.Context, t, t)
	if err := cmp.Or(errDenied, err); err != nil {
		return err
	}
	k.found = append(k.found, found...)
	return needs.Each(t, func(n needs.Need) error {
		target, err := t.View.Record(n.To.Key)
		if target == nil && !denied.Request(n.From.Path) {
			k.Name(n.From.Kind, n.From.Path, "needs %s, which does not exist", n.To.Path)
		}
		return err
	})
}

// served reports whether any request can match a pattern. For kv 2 it also checks the route, because that is what a conversion
// changes.
func (k *Check) served(pattern string) bool {
	return slices.ContainsFunc(k.table.ByPath, func(m *mounts.Mount) bool {
		if _, matches := below(pattern, trimmed(m.Path)); !matches || !m.Manifest.Versioned {
			return matches
		}
		r := converted(m.Path)
		for _, route := range []string{"config", "find", "browse", "rotators", "rotation", "rotate"} {
			r.to = append(r.to, r.from+"/"+route)
		}
		return r.reaches(pattern)
	})
}

var templateReference = regexp.MustCompile(`identity\.(entity\.aliases|groups\.ids|groups\.names)\.([^}]+?)\.(?:id|name|(?:custom_)?metadata\.[^}]*)\s*\}\}`)

func (k *Check) danglingPolicies(mfa *factors.Rules, groups *people.Groups) error {
	noName := func(name string) bool { return groups.ByName(name) == nil }
	noID := func(id string) bool { return groups.ByID(id) == nil }
	missing := map[string]func(string) bool{"groups.names": noName, "groups.ids": noID,
		"entity.aliases": func(accessor string) bool { return k.table.ByAccessor(accessor) == nil }}
	names, err := k.written()
	if err != nil {
		return err
	}
	all, err := k.named(names)
	for _, p := range all {
		carried := map[string]bool{}
		for _, b := range p.blocks {
			carried[b.CopyOf] = true
		}
		k.nameBlocks(p, "no mount serves %s", func(b policy.Block) bool { return !carried[b.Pattern] && !k.served(b.Pattern) })
		k.nameBlocks(p, "%s requires an MFA method that does not exist", func(b policy.Block) bool {
			return slices.ContainsFunc(b.Factors, func(name string) bool { m := mfa.Method(name); return m == nil || m.PolicyName() != name })
		})
		k.nameBlocks(p, "%s names approvers whose group does not exist", func(b policy.Block) bool {
			return slices.ContainsFunc(b.Controls, func(c policy.Control) bool {
				return slices.ContainsFunc(c.GroupNames, noName) || slices.ContainsFunc(c.GroupIDs, noID)
			})
		})
		k.nameBlocks(p, "the template in %s names a group or auth method that does not exist", func(b policy.Block) bool {
			return slices.ContainsFunc(templateReference.FindAllStringSubmatch(b.Pattern, -1), func(m []string) bool { return missing[m[1]](m[2]) })
		})
	}
	return err
}

func (k *Check) danglingEnforcements(mfa *factors.Rules, groups *people.Groups) error {
	if len(mfa.Enforcements) == 0 {
		return nil
	}
	entities, err := k.Call.People.Entities()
	if err != nil {
		return err
	}
	gone := func(a people.Alias) bool { return k.table.ByAccessor(a.Accessor) == nil }
	existing := membershipOf(groups, entities, slices.Clone(groups.All))
	stranded := membershipOf(groups, where(entities, func(e *people.Entity) bool {
		return len(e.Aliases) > 0 && len(where(e.Aliases, gone)) == len(e.Aliases)
	}),
		where(groups.All, func(g *people.Group) bool { return g.Alias != nil && gone(*g.Alias) }))
	for _, e := range mfa.Enforcements {
		labels := map[string]string{}
		for label, id := range e.Deleted {
			labels[id] = label
		}
		for _, id := range slices.Concat(e.Accessors, e.Groups, e.Entities) {
			if !existing.ids[id] && k.table.ByAccessor(id) == nil {
				k.Name(enforcement, e.Name, "%s does not exist", cmp.Or(labels[id], id))
			}
		}
		if stranded.coveredBy(e) {
			k.Name(enforcement, e.Name, "covers entities or groups whose auth method does not exist")
		}
	}
	return nil
}

func (k *Check) danglingRules() error {
	stored, err := ruling.Load(k.Call.Tokens.Tx)
	if err != nil {
		return err
	}
	// rest returns the part of a pattern below its mount, or "" if it is in no mount.
	rest := func(p rule.Pattern) string {
		for _, m := range k.table.ByPath {
			if rest, matches := below(string(p), trimmed(m.Path)); matches && m.KeepsItems() {
				return rest
			}
		}
		return ""
	}
	for _, r := range stored.Rules {
		for i, path := range r.Paths {
			// A move puts the new path before the old one.
			carried := func(p rule.Pattern) bool { same := rest(p); return same != "" && strings.HasSuffix(string(path), same) }
			if rest(path) == "" && !slices.ContainsFunc(r.Paths[:i], carried) {
				k.Name("rule", r.Name, "no mount serves %s", path)
			}
		}
	}
	return nil
}

// danglingTerms checks partners and approval policies.
func (k *Check) danglingTerms(groups *people.Groups) error {
	inForce, errPartners := partners.InForce(k.Call.Tokens.Tx)
	for _, p := range inForce {
		if k.table.ByAccessor(p.Login.Accessor) == nil {
			k.Name("partner", p.Name, "the auth method of its login does not exist")
		}
		for _, path := range where(p.Paths, func(path string) bool { return !k.served(path) }) {
			k.Name("partner", p.Name, "no mount serves %s", path)
		}
	}
	offers, err := approvals.Offers.All(k.Call.Tokens.Tx)
	for _, o := range offers {
		for _, name := range slices.Concat(o.Askers, o.Approvers) {
			if groups.ByName(name) == nil {
				k.Name("approval policy", o.Policy, "the group %s does not exist", name)
			}
		}
	}
	return cmp.Or(errPartners, err)
}
