package restorediff

import (
	"cmp"
	"maps"
	"slices"

	"github.com/conclave-secrets/conclave/core/internal/issuer"
	"github.com/conclave-secrets/conclave/core/people"
)

func (s state) login(a people.Alias) string {
	if m := s.table.ByAccessor(a.Accessor); m != nil {
		return login(m, a.Name)
	}
	return a.Name
}

// entities returns the stored entities by id, and adds their display names to names.
func (s state) entities(names map[string]string) (map[string]*people.Entity, error) {
	all, err := s.Rights.People.Entities()
	byID := map[string]*people.Entity{}
	for _, e := range all {
		byID[e.ID], names[e.ID] = e, e.Name
		if e.Name == people.NameOf("entity", e.ID) && len(e.Aliases) > 0 {
			names[e.ID] = s.login(e.Aliases[0])
		}
	}
	return byID, err
}

func (c *comparison) entities() error {
	old, errThen := c.then.entities(c.names)
	present, errNow := c.now.entities(c.names)
	if err := cmp.Or(errNow, errThen); err != nil {
		return err
	}
	for id, then := range old {
		if present[id] == nil && !then.Disabled {
			c.add("entity", c.names[id], "was deleted or merged, and returns")
		}
	}
	for id, now := range present {
		then := cmp.Or(old[id], &people.Entity{}) // a login works without a stored entity
		if now.Disabled && !then.Disabled {
			c.add("entity", c.names[id], "is no longer disabled")
		}
		if !then.Disabled {
			c.about("entity", c.names[id], now.About, then.About)
		}
		for _, a := range then.Aliases {
			if !then.Disabled && !sameAlias(now.AliasAt(a.Accessor), a) {
				c.add("entity", c.names[id], "regains the login %s", c.then.login(a))
			}
		}
		if err := c.blockedLogins(now); err != nil {
			return err
		}
	}
	return nil
}

// blockedLogins finds the logins that are disabled or suspended only through an entity that they did not have in the snapshot.
func (c *comparison) blockedLogins(now *people.Entity) error {
	suspended, err := c.now.Off.Any(now.Names())
	if err != nil || !suspended && !now.Disabled {
		return err
	}
	for _, a := range now.Aliases {
		then, err := c.then.Rights.People.ByAlias(a.Accessor, a.Name)
		if err != nil {
			return err
		}
		switch still, err := c.now.Off.Any(append(then.Names(), issuer.AccountKeys(a.Accessor, a.Name)...)); {
		case err != nil:
			return err
		case !still && !then.Disabled && (suspended || then.ID != now.ID):
			c.add("entity", c.now.login(a), "is no longer blocked through the entity %s", c.names[now.ID])
		}
	}
	return nil
}

func sameAlias(a *people.Alias, b people.Alias) bool {
	return a != nil && a.Accessor == b.Accessor && a.Name == b.Name
}

func (c *comparison) about(kind, name string, now, then people.About) {
	c.assigned(kind, name, now.Policies, then.Policies)
	if len(then.Metadata) > 0 && !maps.Equal(now.Metadata, then.Metadata) {
		c.add(kind, name, "gets earlier metadata back, which policy templates may use")
	}
}

func (c *comparison) groups() error {
	present, errNow := c.now.Rights.People.Groups()
	old, errThen := c.then.Rights.People.Groups()
	rules, err := c.now.factors().Rules()
	if err := cmp.Or(errNow, errThen, err); err != nil {
		return err
	}
	for _, then := range old.All {
		now := present.ByID(then.ID)
		if now == nil {
			now = &people.Group{}
			c.add("group", then.Name, "was deleted and returns")
		}
		for _, member := range c.membersOnlyOf(then, now, old, c.then) {
			c.add("member", member, "is in the group %s again", then.Name)
		}
	}
	needsMFA := map[string]bool{}
	for _, e := range rules.Enforcements {
		for _, id := range e.Groups {
			needsMFA[id] = true
		}
	}
	restricts := func(g *people.Group) bool {
		return needsMFA[g.ID] || slices.ContainsFunc(g.Policies, func(name string) bool { return c.restricting[name] })
	}
	for _, now := range present.All {
		then := cmp.Or(old.ByID(now.ID), &people.Group{})
		if then.ID == "" {
			c.data.add("group", now.Name, isNewer)
		}
		c.about("group", now.Name, now.About, then.About)
		if slices.ContainsFunc(present.WithParents([]*people.Group{now}), restricts) {
			for _, member := range c.membersOnlyOf(now, then, present, c.now) {
				c.add("member", member, "leaves the group %s and its restrictions", now.Name)
			}
		}
	}
	return nil
}

// membersOnlyOf names the members of g that other lacks. g is one of groups, in s.
func (c *comparison) membersOnlyOf(g, other *people.Group, groups *people.Groups, s state) (names []string) {
	for _, id := range without(g.Entities, other.Entities) {
		if name := c.names[id]; name != "" {
			names = append(names, name)
		}
	}
	for _, id := range without(g.Groups, other.Groups) {
		if inner := groups.ByID(id); inner != nil {
			names = append(names, "group "+inner.Name)
		}
	}
	if g.Alias != nil && !sameAlias(other.Alias, *g.Alias) {
		names = append(names, "group "+s.login(*g.Alias))
	}
	return names
}
