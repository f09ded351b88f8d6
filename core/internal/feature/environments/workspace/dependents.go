package workspace

import (
	"cmp"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/needs"
	"github.com/conclave-secrets/conclave/core/internal/unguarded"
	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/environments"
	"github.com/conclave-secrets/conclave/internal/access/projects"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
	"github.com/conclave-secrets/conclave/internal/plugin/safeguard"
	"github.com/conclave-secrets/conclave/internal/plugin/services"
)

// Violations is manifest.Manifest.Violations for the invariant of protected environments.
func Violations(c *engine.Call, content func(string) engine.Tx) ([]manifest.Reference, error) {
	return core.References(handler(func(r *reader, _ *manifest.Change) (*[]manifest.Reference, error) {
		r.content = content
		all, err := r.c.Rights.Projects()
		var found []manifest.Reference
		for _, p := range all {
			m, _ := r.table.Find(p.Mount)
			if m == nil || m.Path != p.Mount || !m.Manifest.Versioned {
				found = append(found, manifest.Reference{Kind: "project", Path: p.Name, Detail: "no kv version 2 engine is mounted at " + p.Mount})
				continue
			}
			stranded, failure := r.stranded(p, m)
			found, err = append(found, stranded...), cmp.Or(err, failure)
			for _, name := range p.Environments {
				e := environments.Name{Project: p.Name, Environment: name}
				open, failure := r.takesUnprotected(e, place{m, e.String() + "/"})
				err = cmp.Or(err, failure)
				if open != "" {
					found = append(found, manifest.Reference{Kind: "environment", Path: e.String(), Detail: "is protected, but takes values from " + open +
						", whose changes bypass the approvers: protect that too, or remove the parent or reference"})
				}
			}
		}
		return &found, err
	}))(c, manifest.Change{})
}

// stranded finds the variables of environments that no longer exist, as after a restore from before a rename.
func (r *reader) stranded(p projects.Project, m *mounts.Mount) (found []manifest.Reference, _ error) {
	folders, err := r.children(place{m, p.Name}, maxAffected)
	for _, folder := range folders {
		name, isFolder := strings.CutSuffix(folder, "/")
		if !isFolder || slices.Contains(p.Environments, name) {
			continue
		}
		if s, _, err := r.describe(place{m, p.Name + "/" + folder + environments.MainSecret}); err != nil {
			return nil, err
		} else if s.Readable && s.notes.Version > 0 {
			found = append(found, manifest.Reference{Kind: "environment", Path: p.Name + "/" + name, Detail: "was deleted or renamed, but has variables again: " +
				"run 'conclave project add-environment " + p.Name + " " + name +
				"', and then copy or delete it"})
		}
	}
	return found, err
}

// takesUnprotected returns a folder of its project from which a protected environment must not take values, or "".
func (r *reader) takesUnprotected(e environments.Name, folder place) (string, error) {
	if p, err := r.protection(folder); err != nil || p == nil {
		return "", err
	}
	targets, err := r.sources(folder)
	for _, target := range targets {
		if _, err := r.checkSource(e, target); errors.As(err, new(*engine.InvalidError)) {
			return path.Dir(target.String()), nil
		} else if err != nil {
			return "", err
		}
	}
	return "", err
}

// WarnOfHeirs names the environments of other projects that inherit from one that is being deleted.
func WarnOfHeirs(c *core.Call, p projects.Project) error {
	r, done, err := newReader(c, unguarded.TooMany)
	defer done()
	if err != nil {
		return err
	}
	m, _ := r.table.Find(p.Mount)
	for i := 0; m != nil && m.Manifest.Versioned && i < len(p.Environments); i++ {
		name := p.Name + "/" + p.Environments[i]
		users, err := r.linked(place{m, name + "/"})
		if err != nil {
			return err
		}
		for _, s := range users {
			if heir, _ := environmentOf(s.place); s.parent() == name && heir.Project != p.Name {
				if err := r.inUse("the environment %s inherits from %s, and does not resolve until you change its parent", heir, name); err != nil {
					return err
				}
			}
		}
	}
	return r.warnOfReferences(m, p)
}

// warnOfReferences names the environments of other projects that refer to a project's secrets. Their readers need its roles.
func (r *reader) warnOfReferences(m *mounts.Mount, p projects.Project) error {
	if m == nil || !m.Manifest.Versioned {
		return nil
	}
	var names []string
	err := r.eachSecret(place{m, p.Name + "/"}, func(at place) error {
		_, err := r.usedBy(at, "")
		for _, u := range r.uses[at] {
			if in, _ := environmentOf(u.from.place); in.Project != p.Name {
				names = append(names, in.String())
			}
		}
		return err
	})
	if err != nil || names == nil {
		return err
	}
	return r.inUse("these environments refer to its secrets, and stop resolving for whoever reads those through its roles: %s", needs.List(names))
}

// inUse warns of what depends on a project that is being deleted, or refuses that.
func (r *reader) inUse(format string, args ...any) error {
	r.c.Warn(format, args...)
	return services.Must[safeguard.Host](r.c.Tx).RefuseDeletion(fmt.Sprintf(format, args...))
}

// eachSecret visits the secrets at any depth of a folder.
func (r *reader) eachSecret(dir place, visit func(place) error) error {
	names, err := r.children(dir, environments.MaxSecrets)
	for i := 0; err == nil && i < len(names); i++ {
		if strings.HasSuffix(names[i], "/") {
			err = r.eachSecret(dir.in(names[i]), visit)
		} else {
			err = visit(dir.in(names[i]))
		}
	}
	return err
}
