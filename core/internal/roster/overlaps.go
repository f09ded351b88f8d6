package roster

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/deny"
	"github.com/conclave-secrets/conclave/core/people"
	"github.com/conclave-secrets/conclave/core/rights"
	"github.com/conclave-secrets/conclave/internal/access/projects"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
	"github.com/conclave-secrets/conclave/policy"
)

// A holder is a user at one login, a group or a machine, with all the policies that apply together.
type holder struct {
	name     string
	keys     []string // what a role can be assigned to so that this holder gets it: an entity id, groupKey, or an account's path
	policies []string
}

func groupKey(name string) string { return "group " + name }

func (r *Roster) holders() (all []holder) {
	through := func(h holder, groups []string) holder {
		for _, g := range r.WithParents(groups) {
			h.keys, h.policies = append(h.keys, groupKey(g.Name)), append(h.policies, g.Policies...)
		}
		return h
	}
	for i, u := range r.Users {
		user := through(holder{u.Login, []string{u.EntityID}, slices.Clone(u.Policies)}, u.Groups)
		all = append(all, user)
		for _, l := range u.Logins {
			all = append(all, holder{user.name, append(slices.Clip(user.keys), l.Account), slices.Concat(user.policies, l.Policies)})
		}
		for _, l := range r.Principals[i].Logins { // those of an SSO role are known only from a token
			all = append(all, holder{user.name, user.keys, slices.Concat(user.policies, l.OwnPolicies())})
		}
	}
	for _, g := range r.Groups {
		all = append(all, through(holder{name: groupKey(g.Name)}, []string{g.Name}))
	}
	for _, m := range r.Machines {
		all = append(all, holder{m.Name, []string{m.Path}, m.Policies})
	}
	return all
}

// Overlaps returns where the roles of users, groups and machines meet their other policies.
func Overlaps(c *core.Call) ([]projects.Overlap, error) {
	r, err := Load(c)
	if err != nil {
		return nil, err
	}
	return overlaps(c, r.holders(), map[string]*policy.Policy{})
}

// WarnOfOverlaps adds a warning for each rule that will limit a role, or that the role will override. The role, whose policy has
// this text, is about to be assigned to these entities, the groups with these names, and the accounts at these paths.
func WarnOfOverlaps(c *core.Call, role projects.Role, text string, entities []*people.Entity, groups, accounts []string) error {
	keys := slices.Clone(accounts)
	for _, e := range entities {
		keys = append(keys, e.ID)
	}
	for _, name := range groups {
		keys = append(keys, groupKey(name))
	}
	if len(keys) == 0 {
		return nil
	}
	load := Load
	if len(accounts) == 0 {
		load = func(c *core.Call) (*Roster, error) { return loadGaining(c, entities, groups) }
	}
	r, err := load(c)
	if err != nil {
		return err
	}
	var gaining []holder
	for _, h := range r.holders() {
		if slices.ContainsFunc(h.keys, func(key string) bool { return key != "" && slices.Contains(keys, key) }) {
			gaining = append(gaining, holder{name: h.name, policies: append(slices.Clip(h.policies), role.Policy())})
		}
	}
	p, errText := policy.Parse(role.Policy(), text) // it may only be staged
	overrides, err := c.Rights.RolesOverride()
	if err := cmp.Or(errText, err); err != nil {
		return err
	} else if overrides {
		p = p.Overriding()
	}
	all, err := overlaps(c, gaining, map[string]*policy.Policy{role.Policy(): p})
	for _, o := range all {
		if o.Role == role && o.Effect != projects.Extended {
			c.Warn("%s", o)
		}
	}
	return err
}

// compile returns the ACL of some policies, and adds those that it reads to parsed. Templates stay empty.
func compile(c *core.Call, names []string, parsed map[string]*policy.Policy) (_ *policy.ACL, err error) {
	var all []*policy.Policy
	for _, name := range names {
		if _, known := parsed[name]; !known {
			if parsed[name], err = c.Rights.Policy(name); err != nil {
				return nil, err
			}
		}
		all = append(all, parsed[name])
	}
	return policy.Compile(all...), nil
}

func overlaps(c *core.Call, holders []holder, parsed map[string]*policy.Policy) ([]projects.Overlap, error) {
	denied, err := deny.For(&c.Tokens)
	if err != nil {
		return nil, err
	}
	known, affected := map[string][]policy.RoleOverlap{}, map[policy.RoleOverlap][]string{}
	for _, h := range holders {
		if !slices.ContainsFunc(h.policies, func(name string) bool { return strings.HasPrefix(name, projects.PolicyPrefix) }) {
			continue
		}
		names := rights.Together(h.policies, []string{"default"})
		key := rights.Joined(names)
		if _, ok := known[key]; !ok {
			acl, err := compile(c, names, parsed)
			if err != nil {
				return nil, err
			}
			known[key] = acl.RoleOverlaps()
		}
		for _, o := range known[key] {
			if o.Policy == "default" && !o.Restricts { // a role is meant to add to it
				continue
			} else if denied.Policy(o.Policy) {
				o.Pattern = deny.Mask
			}
			affected[o] = append(affected[o], h.name)
		}
	}
	all := []projects.Overlap{}
	effects := map[policy.RoleEffect]projects.Effect{policy.RuleHolds: projects.Holds, policy.RuleOverridden: projects.Overridden, policy.RuleExtended: projects.Extended}
	for _, o := range slices.SortedFunc(maps.Keys(affected), func(a, b policy.RoleOverlap) int {
		return cmp.Or(cmp.Compare(a.Role, b.Role), cmp.Compare(a.Policy, b.Policy), cmp.Compare(a.Pattern, b.Pattern), cmp.Compare(a.Effect, b.Effect))
	}) {
		if role, ok := projects.RoleOf(o.Role); ok {
			all = append(all, projects.Overlap{Role: role, Policy: o.Policy, Pattern: o.Pattern, Restricts: o.Restricts, Effect: effects[o.Effect],
				Holders: sliceops.SortedSet(affected[o])})
		}
	}
	return all, nil
}
