package workspace

import (
	"bytes"
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/core/internal/parts"
	"github.com/conclave-secrets/conclave/core/internal/roster"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/environments"
	"github.com/conclave-secrets/conclave/internal/access/projects"
	"github.com/conclave-secrets/conclave/policy"
)

type projectName struct {
	parts.Composite
	Project string `path:"project" doc:"the project"`
}

type environmentName struct {
	projectName
	Environment string `path:"environment" doc:"the environment"`
}

type resolveRequest struct {
	environmentName
	Overrides *engine.Bool `json:"overrides" doc:"false: omit the caller's personal overrides"`
}

// readResolved returns all variables of an environment, or none.
func readResolved(r *reader, q *resolveRequest) (*environments.Resolved, error) {
	r.counts = true
	e, err := r.open(q.Project, q.Environment)
	if err != nil {
		return nil, err
	}
	all, problems, err := r.variables(e)
	if err != nil {
		return nil, err
	}
	out := &environments.Resolved{Variables: map[string]environments.Value{}, Parts: []environments.Part{}}
	if q.Overrides == nil || *q.Overrides {
		overrides, err := r.overrides(e)
		if err != nil {
			return nil, err
		}
		maps.Copy(out.Variables, overrides)
		out.Overridden = slices.Sorted(maps.Keys(overrides))
		if err := r.disclose(Overrides(), e.folder, out.Overridden...); err != nil {
			return nil, err
		}
	}
	size := 0
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if _, overridden := out.Variables[name]; overridden {
			continue
		}
		v, err := r.valueOf(name, all[name])
		if err != nil {
			return nil, err
		} else if v.problem != nil {
			problems = append(problems, v.problem)
		} else if size += len(v.bytes); size > environments.MaxTotalBytes {
			return nil, errTooLarge()
		}
		out.Variables[name] = *valueOf(v.bytes)
		if is, err := r.unconfirmed(all[name].secret, all[name].field); err != nil {
			return nil, err
		} else if is {
			out.Unconfirmed = append(out.Unconfirmed, name)
		}
	}
	if problems != nil {
		return nil, failure(problems...)
	}
	if out.Unconfirmed != nil {
		r.c.Warn("These variables look like references, but were written as text, and stay text: %.300s. "+
			"Write each with 'conclave env set' to make it a reference, or with --literal to confirm that it is text.",
			strings.Join(out.Unconfirmed, ", "))
	}
	for _, value := range slices.SortedFunc(maps.Values(r.referenced), bytes.Compare) {
		out.Referenced = append(out.Referenced, *valueOf(value))
	}
	for at, s := range r.secrets {
		if s.Readable {
			out.Parts = append(out.Parts, environments.Part{Mount: at.mount.Path, Secret: at.name, Version: s.Version})
		}
	}
	slices.SortFunc(out.Parts, func(a, b environments.Part) int { return strings.Compare(a.Mount+a.Secret, b.Mount+b.Secret) })
	for _, e := range r.environments {
		out.Folders = append(out.Folders, environments.Part{Mount: e.folder.mount.Path, Secret: e.folder.name})
	}
	slices.SortFunc(out.Folders, func(a, b environments.Part) int { return strings.Compare(a.Mount+a.Secret, b.Mount+b.Secret) })
	return out, nil
}

func errTooLarge() error {
	return engine.Invalid("the values have more than %d MiB together: move large ones out of the environment", environments.MaxTotalBytes>>20)
}

type tableRequest struct {
	projectName
	Environments engine.Strings `json:"environments" doc:"only these environments"`
	Variables    engine.Strings `json:"variables" doc:"only these variables"`
	Values       engine.Bool    `json:"values" doc:"also return the values, which counts as reading their secrets"`
}

// A table is an environments.Table under construction.
type table struct {
	*reader
	q      *tableRequest
	wanted map[string]bool     // empty: all variables
	groups map[string][][]byte // the distinct values of each variable so far
	stamps map[*secret]map[string]stamp
	size   int
}

