package workspace

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/core/fault"
	"github.com/conclave-secrets/conclave/core/internal/roster"
	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/environments"
	"github.com/conclave-secrets/conclave/internal/access/projects"
	"github.com/conclave-secrets/conclave/internal/format/kvapi"
	"github.com/conclave-secrets/conclave/internal/format/reference"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
	"github.com/conclave-secrets/conclave/policy"
)

// An environment is a folder of secrets, or the part of it that one service has to itself, as the caller sees it.
type environment struct {
	name     environments.Name
	folder   place    // its mount is nil if the environment does not exist
	unusable *problem // it does not exist, or the caller may not read it
	secrets  []*secret
	own      map[string]*variable
	services []string // its folders, unless it is one of them
	parent   string
	problems []*problem
}

// A field is one value of a secret.
type field struct {
	place
	name string
}

func (f field) String() string { return f.place.String() + "#" + f.name }

// A variable is a field under its name in an environment.
type variable struct {
	*secret
	field      string
	in         *environment // the one that stores it
	shadows    bool
	conflict   *problem
	perService bool // the conflict is between services
}

func (v *variable) at() field { return field{v.place, v.field} }

// root returns the folder of the whole environment.
func (e *environment) root() place { return place{e.folder.mount, e.name.For("").String() + "/"} }

// serviceOf returns the service that has a secret, judging by its path.
func serviceOf(at place) string {
	if segments := at.path(); len(segments) > 3 {
		return segments[2]
	}
	return environments.Shared
}

func (e *environment) main() place { return e.folder.in(environments.MainSecret) }

// environmentOf returns the environment whose folder has a secret, judging by its path.
func environmentOf(at place) (_ environments.Name, ok bool) {
	segments := strings.SplitN(at.name, "/", 3)
	if len(segments) < 3 {
		return environments.Name{}, false
	}
	return environments.Name{Project: segments[0], Environment: segments[1]}, true
}

// variableName returns the name of a field's variable. It is that of 'conclave run SECRET', but the main secret keeps lower case, and a field that
// was added as a variable keeps its name.
func (s *secret) variableName(field string) (string, error) {
	if s.notes.Fields[field].Exact || kvapi.IsMain(s.path()) && len(s.path()) == 3 && reference.IsVariable(field) {
		return field, nil
	}
	return reference.Variable("", field)
}

// locate returns the folder of an environment, whatever the caller may read. Only those who see the project learn why there is none.
func (r *reader) locate(name environments.Name) (place, *problem, error) {
	p, known := r.projects[name.Project]
	if !known {
		var err error
		if p, _, err = r.c.Rights.Project(name.Project); err != nil {
			return place{}, nil, err
		}
		r.projects[name.Project] = p
	}
	exists := p.Mount != ""
	m, err := r.mountOf(p)
	switch mounted := m != nil; {
	case err != nil:
		return place{}, nil, err
	case exists && mounted && slices.Contains(p.Environments, name.Environment):
		return place{m, name.String() + "/"}, nil, nil
	case !roster.SeesProject(r.c, name.Project):
		return place{}, closed(name, cmp.Or(p.Mount, projects.DefaultMount)), nil
	case !exists:
		return place{}, problemf(environments.Dangling, "there is no project %s: 'conclave project list' shows them", name.Project), nil
	case !mounted:
		return place{}, problemf(environments.Invalid, "the project %s is in %s, and that mount is gone: if that was moved, "+
			"an administrator must run 'conclave api write sys/projects/%s mount=NEW'", p.Name, p.Mount, p.Name), nil
	}
	return place{}, problemf(environments.Dangling, "the project %s has no environment %s: it has %s", p.Name, name.Environment,
		strings.Join(p.Environments, ", ")), nil
}

// mountOf returns nil if a project's mount is gone, also if it has moved without the project and another has taken its path.
func (r *reader) mountOf(p projects.Project) (*mounts.Mount, error) {
	m, _ := r.table.Find(p.Mount + kvapi.Data)
	if m == nil || m.Path != p.Mount || !m.Manifest.Versioned {
		return nil, nil
	}
	for _, moved := range r.table.ByPath {
		if !slices.Contains(moved.Row.FormerPaths, p.Mount) {
			continue
		}
		here, errHere := r.children(place{m, p.Name}, 1)
		there, err := r.children(place{moved, p.Name}, 1)
		if err := cmp.Or(errHere, err); err != nil || len(here) < len(there) {
			return nil, err
		}
	}
	return m, nil
}

func closed(name environments.Name, mount string) *problem {
	name = name.For("")
	p := problemf(environments.Denied, "you may not read the environment %s, or it does not exist: reading it needs a role such as %s/viewer", name, name)
	p.Path = kvapi.DataPath(mount, name.String()+"/"+environments.MainSecret)
	return p
}

