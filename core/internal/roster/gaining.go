package roster

import (
	"cmp"
	"slices"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/deny"
	"github.com/conclave-secrets/conclave/core/internal/principal"
	"github.com/conclave-secrets/conclave/core/people"
)

// loadGaining returns a roster that has at least these entities, and the groups with these names with all their members.
// It reads only those, unless tokens are needed to know some of them: the members of an external group, or the policies of an SSO login.
func loadGaining(c *core.Call, entities []*people.Entity, names []string) (*Roster, error) {
	stored, errGroups := c.People.Groups()
	denied, err := deny.For(&c.Tokens)
	if err := cmp.Or(errGroups, err); err != nil {
		return nil, err
	}
	var groups []*people.Group
	for _, name := range names {
		groups = append(groups, stored.ByName(name))
	}
	entities, seen := slices.Clone(entities), map[string]bool{}
	for i := 0; i < len(groups); i++ {
		if groups[i].External {
			return Load(c)
		}
		for _, id := range slices.Concat(groups[i].Groups, groups[i].Entities) {
			if seen[id] {
				continue
			}
			seen[id] = true
			if g := stored.ByID(id); g != nil {
				groups = append(groups, g)
			} else if e, err := c.People.Entity(id); err != nil {
				return nil, err
			} else if e != nil {
				entities = append(entities, e)
			}
		}
	}
	d, err := principal.OfUsers(&c.Tokens, entities)
	if err != nil {
		return nil, err
	} else if d == nil {
		return Load(c)
	}
	for _, e := range entities {
		groups = append(groups, stored.Around(e.ID)...)
	}
	l, err := newLoader(c, denied)
	if err != nil {
		return nil, err
	}
	return l.describe(d, stored.WithParents(groups))
}