func readTable(r *reader, q *tableRequest) (*environments.Table, error) {
	p, _, err := r.c.Rights.Project(q.Project)
	if err != nil {
		return nil, err
	}
	t := &table{reader: r, q: q, wanted: map[string]bool{}, groups: map[string][][]byte{}, stamps: map[*secret]map[string]stamp{}}
	for _, name := range q.Variables {
		t.wanted[name] = true
	}
	names, sees := p.Environments, roster.SeesProject(r.c, q.Project)
	if len(q.Environments) > projects.MaxEnvironments {
		return nil, engine.Invalid("environments can have %d names at most", projects.MaxEnvironments)
	} else if len(q.Environments) > 0 {
		names = q.Environments
	}
	out := &environments.Table{Project: q.Project, Mount: p.Mount}
	for _, name := range names {
		e, err := r.named(q.Project, name)
		switch {
		case err != nil:
			return nil, err
		case e.unusable != nil && e.unusable.Kind != environments.Denied:
			return nil, failure(e.unusable)
		case e.unusable != nil && !sees && len(q.Environments) == 0:
			continue // only members know which environments there are
		}
		column, err := t.column(e)
		if err != nil {
			return nil, err
		}
		out.Environments = append(out.Environments, column)
	}
	if !sees && !slices.ContainsFunc(out.Environments, func(e environments.Environment) bool { return !e.Closed }) {
		return nil, failure(closed(environments.Name{Project: q.Project, Environment: cmp.Or(append(q.Environments, "ENVIRONMENT")...)}, ""))
	} else if out.Environments == nil {
		return nil, &engine.NotFoundError{What: "project"}
	}
	return out, nil
}

func (t *table) column(e *environment) (out environments.Environment, err error) {
	out = environments.Environment{Name: e.name.Environment, Variables: []environments.Variable{}}
	if e.unusable != nil {
		out.Closed, out.Problems = true, []environments.Problem{e.unusable.Problem}
		return out, nil
	}
	out.Inherits, out.Writable = e.parent, t.could(e.main().dataPath(), policy.CapabilityUpdate)
	if out.Revision, err = t.revision(e); err != nil {
		return out, err
	}
	if out.Protection, err = t.protection(e.folder); err != nil {
		return out, err
	}
	if out.Heirs, err = t.heirs(e); err != nil {
		return out, err
	}
	overrides, err := t.overrides(e)
	if err != nil {
		return out, err
	}
	all, problems, err := t.variables(e)
	if err != nil {
		return out, err
	}
	for _, p := range problems {
		out.Problems = append(out.Problems, p.Problem)
	}
	var shown []string
	for _, name := range slices.Compact(slices.Sorted(slices.Values(slices.AppendSeq(slices.Collect(maps.Keys(all)), maps.Keys(overrides))))) {
		if len(t.wanted) > 0 && !t.wanted[name] {
			continue
		}
		cell := environments.Variable{Name: name}
		if all[name] != nil {
			if err := t.fill(&cell, e, all[name]); err != nil {
				return out, err
			}
		}
		own, overridden := overrides[name]
		if cell.Personal = overridden; overridden && bool(t.q.Values) {
			cell.Override = &own
			shown = append(shown, name)
		}
		out.Variables = append(out.Variables, cell)
	}
	return out, t.disclose(Overrides(), e.folder, shown...)
}

// fill describes a variable of an environment.
func (t *table) fill(cell *environments.Variable, e *environment, v *variable) (err error) {
	if t.stamps[v.secret] == nil {
		if t.stamps[v.secret], err = t.reader.stamps(v.secret); err != nil {
			return err
		}
	}
	changed := t.stamps[v.secret][v.field]
	cell.Secret, cell.Field, cell.Shadows = v.place.String(), v.field, v.shadows
	cell.Comment, cell.Author, cell.Changed = v.notes.Fields[v.field].Comment, changed.Author, changed.Changed
	if _, cell.Rotated = v.rotated[v.field]; v.in != e {
		cell.Inherited = v.in.name.String()
	}
	text, _, err := t.template(v.secret, v.field, v.fields[v.field])
	if err != nil {
		return err
	}
	for _, ref := range text.References() {
		cell.Refers = append(cell.Refers, ref.String())
	}
	if cell.Inactive, err = t.inactive(v.secret, v.field); err != nil {
		return err
	}
	if cell.UsedBy, err = t.usedBy(v.place, v.field); err != nil {
		return err
	}
	resolved, err := t.valueOf(cell.Name, v)
	if err != nil {
		return err
	} else if resolved.problem != nil {
		cell.Problem = &resolved.problem.Problem
	} else {
		cell.Empty, cell.Group = len(resolved.bytes) == 0, t.group(cell.Name, resolved.bytes)
	}
	if !t.q.Values {
		return nil
	}
	for _, s := range append(resolved.from, v.secret) {
		if err := t.count(s); err != nil {
			return err
		}
	}
	stored := bytesOf(v.fields[v.field])
	if cell.Stored = valueOf(stored); resolved.problem == nil {
		cell.Value = valueOf(resolved.bytes)
	}
	if t.size += len(stored) + len(resolved.bytes); t.size > 2*environments.MaxTotalBytes {
		return errTooLarge()
	}
	return nil
}

// group returns the letter of a variable's value.
func (t *table) group(name string, value []byte) string {
	i := slices.IndexFunc(t.groups[name], func(other []byte) bool { return bytes.Equal(other, value) })
	if i < 0 {
		i, t.groups[name] = len(t.groups[name]), append(t.groups[name], value)
	}
	return string(rune('A' + i))
}