// environment reads an environment's own secrets.
func (r *reader) environment(name environments.Name) (e *environment, err error) {
	if e := r.environments[name]; e != nil {
		return e, nil
	}
	e = &environment{name: name, own: map[string]*variable{}}
	r.environments[name] = e
	if e.folder, e.unusable, err = r.locate(name.For("")); err != nil || e.unusable != nil {
		return e, err
	}
	if name.Service() != environments.Shared {
		e.folder.name = name.String() + "/"
	}
	places, err := r.secretsIn(e)
	if err != nil || e.unusable != nil {
		return e, err
	}
	for _, at := range places {
		needless, err := r.needless(e, at)
		if err != nil {
			return nil, err
		}
		if needless {
			continue
		}
		s, err := r.secret(at)
		if err != nil {
			return nil, err
		}
		e.add(s)
	}
	if slices.Contains(places, e.main()) {
		return e, nil
	}
	s, err := r.unchecked(e.main())
	if err == nil && s.deleted && s.Version == 0 {
		e.add(s)
	}
	return e, err
}

// needless reports whether the caller may not read a secret that gives the environment nothing, such as a deleted one.
func (r *reader) needless(e *environment, at place) (bool, error) {
	if r.privileged || at == e.main() || r.could(at.dataPath(), policy.CapabilityRead) {
		return false, nil
	}
	s, err := r.unchecked(at)
	return err == nil && !s.matters(), err
}

func (e *environment) add(s *secret) {
	if s.denial != nil {
		e.problems = append(e.problems, denied(s.place, s.denial))
		return
	}
	e.secrets = append(e.secrets, s)
	if s.place == e.main() {
		e.parent = s.parent()
		if s.deleted {
			e.problems = append(e.problems, problemf(environments.Invalid, "the environment %s has lost its variables and its parent, because %s is deleted: "+
				"bring that back with 'conclave kv undelete' or a restore, or begin anew with 'conclave env set'", e.name, s.place))
		}
	}
	for _, name := range slices.Sorted(maps.Keys(s.fields)) {
		v := &variable{secret: s, field: name, in: e}
		as, err := s.variableName(name)
		if err != nil {
			e.problems = append(e.problems, problemf(environments.Invalid, "%s cannot be a variable, because its name begins with a digit: rename the field", v.at()))
		} else if other := e.own[as]; other != nil {
			other.conflict = problemf(environments.Conflict, "%s and %s both set it: rename or remove one of the fields with 'conclave kv patch'", other.at(), v.at())
			if other.perService = serviceOf(other.place) != serviceOf(s.place) && e.services != nil; other.perService {
				other.conflict = problemf(environments.Conflict, "%s and %s both set it: select a service with --service %s",
					other.at(), v.at(), strings.Join(sliceops.First(e.services, maxNotes), " or "))
			}
		} else {
			e.own[as] = v
		}
	}
}

func (e *environment) has(at place) bool {
	return at.within(e.folder) && (e.name.Service() == "" || e.name.Service() == serviceOf(at))
}

// named is environment for the names in a request.
func (r *reader) named(project, name string) (*environment, error) {
	parsed, err := environments.ParseSelection(project + "/" + name)
	if err != nil {
		return nil, engine.Invalid("%v", err)
	}
	return r.environment(parsed)
}

// open returns an environment that the caller may read, or else an error.
func (r *reader) open(project, name string) (*environment, error) {
	e, err := r.named(project, name)
	if err == nil && e.unusable != nil {
		err = failure(e.unusable)
	}
	return e, err
}

// revision returns a text that changes with any of the environment's own secrets.
func (r *reader) revision(e *environment) (string, error) {
	var text strings.Builder
	for _, s := range e.secrets {
		if s.Version > 0 {
			fmt.Fprintln(&text, s.name, s.Version, s.Created.UnixNano(), s.Readable)
		}
	}
	hash, err := r.mounted(e.folder.mount).Hash("revision\x00" + e.folder.name + text.String())
	return hash[:min(len(hash), 16)], err
}

// checkRevision returns an environment's revision, and fails if the caller expects another.
func (r *reader) checkRevision(e *environment, expected string) (string, error) {
	revision, err := r.revision(e)
	if err == nil && expected != "" && expected != revision {
		return "", changedMeanwhile(e.name.String()+" has changed since you read it, so nothing was saved", "review its current variables, and send the change again")
	}
	return revision, err
}

func changedMeanwhile(message, hint string) error {
	e := fault.Explain(&engine.CheckAndSetError{}, false)
	e.Message, e.Hint = message, hint
	return e
}
