package controls

import (
	"cmp"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/core/factors"
	"github.com/conclave-secrets/conclave/core/internal/unguarded"
	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/core/people"
)

// A transfer is a login that leaves its entity.
type transfer struct {
	login         string         // for messages
	from, to      *people.Entity // to is nil if it joins no other entity
	before, after membership
	// joined means that no login stays with from, so both entities are the same user.
	joined bool
}

// SaveEntities is the change that people.Tx.Save makes, in which logins may move between entities or lose theirs.
func SaveEntities(keep, remove []*people.Entity) Change {
	return func(k *Check) error {
		all, err := k.transfers(keep, remove)
		if err != nil || len(all) == 0 {
			return err
		}
		for _, t := range all {
			lost := where(t.before.policies, func(name string) bool { return !slices.Contains(t.after.policies, name) })
			if err := k.lostPolicies(lost, t.login+" any more"); err != nil {
				return err
			}
		}
		if err := k.transferFactors(all); err != nil {
			return err
		}
		return k.editEnforcements(func(e *factors.Enforcement) (changed bool) {
			for _, t := range all {
				switch {
				case !t.before.coveredBy(e) || t.after.coveredBy(e):
				case t.to == nil:
					k.Name(enforcement, e.Name, "no longer covers %s through its entity or groups", t.login)
				default:
					e.Entities, changed = append(e.Entities, t.to.ID), true
					k.Carry(nil, enforcement, e.Name, "follows %s to the entity %s", t.login, t.to.Name)
				}
			}
			return changed
		})
	}
}

func (k *Check) transfers(keep, remove []*people.Entity) (all []transfer, _ error) {
	var aliases []people.Alias
	for _, e := range slices.Concat(keep, remove) {
		old, err := k.Call.People.Entity(e.ID)
		if err != nil {
			return nil, err
		}
		aliases = slices.Concat(aliases, e.Aliases, cmp.Or(old, e).Aliases)
	}
	seen := map[[2]string]bool{}
	for _, a := range aliases {
		m := k.table.ByAccessor(a.Accessor)
		if m == nil || seen[[2]string{a.Accessor, a.Name}] {
			continue
		}
		seen[[2]string{a.Accessor, a.Name}] = true
		from, err := k.Call.People.ByAlias(a.Accessor, a.Name)
		if err != nil {
			return nil, err
		}
		owners := where(keep, func(e *people.Entity) bool { held := e.AliasAt(a.Accessor); return held != nil && held.Name == a.Name })
		t := transfer{login: strings.TrimPrefix(m.Path, mounts.AuthPrefix) + a.Name, from: from, to: cmp.Or(owners...)}
		if t.to != nil && t.to.ID == from.ID {
			continue
		}
		groups, err := k.Call.People.Groups()
		if err != nil {
			return nil, err
		}
		t.before, t.after = membershipOf(groups, []*people.Entity{from}, nil), membershipOf(groups, owners, nil)
		t.joined = t.to != nil && !slices.ContainsFunc(keep, func(e *people.Entity) bool { return e.ID == from.ID && len(e.Aliases) > 0 })
		all = append(all, t)
	}
	return all, nil
}

// transferFactors gives an entity the factor of a login that joins it. Otherwise that login's password alone could enroll a new one.
// An entity that has a factor keeps it, and gets no second one.
func (k *Check) transferFactors(all []transfer) error {
	const kind = "MFA factor of"
	rules, err := k.Call.Factors.Rules()
	if err != nil {
		return err
	}
	for _, m := range rules.Methods {
		source := map[string]string{} // maps the id of an entity that gets a factor to the entity that it comes from
		for _, t := range all {
			end := unguarded.Read(k.Call.Factors.Tx, unguarded.TooMany)
			old, err := k.Call.Factors.Enrolment(m, t.from.ID)
			end()
			if err != nil {
				return err
			} else if !old.Enrolled() {
				continue
			} else if !t.joined {
				k.Name(kind, t.login, "the login leaves its entity, and with it the factor for %s", m.PolicyName())
				continue
			}
			next, err := k.Call.Factors.Enrolment(m, t.to.ID)
			switch {
			case err != nil:
				return err
			case source[t.to.ID] == t.from.ID:
			case next.Enrolled() || source[t.to.ID] != "":
				k.Name(kind, t.login, "is replaced by the factor that the entity %s has for %s", t.to.Name, m.PolicyName())
			default:
				source[t.to.ID] = t.from.ID
				k.Carry(func() error { return k.Call.Factors.Transfer(m, t.from.ID, t.to.ID) }, kind, t.login, "moves to the entity %s", t.to.Name)
			}
		}
	}
	return nil
}
