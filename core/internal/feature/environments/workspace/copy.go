package workspace

import (
	"maps"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/controls"
	"github.com/conclave-secrets/conclave/core/internal/feature/syncs/secretsync"
	"github.com/conclave-secrets/conclave/core/internal/needs"
	"github.com/conclave-secrets/conclave/core/internal/parts"
	"github.com/conclave-secrets/conclave/core/internal/unguarded"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/environments"
	"github.com/conclave-secrets/conclave/internal/format/reference"
)

func (c *change) planCopy(from, to *environment, q *environments.Copy) error {
	if hiding := unread(slices.Concat(from.problems, to.problems)); hiding != nil {
		return failure(hiding)
	} else if from == to || (from.folder == from.root()) != (to.folder == to.root()) {
		return engine.Invalid("a copy needs two different environments, or two services")
	}
	for _, name := range q.Names {
		if from.own[name] == nil {
			return c.missing(from, name)
		}
	}
	replace := func(_ *secret, ref reference.Reference, target field) reference.Reference {
		if q.Replace && target.within(from.folder) {
			ref.Path = reference.Path(strings.TrimSuffix(string(ref.Path), target.place.name) + counterpart(target.place, from, to).name)
		}
		return ref
	}
	if q.Replace {
		if err := c.planSuccession(from, to, replace); err != nil {
			return err
		}
	}
	for _, s := range from.secrets {
		for _, name := range slices.Sorted(maps.Keys(s.fields)) {
			if len(q.Names) > 0 && !slices.Contains(q.Names, s.nameOf(name)) {
				continue
			}
			next, _, err := c.retargeted(s, name, replace)
			if err == nil {
				err = c.copyField(s, field{counterpart(s.place, from, to), name}, next, len(q.Names) > 0)
			}
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// counterpart returns the secret with the same name in another environment.
func counterpart(at place, from, to *environment) place {
	return to.folder.in(strings.TrimPrefix(at.name, from.folder.name))
}

// copyField plans a field, unless its service has that variable already. With overwrite, it changes that variable instead.
func (c *change) copyField(source *secret, to field, next content, overwrite bool) error {
	name, _ := environmentOf(to.place)
	in, err := c.scopeNamed(name.For(serviceOf(to.place)))
	if err != nil {
		return err
	} else if in == nil {
		return failure(closed(name, to.mount.Path))
	}
	switch v := in.variables[source.nameOf(to.name)]; {
	case v == nil || serviceOf(v.place) != serviceOf(to.place):
	case !overwrite:
		return nil
	case v.in == in.layers[0]:
		to, next.exact = v.at(), false
	}
	if !c.immediate && isCredential(to.name, bytesOf(next.value)) {
		c.note("%s gets the same password or key in %s: give it its own.", name, source.nameOf(to.name))
	}
	e, s, err := c.editable(name.Project, to.place)
	if err == nil && serviceOf(to.place) != environments.Shared {
		e = in.layers[0]
	}
	if err == nil && (c.options.Values || !c.options.DryRun) {
		err = c.count(source)
	}
	if err != nil {
		return err
	}
	return c.plan.set(c.reader, e, s, to.name, next)
}

// renamedFrom begins the reason of the first versions of a renamed environment.
const renamedFrom = "renamed from "

// planSuccession gives an empty environment the parent of another, its heirs, and the references to it.
func (c *change) planSuccession(from, to *environment, replace retarget) error {
	if c.immediate = true; len(to.own) > 0 || to.parent != "" || from.name.Service()+to.name.Service() != "" {
		return engine.Invalid("%s has variables already: choose another name, or delete the secrets in %s", to.name, to.folder)
	}
	if syncs, err := secretsync.Of(c.c.Call, to.name); err != nil {
		return err
	} else if syncs != nil {
		return engine.Invalid("these syncs have their source in %s, and would deliver the variables of %s: %s; delete them first, or choose another name",
			to.name, from.name, needs.List(syncs))
	}
	c.c.Tokens.Caller.Reason = strings.TrimSuffix(renamedFrom+from.name.String()+": "+c.c.Tokens.Caller.Reason, ": ")
	secrets, users, err := c.dependents(from)
	if err != nil {
		return err
	}
	moved := map[string]string{}
	for _, s := range secrets {
		if _, _, err := c.editable(from.name.Project, s.place); err != nil {
			return err
		}
		moved[s.name] = counterpart(s.place, from, to).name
	}
	if lost, err := controls.Preview(c.c, controls.MoveSecrets(from.folder.mount, moved)); err != nil {
		return err
	} else if len(lost) > 0 {
		return engine.Invalid("the %s %s restricts %s, and not %s: add the new paths to it first", lost[0].Kind, lost[0].Name, from.name, to.name)
	}
	for _, s := range users {
		if s.parent() != from.name.String() {
			continue
		}
		heir, _, err := c.editable(from.name.Project, s.place)
		if err == nil {
			err = c.plan.inherit(c.reader, heir, to.name.String())
		}
		if err != nil {
			return err
		}
	}
	if err := c.plan.inherit(c.reader, to, from.parent); err != nil {
		return err
	}
	if !c.options.DryRun && (len(from.own) > 0 || from.parent != "") {
		if err := c.guarded(func() error { return recordPopulated(c.c, populated{to.name.String(): renamed}) }); err != nil {
			return err
		}
	}
	return c.rewrite(from.name.Project, users, replace, nil)
}

// dependents returns the readable secrets of an environment that is about to end, and those of others that inherit from it or refer to it.
// It ignores the caller's permissions.
func (r *reader) dependents(e *environment) (own, users []*secret, _ error) {
	if p, err := r.protection(e.folder); err != nil {
		return nil, nil, err
	} else if p != nil {
		return nil, nil, engine.Invalid("%s is protected: end that first with 'conclave project unprotect'", e.name)
	}
	users, err := r.linked(e.folder)
	if err != nil {
		return nil, nil, err
	}
	users = slices.DeleteFunc(users, func(s *secret) bool { return s.parent() != e.name.String() })
	err = r.eachSecret(e.folder, func(at place) error {
		s, err := r.unchecked(at)
		if err != nil || !s.Readable {
			return err
		} else if len(s.rotated) > 0 {
			return engine.Invalid("a secret of %s has a rotator: end that first with 'conclave rotation stop'", e.name)
		}
		_, err = r.usedBy(at, "")
		for _, u := range r.uses[at] {
			if !u.from.within(e.folder) {
				users = append(users, r.stored[u.from.place])
			}
		}
		own = append(own, s)
		return err
	})
	return own, users, err
}

// Delete stages the deletion of the current versions of an environment's secrets, unless they are kept. It fails if others depend on them.
func Delete(c *core.Call, name environments.Name, keep bool) error {
	return withReader(c.Call, unguarded.TooMany, func(r *reader) error {
		e, err := r.open(name.Project, name.Environment)
		if err != nil {
			return err
		}
		secrets, users, err := r.dependents(e)
		switch {
		case err != nil:
			return err
		case len(users) > 0:
			return engine.Invalid("%s inherits from %s or refers to it: change that first", withEnvironments(nil, users)[0], name)
		case !keep && len(secrets) > maxChecked:
			c.Warn("%s has more than %d secrets, so they stay: delete them with 'conclave kv delete'", e.folder, maxChecked)
			return nil
		}
		for i := 0; !keep && err == nil && i < len(secrets); i++ {
			err = r.guarded(func() error {
				_, err := r.parts.RunPart(c.Context, parts.Request{Verb: engine.VerbDelete, Path: secrets[i].dataPath()})
				return err
			})
		}
		return err
	})
}
