package people

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/runtime/memo"
)

// A Group gives policies to its members, and to the members of its nested groups.
//
// An external group has no member list. Its alias is its name at an identity provider, and a token is in the group if the
// provider reported that name at login. Member lists may contain deleted ids, which are never reused.
type Group struct {
	About
	External bool     `json:"external,omitempty"`
	Entities []string `json:"entities,omitempty"`
	Groups   []string `json:"groups,omitempty"`
	Alias    *Alias   `json:"alias,omitempty"`
}

// Limits of groups. Each node has all of them in memory.
const (
	maxGroups  = 10_000
	maxMembers = 10_000
)

// Groups are all groups at one revision. Callers must modify only a copy; see Group.Copy.
type Groups struct {
	revision fsm.Revision
	All      []*Group // by name
	index    sharedMap[lookup, *Group]
	around   sharedMap[string, []string] // by the id of an entity or group: the ids of the groups that contain it
	journal  []change                    // that ends at revision
}

// Groups returns all groups, and guards them.
func (t *Tx) Groups() (*Groups, error) {
	revision, err := t.GuardSpace(txn.SpaceGroup)
	if err != nil {
		return nil, err
	}
	return memo.AtRevision(&t.Cache.groups, revision, func(s *Groups) fsm.Revision { return s.revision },
		func() (*Groups, error) { return t.loadGroups(revision, t.Cache.groups.Load()) })
}

// byName orders groups. Two have the same name only while Groups.replace passes it from one to the other.
func byName(a, b *Group) int {
	return cmp.Or(strings.Compare(a.Name, b.Name), strings.Compare(a.ID, b.ID))
}

// ByID, ByName, ByAlias and ByAliasID return nil if there is no such group. Names are case-insensitive.
func (s *Groups) ByID(id string) *Group { return s.index.get(lookup{atID, id}) }

func (s *Groups) ByName(name string) *Group {
	return s.index.get(lookup{atName, strings.ToLower(name)})
}

func (s *Groups) ByAlias(accessor, name string) *Group {
	return s.index.get(lookup{atAlias, Alias{Accessor: accessor, Name: name}.loginKey()})
}

func (s *Groups) ByAliasID(id string) *Group { return s.index.get(lookup{atAliasID, id}) }

// Around returns the groups that directly contain an entity or group, sorted by name.
func (s *Groups) Around(id string) (found []*Group) {
	for _, parent := range s.around.get(id) {
		found = append(found, s.ByID(parent))
	}
	slices.SortFunc(found, byName)
	return found
}

// Named returns the external groups that a provider's names stand for.
func (s *Groups) Named(accessor string, names []string) (found []*Group) {
	for _, name := range names {
		if g := s.ByAlias(accessor, name); g != nil {
			found = append(found, g)
		}
	}
	return found
}

// WithParents returns groups together with all their ancestors, sorted by name.
func (s *Groups) WithParents(groups []*Group) (found []*Group) {
	seen := map[string]bool{}
	for next := slices.Clone(groups); len(next) > 0; next = next[1:] {
		if g := next[0]; !seen[g.ID] {
			seen[g.ID], found, next = true, append(found, g), append(next, s.Around(g.ID)...)
		}
	}
	slices.SortFunc(found, byName)
	return found
}

// Copy returns a group that may be changed, by replacing its lists, its map and its alias.
func (g *Group) Copy() *Group { return new(*g) }

// SaveGroup stages groups. An alias may move between them.
func (t *Tx) SaveGroup(changed ...*Group) error {
	s, err := t.Groups()
	if err != nil {
		return err
	}
	if len(changed) == 0 {
		return nil
	}
	now := t.Now().UTC()
	for _, g := range changed {
		if why := s.against(g, changed); why != "" {
			return &engine.InvalidError{Why: why}
		}
		g.Created, g.Updated = cmp.Or(g.Created, now), now
		if err := t.put(groupRows, g.ID, g); err != nil {
			return err
		}
	}
	return t.stageJournal(s)
}

// Check returns the error that SaveGroup would.
func (s *Groups) Check(g *Group) error {
	if why := s.against(g, []*Group{g}); why != "" {
		return &engine.InvalidError{Why: why}
	}
	return nil
}

// against returns why a group cannot be stored, or "".
func (s *Groups) against(g *Group, changed []*Group) string {
	taken := func(other *Group) bool {
		return other != nil && !slices.ContainsFunc(changed, func(c *Group) bool { return c.ID == other.ID })
	}
	switch {
	case s.ByID(g.ID) == nil && len(s.All) >= maxGroups:
		return fmt.Sprintf("there are %d groups already, which is the limit", maxGroups)
	case len(g.Entities)+len(g.Groups) > maxMembers:
		return fmt.Sprintf("a group can list %d members at most: put groups into it", maxMembers)
	case taken(s.ByName(g.Name)):
		return "another group has this name already"
	case g.External && len(g.Entities)+len(g.Groups) > 0:
		return "an external group cannot list members, because its identity provider supplies them: add it to an internal group instead"
	case g.Alias != nil && !g.External:
		return "only a group of the type external can have an alias"
	case g.Alias != nil && taken(s.ByAlias(g.Alias.Accessor, g.Alias.Name)):
		return "the alias is already in use, by the group " + s.ByAlias(g.Alias.Accessor, g.Alias.Name).ID
	}
	for _, above := range s.WithParents([]*Group{g}) {
		if slices.Contains(g.Groups, above.ID) {
			return "the group " + above.ID + " would contain itself"
		}
	}
	return ""
}

// RemoveGroup stages the removal of a group.
func (t *Tx) RemoveGroup(g *Group) error {
	s, err := t.Groups()
	if err != nil {
		return err
	}
	if err := t.remove(groupRows, g.ID); err != nil {
		return err
	}
	return t.stageJournal(s)
}
