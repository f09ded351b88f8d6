package workspace

import (
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/internal/access/environments"
	"github.com/conclave-secrets/conclave/internal/format/reference"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

// A scope is what the reader of an environment gets. Short references are resolved in it.
type scope struct {
	name environments.Name
	// layers are in the order of their precedence: a service, the shared variables, and then the same in each parent.
	layers    []*environment
	variables map[string]*variable
	problems  []*problem // those that belong to no variable
	overrides map[string]environments.Value
	split     bool // several services set one variable, so applications must select a service

	values   map[field]*value
	targets  map[place]*secret // what the references so far have led to, also if it is missing
	warnings []string          // about the values so far
}

// scope returns an environment's own and inherited variables, without overrides.
func (r *reader) scope(e *environment) (_ *scope, err error) {
	if s := r.scopes[e]; s != nil {
		return s, nil
	}
	s := &scope{name: e.name, variables: map[string]*variable{}, values: map[field]*value{}, targets: map[place]*secret{}}
	for r.scopes[e] = s; e != nil && err == nil; e, err = r.nextLayer(s, e) {
		s.layers, s.problems = append(s.layers, e), append(s.problems, e.problems...)
		for name, v := range e.own {
			if s.variables[name] != nil {
				s.variables[name].shadows = true
			} else {
				s.variables[name] = new(*v)
				s.split = s.split || v.perService
			}
		}
	}
	return s, err
}

// scopeNamed returns nil if the environment does not exist, or the caller may not read it.
func (r *reader) scopeNamed(name environments.Name) (*scope, error) {
	e, err := r.environment(name)
	if err != nil || e.unusable != nil {
		return nil, err
	}
	return r.scope(e)
}

// nextLayer returns nil after the last one, or if it has added a problem.
func (r *reader) nextLayer(s *scope, e *environment) (*environment, error) {
	stop := func(p *problem) (*environment, error) {
		s.problems = append(s.problems, p)
		return nil, nil
	}
	var chain []string
	for _, layer := range s.layers {
		chain = slices.Compact(append(chain, layer.name.For("").String()))
	}
	name := e.name.For(environments.Shared)
	switch {
	case e.folder != e.root():
	case e.parent == "":
		return nil, nil
	case slices.Contains(chain, e.parent):
		return stop(problemf(environments.Cycle, "environments inherit from each other (%s, %s): remove one of the parents", strings.Join(chain, ", "), e.parent))
	case len(chain) > environments.MaxParents:
		return stop(problemf(environments.TooLarge, "%s inherits through more than %d environments: shorten the chain", chain[0], environments.MaxParents))
	default:
		parent, err := environments.ParseName(e.parent)
		if err != nil {
			return nil, err
		}
		name = parent.For(s.name.Service())
	}
	next, err := r.environment(name)
	if err == nil && next.unusable != nil {
		return stop(next.unusable.within("%s inherits from %s, but ", e.name.For(""), name.For("")))
	}
	return next, err
}

// withOverrides returns a scope with the caller's personal overrides.
func (r *reader) withOverrides(s *scope) (_ *scope, err error) {
	own := *s
	own.values, own.warnings = map[field]*value{}, nil
	own.overrides, err = r.overrides(s.layers[0])
	return &own, err
}

// names returns those of the variables and overrides, sorted.
func (s *scope) names() []string { return sliceops.KeysOfEither(s.variables, s.overrides) }

func (s *scope) has(at place) bool { return s.layerOf(at) >= 0 }

// layerOf returns the index of the layer that has a secret, or -1.
func (s *scope) layerOf(at place) int {
	return slices.IndexFunc(s.layers, func(e *environment) bool { return e.has(at) })
}

func (s *scope) services() (all []string) {
	for _, e := range s.layers {
		all = append(all, e.services...)
	}
	return sliceops.SortedSet(all)
}

// unread returns a problem that may hide variables, or nil.
func unread(all []*problem) *problem {
	if i := slices.IndexFunc(all, func(p *problem) bool { return p.Kind != environments.Invalid }); i >= 0 {
		return all[i]
	}
	return nil
}

// parent returns what the whole environment inherits from.
func (s *scope) parent() string {
	for _, e := range s.layers {
		if e.folder == e.root() {
			return e.parent
		}
	}
	return ""
}

// couldResolve reports whether all short references in a variable's text name variables. Before 0.6.0, such a text was no reference.
func (s *scope) couldResolve(name string) bool {
	text, _ := parse(s.variables[name].fields[s.variables[name].field])
	return !slices.ContainsFunc(text.References(), func(ref reference.Reference) bool { return ref.Path == "" && s.variables[ref.Field] == nil })
}
