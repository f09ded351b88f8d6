package controls

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/core/approvals"
	"github.com/conclave-secrets/conclave/core/internal/accounts"
	"github.com/conclave-secrets/conclave/core/internal/deny"
	"github.com/conclave-secrets/conclave/core/internal/needs"
	"github.com/conclave-secrets/conclave/core/internal/unguarded"
	"github.com/conclave-secrets/conclave/core/people"
	"github.com/conclave-secrets/conclave/internal/access/projects"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
)

// DeletePolicy is the deletion of a policy.
func DeletePolicy(name string) Change {
	return func(k *Check) error {
		offer, err := approvals.Offers.Peek(k.Call.Tokens.Tx, name)
		if offer != nil {
			k.Name("approval policy", name, "stays, and would grant the next policy of this name")
		}
		if err != nil || strings.HasPrefix(name, projects.PolicyPrefix) && name != projects.ProtectionPolicy {
			return err
		}
		return k.nameHolders(name)
	}
}

// nameHolders reports who gains access when a policy is deleted. Finding them reads all identities, so only a dry run does that for a
// policy that restricts nothing.
func (k *Check) nameHolders(name string) error {
	p, err := k.policy(name)
	if p.text == "" {
		return err
	}
	blocks := where(p.blocks, restricts) // one that does not parse can still be deleted
	if len(blocks) == 0 && !k.Call.Call.Watched {
		return nil
	}
	holders, err := k.holdersOf(name)
	switch {
	case len(blocks) > 0:
		k.Name("policy", name, "no longer restricts %s, who get what their other policies allow at %s",
			strings.TrimPrefix(needs.List(holders)+" or the tokens that it applies to", " or "), describe(blocks))
	case holders != nil:
		k.Name("policy", name, "these lose what it grants: %s", needs.List(holders))
	}
	return err
}

// holdersOf names the groups, entities, users and roles that have a policy, as far as the caller may know them.
func (k *Check) holdersOf(policy string) (names []string, _ error) {
	t := k.Call.Tokens.Tx
	defer unguarded.Read(t, unguarded.Informational)()
	denied, errDenied := deny.For(&k.Call.Tokens)
	groups, errGroups := k.Call.People.Groups()
	entities, err := k.Call.People.Entities()
	if err := cmp.Or(errDenied, errGroups, err); err != nil {
		return nil, err
	}
	add := func(name, path string, policies []string) {
		if slices.Contains(policies, policy) && !denied.Read(path) {
			names = append(names, name)
		}
	}
	for _, g := range groups.All {
		add("the group "+g.Name, "identity/group/name/"+g.Name, g.Policies)
	}
	logins := accounts.Names{Tx: t, Table: k.table}
	for _, e := range entities {
		add(nameOf(&logins, e), "identity/entity/name/"+e.Name, membershipOf(groups, []*people.Entity{e}, nil).policies)
	}
	for _, m := range k.table.ByPath {
		err := accounts.EachIn(t, m, accounts.HolderDirs(m), func(a *accounts.Account) {
			add(a.Name, a.Path, slices.Concat(a.Combinations(policy)...))
		})
		if err != nil {
			return nil, err
		}
	}
	return names, logins.Err
}

func policiesOf(a *accounts.Account) []string {
	return slices.Concat(append(slices.Collect(maps.Values(a.ByGroup)), a.Own())...)
}

func nameOf(logins *accounts.Names, e *people.Entity) string {
	if len(e.Aliases) == 0 {
		return e.Name
	}
	return logins.Login(e.Aliases[0])
}

// nameAdministrators reports those who log in at an auth method that is disabled.
func (k *Check) nameAdministrators(m *storev1.Mount, groups *people.Groups, entities []*people.Entity) error {
	var names []string
	logins := accounts.Names{Tx: k.Call.Tokens.Tx, Table: k.table}
	administer := func(e []*people.Entity, g ...*people.Group) bool {
		return slices.Contains(membershipOf(groups, e, g).policies, projects.AdminPolicy)
	}
	for _, e := range entities {
		if administer([]*people.Entity{e}) {
			names = append(names, logins.Login(*e.AliasAt(m.Accessor)))
		}
	}
	for _, g := range groups.All {
		if g.Alias != nil && g.Alias.Accessor == m.Accessor && administer(nil, g) {
			names = append(names, "the group "+g.Name)
		}
	}
	err := accounts.Each(logins.Tx, k.table.ByID[m.Id], func(a *accounts.Account) {
		if slices.Contains(policiesOf(a), projects.AdminPolicy) {
			names = append(names, a.Name)
		}
	})
	if names != nil {
		k.Name("role", "admin", "these administrators can no longer log in here, and a new auth method does not know them: %s", needs.List(names))
	}
	return cmp.Or(err, logins.Err)
}
