package views

import (
	"cmp"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/internal/access/projects"
	accessreview "github.com/conclave-secrets/conclave/internal/access/review"
	"github.com/conclave-secrets/conclave/internal/access/users"
	"github.com/conclave-secrets/conclave/ui"
)

const (
	projectsPage = "/ui/projects/"
	projectPage  = "/ui/project/"
	projectsPath = "sys/projects/"
)

// projectsView shows projects with their environments and members.
var projectsView = &ui.View{
	Title: "Projects", Home: projectsPage, Group: ui.GroupSecrets,
	Pages: []ui.Page{
		{Path: projectsPage + "{$}", Get: listProjects},
		{Path: projectsPage + "new", Get: showNewProject, Post: explainingTeam(createProject)},
		{Path: projectPage + "{name}", Get: showProject, Post: explainingTeam(changeProject)},
	},
	Templates: projectTemplates + roleTemplates,
}

// anyName stands for the name of something new, when a view asks for capabilities.
const anyName = "new"

func listProjects(v *ui.Visit) error {
	all, err := projects.List(v.API())
	if err != nil {
		return err
	}
	rights, err := v.Rights(projectsPath + anyName)
	if err != nil {
		return err
	}
	return v.Show("projects", "Projects", map[string]any{"Projects": all, "Creates": rights.Has(projectsPath+anyName, "update")})
}

func showNewProject(v *ui.Visit) error {
	mounts := slices.DeleteFunc(slices.Clone(v.Mounts()), func(m ui.Mount) bool { return !m.Versioned() })
	return v.Show("project-new", "New project", map[string]any{"Mounts": mounts, "Environments": strings.Join(projects.DefaultEnvironments(), ", ")})
}

// projectNameTyped turns a name such as "Web Shop" into web-shop.
func projectNameTyped(text string) string {
	return strings.Join(strings.Fields(strings.ToLower(text)), "-")
}

func createProject(v *ui.Visit) error {
	p := projects.Project{Name: projectNameTyped(v.Form.Get("name")), Mount: v.Form.Get("mount")}
	for _, name := range namesTyped(v.Form.Get("environments")) {
		p.Environments = append(p.Environments, projectNameTyped(name))
	}
	if err := projects.Create(v.API(), p); err != nil {
		return err
	}
	return v.Redirect(projectPage+p.Name, "The project is created, with its roles.")
}

// A projectEnvironment is one card of a project's page.
type projectEnvironment struct {
	Name, Folder string
	Secrets      []secretRef // the first few
	More         bool
	Reads, Adds  bool
}

type projectMember struct {
	roleRow
	Link string // empty if the user may not open it
}

func showProject(v *ui.Visit) error {
	p, err := projects.Read(v.API(), v.Part("name"))
	if ui.NotFound(err) || isTeamInput(err) {
		return &ui.Problem{Status: http.StatusNotFound, Title: "There is no such project", Link: projectsPage, Label: "See the projects"}
	} else if err != nil {
		return err
	}
	paths, scopes := []string{projectsPath + p.Name, users.DirectoryPath}, append([]string{""}, p.Environments...)
	probe := func(environment string) string { return p.Mount + "data/" + p.Name + "/" + environment + "/" + anyName }
	assigns := func(environment string) string {
		return rolesPath + projects.Role{Project: p.Name, Environment: environment, Level: projects.Viewer}.String()
	}
	for _, environment := range p.Environments {
		paths = append(paths, probe(environment), assigns(environment))
	}
	rights, err := v.Rights(append(paths, assigns(""), accessreview.Path(p.Name, "grants"))...)
	if err != nil {
		return err
	}
	var cards []projectEnvironment
	filled := 0
	for _, name := range p.Environments {
		card := projectEnvironment{Name: name, Folder: p.Folder(name), Reads: rights.Has(probe(name), "read"), Adds: rights.Has(probe(name), "create")}
		if err := card.list(v, secretRef{p.Mount, p.Name + "/" + name + "/"}); err != nil {
			return err
		}
		if cards = append(cards, card); len(card.Secrets) > 0 {
			filled++
		}
	}
	scopes = slices.DeleteFunc(scopes, func(environment string) bool { return !rights.Has(assigns(environment), "update") })
	seesAll := rights.Has(users.DirectoryPath, "read")
	choices, err := memberChoices(v, seesAll && len(scopes) > 0)
	if err != nil {
		return err
	}
	var members []projectMember
	for _, a := range p.Members {
		identity := a.Kind == projects.User || a.Kind == projects.Group
		m := projectMember{roleRow: roleRow{Assignment: a, Removable: slices.Contains(scopes, a.Role.Environment) && (identity || seesAll)}}
		if seesAll {
			m.Link = memberLink(a.Member)
		}
		members = append(members, m)
	}
	return v.Show("project", p.Name, map[string]any{"Project": p, "Cards": cards, "Filled": filled, "Members": members, "Scopes": scopes, "Choices": choices,
		"Reviews":  rights.Has(accessreview.Path(p.Name, "grants"), "sudo"),
		"Machines": seesAll, "Changes": rights.Has(projectsPath+p.Name, "update"), "Deletes": rights.Has(projectsPath+p.Name, "delete")})
}

