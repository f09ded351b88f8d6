package workspace

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/core/fault"
	"github.com/conclave-secrets/conclave/core/internal/parts"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/environments"
	"github.com/conclave-secrets/conclave/policy"
)

type projectName struct {
	parts.Composite
	Project string `path:"project" doc:"the project"`
}

type environmentName struct {
	projectName
	Environment string `path:"environment" doc:"the environment"`
	Service     string `path:"service" optional:"true" doc:"one of its folders"`
}

// open also applies a deny on the same route of the whole environment, which ends in suffix.
func (q environmentName) open(r *reader, suffix string, capability policy.Capability) (*environment, error) {
	whole := environments.Name{Project: q.Project, Environment: q.Environment}
	for _, name := range []environments.Name{whole, whole.For(q.Service)} {
		if r.c.Tokens.Who.ACL.Decide(policy.Request{Path: name.Path() + suffix, Capability: capability}).Why == policy.Denied {
			return nil, fault.Denied("permission denied: your policies deny " + name.Path() + suffix)
		}
	}
	return r.open(q.Project, whole.For(q.Service).Environment)
}

type resolveRequest struct {
	environmentName
	ServiceName engine.Text  `json:"service_name" doc:"selects a service, if the path has none"`
	Overrides   *engine.Bool `json:"overrides" doc:"false: omit the caller's personal overrides"`
}

func (q *resolveRequest) scope(r *reader) (*scope, error) {
	q.Service = cmp.Or(q.Service, string(q.ServiceName))
	e, err := q.open(r, "", policy.CapabilityRead)
	if err != nil {
		return nil, err
	}
	in, err := r.scope(e)
	if err != nil {
		return nil, err
	}
	absent, err := r.absent(in)
	switch {
	case err != nil:
		return nil, err
	case absent != nil:
		return nil, failure(absent)
	case q.Overrides != nil && !bool(*q.Overrides):
		return in, nil
	}
	return r.withOverrides(in)
}

// absent returns a problem if an environment has lost its secrets, or lacks the selected service.
func (r *reader) absent(in *scope) (*problem, error) {
	e := in.layers[0]
	lost, err := r.emptied(e)
	if err != nil || lost != nil {
		return lost, err
	}
	if e.folder == e.root() || in.problems != nil || slices.Contains(in.services(), e.name.Service()) {
		return nil, nil
	}
	return problemf(environments.Dangling, "%s has no service %s: set its first variable, or select one of %s", e.name.For(""), e.name.Service(),
		strings.Join(append(in.services(), environments.Shared), ", ")), nil
}

// readResolved returns all variables of an environment, or none.
func readResolved(r *reader, q *resolveRequest) (*environments.Resolved, error) {
	r.counts = true
	in, err := q.scope(r)
	if err != nil {
		return nil, err
	}
	out := &environments.Resolved{Variables: map[string]environments.Value{}, Parts: []environments.Part{},
		Overridden: slices.Sorted(maps.Keys(in.overrides))}
	if err := r.disclose(Overrides(), in.layers[0].folder, out.Overridden...); err != nil {
		return nil, err
	}
	values, problems, err := r.resolveAll(in)
	if err != nil {
		return nil, err
	}
	if problems != nil {
		return nil, failure(problems...)
	}
	for _, name := range in.names() {
		v := values[name]
		out.Variables[name] = *valueOf(v.bytes)
		if v.public {
			out.Public = append(out.Public, name)
		} else if v.personal {
			continue
		}
		if is, err := r.unconfirmed(in.variables[name].secret, in.variables[name].field); err != nil {
			return nil, err
		} else if is && in.couldResolve(name) {
			out.Unconfirmed = append(out.Unconfirmed, name)
		}
	}
	if out.Unconfirmed != nil {
		r.c.Warn("These variables look like references, but were written as text, and stay text: %.300s. "+
			"Write each with 'conclave env set' to make it a reference, or with --literal to confirm that it is text.",
			strings.Join(out.Unconfirmed, ", "))
	}
	for _, warning := range lastOf(in.warnings, maxNotes) {
		r.c.Warn("%s", warning)
	}
	if len(out.Variables) == 0 {
		r.c.Warn("The environment %s has no variables.", in.name)
	}
	r.addSources(out)
	out.NoSecrets = len(out.Parts) == 0
	return out, nil
}

// addSources adds what the values were read from.
func (r *reader) addSources(out *environments.Resolved) {
	for _, value := range slices.Sorted(maps.Keys(r.referenced)) {
		out.Referenced = append(out.Referenced, *valueOf([]byte(value)))
	}
	for at, s := range r.secrets {
		part := environments.Part{Mount: at.mount.Path, Secret: at.name, Version: s.Version}
		switch {
		case !s.Readable:
		case at.isRole():
			out.StaticRoles = append(out.StaticRoles, part)
		default:
			out.Parts = append(out.Parts, part)
		}
	}
	for _, e := range r.environments {
		out.Folders = append(out.Folders, environments.Part{Mount: e.folder.mount.Path, Secret: e.folder.name})
	}
	for _, parts := range [][]environments.Part{out.Parts, out.StaticRoles, out.Folders} {
		slices.SortFunc(parts, func(a, b environments.Part) int { return strings.Compare(a.Mount+a.Secret, b.Mount+b.Secret) })
	}
}

func errTooLarge() error {
	return engine.Invalid("the values have more than %d MiB together: move large ones out of the environment", environments.MaxTotalBytes>>20)
}
