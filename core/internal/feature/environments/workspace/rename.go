package workspace

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/core/internal/roster"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/environments"
	"github.com/conclave-secrets/conclave/internal/format/reference"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// A retarget returns what a reference in a secret is to be. to is the field of one that is not short.
type retarget func(from *secret, ref reference.Reference, to field) reference.Reference

// retargeted returns the content of a field with its references replaced, and whether any has changed.
func (r *reader) retargeted(s *secret, name string, replace retarget) (c content, changed bool, err error) {
	if c, err = r.contentOf(s, name); err != nil || !c.refers {
		return c, false, err
	}
	text, _ := parse(c.value)
	filled, err := text.Fill(func(ref reference.Reference) ([]byte, error) {
		to, _ := r.target(s.place, ref) // one without a target stays as it is
		next := replace(s, ref, to)
		changed = changed || next != ref
		return []byte(reference.Braced(next)), nil
	})
	if changed {
		c.value = &conclavev1.Field{Kind: &conclavev1.Field_Text{Text: string(filled)}}
	}
	return c, changed, err
}

// editable reads a secret, which was found without the caller's permissions, with them. The errors name only its environment.
func (c *change) editable(project string, at place) (*environment, *secret, error) {
	name, _ := environmentOf(at)
	if name.Project != project {
		user := "an environment of another project"
		if roster.SeesProject(c.c, name.Project) {
			user = name.String() + ", an environment of another project,"
		}
		return nil, nil, engine.Invalid("%s depends on this name: change that first", user)
	}
	e, err := c.open(project, name.Environment)
	if err != nil {
		return nil, nil, err
	}
	s, err := c.secret(at)
	if err == nil && s.denial != nil {
		err = &engine.DeniedError{Why: "permission denied: this would change a secret of " + name.String() + " that you may not read"}
	}
	return e, s, err
}

// rewrite plans the new references of some secrets. It also gives the fields in renamed their new name.
func (c *change) rewrite(project string, secrets []*secret, replace retarget, renamed map[field]string) error {
	slices.SortFunc(secrets, func(a, b *secret) int { return strings.Compare(a.String(), b.String()) })
	for _, found := range slices.Compact(secrets) {
		for _, name := range slices.Sorted(maps.Keys(found.fields)) {
			next, changed, err := c.retargeted(found, name, replace)
			newName := renamed[field{found.place, name}]
			if err != nil {
				return err
			} else if !changed && newName == "" {
				continue
			}
			e, s, err := c.editable(project, found.place)
			next.exact = newName != ""
			if err == nil && newName != "" {
				err = c.plan.set(c.reader, e, s, name, content{})
			}
			if err == nil {
				err = c.plan.set(c.reader, e, s, cmp.Or(newName, name), next)
			}
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// planRename includes the heirs, because one that kept the old name would get its parent's value instead of its own.
func (c *change) planRename(byName map[string]*environment, q *environments.Rename) error {
	if !reference.IsName(q.From) || !reference.IsName(q.To) || len(q.To) > maxNameBytes {
		return engine.Invalid("rename needs two names of up to %d bytes; %s", maxNameBytes, reference.NameRule)
	}
	var secrets, inherited []*secret
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		own, others, err := c.renamedIn(byName[name], q)
		if err != nil {
			return err
		}
		secrets, inherited = append(secrets, own...), append(inherited, others...)
	}
	for _, s := range slices.Concat(secrets, inherited) { // otherwise the outcome would reveal their names
		if own, err := c.secret(s.place); err != nil {
			return err
		} else if own.denial != nil {
			return &engine.DeniedError{Why: "permission denied: a rename must read all environments that are related by inheritance: " +
				"ask somebody who may, or add " + q.To + " as a reference to " + q.From}
		}
	}
	renamed, users := map[field]string{}, slices.Clone(secrets)
	for _, s := range slices.Concat(secrets, inherited) {
		for _, name := range slices.Sorted(maps.Keys(s.fields)) {
			text, _, err := c.template(s, name, s.fields[name])
			_, rotated := s.rotated[name]
			switch is := s.nameOf(name) == q.From; {
			case err != nil:
				return err
			case s.nameOf(name) == q.To:
				return engine.Invalid("%s exists here, or in an environment that is related by inheritance: choose another name", q.To)
			case !slices.Contains(secrets, s) && (is || slices.Contains(text.References(), reference.Reference{Field: q.From})):
				return engine.Invalid("%s is also set or used by a parent or by the shared variables: rename it there, which includes this environment", q.From)
			case is && rotated:
				return engine.Invalid("a rotator manages %s: add %s as a reference to it instead", q.From, q.To)
			case is:
				linked, err := c.linked(s.place)
				if err != nil {
					return err
				}
				renamed[field{s.place, name}], users = q.To, append(users, linked...)
			}
		}
	}
	c.note("Applications and personal overrides keep the name %s until you change them.", q.From)
	return c.rewrite(byName[q.Environments[0]].name.Project, users, func(from *secret, ref reference.Reference, to field) reference.Reference {
		if renamed[to] != "" || ref == (reference.Reference{Field: q.From}) && slices.Contains(secrets, from) {
			ref.Field = q.To
		}
		return ref
	}, renamed)
}

// renamedIn returns the secrets that a rename in an environment covers, and the others that their readers get.
func (c *change) renamedIn(e *environment, q *environments.Rename) (own, inherited []*secret, _ error) {
	if e.own[q.From] == nil {
		return nil, nil, c.missing(e, q.From)
	}
	service := strings.Trim(strings.TrimPrefix(e.folder.name, e.root().name), "/") // a shared variable concerns all services
	names, err := c.family([]environments.Name{e.name.For("")})
	for _, name := range names {
		in, err := c.asPrivileged(nil).scopeNamed(name.For(service))
		if err != nil {
			return nil, nil, err
		} else if in == nil {
			continue
		}
		own = append(own, in.layers[0].secrets...)
		for _, layer := range in.layers[1:] {
			inherited = append(inherited, layer.secrets...)
		}
	}
	return own, inherited, err
}
