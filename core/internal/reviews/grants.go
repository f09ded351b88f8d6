package reviews

import (
	"cmp"
	"encoding/hex"
	"maps"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/accounts"
	"github.com/conclave-secrets/conclave/core/internal/deny"
	"github.com/conclave-secrets/conclave/core/internal/issuer"
	"github.com/conclave-secrets/conclave/core/people"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/access/projects"
	"github.com/conclave-secrets/conclave/internal/access/review"
	"github.com/conclave-secrets/conclave/internal/auditevent"
)

// A grant is a review.Grant with the request that removes it.
type grant struct {
	review.Grant
	removal func() (path string, body object)
	record  fsm.Key // of an account, which listing does not guard
}

type object = map[string]any

// A lister collects the grants that a caller may see.
type lister struct {
	c       *core.Call
	project string // "": all grants
	denied  deny.Filter
	names   accounts.Names
	groups  *people.Groups
	stored  map[string]bool // the ids of all entities and groups
	all     []grant
	err     error
}

// grantsOf returns the grants in the order of position.
func grantsOf(c *core.Call, project string) ([]grant, error) {
	denied, err := filterOf(c)
	if err != nil {
		return nil, err
	}
	table, errTable := c.Mounts.Table()
	groups, errGroups := c.People.Groups()
	entities, err := c.People.Entities()
	if err := cmp.Or(errTable, errGroups, err); err != nil {
		return nil, err
	}
	l := &lister{c: c, project: project, denied: denied, names: accounts.Names{Tx: c.Tokens.Tx, Table: table}, groups: groups, stored: map[string]bool{}}
	for _, e := range entities {
		l.stored[e.ID] = true
		l.addEntity(e)
	}
	for _, g := range groups.All {
		l.stored[g.ID] = true
		l.addIdentity(review.Grant{Subject: review.Subject{Kind: auditevent.Group, Holder: g.Name}}, "group", &g.About)
	}
	caller := []string{c.Tokens.Who.Token.LoginName(table)}
	if person := c.Tokens.Who.Token.Person; person != nil {
		for _, a := range person.Aliases {
			caller = append(caller, l.names.Login(a))
		}
	}
	for _, m := range table.ByPath {
		err := accounts.Each(c.Tokens.Tx, m, func(a *accounts.Account) { l.addAccount(m.ID+strings.TrimPrefix(a.Path, m.Path), a, caller) })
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

// add adds a grant if it is in the review's scope. Its id is a hash of parts that renaming does not change.
func (l *lister) add(g grant, parts ...string) {
	if role, _ := projects.RoleOf(g.Policy); l.project != "" && role.Project != l.project || l.denied.Account(g.Holder) {
		return
	}
	hash, err := l.c.Barrier.ID("access review", []byte(strings.Join(parts, "\x00")))
	if l.err = cmp.Or(l.err, err); err == nil {
		g.ID = hex.EncodeToString(hash[:8])
		l.all = append(l.all, g)
	}
}

func (l *lister) addEntity(e *people.Entity) {
	base := review.Grant{Subject: review.Subject{Kind: auditevent.Entity, Holder: e.Name}, Own: l.c.Tokens.Who.Token.EntityID == e.ID}
	var logins []string
	for _, a := range e.Aliases {
		if logins = append(logins, l.names.Login(a)); l.denied.Account(logins[len(logins)-1]) {
			return
		}
	}
	if logins != nil {
		base.Kind, base.Holder = auditevent.User, cmp.Or(issuer.PersonName(l.names.Table, e), logins[0])
	}
	if len(logins) > 1 {
		base.Logins = logins
	}
	l.addIdentity(base, "entity", &e.About)
}

// addIdentity adds the policies and memberships of an entity or group. kind says which it is.
func (l *lister) addIdentity(base review.Grant, kind string, a *people.About) {
	if l.hides(kind, a) {
		return
	}
	for _, name := range a.Policies {
		g := grant{Grant: base, removal: func() (string, object) {
			if role, is := projects.RoleOf(name); is { // the route that maintainers may use
				return "identity/role/" + role.String(), object{map[string]string{"entity": "users", "group": "groups"}[kind]: []string{a.ID}, "remove": true}
			}
			return "identity/" + kind + "/id/" + a.ID, object{"policies": without(a.Policies, name)}
		}}
		g.Policy = name
		l.add(g, a.ID, "policy", name)
	}
	for _, parent := range l.groups.Around(a.ID) {
		g := grant{Grant: base, removal: func() (string, object) {
			members := map[string][]string{"entity": parent.Entities, "group": parent.Groups}[kind]
			rest := slices.DeleteFunc(without(members, a.ID), func(id string) bool { return !l.stored[id] })
			return "identity/group/id/" + parent.ID, object{"member_" + kind + "_ids": rest}
		}}
		g.Group = parent.Name
		for _, above := range l.groups.WithParents([]*people.Group{parent}) {
			g.Gives = append(g.Gives, above.Policies...)
		}
		if g.Gives = slices.Compact(slices.Sorted(slices.Values(g.Gives))); !l.hides("group", &parent.About) {
			l.add(g, a.ID, "group", parent.ID)
		}
	}
}

func (l *lister) hides(kind string, a *people.About) bool {
	return l.denied.Active() && (l.denied.Read("identity/"+kind+"/id/"+a.ID) || l.denied.Read("identity/"+kind+"/name/"+a.Name))
}

// addAccount adds the policies of a user or role. id identifies it wherever its auth method is mounted. caller has the reviewer's logins.
func (l *lister) addAccount(id string, a *accounts.Account, caller []string) {
	if l.denied.Read(a.Path) {
		return
	}
	base := review.Grant{Subject: review.Subject{Kind: auditevent.Role, Holder: a.Name}, Own: slices.Contains(caller, a.Name)}
	if a.User {
		base.Kind = auditevent.User
	}
	for _, name := range a.Own() {
		g := grant{Grant: base, record: a.Key, removal: func() (string, object) { return a.Path, fieldsWithout(a, name) }}
		g.Policy = name
		l.add(g, id, name)
	}
	for group, names := range a.ByGroup {
		for _, name := range names {
			g := grant{Grant: base, record: a.Key, removal: func() (string, object) {
				rest := maps.Clone(a.ByGroup)
				rest[group] = without(names, name)
				return a.Path, object{"group_policies": rest}
			}}
			g.Policy, g.Group = name, group
			l.add(g, id, name, group)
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
	return slices.DeleteFunc(append([]string{}, all...), func(other string) bool { return other == one })
}