func (e *projectEnvironment) list(v *ui.Visit, folder secretRef) error {
	if !e.Reads {
		return nil
	}
	found, err := folder.browse(v, url.Values{"limit": {"5"}})
	if ui.Denied(err) || ui.NotFound(err) {
		return nil
	}
	for _, entry := range found.Entries {
		e.Secrets = append(e.Secrets, folder.Join(entry.Name))
	}
	e.More = found.After != ""
	return err
}

// memberChoices returns everyone who can be given a role, or nil if the form must ask for a name instead.
func memberChoices(v *ui.Visit, allowed bool) (*users.Directory, error) {
	if !allowed {
		return nil, nil
	}
	d, err := readDirectory(v, url.Values{"limit": {"200"}})
	if err != nil || d.After != "" {
		return nil, err
	}
	d.Users, d.Groups = slices.DeleteFunc(d.Users, func(u users.User) bool { return u.Status == users.Offboarded }), teamGroups(d)
	d.Machines = slices.DeleteFunc(d.Machines, func(m users.Machine) bool { return m.SSO })
	return &d, nil
}

func changeProject(v *ui.Visit) error {
	name := v.Part("name")
	switch here := projectPage + name; {
	case v.Form.Has("unassign"):
		return removeRole(v, here)
	case v.Form.Has("new-environment"):
		if err := projects.AddEnvironment(v.API(), name, projectNameTyped(v.Form.Get("new-environment"))); err != nil {
			return err
		}
		return v.Redirect(here, "The environment is added.")
	case v.Form.Has("delete") && !v.Form.Has("sure"):
		return confirmation{Button: "Delete the project", Back: here, Fields: map[string][]string{"delete": {"1"}},
			Text: "This deletes the project's roles, so its members lose their access. The secrets stay in their folder."}.ask(v, "Delete "+name+"?")
	case v.Form.Has("delete"):
		if err := projects.Delete(v.API(), name); err != nil {
			return err
		}
		return v.Redirect(projectsPage, "The project is deleted. Its secrets are kept.")
	default:
		member, err := memberTyped(v)
		if err != nil {
			return err
		}
		return assignRole(v, here, projects.Role{Project: name, Environment: v.Form.Get("environment"), Level: projects.Level(v.Form.Get("level"))}, member)
	}
}

// memberTyped reads the choice from the list, or else the kind and the name.
func memberTyped(v *ui.Visit) (m projects.Member, err error) {
	kind, name, _ := strings.Cut(cmp.Or(v.Form.Get("member"), v.Form.Get("kind")+" "+v.Form.Get("name")), " ")
	if m = (projects.Member{Kind: projects.Kind(kind), Name: strings.TrimSpace(name)}); m.Name == "" {
		return m, ui.Invalid("Choose a user, a group or a machine.")
	}
	if m.Kind == projects.Machine {
		m.Name, err = users.MachinePath(v.API(), m.Name)
	}
	return m, err
}

