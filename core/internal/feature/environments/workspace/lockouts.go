package workspace

import (
	"cmp"
	"slices"
	"strings"
	"sync"

	"github.com/conclave-secrets/conclave/core/internal/needs"
	"github.com/conclave-secrets/conclave/core/internal/roster"
	"github.com/conclave-secrets/conclave/internal/access/environments"
	"github.com/conclave-secrets/conclave/internal/access/projects"
	"github.com/conclave-secrets/conclave/internal/access/users"
)

// noteLockouts names the users and groups who read an environment or its heirs, and whose roles do not cover a new source or its own sources.
func (c *change) noteLockouts(e environments.Name, target place) error {
	if !roster.SeesProject(c.c, e.Project) {
		return nil
	} else if c.members == nil {
		c.members = sync.OnceValues(func() (*roster.Roster, error) { return roster.Load(c.c) })
	}
	everyone, errMembers := c.members()
	readers, err := c.family([]environments.Name{e})
	if err := cmp.Or(errMembers, err); err != nil {
		return err
	}
	readers = slices.DeleteFunc(readers, func(heir environments.Name) bool { return heir.Project != e.Project })
	assignments := slices.DeleteFunc(everyone.Assignments(), func(a projects.Assignment) bool { return isMachine(everyone, a) })
	for i, sources := 0, []place{target}; i < min(len(sources), maxNewLinks); i++ {
		if strings.HasSuffix(sources[i].name, "/") {
			more, err := c.sources(sources[i])
			if err != nil {
				return err
			}
			sources = append(sources, more...)
		}
		source, _ := environmentOf(sources[i])
		folder, _, err := c.locate(source)
		if err != nil {
			return err
		}
		need := "access to " + sources[i].String()
		if folder.mount == sources[i].mount {
			need = "the role " + source.String() + "/viewer"
		}
		if !roster.SeesProject(c.c, source.Project) { // its members are not for the caller to know
			source = environments.Name{}
		}
		if names := lacking(assignments, readers, source); names != nil {
			c.note("These members would be locked out of %s. They need %s, unless a group or another policy gives them that access: %s.", e.Environment, need, needs.List(names))
		}
	}
	return nil
}

// lacking returns the members who have a role in one of the readers, but none in the source.
func lacking(all []projects.Assignment, readers []environments.Name, source environments.Name) (names []string) {
	settled := map[projects.Member]bool{}
	for _, a := range all {
		settled[a.Member] = settled[a.Member] || source.CoveredBy(a.Role)
	}
	for _, a := range all {
		if !settled[a.Member] && slices.ContainsFunc(readers, func(e environments.Name) bool { return e.CoveredBy(a.Role) }) {
			names, settled[a.Member] = append(names, a.Label+" ("+a.Role.Label()+")"), true
		}
	}
	return names
}

// isMachine reports whether a member is one that the comparison of a change examines.
func isMachine(everyone *roster.Roster, a projects.Assignment) bool {
	return a.Kind == projects.Machine && slices.ContainsFunc(everyone.Machines, func(m users.Machine) bool { return m.Path == a.Name && !m.SSO })
}
