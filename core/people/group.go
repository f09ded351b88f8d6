package people

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/memo"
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
	byID     map[string]*Group
	byName   map[string]*Group
	byAlias  map[string]*Group
	around   map[string][]*Group // by the id of an entity or group: the groups that contain it
}

// Groups returns all groups, and guards them.
func (t *Tx) Groups() (*Groups, error) {
	revision, err := t.GuardSpace(txn.SpaceGroup)
	if err != nil {
		return nil, err
	}
	return memo.AtRevision(&t.Cache.groups, revision, func(s *Groups) fsm.Revision { return s.revision },
		func() (*Groups, error) { return t.loadGroups(revision) })
}

func (t *Tx) loadGroups(revision fsm.Revision) (s *Groups, err error) {
	s = &Groups{revision: revision, byID: map[string]*Group{}, byName: map[string]*Group{}, byAlias: map[string]*Group{}, around: map[string][]*Group{}}
	if revision > 0 {
		if s.All, err = all[Group](t, groupRows); err != nil {
			return nil, err
		}
	}
	slices.SortFunc(s.All, byName)
	for _, g := range s.All {
		s.byID[g.ID], s.byName[strings.ToLower(g.Name)] = g, g
		if g.Alias != nil {
			s.byAlias[g.Alias.loginKey()] = g
		}
		for _, member := range slices.Concat(g.Entities, g.Groups) {
			s.around[member] = append(s.around[member], g)
		}
	}
	return s, nil
}

func byName(a, b *Group) int { return strings.Compare(a.Name, b.Name) }

// ByID, ByName and ByAlias return nil if there is no such group. Names are case-insensitive.
func (s *Groups) ByID(id string) *Group { return s.byID[id] }

func (s *Groups) ByName(name string) *Group { return s.byName[strings.ToLower(name)] }

func (s *Groups) ByAlias(accessor, name string) *Group {
	return s.byAlias[Alias{Accessor: accessor, Name: name}.loginKey()]
}

// Around returns the groups that directly contain an entity or group.
func (s *Groups) Around(id string) []*Group { return s.around[id] }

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
			seen[g.ID], found, next = true, append(found, g), append(next, s.around[g.ID]...)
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
	return nil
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
func (t *Tx) RemoveGroup(g *Group) error { return t.remove(groupRows, g.ID) }
