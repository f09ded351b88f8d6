package views

import (
	"maps"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/internal/access/environments"
	"github.com/conclave-secrets/conclave/internal/access/projects"
	"github.com/conclave-secrets/conclave/internal/format/kvapi"
	"github.com/conclave-secrets/conclave/internal/format/reference"
	"github.com/conclave-secrets/conclave/ui"
)

// Reading an environment also needs access to its parents and to what it refers to. This file says who lacks that, and how to get it.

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

func covers(role projects.Role, e environments.Name) bool {
	return role.Project == e.Project && (role.Environment == "" || role.Environment == e.Environment)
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
		if a.Role.Level == projects.Maintainer && covers(a.Role, name) && a.Kind != projects.Machine && len(out.Maintainers) < most &&
			!slices.Contains(out.Maintainers, a.Label) {
			out.Maintainers = append(out.Maintainers, a.Label)
		}
	}
	return out, nil
}

// A lockout names the members who need another role to keep reading an environment.
type lockout struct {
	Environment string
	Role        projects.Role
	Members     []projects.Assignment
	Unsure      bool // the user cannot see who has that role
}

// newSources returns what a change makes each environment depend on. One that is inherited from is true.
func newSources(edits []environments.Edit, differences []environments.Difference) map[string]map[environments.Name]bool {
	all := map[string]map[environments.Name]bool{}
	add := func(environment string, source environments.Name, inherits bool) {
		if all[environment] == nil {
			all[environment] = map[environments.Name]bool{}
		}
		all[environment][source] = all[environment][source] || inherits
	}
	for _, edit := range edits {
		if edit.Value == nil || edit.Literal || edit.Personal {
			continue
		}
		text, _ := reference.ParseValue(edit.Value.Text) // the dry run has rejected a malformed one
		for _, ref := range text.References() {
			if source, ok := environmentAt(string(ref.Path)); ok {
				add(edit.Environment, source, false)
			}
		}
	}
	for _, d := range differences {
		if d.Action == environments.Inherits && d.After != nil {
			if source, err := environments.ParseName(d.After.Text); err == nil {
				add(d.Environment, source, true)
			}
		}
	}
	return all
}

// addIndirect adds the parents and the references of the inherited sources, as far as the table has them.
func addIndirect(t environments.Table, sources map[environments.Name]bool) {
	for range environments.MaxParents {
		for _, e := range t.Environments {
			if !sources[environments.Name{Project: t.Project, Environment: wholeOf(e.Name)}] {
				continue
			}
			if parent, err := environments.ParseName(e.Inherits); err == nil {
				sources[parent] = true
			}
			for _, variable := range e.Variables {
				for _, ref := range variable.Refers {
					if source, ok := environmentAt(ref); ok && !sources[source] {
						sources[source] = false
					}
				}
			}
		}
	}
}

// lockouts returns the members whose roles do not cover the new parents and references of a proposal.
func (p *proposal) lockouts(v *ui.Visit) (all []lockout, _ error) {
	changed := newSources(p.edits, p.Differences)
	if len(p.Differences) == 0 || len(changed) == 0 {
		return nil, nil
	}
	r := newRoster(v)
	own, err := r.of(p.Project)
	if err != nil {
		return nil, err
	}
	t, err := readTable(v, nil)
	if err != nil {
		return nil, err
	}
	for _, e := range t.Environments {
		sources := changed[e.Name]
		addIndirect(t, sources)
		readers := []environments.Name{{Project: p.Project, Environment: wholeOf(e.Name)}}
		for _, heir := range e.Heirs {
			if name, err := environments.ParseName(heir); err == nil {
				readers = append(readers, name)
			}
		}
		for _, source := range slices.SortedFunc(maps.Keys(sources), func(a, b environments.Name) int { return strings.Compare(a.String(), b.String()) }) {
			theirs, err := r.of(source.Project)
			if err != nil {
				return nil, err
			} else if theirs.Name != "" && !slices.Contains(theirs.Environments, source.Environment) {
				continue // no role opens it, and the server's note names the path
			}
			if members := lacking(own.Members, readers, theirs.Members, source); members != nil {
				all = append(all, lockout{e.Name, viewerOf(source), members, theirs.Name == ""})
			}
		}
	}
	return all, nil
}

// lacking returns the members who have a role in one of the readers, but none among theirs in the source.
func lacking(members []projects.Assignment, readers []environments.Name, theirs []projects.Assignment, source environments.Name) (all []projects.Assignment) {
	settled := map[projects.Member]bool{}
	for _, a := range theirs {
		settled[a.Member] = settled[a.Member] || covers(a.Role, source)
	}
	for _, a := range members {
		if !settled[a.Member] && slices.ContainsFunc(readers, func(e environments.Name) bool { return covers(a.Role, e) }) {
			all, settled[a.Member] = append(all, a), true
		}
	}
	return all
}

const remedyTemplates = `
{{define "remedy"}}{{with .}}{{if .Request}}<a href="{{.Request}}">Request access</a>{{else}}{{text .Advice}}{{end}}{{end}}{{end}}

{{define "lockout"}}<div class="note warn uses"><strong>These members {{if .Unsure}}may{{else}}would{{end}} be locked out of {{.Environment}}.</strong>
  They need the role <code>{{.Role}}</code>, unless a group or another policy gives them that access.
  <ul>{{range .Members}}<li>{{text .Label}}{{if ne .Kind "user"}} ({{.Kind}}){{end}}, {{.Role.Label}}</li>{{end}}</ul></div>{{end}}
`
