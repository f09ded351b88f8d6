package workspace

import (
	"bytes"
	"fmt"
	"maps"
	"slices"

	"github.com/conclave-secrets/conclave/internal/access/environments"
	"github.com/conclave-secrets/conclave/internal/format/reference"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

// An outcome is what an application gets when it reads an environment or a service: all variables, or problems.
type outcome struct {
	scope    *scope // nil if the environment does not exist, or the reader may not read it
	values   map[string]*value
	problems []*problem
	intact   []string // with problems: the variables that have none themselves
}

// outcome resolves all variables of a scope. A read and the comparison of a change both use it, so they cannot disagree.
func (r *reader) outcome(name environments.Name) (outcome, error) {
	e, err := r.environment(name)
	if err != nil {
		return outcome{}, err
	}
	if e.unusable != nil {
		return outcome{problems: []*problem{e.unusable}}, nil
	}
	in, err := r.scope(e)
	if err != nil {
		return outcome{}, err
	}
	absent, err := r.absent(in)
	if err != nil || absent != nil {
		return outcome{scope: in, problems: []*problem{absent}}, err
	}
	values, problems, err := r.resolveAll(in)
	if err != nil {
		return outcome{}, err
	}
	if len(problems) > 0 {
		maps.DeleteFunc(values, func(_ string, v *value) bool { return v.problem != nil })
		return outcome{scope: in, problems: problems, intact: slices.Sorted(maps.Keys(values))}, nil
	}
	return outcome{scope: in, values: values}, nil
}

// isSplit reports whether only the services of an environment can be read, because they set the same variable.
func (o outcome) isSplit() bool {
	return o.scope != nil && o.scope.split && o.scope.name.Service() == ""
}

// lacksService reports whether the selected service does not exist.
func (o outcome) lacksService() bool {
	return o.scope != nil && o.scope.name.Service() != "" && !slices.Contains(o.scope.services(), o.scope.name.Service())
}

func isDangling(p *problem) bool { return p.Kind == environments.Dangling }

// secrets returns those that a read has looked at, so it needs the permission to read them.
func (o outcome) secrets() map[place]*secret {
	all := map[place]*secret{}
	if o.scope == nil {
		return all
	}
	for _, layer := range o.scope.layers {
		for _, s := range layer.secrets {
			all[s.place] = s
		}
	}
	maps.Copy(all, o.scope.targets)
	return all
}

// A verdict is an effect, with advice on what works but is probably not intended.
type verdict struct {
	environments.Effect
	name   environments.Name
	advice []string
	// splits means that it stops because its services begin to conflict. Each of those can still be read.
	splits       bool
	dangles      bool                 // a reference loses its target, also if it cannot be read for another reason already
	dropped      []string             // the variables that it loses while it cannot be read
	hiddenLocked int                  // the machines beside LockedOut that the caller may not see
	sources      map[string][]*secret // of the variables that are added, changed or lost
}

func (v verdict) harmful() bool {
	return v.Harmful() || v.dangles || v.dropped != nil || v.hiddenLocked > 0
}

func (v verdict) empty() bool {
	return !v.harmful() && !v.Resumes && v.Added == nil && v.Changed == nil && v.advice == nil
}

// judge compares two outcomes. With those of a privileged reader, which have no values, Changed is incomplete.
func judge(name environments.Name, was, is outcome) verdict {
	v := verdict{Environment: name.String(), name: name}
	v.dropped = dropped(was, is)
	switch {
	case is.problems == nil:
		v.Resumes = was.problems != nil
	case was.problems == nil:
		v.Stops = &is.problems[0].Problem
		v.splits = is.isSplit()
		v.dangles = slices.ContainsFunc(is.problems, isDangling)
		return v
	case is.isSplit() || was.lacksService():
		return v
	default:
		for _, p := range is.problems {
			if !slices.ContainsFunc(was.problems, func(old *problem) bool { return old.Message == p.Message }) {
				v.dangles = v.dangles || isDangling(p)
				v.advice = append(v.advice, fmt.Sprintf("%s cannot be read already, and then has another problem: %s.", name, p.Message))
			}
		}
		return v
	}
	v.sources = map[string][]*secret{}
	for _, variable := range sliceops.KeysOfEither(was.values, is.values) {
		before, after := was.values[variable], is.values[variable]
		switch {
		case before == nil:
			v.Added = append(v.Added, variable)
			v.sources[variable] = after.from
		case after == nil:
			v.Lost = append(v.Lost, variable)
			v.sources[variable] = before.from
		case !bytes.Equal(before.bytes, after.bytes):
			v.Changed = append(v.Changed, variable)
			v.sources[variable] = slices.Concat(before.from, after.from)
		}
		if after != nil {
			v.advice = append(v.advice, adviceOn(variable, was, is)...)
		}
	}
	for _, warning := range is.scope.warnings {
		if was.scope == nil || !slices.Contains(was.scope.warnings, warning) {
			v.advice = append(v.advice, warning)
		}
	}
	return v
}

// dropped returns the variables that readers will lack once an environment with problems is repaired.
func dropped(was, is outcome) (names []string) {
	if is.scope == nil || was.isSplit() {
		return nil
	}
	for _, name := range was.intact {
		if is.scope.variables[name] == nil {
			names = append(names, name)
		}
	}
	return names
}

// adviceOn returns what the author of a change should know about a variable that exists afterwards.
func adviceOn(variable string, was, is outcome) (advice []string) {
	name, root := is.scope.name, is.scope.layers[0].root()
	before, after := was.values[variable], is.values[variable]
	if before == nil {
		if reference.NeedsAllow(variable) {
			advice = append(advice, fmt.Sprintf("'conclave run' then starts in %s only with --allow %s.", name, variable))
		}
		return advice
	}
	own := func(s *secret) bool { return s.within(root) }
	inherited := !own(before.from[0]) && after.refers
	if inherited && slices.ContainsFunc(before.from, own) && !slices.ContainsFunc(after.from, own) {
		advice = append(advice, fmt.Sprintf("%s is then no longer built from the values of %s, but from inherited ones.", variable, name))
	}
	from, to := was.scope.variables[variable], is.scope.variables[variable]
	if own(from.secret) && serviceOf(from.place) == environments.Shared && to.shadows && serviceOf(to.place) == name.Service() && own(to.secret) {
		advice = append(advice, fmt.Sprintf("%s then has its own %s, and no longer follows the shared one. To change it for all services, use --service shared.",
			name, variable))
	}
	return advice
}
