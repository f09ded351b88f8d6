package reviews

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/factors"
	"github.com/conclave-secrets/conclave/core/internal/accounts"
	"github.com/conclave-secrets/conclave/core/internal/deny"
	"github.com/conclave-secrets/conclave/core/internal/issuer"
	"github.com/conclave-secrets/conclave/core/internal/regrant"
	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/core/people"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/access/projects"
	"github.com/conclave-secrets/conclave/internal/access/review"
	"github.com/conclave-secrets/conclave/internal/audit/auditevent"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

// A grant is a review.Grant with the request that removes it.
type grant struct {
	review.Grant
	removal func() (path string, body object)
	record  fsm.Key // of an account, which listing does not guard
	key     regrant.Key
}

type object = map[string]any

// A lister collects the grants that a caller may see.
type lister struct {
	c        *core.Call
	project  string // "": all grants
	denied   deny.Filter
	names    accounts.Names
	groups   *people.Groups
	stored   map[string]bool // the ids of all entities and groups
	mfa      *factors.Rules
	effects  map[string]effect // by policy
	reviewer reviewer
	all      []grant
	err      error
}

// grantsOf returns the grants in the order of position.
func grantsOf(c *core.Call, project string) ([]grant, error) {
	denied, err := filterOf(c)
	if err != nil {
		return nil, err
	}
	table, errTable := c.Mounts.Table()
	groups, errGroups := c.People.Groups()
	mfa, errMFA := c.Factors.Rules()
	entities, err := c.People.Entities()
	if err := cmp.Or(errTable, errGroups, errMFA, err); err != nil {
		return nil, err
	}
	l := &lister{c: c, project: project, denied: denied, names: accounts.Names{Tx: c.Tokens.Tx, Table: table}, groups: groups, stored: map[string]bool{},
		mfa: mfa, effects: map[string]effect{}}
	if err := l.findReviewer(); err != nil {
		return nil, err
	}
	for _, e := range entities {
		l.stored[e.ID] = true
		l.addEntity(e)
	}
	for _, g := range groups.All {
		l.stored[g.ID] = true
		l.addIdentity(review.Grant{Kind: auditevent.Group, Holder: g.Name}, "group", &g.About)
	}
	for _, m := range table.ByPath {
		err := accounts.Each(c.Tokens.Tx, m, func(a *accounts.Account) { l.addAccount(m, a) })
		l.err = cmp.Or(l.err, err)
	}
	slices.SortFunc(l.all, func(a, b grant) int { return cmp.Or(strings.Compare(a.Holder, b.Holder), strings.Compare(a.ID, b.ID)) })
	return l.all, cmp.Or(l.err, l.names.Err)
}

// filterOf returns the caller's deny rules. One for the report of holders applies to the review too.
func filterOf(c *core.Call) (deny.Filter, error) {
	denied, err := deny.For(&c.Tokens)
	if err == nil && denied.Read("sys/insight/holders") {
		err = &engine.DeniedError{Why: "permission denied: your policies deny sys/insight/holders"}
	}
	return denied, err
}

// add adds a grant if it is in the review's scope. What only restricts is no grant.
func (l *lister) add(g grant, key regrant.Key, e effect) {
	if role, _ := projects.RoleOf(g.Policy); l.project != "" && role.Project != l.project || l.denied.Account(g.Holder) || e.onlyRestricts() {
		return
	}
	id, err := key.ID(l.c.Tokens.Tx)
	l.err = cmp.Or(l.err, err)
	if err == nil {
		g.ID, g.key, g.Restricts = id, key, e.restricts
		l.all = append(l.all, g)
	}
}

func (l *lister) addEntity(e *people.Entity) {
	base := review.Grant{Kind: auditevent.Entity, Holder: e.Name}
	var logins []string
	for _, a := range e.Aliases {
		if logins = append(logins, l.names.Login(a)); l.denied.Account(logins[len(logins)-1]) {
			return
		}
	}
	if logins != nil {
		base.Kind, base.Holder = auditevent.User, cmp.Or(issuer.PersonName(l.names.Table, e), logins[0])
	}
	if !slices.ContainsFunc(e.Aliases, func(a people.Alias) bool { return !forMachines(l.names.Table.ByAccessor(a.Accessor)) }) {
		base.Kind = auditevent.Entity
	}
	if len(logins) > 1 {
		base.Logins = logins
	}
	l.addIdentity(base, "entity", &e.About)
}

