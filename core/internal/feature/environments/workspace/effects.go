package workspace

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/core/internal/needs"
	"github.com/conclave-secrets/conclave/core/internal/roster"
	"github.com/conclave-secrets/conclave/core/internal/unguarded"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/environments"
	"github.com/conclave-secrets/conclave/internal/format/reference"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

// This file finds whom a change stops, by resolving each affected environment and service before and after it.

const (
	maxAffected = 200 // environments and services
	maxNotes    = 10
)

func (r *reader) asPrivileged(drafts map[place]*secret) *reader {
	next := r.with(drafts)
	next.privileged = true
	return next
}

// family returns some whole environments, and all that inherit from them.
func (r *reader) family(names []environments.Name) ([]environments.Name, error) {
	for i := 0; i < len(names) && i < maxAffected; i++ {
		folder, missing, err := r.locate(names[i])
		if err != nil {
			return nil, err
		} else if missing != nil {
			continue
		}
		users, err := r.linked(folder)
		if err != nil {
			return nil, err
		}
		names = withEnvironments(names, slices.DeleteFunc(users, func(s *secret) bool { return s.parent() != names[i].String() }))
	}
	return names, nil
}

// withEnvironments adds those of some secrets.
func withEnvironments(names []environments.Name, secrets []*secret) []environments.Name {
	for _, s := range secrets {
		if name, ok := environmentOf(s.place); ok && !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	return names
}

// affected returns the environments and services that may depend on the reader's drafts.
func (r *reader) affected() (names []environments.Name, _ error) {
	for at := range r.drafts {
		users, err := r.linked(at) // with all drafts
		if err != nil {
			return nil, err
		}
		names = withEnvironments(names, users)
	}
	slices.SortFunc(names, func(a, b environments.Name) int { return strings.Compare(a.String(), b.String()) })
	return r.selections(names)
}

// selections returns the family of some environments, and then each of its services.
func (r *reader) selections(names []environments.Name) ([]environments.Name, error) {
	names, err := r.family(names)
	for _, name := range sliceops.First(names, maxAffected) {
		if in, err := r.scopeNamed(name); err != nil {
			return nil, err
		} else if in != nil {
			for _, service := range in.services() {
				names = append(names, name.For(service))
			}
		}
	}
	return names, err
}

// A health is the state of an environment, as a change may affect it.
type health struct {
	findings []*problem // one without a Kind does not stop a read
	own      []string   // the inherited variables that are built from its own
	foreign  []string   // the other inherited ones with references
}

func (r *reader) health(name environments.Name) (h health, _ error) {
	in, err := r.scopeNamed(name)
	if err != nil || in == nil {
		return h, err
	}
	problems, root := slices.Clone(in.problems), in.layers[0].root()
	for _, variable := range in.names() {
		v, err := r.valueOf(in, variable)
		switch {
		case err != nil:
			return h, err
		case in.variables[variable].perService:
			return health{findings: []*problem{problemf(environments.Conflict, "%s can then be read only with --service, because several folders set the same variable.", name)}}, nil
		case v.problem != nil:
			problems = append(problems, v.problem)
		case !v.refers || v.from[0].within(root):
		case slices.ContainsFunc(v.from, func(s *secret) bool { return s.within(root) }):
			h.own = append(h.own, variable)
		default:
			h.foreign = append(h.foreign, variable)
		}
		if reference.NeedsAllow(variable) {
			h.findings = append(h.findings, problemf("", "'conclave run' then starts in %s only with --allow %s.", name, variable))
		}
	}
	for _, p := range problems {
		h.findings = append(h.findings, problemf(p.Kind, "This stops the readers of %s: %s.", name, p.Message))
	}
	for _, warning := range in.warnings {
		h.findings = append(h.findings, problemf("", "%s", warning))
	}
	return h, nil
}

// worsened returns the findings about an environment that only after has.
func worsened(before, after *reader, name environments.Name) ([]*problem, error) {
	is, err := after.health(name)
	if err != nil || is.findings == nil && is.foreign == nil {
		return nil, err
	}
	was, err := before.health(name)
	for _, variable := range is.foreign {
		if slices.Contains(was.own, variable) {
			is.findings = append(is.findings, problemf("", "%s is then no longer built from the values of %s, but from inherited ones.", variable, name))
		}
	}
	return slices.DeleteFunc(is.findings, func(p *problem) bool {
		return slices.ContainsFunc(was.findings, func(old *problem) bool { return old.Message == p.Message })
	}), err
}

// effects describes what drafts do to readers. dangling is one of the notes about a reference that loses its target, or "".
func (r *reader) effects(drafts map[place]*secret) (notes []string, dangling string, _ error) {
	before, after := r.asPrivileged(nil), r.asPrivileged(drafts)
	names, err := after.affected()
	if len(names) > maxAffected {
		names, notes = names[:maxAffected], []string{fmt.Sprintf("Only %d of the affected environments and services were checked.", maxAffected)}
	}
	for _, name := range names {
		all, err := worsened(before, after, name)
		if err != nil {
			return nil, "", err
		} else if len(all) == 0 {
			continue
		}
		found, err := worsened(r.with(nil), r.with(drafts), name)
		if err != nil {
			return nil, "", err
		} else if len(found) == 0 {
			found = []*problem{r.hidden(name, all)}
		}
		for _, p := range found {
			notes = append(notes, p.Message)
			if p.Kind == environments.Dangling {
				dangling = p.Message
			}
		}
	}
	if notes = slices.Compact(notes); len(notes) > maxNotes {
		notes = append(notes[:maxNotes], fmt.Sprintf("There are %d more such effects.", len(notes)-maxNotes))
	}
	return notes, dangling, err
}

// hidden stands for the findings about what the caller may not read.
func (r *reader) hidden(name environments.Name, all []*problem) *problem {
	who, worst := "another project", slices.MaxFunc(all, func(a, b *problem) int { return cmp.Compare(a.Kind, b.Kind) })
	if roster.SeesProject(r.c, name.Project) {
		who = name.For("").String()
	}
	return problemf(worst.Kind, "This may stop or misconfigure the readers of %s, which you may not read: ask somebody who may for a dry run.", who)
}

// maxChecked is the size of an environment up to which a kv write is checked, so that an import does not take quadratic time.
const maxChecked = 50

// Written is manifest.Manifest.Written. It warns of what a kv write does to an environment. It runs for every kv write, so it must
// not make those outside a project wait for a quorum.
func Written(call *engine.Call, mountID string, path engine.Path, version []byte) (warnings []string, _ error) {
	if len(path) < 3 {
		return nil, nil
	}
	err := withReader(call, unguarded.Informational, func(r *reader) error {
		if p, _, err := r.c.Rights.Project(path[0]); err != nil || p.Mount != r.table.ByID[mountID].Path {
			return err
		}
		at, name, size := place{r.table.ByID[mountID], path.String()}, environments.Name{Project: path[0], Environment: path[1]}, 0
		err := r.eachSecret(place{at.mount, name.String() + "/"}, func(place) error { size++; return nil })
		if err != nil || size > maxChecked {
			return err
		}
		warnings, err = r.effectsOfVersion(name, at, version)
		return err
	})
	return warnings, err
}

func (r *reader) effectsOfVersion(name environments.Name, at place, version []byte) ([]string, error) {
	old, err := r.unchecked(at)
	if err != nil || !r.c.MayAt(at.dataPath(), engine.VerbRead) {
		return nil, err
	}
	next := &secret{place: at, state: state{Version: old.Version + 1, Readable: true}, notes: old.notes}
	if next.fields, err = decode(&engine.Version{Value: version}); err != nil {
		return nil, err
	}
	all := sliceops.KeysOfEither(old.fields, next.fields)
	if len(all) == len(old.fields) && len(all) == len(next.fields) {
		return nil, nil
	}
	notes, _, err := r.effects(map[place]*secret{at: next})
	if lost := slices.DeleteFunc(all, func(field string) bool { return next.fields[field] != nil }); len(lost) > 0 {
		notes = append(notes, fmt.Sprintf("%s loses the variables %s.", name, needs.List(lost)))
	}
	return notes, err
}