const projectTemplates = `
{{define "projects"}}{{$d := .Data}}
<div class="top">
  <h1>Projects</h1>
  {{if and $d.Creates $d.Projects}}<a class="button primary" href="/ui/projects/new">New project</a>{{end}}
</div>
{{if $d.Projects}}<ul class="cards">{{range $d.Projects}}<li class="card">
  <h2><a href="/ui/project/{{.Name}}">{{.Name}}</a></h2>
  <p class="quiet mono">{{text (.Folder "")}}</p>
  <p>{{range .Environments}}<span class="tag">{{.}}</span> {{end}}</p>
</li>{{end}}</ul>
{{else if $d.Creates}}{{empty "A project keeps an application's secrets, by environment, and has its own roles." "New project" "/ui/projects/new"}}
{{else}}{{empty "You have no role in a project yet. Ask its maintainer or an administrator for one."}}{{end}}
{{end}}

{{define "project-new"}}{{$d := .Data}}
<div class="narrow">
<nav class="crumbs" aria-label="Breadcrumb"><a href="/ui/projects/">Projects</a> /</nav>
<h1>New project</h1>
<form method="post" class="card">{{.Hidden}}
  <label>Name <small>It is the name of the project's folder. An existing folder keeps its secrets.</small>
    <input name="name" value="{{.Typed "name" ""}}" maxlength="40" required autofocus autocomplete="off" autocapitalize="none"></label>
  <label>Environments <small>Comma-separated. You can add more later.</small>
    <input name="environments" value="{{.Typed "environments" $d.Environments}}" required autocomplete="off" autocapitalize="none"></label>
  {{if gt (len $d.Mounts) 1}}<label>Mount <select name="mount">{{range $d.Mounts}}
    <option value="{{.Path}}"{{if eq .Path ($.Typed "mount" "secret/")}} selected{{end}}>{{plain .Path}}</option>{{end}}</select></label>
  {{else}}{{range $d.Mounts}}<input type="hidden" name="mount" value="{{.Path}}">{{end}}{{end}}
  <p class="quiet">The project and each environment get the roles viewer, developer and maintainer.</p>
  <div class="row"><button class="primary">Create the project</button><a class="button" href="/ui/projects/">Cancel</a></div>
</form>
</div>
{{end}}

{{define "project"}}{{$d := .Data}}{{$p := $d.Project}}
<nav class="crumbs" aria-label="Breadcrumb"><a href="/ui/projects/">Projects</a> /</nav>
<div class="top">
  <h1>{{$p.Name}}</h1>
  <div class="row">
    {{if $d.Filled}}<a class="button" href="{{link "/ui/secrets/" ($p.Folder "")}}">All secrets</a>
    <a class="button" href="{{link "/ui/grid/" ($p.Folder "")}}">Compare environments</a>
    {{else}}<a class="button" href="{{link "/ui/secrets/" $p.Mount}}">All secrets</a>
    <button disabled title="Add a secret first">Compare environments</button>{{end}}
    <a class="button" href="#members">Who has access</a>
    {{if $d.Reviews}}<a class="button" href="/ui/review?project={{$d.Project.Name}}">Review access</a>{{end}}
  </div>
</div>
<ul class="cards project-environments">{{range $d.Cards}}<li class="card">
  <h2>{{if .Secrets}}<a href="{{link "/ui/secrets/" .Folder}}">{{.Name}}</a>{{else}}{{.Name}}{{end}}</h2>
  {{if .Secrets}}<ul>{{range .Secrets}}<li><a class="mono" href="{{link "/ui/secrets/" .Full}}">{{text .Name}}</a></li>{{end}}
    {{if .More}}<li><a href="{{link "/ui/secrets/" .Folder}}">More<span class="unseen"> in {{.Name}}</span> …</a></li>{{end}}</ul>
  {{else}}<p class="quiet">{{if .Reads}}No secret yet.{{else}}You have no role here.{{end}}</p>{{end}}
  {{if not .Reads}}<a class="button small" href="{{link "/ui/secrets/" .Folder}}?request=1">Request access<span class="unseen"> to {{.Name}}</span></a>{{end}}
  {{if .Adds}}<a class="button small" href="{{link "/ui/edit/" .Folder}}">Add a secret<span class="unseen"> to {{.Name}}</span></a>{{end}}
</li>{{end}}</ul>

<h2 id="members">Who has access</h2>
{{if $d.Members}}<form method="post">{{.Hidden}}<div class="scroll"><table>
  <thead><tr><th>Member</th><th>Role</th><td></td></tr></thead>
  <tbody>{{range $d.Members}}<tr>
    <th scope="row">{{if .Link}}<a href="{{.Link}}">{{text .Label}}</a>{{else}}{{text .Label}}{{end}}
      {{if ne .Kind "user"}}<span class="tag">{{.Kind}}</span>{{end}}</th>
    <td>{{.Role.Level}} <span class="quiet">in {{or .Role.Environment "all environments"}}</span></td>
    <td class="team-action">{{template "role-remove" .}}</td>
  </tr>{{end}}</tbody>
</table></div></form>
{{else}}{{empty "Nobody has a role in this project yet."}}{{end}}
<p class="quiet">Administrators can access all projects, and other policies can too. Each secret shows who can read it.</p>
{{if $d.Scopes}}<form method="post" class="card">{{.Hidden}}
  <h2>Add a member</h2>
  <div class="pair">
  {{with $d.Choices}}<label>Who <select name="member" required><option value="">Choose …</option>
    {{with .Groups}}<optgroup label="Groups">{{range .}}{{$value := print "group " .Name}}
      <option value="{{$value}}"{{if $.Ticked "member" $value}} selected{{end}}>{{plain .Name}}</option>{{end}}</optgroup>{{end}}
    {{with .Users}}<optgroup label="Users">{{range .}}{{$value := print "user " .Login}}
      <option value="{{$value}}"{{if $.Ticked "member" $value}} selected{{end}}>{{plain .Name}} ({{plain .Login}})</option>{{end}}</optgroup>{{end}}
    {{with .Machines}}<optgroup label="Machines">{{range .}}{{$value := print "machine " .Path}}
      <option value="{{$value}}"{{if $.Ticked "member" $value}} selected{{end}}>{{plain .Name}}</option>{{end}}</optgroup>{{end}}
  </select></label>
  {{else}}<label>Kind <select name="kind"><option>user</option><option{{if .Ticked "kind" "group"}} selected{{end}}>group</option>
    {{if $d.Machines}}<option{{if .Ticked "kind" "machine"}} selected{{end}}>machine</option>{{end}}</select></label>
  <label>Name or e-mail address <input name="name" value="{{.Typed "name" ""}}" maxlength="512" required autocomplete="off"
    autocapitalize="none"></label>{{end}}
  <label>Environment <select name="environment">{{range $d.Scopes}}
    <option value="{{.}}"{{if $.Ticked "environment" .}} selected{{end}}>{{or . "all environments"}}</option>{{end}}</select></label>
  </div>
  <fieldset class="team-choices"><legend>Role</legend>{{$level := .Typed "level" "viewer"}}
    <label><input type="radio" name="level" value="viewer"{{if eq $level "viewer"}} checked{{end}}>Viewer
      <small>reads secrets and their versions</small></label>
    <label><input type="radio" name="level" value="developer"{{if eq $level "developer"}} checked{{end}}>Developer
      <small>also writes, deletes and restores them</small></label>
    <label><input type="radio" name="level" value="maintainer"{{if eq $level "maintainer"}} checked{{end}}>Maintainer
      <small>also destroys and rotates them, and assigns roles here</small></label>
  </fieldset>
  <button class="primary">Assign the role</button>
</form>{{end}}
{{if $d.Changes}}<h2>Settings</h2>
<div class="card">
  <form method="post" class="team-inline">{{.Hidden}}
    <label>New environment <input name="new-environment" value="{{.Typed "new-environment" ""}}" maxlength="40" required autocomplete="off"
      autocapitalize="none"></label><button>Add the environment</button></form>
  {{if $d.Deletes}}<form method="post">{{.Hidden}}<button class="danger" name="delete" value="1">Delete the project</button></form>{{end}}
</div>{{end}}
{{end}}
`
