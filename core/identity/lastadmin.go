package identity

import (
	"slices"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/principal"
	"github.com/conclave-secrets/conclave/core/internal/roster"
	"github.com/conclave-secrets/conclave/core/people"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/projects"
	"github.com/conclave-secrets/conclave/internal/access/users"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
)

// An edit is the entities and groups as a request leaves them. A deleted group has only its id.
type edit struct {
	entities, gone []*people.Entity
	groups         []*people.Group
}

// keepAdmin rejects an edit that takes the role admin from the caller, unless another active user still has it. That is enough to keep
// one administrator: whoever removes another one is still there. Entities and groups are guarded as a whole, so two administrators
// cannot leave at the same time.
func keepAdmin(c *core.Call, e edit) error {
	token := c.Tokens.Who.Token
	if !slices.Contains(token.IdentityPolicies, projects.AdminPolicy) || slices.Contains(token.Policies, projects.AdminPolicy) {
		return nil
	}
	stored, err := c.People.Groups()
	if err != nil {
		return err
	}
	before, after := edit{}.adminGroups(stored), e.adminGroups(stored)
	if !(edit{}).isAdmin(before, token.Person.Entity, token.Alias) || e.isAdmin(after, token.Person.Entity, token.Alias) {
		return nil // the role is temporary, or stays
	}
	r, err := roster.Load(c)
	if err != nil {
		return err
	}
	for i, p := range r.Principals {
		if r.Users[i].Status == users.Active && !r.Users[i].Machine && p.Entity != nil && slices.ContainsFunc(p.Logins, func(l *principal.Login) bool {
			return e.isAdmin(after, p.Entity, &storev1.Alias{MountAccessor: l.MountAccessor, Name: l.Alias, Groups: l.Groups})
		}) {
			return nil
		}
	}
	return engine.Invalid("you are the last administrator, and would lock yourself out: first give the role admin to another user who can sign in")
}

// adminGroups returns the groups whose members are administrators after the edit.
func (e edit) adminGroups(stored *people.Groups) (found []*people.Group) {
	current := func(id string) *people.Group {
		if i := slices.IndexFunc(e.groups, func(g *people.Group) bool { return g.ID == id }); i >= 0 {
			return e.groups[i]
		}
		return stored.ByID(id)
	}
	for _, g := range slices.Concat(stored.All, e.groups) {
		if g = current(g.ID); slices.Contains(g.Policies, projects.AdminPolicy) {
			found = append(found, g)
		}
	}
	for i := 0; i < len(found); i++ {
		for _, id := range found[i].Groups {
			if g := current(id); g != nil && !slices.Contains(found, g) {
				found = append(found, g)
			}
		}
	}
	return found
}

// isAdmin reports whether a login has the role after the edit. old is its entity before.
func (e edit) isAdmin(groups []*people.Group, old *people.Entity, login *storev1.Alias) bool {
	entity := old
	if slices.ContainsFunc(slices.Concat(e.entities, e.gone), func(other *people.Entity) bool { return other.ID == old.ID }) {
		entity = &people.Entity{}
	}
	for _, other := range e.entities {
		if a := other.AliasAt(login.MountAccessor); a != nil && a.Is(login.MountAccessor, login.Name) {
			entity = other
		}
	}
	return slices.Contains(entity.Policies, projects.AdminPolicy) || slices.ContainsFunc(groups, func(g *people.Group) bool {
		return sliceops.Overlap(append([]string{entity.ID}, entity.Merged...), g.Entities) ||
			g.Alias != nil && slices.ContainsFunc(login.Groups, func(name string) bool { return g.Alias.Is(login.MountAccessor, name) })
	})
}
