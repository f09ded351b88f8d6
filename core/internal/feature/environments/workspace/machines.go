package workspace

import (
	"maps"
	"slices"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/roster"
	"github.com/conclave-secrets/conclave/core/rights"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/projects"
	"github.com/conclave-secrets/conclave/internal/access/users"
	"github.com/conclave-secrets/conclave/policy"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
)

// machines finds the login roles that a change locks out of an environment. It judges each by the policies of its next token.
type machines struct {
	c   *core.Call
	all []machine // nil until it is needed
}

type machine struct {
	users.Machine
	acl *policy.ACL
}

func (m *machines) load() error {
	if m.all != nil {
		return nil
	}
	roles, err := roster.Machines(m.c)
	if err != nil {
		return err
	}
	m.all = []machine{}
	for _, role := range roles {
		acl, err := m.c.Rights.AccessOf(&storev1.Token{Policies: rights.Together(role.Policies, []string{"default"})})
		if err != nil {
			return err
		}
		m.all = append(m.all, machine{role, acl})
	}
	return nil
}

// lockedOut returns the machines that may read all secrets of was, but not all of is. It only counts those that the caller may not see.
func (m *machines) lockedOut(was, is outcome) (names []string, hidden int, _ error) {
	if was.problems != nil || is.problems != nil {
		return nil, 0, nil
	}
	before, after := needed(was), needed(is)
	maps.DeleteFunc(after, func(at place, _ *secret) bool { return before[at] != nil })
	if len(after) == 0 {
		return nil, 0, nil
	}
	if len(before) == 0 { // whoever may read the main secret gets the empty environment
		before[was.scope.layers[0].main()] = nil
	}
	if err := m.load(); err != nil {
		return nil, 0, err
	}
	for _, one := range m.all {
		switch {
		case !one.reads(before) || one.reads(after):
		case m.sees(one):
			names = append(names, one.Name)
		default:
			hidden++
		}
	}
	return names, hidden, nil
}

// needed returns the secrets of an outcome that have a current version.
func needed(o outcome) map[place]*secret {
	all := o.secrets()
	maps.DeleteFunc(all, func(_ place, s *secret) bool { return !s.Readable })
	return all
}

func (m machine) reads(secrets map[place]*secret) bool {
	for at := range secrets {
		if !m.acl.Decide(policy.Request{Path: at.dataPath(), Capability: policy.CapabilityRead}).Allowed {
			return false
		}
	}
	return true
}

// sees reports whether the caller may read a machine's role, or can see the machine among the members of a project.
func (m *machines) sees(one machine) bool {
	if m.c.MayAt(one.Path, engine.VerbRead) {
		return true
	}
	denied := m.c.Tokens.Who.ACL.Decide(policy.Request{Path: one.Path, Capability: policy.CapabilityRead}).Why == policy.Denied
	return !denied && slices.ContainsFunc(one.Policies, func(name string) bool {
		role, isRole := projects.RoleOf(name)
		return isRole && roster.SeesProject(m.c, role.Project)
	})
}
