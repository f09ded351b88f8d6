package workspace

import (
	"bytes"
	"cmp"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/core/internal/roster"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/environments"
	"github.com/conclave-secrets/conclave/internal/access/projects"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
	"github.com/conclave-secrets/conclave/policy"
)

type tableRequest struct {
	projectName
	Environments engine.Strings `json:"environments" doc:"only these environments"`
	Service      engine.Text    `json:"service" doc:"select this service in each environment that names none"`
	Variables    engine.Strings `json:"variables" doc:"only these variables"`
	Values       engine.Bool    `json:"values" doc:"also return the values, which counts as reading their secrets"`
}

// maxShown limits a value that a table has because it is not secret.
const maxShown = 1024

// A table is an environments.Table under construction.
type table struct {
	*reader
	q                 *tableRequest
	wanted            map[string]bool     // empty: all variables
	groups            map[string][][]byte // the distinct values of each variable so far
	stamps            map[*secret]map[string]stamp
	size              int
	services, authors []string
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
		if !strings.Contains(name, "/") {
			name += "/" + string(q.Service)
		}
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
	out.Services = sliceops.SortedSet(t.services)
	out.People, err = r.people(t.authors...)
	return out, err
}

func (t *table) column(e *environment) (out environments.Environment, err error) {
	out = environments.Environment{Name: e.name.Environment, Variables: []environments.Variable{}}
	if e.unusable != nil {
		out.Closed, out.Problems = true, []environments.Problem{e.unusable.Problem}
		return out, nil
	}
	out.Writable = t.could(e.main().dataPath(), policy.CapabilityUpdate)
	if out.Revision, err = t.revision(e); err != nil {
		return out, err
	}
	if out.Protection, err = t.protection(e.folder); err != nil {
		return out, err
	}
	if out.Heirs, err = t.heirs(e); err != nil {
		return out, err
	}
	in, err := t.scope(e)
	if err != nil {
		return out, err
	}
	own, err := t.withOverrides(in)
	if err != nil {
		return out, err
	}
	out.Inherits, t.services = in.parent(), append(t.services, in.services()...)
	for _, p := range in.problems {
		out.Problems = append(out.Problems, p.Problem)
	}
	if lost, err := t.emptied(e); err != nil {
		return out, err
	} else if lost != nil {
		out.Problems = append(out.Problems, lost.Problem)
	}
	var shown []string
	for _, name := range own.names() {
		if len(t.wanted) > 0 && !t.wanted[name] {
			continue
		}
		cell := environments.Variable{Name: name}
		if in.variables[name] != nil {
			if err := t.fill(&cell, in); err != nil {
				return out, err
			}
		}
		_, cell.Personal = own.overrides[name]
		if len(own.overrides) > 0 && bool(t.q.Values) {
			if err := t.fillOverride(&cell, own); err != nil {
				return out, err
			} else if cell.Override != nil {
				shown = append(shown, name)
			}
		}
		out.Variables = append(out.Variables, cell)
	}
	return out, t.disclose(Overrides(), e.folder, shown...)
}

func (t *table) fillOverride(cell *environments.Variable, own *scope) error {
	v, err := t.valueOf(own, cell.Name)
	if err != nil || !v.personal {
		return err
	}
	cell.Override = valueOf(v.bytes)
	return t.countAll(v.from)
}

// fill describes a variable of an environment.
func (t *table) fill(cell *environments.Variable, in *scope) (err error) {
	e, v := in.layers[0], in.variables[cell.Name]
	if t.stamps[v.secret] == nil {
		if t.stamps[v.secret], err = t.reader.stamps(v.secret); err != nil {
			return err
		}
	}
	changed := t.stamps[v.secret][v.field]
	cell.Secret, cell.Field, cell.Shadows = v.place.String(), v.field, v.shadows
	cell.Comment, cell.Author, cell.Changed = v.notes.Fields[v.field].Comment, changed.Author, changed.Changed
	cell.Public, cell.PerService, t.authors = v.isPublic(v.field), v.perService, append(t.authors, changed.Author)
	_, cell.Rotated = v.rotated[v.field]
	if v.in != e {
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
	if cell.UsedBy, err = t.allUses(v.place, v.field); err != nil {
		return err
	}
	resolved, err := t.valueOf(in, cell.Name)
	if err != nil {
		return err
	} else if resolved.problem != nil {
		cell.Problem = &resolved.problem.Problem
	} else {
		cell.Empty, cell.Group = len(resolved.bytes) == 0, t.group(cell.Name, resolved.bytes)
	}
	if !t.q.Values {
		if resolved.public && len(resolved.bytes) <= maxShown {
			cell.Value = valueOf(resolved.bytes)
		}
		return nil
	}
	if err := t.countAll(append(resolved.from, v.secret)); err != nil {
		return err
	}
	stored := bytesOf(v.fields[v.field])
	cell.Stored = valueOf(stored)
	if resolved.problem == nil {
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

func readServiceTable(r *reader, q *environmentName) (*environments.Table, error) {
	return readTable(r, &tableRequest{projectName: q.projectName, Environments: engine.Strings{q.Environment}, Service: engine.Text(q.Service)})
}
