package views

import (
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/internal/access/environments"
	"github.com/conclave-secrets/conclave/internal/access/projects"
	"github.com/conclave-secrets/conclave/internal/format/kvapi"
	"github.com/conclave-secrets/conclave/ui"
)

// Reading an environment also needs access to its parents and to what it refers to. This file says how to get it.

// A roster reads each project's members once.
type roster struct {
	v    *ui.Visit
	read map[string]projects.Details
}

func newRoster(v *ui.Visit) roster { return roster{v, map[string]projects.Details{}} }

// of returns a project, which is empty if the user cannot see it.
func (r roster) of(project string) (projects.Details, error) {
	if d, known := r.read[project]; known {
		return d, nil
	}
	d, err := projects.Read(r.v.API(), project)
	if ui.Denied(err) || ui.NotFound(err) {
		err = nil
	}
	r.read[project] = d
	return d, err
}

func viewerOf(e environments.Name) projects.Role {
	return projects.Role{Project: e.Project, Environment: e.Environment, Level: projects.Viewer}
}

// environmentAt returns the environment that would have a secret, given as in a reference: PATH or /MOUNT/data/PATH.
func environmentAt(path string) (_ environments.Name, ok bool) {
	if strings.HasPrefix(path, "/") {
		_, path, _ = strings.Cut(path, "/"+kvapi.Data)
	}
	segments := strings.SplitN(path, "/", 3)
	if len(segments) < 3 {
		return environments.Name{}, false
	}
	name, err := environments.ParseName(segments[0] + "/" + segments[1])
	return name, err == nil
}

// A remedy tells a user how to get what they are denied.
type remedy struct {
	Request     string   // the page that requests access, if an approval policy covers it
	Role        string   // empty if no role would help
	Maintainers []string // who can assign it
}

// Advice returns whom to ask for what.
func (r remedy) Advice() string {
	switch {
	case r.Role == "":
		return "Ask an administrator for access."
	case r.Maintainers == nil:
		return "Ask an administrator for the role " + r.Role + "."
	}
	return "Ask a maintainer (" + strings.Join(r.Maintainers, ", ") + ") for the role " + r.Role + "."
}

// remedy returns nil unless the problem is a denial.
func (r roster) remedy(t environments.Table, p *environments.Problem) (*remedy, error) {
	if p == nil || p.Kind != environments.Denied {
		return nil, nil
	}
	mount, path, isSecret := strings.Cut(p.Path, "/"+kvapi.Data)
	if !isSecret {
		return &remedy{}, nil
	}
	form, err := accessFormFor(r.v, secretRef{mount + "/", path})
	if err != nil {
		return nil, err
	}
	out := &remedy{}
	if len(form.Offers) > 0 {
		out.Request = secretLinkOf(p.Path)
	}
	name, ok := environmentAt(path)
	if !ok {
		return out, nil
	}
	d, err := r.of(name.Project)
	// In an environment that the user can read, another policy denies the secret.
	readable := name.Project == t.Project && slices.ContainsFunc(t.Environments, func(e environments.Environment) bool {
		return wholeOf(e.Name) == name.Environment && !e.Closed
	})
	if err != nil || readable || d.Name != "" && !slices.Contains(d.Environments, name.Environment) {
		return out, err
	}
	out.Role = viewerOf(name).String()
	const most = 3
	for _, a := range d.Members {
		if a.Role.Level == projects.Maintainer && name.CoveredBy(a.Role) && a.Kind != projects.Machine && len(out.Maintainers) < most &&
			!slices.Contains(out.Maintainers, a.Label) {
			out.Maintainers = append(out.Maintainers, a.Label)
		}
	}
	return out, nil
}

const remedyTemplates = `
{{define "remedy"}}{{with .}}{{if .Request}}<a href="{{.Request}}">Request access</a>{{else}}{{text .Advice}}{{end}}{{end}}{{end}}
`