func forMachines(m *mounts.Mount) bool {
	return m != nil && m.Manifest.Login.Users == manifest.Machines
}

// addIdentity adds the policies and memberships of an entity or group. kind says which it is.
func (l *lister) addIdentity(base review.Grant, kind string, a *people.About) {
	if l.hides(kind, a) {
		return
	}
	base.Own = l.reviewer.ids[a.ID]
	for _, name := range a.Policies {
		g := grant{Grant: base, removal: func() (string, object) {
			if role, is := projects.RoleOf(name); is { // the route that maintainers may use
				return "identity/role/" + role.String(), object{map[string]string{"entity": "users", "group": "groups"}[kind]: []string{a.ID}, "remove": true}
			}
			return "identity/" + kind + "/id/" + a.ID, object{"policies": without(a.Policies, name)}
		}}
		g.Policy = name
		l.add(g, regrant.OfPolicy(a.ID, name), l.effectOf(name))
	}
	for _, parent := range l.groups.Around(a.ID) {
		g := grant{Grant: base, removal: func() (string, object) {
			members := map[string][]string{"entity": parent.Entities, "group": parent.Groups}[kind]
			rest := slices.DeleteFunc(without(members, a.ID), func(id string) bool { return !l.stored[id] })
			return "identity/group/id/" + parent.ID, object{"member_" + kind + "_ids": rest}
		}}
		e, gives := l.membership(parent)
		g.Group, g.Gives = parent.Name, gives
		if !l.hides("group", &parent.About) {
			l.add(g, regrant.OfMember(a.ID, parent.ID), e)
		}
	}
}

func (l *lister) hides(kind string, a *people.About) bool {
	return l.denied.Active() && (l.denied.Read("identity/"+kind+"/id/"+a.ID) || l.denied.Read("identity/"+kind+"/name/"+a.Name))
}

// addAccount adds the policies of a user or role.
func (l *lister) addAccount(m *mounts.Mount, a *accounts.Account) {
	if l.denied.Read(a.Path) {
		return
	}
	base := review.Grant{Kind: auditevent.Role, Holder: a.Name}
	if a.User && !forMachines(m) {
		base.Kind = auditevent.User
	}
	for _, name := range a.Own() {
		g := grant{Grant: base, record: a.Key, removal: func() (string, object) { return a.Path, fieldsWithout(a, name) }}
		g.Policy = name
		g.Own = l.reviewer.gets(m, a, name)
		l.add(g, regrant.OfAccount(m, a, name, ""), l.effectOf(name))
	}
	for group, names := range a.ByGroup {
		for _, name := range names {
			g := grant{Grant: base, record: a.Key, removal: func() (string, object) {
				rest := maps.Clone(a.ByGroup)
				rest[group] = without(names, name)
				return a.Path, object{"group_policies": rest}
			}}
			g.Policy, g.Group = name, group
			g.Own = l.reviewer.gets(m, a, name)
			l.add(g, regrant.OfAccount(m, a, name, group), l.effectOf(name))
		}
	}
}

// fieldsWithout returns the fields of a write that takes a policy from an account.
func fieldsWithout(a *accounts.Account, name string) object {
	switch {
	case slices.Contains(a.Policies, name):
		return object{"token_policies": without(a.Policies, name)}
	case a.Mapped != "":
		return object{"value": strings.Join(without(a.Own(), name), ",")}
	case len(a.Groups) > 0: // the write replaces the record
		return object{"policies": without(a.Further, name), "groups": a.Groups}
	}
	return object{"policies": without(a.Further, name)}
}

// without returns a copy of a list without one element. It is never nil.
func without(all []string, one string) []string {
	return sliceops.Remove(append([]string{}, all...), one)
}
