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
		at := counterpart(s.place, from, to)
		fields, err := c.fieldsToCopy(from, s, at, q.Names)
		if err != nil {
			return err
		}
		for _, name := range fields {
			next, _, err := c.retargeted(s, name, replace)
			if err != nil {
				return err
			}
			if err := c.copyField(s, field{at, name}, next); err != nil {
				return err
			}
		}
	}
	if len(q.Names) == 0 && !q.Replace && len(c.plan.Patches) == 0 {
		c.note("A copy without names replaces no value. To replace one, name its variable.")
	}
	return nil
}

// fieldsToCopy returns the fields of a secret that are named. Without names, it returns those that the target lacks.
func (c *change) fieldsToCopy(from *environment, s *secret, to place, names []string) ([]string, error) {
	fields := slices.DeleteFunc(slices.Sorted(maps.Keys(s.fields)), func(field string) bool {
		return len(names) > 0 && !slices.Contains(names, s.nameOf(field))
	})
	if len(fields) == 0 {
		return nil, nil
	}
	target, _ := environmentOf(to)
	known, err := c.readsAllAround(to)
	switch {
	case err != nil:
		return nil, err
	case !known && len(names) == 0:
		return nil, &engine.DeniedError{Why: "permission denied: you may not read all that the applications of " + target.String() +
			" get, so what it lacks is unknown: name the variables, or ask somebody who may"}
	case !known:
		c.note("An added variable may replace a value that the applications of %s get, and that you may not read.", target)
		return fields, nil
	case len(names) > 0:
		return fields, c.noteOwnValues(s, fields, to)
	}
	var lacking []string
	for _, field := range fields {
		lacks, err := c.lacks(from, to, s.nameOf(field))
		if err != nil {
			return nil, err
		}
		if lacks {
			lacking = append(lacking, field)
		}
	}
	return lacking, nil
}

// readsAllAround reports whether the caller may read every secret that decides what the receivers of a secret get.
// Otherwise the outcome of a copy would reveal the names in them.
func (c *change) readsAllAround(at place) (bool, error) {
	scopes, err := c.receivers(at)
	if err != nil {
		return false, err
	}
	for _, in := range scopes {
		for _, layer := range in.layers {
			if layer.name.Service() == "" && layer.has(at) { // nothing in other folders of the environment is shadowed
				continue
			}
			for _, stored := range layer.secrets {
				s, err := c.secret(stored.place)
				if err != nil || s.denial != nil {
					return false, err
				}
			}
		}
	}
	return true, nil
}

// lacks reports whether a new variable in a secret would reach an application that does not get it yet, and would leave
// the values of all others as they are.
func (c *change) lacks(from *environment, to place, name string) (bool, error) {
	scopes, err := c.receivers(to)
	if err != nil {
		return false, err
	}
	// The shared variables alone are what a service gets that this copy creates. No other application reads only those.
	createsService := slices.ContainsFunc(from.secrets, func(s *secret) bool {
		return !slices.ContainsFunc(scopes, func(in *scope) bool { return in.name.Service() == serviceOf(s.place) })
	})
	missed := slices.ContainsFunc(scopes, func(in *scope) bool {
		return in.variables[name] == nil && (in.name.Service() != environments.Shared || createsService)
	})
	if !missed {
		return false, nil
	}
	shadowed, err := c.shadowed(to, name)
	if err != nil {
		return false, err
	}
	target, _ := environmentOf(to)
	conflicts, err := c.wouldConflict(target, name)
	if err != nil {
		return false, err
	}
	if shadowed != nil || conflicts {
		c.note("%s is not copied to %s, because other applications of %s would lose their value of it. "+
			"Set it for the services that lack it, or copy it by name.", name, target.For(serviceOf(to)), target)
		return false, nil
	}
	return true, nil
}

// wouldConflict reports whether the applications that select no service get a variable from the target already. With a
// second one of that name, they could not start.
func (c *change) wouldConflict(target environments.Name, name string) (bool, error) {
	to, err := c.scopeNamed(target)
	if err != nil || to == nil {
		return false, err
	}
	return !to.split && to.variables[name] != nil, nil
}

// noteOwnValues names the services that a copy of some fields does not reach, because their own values take precedence.
func (c *change) noteOwnValues(source *secret, fields []string, to place) error {
	scopes, err := c.receivers(to)
	if err != nil {
		return err
	}
	for _, in := range scopes {
		for _, field := range fields {
			name := source.nameOf(field)
			if v := in.variables[name]; v != nil && slices.Index(in.layers, v.in) < in.layerOf(to) {
				c.note("%s keeps its own %s.", in.name, name)
			}
		}
	}
	return nil
}

// counterpart returns the secret with the same name in another environment.
func counterpart(at place, from, to *environment) place {
	return to.folder.in(strings.TrimPrefix(at.name, from.folder.name))
}

// copyField plans a field. If its service stores that variable already, it changes that one instead.
func (c *change) copyField(source *secret, to field, next content) error {
	name, _ := environmentOf(to.place)
	in, err := c.scopeNamed(name.For(serviceOf(to.place)))
	if err != nil {
		return err
	} else if in == nil {
		return failure(closed(name, to.mount.Path))
	}
	if v := in.layers[0].own[source.nameOf(to.name)]; v != nil {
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
	c.immediate = true
	if len(to.own) > 0 || to.parent != "" || from.name.Service()+to.name.Service() != "" {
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

// maxDeleted keeps the deletion of an environment within one batch.
const maxDeleted = 50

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
		case !keep && len(secrets) > maxDeleted:
			c.Warn("%s has more than %d secrets, so they stay: delete them with 'conclave kv delete'", e.folder, maxDeleted)
			return nil
		}
		for i := 0; !keep && err == nil && i < len(secrets); i++ {
			err = r.guarded(func() error {
				_, err := r.parts.RunPart(c.Context, parts.Request{Verb: engine.VerbDelete, Path: secrets[i].dataPath(), Compared: true})
				return err
			})
		}
		return err
	})
}
