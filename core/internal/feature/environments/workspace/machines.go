package workspace

import (
	"fmt"
	"reflect"
	"slices"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/needs"
	"github.com/conclave-secrets/conclave/core/internal/roster"
	"github.com/conclave-secrets/conclave/core/internal/unguarded"
	"github.com/conclave-secrets/conclave/core/rights"
	"github.com/conclave-secrets/conclave/core/tokens"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/environments"
	"github.com/conclave-secrets/conclave/internal/access/projects"
	"github.com/conclave-secrets/conclave/internal/access/users"
	"github.com/conclave-secrets/conclave/internal/format/kvapi"
	"github.com/conclave-secrets/conclave/internal/plugin/safeguard"
	"github.com/conclave-secrets/conclave/policy"
)

// machines finds the login roles that a change locks out of an environment. It judges each by the policies of its next token.
type machines struct {
	c *core.Call
	// next is set if the change also replaces policies or login roles.
	next *access

	all   []machine          // nil until it is needed
	after map[string]machine // by name
}

// An access is a state of policies and login roles.
type access struct {
	stored    *tokens.Tx
	rewritten map[string]string // the texts that replace those of stored policies
}

type machine struct {
	users.Machine
	acl *policy.ACL
}

func (a access) machines() ([]machine, error) {
	roles, err := roster.Machines(a.stored)
	if err != nil {
		return nil, err
	}
	all := []machine{}
	for _, role := range roles {
		acl, err := a.stored.Rights.AccessAfter(rights.Together(role.Policies, []string{"default"}), a.rewritten)
		if err != nil {
			return nil, err
		}
		all = append(all, machine{role, acl})
	}
	return all, nil
}

func (m *machines) load() (err error) {
	if m.all != nil {
		return nil
	}
	m.all, err = access{stored: &m.c.Tokens}.machines()
	if err != nil {
		return err
	}
	after := m.all
	if m.next != nil {
		after, err = m.next.machines()
		if err != nil {
			return err
		}
	}
	m.after = map[string]machine{}
	for _, one := range after {
		m.after[one.Name] = one
	}
	return nil
}

// lockedOut returns the machines that can read was, but not is. It only counts those that the caller may not see.
func (m *machines) lockedOut(was, is outcome) (names []string, hidden int, _ error) {
	if was.problems != nil || is.problems != nil {
		return nil, 0, nil
	}
	before, after := demandsOf(was), demandsOf(is)
	if m.next == nil && reflect.DeepEqual(before, after) {
		return nil, 0, nil
	}
	if err := m.load(); err != nil {
		return nil, 0, err
	}
	for _, one := range m.all {
		later, remains := m.after[one.Name]
		switch {
		case !one.meets(before) || remains && later.meets(after):
		case m.sees(one):
			names = append(names, one.Name)
		default:
			hidden++
		}
	}
	return names, hidden, nil
}

// demands are the permissions that reading an outcome needs.
type demands struct {
	secrets []string // data paths, sorted
	layers  []entry  // those without any of these secrets
}

// An entry lets a reader into a folder without variables: listing it, or reading any one of some secrets.
type entry struct {
	list string
	read []string
}

func demandsOf(o outcome) (d demands) {
	for at, s := range o.secrets() {
		if s.matters() {
			d.secrets = append(d.secrets, at.dataPath())
		}
	}
	slices.Sort(d.secrets)
	for _, layer := range o.scope.layers {
		if slices.ContainsFunc(layer.secrets, (*secret).matters) {
			continue
		}
		e := entry{list: kvapi.MetadataPath(layer.folder.mount.Path, layer.folder.name), read: []string{layer.main().dataPath()}}
		for _, s := range layer.secrets {
			e.read = append(e.read, s.dataPath())
		}
		d.layers = append(d.layers, e)
	}
	return d
}

func (m machine) meets(d demands) bool {
	for _, path := range d.secrets {
		if !m.reads(path) {
			return false
		}
	}
	for _, e := range d.layers {
		if !m.may(e.list, policy.CapabilityList) && !slices.ContainsFunc(e.read, m.reads) {
			return false
		}
	}
	return true
}

func (m machine) reads(path string) bool { return m.may(path, policy.CapabilityRead) }

func (m machine) may(path string, capability policy.Capability) bool {
	return m.acl.Decide(policy.Request{Path: path, Capability: capability}).Allowed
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

// dedicatedTo describes the machines that get variables from some environments, or returns "". It leaves out those that may also read
// other, which is a secret of no environment, because a wildcard does not show that they use one of these.
func (r *reader) dedicatedTo(names []environments.Name, other place) (string, error) {
	all := r.asPrivileged(nil)
	selected, err := all.withServices(names)
	if err != nil {
		return "", err
	}
	var needed []demands
	for _, name := range selected {
		o, err := all.outcome(name)
		if err != nil {
			return "", err
		}
		if len(o.values)+len(o.intact) > 0 {
			needed = append(needed, demandsOf(o))
		}
	}
	if needed == nil {
		return "", nil
	}
	m := &machines{c: r.c}
	if err := m.load(); err != nil {
		return "", err
	}
	var visible []string
	hidden := 0
	for _, one := range m.all {
		switch {
		case one.reads(other.dataPath()) || !slices.ContainsFunc(needed, one.meets):
		case m.sees(one):
			visible = append(visible, one.Name)
		default:
			hidden++
		}
	}
	if hidden > 0 {
		visible = append(visible, hiddenMachines(hidden))
	}
	return needs.List(visible), nil
}

// noName is not the name of any project or environment.
const noName = "-"

// WarnOfMachines names the machines that read an environment which is being deleted, or with "" any of a project's. The strict profile
// rejects that deletion, whose API path is given.
func WarnOfMachines(c *core.Call, p projects.Project, environment, path string) error {
	return withReader(c.Call, unguarded.TooMany, func(r *reader) error {
		m, err := r.mountOf(p)
		if err != nil || m == nil {
			return err
		}
		what, names, other := p.Name, namesOf(p), noName+"/"+noName+"/"
		if environment != "" {
			names = []environments.Name{{Project: p.Name, Environment: environment}}
			what, other = names[0].String(), p.Name+"/"+noName+"/"
		}
		readers, err := r.dedicatedTo(names, place{m, other + environments.MainSecret})
		if err != nil || readers == "" {
			return err
		}
		warning := fmt.Sprintf("These machines get their variables from %s, and can then no longer start: %s.", what, readers)
		c.Warn("%s", warning)
		return safeguard.Refuse(c.Tx, safeguard.Deletions, path, warning+" First delete them, or give them another environment.")
	})
}
