package controls

import (
	"cmp"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/core/approvals"
	"github.com/conclave-secrets/conclave/core/factors"
	"github.com/conclave-secrets/conclave/core/people"
	"github.com/conclave-secrets/conclave/policy"
)

// A membership is the ids and policies that some users have through their entities and groups.
type membership struct {
	ids      map[string]bool // of the entities and groups
	policies []string
}

func membershipOf(all *people.Groups, entities []*people.Entity, groups []*people.Group) membership {
	m := membership{ids: map[string]bool{}}
	for _, e := range entities {
		for _, id := range append([]string{e.ID}, e.Merged...) { // the groups of a merged entity may not be updated yet
			m.ids[id], groups = true, append(groups, all.Around(id)...)
		}
		m.policies = append(m.policies, e.Policies...)
	}
	for _, g := range all.WithParents(groups) {
		m.ids[g.ID], m.policies = true, append(m.policies, g.Policies...)
	}
	slices.Sort(m.policies)
	m.policies = slices.Compact(m.policies)
	return m
}

func (m membership) coveredBy(e *factors.Enforcement) bool {
	return slices.ContainsFunc(slices.Concat(e.Groups, e.Entities), func(id string) bool { return m.ids[id] })
}

// lostPolicies reports the lost policies that restrict, because the users may keep a grant from elsewhere.
func (k *Check) lostPolicies(names []string, who string) error {
	for _, name := range names {
		p, err := k.policy(name)
		if err != nil {
			return err
		}
		if blocks := where(p.blocks, restricts); len(blocks) > 0 {
			k.Name("policy", name, "does not restrict %s: %s", who, describe(blocks))
		}
	}
	return nil
}

// ChangeGroup is a write to a group. old is nil if it is created, and next is nil if it is deleted.
func ChangeGroup(old, next *people.Group) Change {
	return func(k *Check) error {
		switch {
		case old == nil:
			return k.rebind(groupLabel(next.Name), next.ID)
		case next == nil:
			if err := k.remember(groupLabel(old.Name), old.ID); err != nil {
				return err
			}
			if err := k.lostMembers(old); err != nil {
				return err
			}
			return k.groupReferences(old.Name, old.ID)
		case old.Name != next.Name:
			if err := k.rebind(groupLabel(next.Name), next.ID); err != nil {
				return err
			}
			return k.groupReferences(old.Name, "")
		case old.Alias != nil && next.Alias == nil:
			return k.lostMembers(old)
		}
		return nil
	}
}

// lostMembers reports the controls that apply to a group's members through that group.
func (k *Check) lostMembers(g *people.Group) error {
	rules, errRules := k.Call.Factors.Rules()
	groups, err := k.Call.People.Groups()
	if err := cmp.Or(errRules, err); err != nil {
		return err
	}
	members, who := membershipOf(groups, nil, []*people.Group{g}), "the former members of "+g.Name
	for _, e := range where(rules.Enforcements, members.coveredBy) {
		k.Name(enforcement, e.Name, "no longer covers %s through this group", who)
	}
	return k.lostPolicies(members.policies, who)
}

// groupReferences reports the controls that refer to a group by a name or id that it loses. id is "" if it keeps its id.
func (k *Check) groupReferences(name, id string) error {
	same := func(other string) bool { return strings.EqualFold(other, name) }
	offers, err := approvals.Offers.All(k.Call.Tokens.Tx)
	for _, o := range offers {
		if slices.ContainsFunc(slices.Concat(o.Askers, o.Approvers), same) {
			k.Name("approval policy", o.Policy, "refers to the group %s: update it", name)
		}
	}
	if err != nil {
		return err
	}
	return k.namePolicies("%s refers to this group: update it", func(b policy.Block) bool {
		return strings.Contains(b.Pattern, "identity.groups.names."+name+".") || strings.Contains(b.Pattern, "identity.groups.ids."+id+".") ||
			slices.ContainsFunc(b.Controls, func(c policy.Control) bool {
				return slices.ContainsFunc(c.GroupNames, same) || slices.Contains(c.GroupIDs, id)
			})
	})
}
