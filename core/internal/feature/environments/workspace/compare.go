package workspace

import (
	"maps"
	"slices"

	"github.com/conclave-secrets/conclave/core/internal/roster"
	"github.com/conclave-secrets/conclave/internal/access/environments"
)

// This file determines what a change does to applications. It resolves each affected environment and service before and after the change.
//
// Invariant: the caller learns names and the equality of values only from reads with their own permissions. About anything else they learn
// only that it is harmed, which never depends on a value.

// A comparison is the result for one change.
type comparison struct {
	verdicts  []verdict
	unchecked int  // the environments and services that exceed the limits
	dangling  bool // a reference loses its target
}

// A comparer has the four views of a change: before and after it, each without and with the caller's permissions.
type comparer struct {
	before, after       *reader
	ownBefore, ownAfter *reader
	stored              *reader // as the caller, without drafts
	machines            *machines
	// onlyWarnings means that harmless effects are not needed, which saves reading as the caller.
	onlyWarnings bool
}

func (r *reader) comparer(drafts map[place]*secret) *comparer {
	return &comparer{
		before:    r.asPrivileged(nil),
		after:     r.asPrivileged(drafts),
		ownBefore: r.with(nil),
		stored:    r.with(nil),
		ownAfter:  r.with(drafts),
		machines:  &machines{c: r.c},
	}
}

func (c *comparer) compare() (*comparison, error) {
	names, err := affected(c.before, c.after)
	if err != nil {
		return nil, err
	}
	out := &comparison{}
	for i, name := range names {
		if i == maxAffected || len(c.before.stored) > maxCompared {
			out.unchecked = len(names) - i
			break
		}
		if err := c.add(out, name); err != nil {
			return nil, err
		}
	}
	return out, nil
}

// maxCompared is the number of secrets after which a comparison begins no further environment.
const maxCompared = 3 * environments.MaxSecrets

// add compares one environment or service.
func (c *comparer) add(out *comparison, name environments.Name) error {
	was, is, err := outcomes(c.before, c.after, name)
	if err != nil {
		return err
	}
	v := judge(name, was, is)
	out.dangling = out.dangling || v.dangles
	locked, hiddenLocked, err := c.machines.lockedOut(was, is)
	if err != nil {
		return err
	}
	harmful := v.harmful() || locked != nil || hiddenLocked > 0
	if c.onlyWarnings && !harmful && v.advice == nil {
		return nil
	}
	visible, err := c.mayRead(was, is)
	if err != nil {
		return err
	}
	if visible {
		if was, is, err = outcomes(c.ownBefore, c.ownAfter, name); err != nil {
			return err
		}
		visible = !isDenied(was) && !isDenied(is)
	}
	switch {
	case visible:
		v = judge(name, was, is)
		v.LockedOut = locked
		v.hiddenLocked = hiddenLocked
	case harmful:
		v = c.hidden(name)
	default:
		return nil
	}
	if !v.empty() && !slices.ContainsFunc(out.verdicts, func(other verdict) bool { return v.Hidden && other.Hidden && other.name == v.name }) {
		out.verdicts = append(out.verdicts, v)
	}
	return nil
}

func outcomes(before, after *reader, name environments.Name) (was, is outcome, err error) {
	if was, err = before.outcome(name); err != nil {
		return was, is, err
	}
	is, err = after.outcome(name)
	return was, is, err
}

func isDenied(o outcome) bool {
	return slices.ContainsFunc(o.problems, func(p *problem) bool { return p.Kind == environments.Denied })
}

// mayRead reports whether the caller may read every secret of two outcomes. It tries the stored ones, because a reader does not check drafts.
func (c *comparer) mayRead(was, is outcome) (bool, error) {
	all := was.secrets()
	maps.Copy(all, is.secrets())
	if len(c.ownBefore.secrets)+len(all) > maxSecretsRead {
		return false, nil
	}
	for at := range all {
		s, err := c.stored.secret(at)
		if err != nil || s.denial != nil {
			return false, err
		}
	}
	return true, nil
}

// hidden stands for the harm to an environment that the caller may not read, and to its services.
func (c *comparer) hidden(name environments.Name) verdict {
	v := verdict{Hidden: true}
	if roster.SeesProject(c.before.c, name.Project) {
		v.name = name.For("")
		v.Environment = v.name.String()
	}
	return v
}

// effects returns the verdicts for a response.
func (c *comparison) effects() (all []environments.Effect) {
	for _, v := range c.verdicts {
		e := v.Effect
		if v.hiddenLocked > 0 {
			e.LockedOut = append(slices.Clone(e.LockedOut), hiddenMachines(v.hiddenLocked))
		}
		if e.Harmful() || e.Resumes || e.Added != nil || e.Changed != nil {
			all = append(all, e)
		}
	}
	return all
}

// harms reports whether an application loses a variable, or can no longer start.
func (c *comparison) harms() bool { return slices.ContainsFunc(c.verdicts, verdict.harmful) }

// whole returns the verdict on the environment of a service, which may be empty.
func (c *comparison) whole(service verdict) verdict {
	for _, v := range c.verdicts {
		if service.name.Service() != "" && v.name == service.name.For("") && !v.Hidden {
			return v
		}
	}
	return verdict{}
}
