package views

import (
	"cmp"
	"maps"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/deletions"
	"github.com/conclave-secrets/conclave/internal/access/environments"
	"github.com/conclave-secrets/conclave/internal/access/projects"
	"github.com/conclave-secrets/conclave/ui"
)

// environmentsView has a project's tabs that are about whole environments: their use, their history, and their settings.
var environmentsView = &ui.View{Home: projectsPage,
	Pages: []ui.Page{
		{Path: projectPage + "{name}/use", Get: showUsage},
		{Path: projectPage + "{name}/history", Get: showEnvironmentHistory, Post: rollBack},
		{Path: projectPage + "{name}/settings", Get: showProjectSettings, Post: explainingTeam(changeProjectSettings)},
	},
	Templates: environmentTemplates + usageTemplates}

// An environmentChoice is the environment that a tab shows, out of those that the user may read.
type environmentChoice struct {
	projectTop
	Choices []string
	Chosen  *environments.Environment // nil if the user may read none
}

func chooseEnvironment(v *ui.Visit, tab string) (environmentChoice, error) {
	t, err := readTable(v, nil)
	c := environmentChoice{projectTop: projectTop{t.Project, tab}}
	for i, e := range t.Environments {
		if e.Closed {
			continue
		}
		c.Choices = append(c.Choices, e.Name)
		if c.Chosen == nil && cmp.Or(v.Query("environment"), e.Name) == e.Name {
			c.Chosen = &t.Environments[i]
		}
	}
	return c, err
}

type shownEvent struct {
	environments.Event
	Diff []variableChange
}

func showEnvironmentHistory(v *ui.Visit) error {
	c, err := chooseEnvironment(v, "history")
	if err != nil {
		return err
	}
	var history environments.History
	query := url.Values{}
	if variable := v.Query("variable"); variable != "" {
		query.Set("variable", variable)
	}
	if c.Chosen != nil {
		path := environments.Name{Project: c.Name, Environment: c.Chosen.Name}.Path() + "/history"
		if _, err := v.Do(ui.Request{Verb: engine.VerbRead, Path: path, Query: query}, &history); err != nil {
			return err
		}
	}
	var events []shownEvent
	for _, e := range history.Events {
		events = append(events, shownEvent{e, diffOf(e.Differences)})
	}
	return v.Show("environment-history", "History of "+c.Name, map[string]any{"Choice": c, "Events": events, "Gone": history.Gone,
		"People": history.People, "Variable": v.Query("variable")})
}

func rollBack(v *ui.Visit) error {
	name, err := environments.ParseSelection(v.Part("name") + "/" + v.Query("environment"))
	if err != nil {
		return errNoProject
	}
	to, err := time.Parse(time.RFC3339Nano, v.Form.Get("to"))
	if err != nil { // without the script, the field has no zone
		if to, err = time.Parse("2006-01-02T15:04", v.Form.Get("to")); err != nil {
			return ui.Invalid("Enter the date and time to roll back to.")
		}
	}
	if v.Form.Has("restore") { // that is another diff, which the user has not seen
		v.Form["credential"] = append(v.Form["credential"], v.Form["restore"]...)
		v.Form.Del("restore")
		if v.Form.Get("do") == "confirm" {
			v.Form.Set("do", "review")
			v.Warn("Nothing is saved yet. The diff now includes the credentials that you have selected.")
		}
	}
	p := proposal{Project: name.Project, Title: "Roll back " + name.Environment, To: to,
		Back: projectPage + name.Project + "/history?environment=" + name.Environment}
	p.send = func(o environments.Options, revisions map[string]string) (r environments.RollbackResult, err error) {
		body := environments.Rollback{To: to, Revision: revisions[name.Environment], Partial: v.Form.Has("partial"),
			Credentials: v.Form["credential"], Options: o}
		_, err = v.Do(ui.Request{Verb: engine.VerbWrite, Path: name.Path() + "/rollback", Body: body, Once: !o.DryRun}, &r)
		return r, err
	}
	return p.handle(v)
}

type environmentSettings struct {
	environments.Environment
	Parents              []string // to choose from
	Protects, Unprotects bool
}

// Approvers returns the groups as the form has them.
func (e environmentSettings) Approvers() string {
	return strings.Join(cmp.Or(e.Protection, &environments.Protection{}).Approvers, ", ")
}

// Approvals returns the number for the form.
func (e environmentSettings) Approvals() int {
	return cmp.Or(e.Protection, &environments.Protection{Approvals: 1}).Approvals
}

func showProjectSettings(v *ui.Visit) error {
	name, err := projectOf(v)
	if err != nil {
		return err
	}
	all, err := projects.List(v.API())
	if err != nil {
		return err
	}
	at := slices.IndexFunc(all, func(p projects.Project) bool { return p.Name == name })
	if at < 0 {
		return errNoProject
	}
	var t environments.Table
	if _, _, unmounted := v.MountOf(all[at].Mount); unmounted != nil { // the project can still be deleted
		v.Warn("The project's mount " + all[at].Mount + " was moved or removed, or you have no access to it.")
	} else if t, err = readTable(v, nil); err != nil {
		return err
	}
	protection := func(environment string) string {
		return environments.Name{Project: name, Environment: environment}.ProtectionPath()
	}
	paths, parents := []string{projectsPath + name}, map[string]bool{}
	for _, p := range all {
		for _, environment := range p.Environments {
			parents[p.Name+"/"+environment] = true
		}
	}
	for _, e := range t.Environments {
		paths = append(paths, protection(e.Name))
		if e.Closed {
			delete(parents, name+"/"+e.Name)
		}
	}
	rights, err := v.Rights(paths...)
	if err != nil {
		return err
	}
	var list []environmentSettings
	for _, e := range t.Environments {
		own := maps.Clone(parents)
		delete(own, name+"/"+e.Name)
		if e.Inherits != "" {
			own[e.Inherits] = true
		}
		list = append(list, environmentSettings{e, slices.Sorted(maps.Keys(own)), rights.Has(protection(e.Name), "update"), rights.Has(protection(e.Name), "delete")})
	}
	return v.Show("project-settings", "Settings of "+name, map[string]any{"Top": projectTop{name, "settings"}, "Project": all[at], "Environments": list,
		"Changes": rights.Has(projectsPath+name, "update"), "Deletes": rights.Has(projectsPath+name, "delete")})
}

func changeProjectSettings(v *ui.Visit) error {
	project, err := projectOf(v)
	if err != nil {
		return err
	}
	switch here := projectPage + project + "/settings"; {
	case v.Form.Has("new-environment"):
		if err := projects.AddEnvironment(v.API(), project, projectNameTyped(v.Form.Get("new-environment"))); err != nil {
			return err
		}
		return v.Redirect(here, "The environment is added.")
	case v.Form.Has("delete") && !v.Form.Has("sure"):
		preview := projects.PreviewDeletion(v.Client(), project, "")
		return confirmation{Button: "Delete the project", Back: here, Fields: map[string][]string{"delete": {"1"}},
			Effects: preview.Effects, Rejected: preview.Rejected,
			Text: "This deletes the project's roles, so its members lose their access. The secrets stay in their folder."}.ask(v, "Delete "+project+"?")
	case v.Form.Has("delete"):
		if err := projects.Delete(v.Client(), project); err != nil {
			return err
		}
		return v.Redirect(projectsPage, "The project is deleted. Its secrets are kept.")
	default:
		name, err := environments.ParseName(project + "/" + v.Form.Get("environment"))
		if err != nil {
			return err
		}
		return changeEnvironment(v, name, here)
	}
}

func changeEnvironment(v *ui.Visit, name environments.Name, back string) error {
	switch field := func(prefix string) string { return v.Form.Get(prefix + name.Environment) }; {
	case v.Form.Has("unprotect") && !v.Form.Has("sure"):
		return confirmation{Button: "Remove the protection", Back: back, Fields: map[string][]string{"unprotect": {"1"}, "environment": {name.Environment}},
			Text: "Everyone who may write to it can then change it without an approval."}.ask(v, "Stop protecting "+name.String()+"?")
	case v.Form.Has("unprotect"):
		if err := v.Delete(name.ProtectionPath()); err != nil {
			return err
		}
		return v.Redirect(back, "The protection is removed.")
	case v.Form.Has("copy"):
		p := changeProposal(v, name.Project, environments.Change{Copy: &environments.Copy{From: field("source."), To: name.Environment}})
		p.Title, p.Back = "Copy variables to "+name.Environment, back
		return p.handle(v)
	case v.Form.Has("end"):
		return endEnvironment(v, name, back)
	case v.Form.Has("protect"):
		approvals, err := strconv.Atoi(field("approvals."))
		if err != nil {
			return ui.Invalid("Enter the number of approvals.")
		}
		if err := v.Write(name.ProtectionPath(), environments.Protection{Approvers: namesTyped(field("approvers.")), Approvals: approvals}, nil); err != nil {
			return err
		}
		return v.Redirect(back, "Changes to "+name.Environment+" now need an approval.")
	default:
		p := changeProposal(v, name.Project, environments.Change{Edits: []environments.Edit{}, Inherit: map[string]string{name.Environment: field("parent.")}})
		p.Title, p.Back = "Change the parent of "+name.Environment, back
		return p.handle(v)
	}
}

// endEnvironment renames or deletes one.
func endEnvironment(v *ui.Visit, name environments.Name, back string) error {
	verb, effect, successor := "Delete", environments.DeleteEffect, ""
	if v.Form.Get("end") == "rename" {
		if verb, effect, successor = "Rename", environments.RenameEffect, projectNameTyped(v.Form.Get("successor")); successor == "" {
			return ui.Invalid("Enter the new name.")
		}
	}
	if !v.Form.Has("sure") {
		var preview deletions.Preview
		if successor == "" {
			preview = projects.PreviewDeletion(v.Client(), name.Project, name.Environment)
		}
		return confirmation{Button: verb + " the environment", Back: back, Text: "This " + strings.ReplaceAll(effect, "\n", " ") + ".",
			Effects: preview.Effects, Rejected: preview.Rejected,
			Fields: map[string][]string{"end": v.Form["end"], "environment": {name.Environment}, "successor": {successor}}}.ask(v, verb+" "+name.String()+"?")
	}
	if err := environments.Delete(v.Client(), name, successor, func(warning string) { v.Warn(warning) }); err != nil {
		return err
	}
	return v.Redirect(back, "The environment is "+strings.ToLower(verb)+"d.")
}

const environmentTemplates = `
{{define "environment-choice"}}{{template "project-top" .}}
{{with .Choices}}<nav class="segments reports" aria-label="Environment">{{range .}}<a href="?environment={{.}}"
  {{- if and $.Chosen (eq . $.Chosen.Name)}} aria-current="true"{{end}}>{{.}}</a>{{end}}</nav>{{end}}
{{if not .Chosen}}{{empty "This environment does not exist, or you may not read it." "See the variables" (print "/ui/project/" .Name)}}{{end}}
{{end}}

{{define "environment-history"}}{{$d := .Data}}
{{template "environment-choice" $d.Choice}}
{{with $e := $d.Choice.Chosen}}
{{with $d.Variable}}<p class="note">These are the changes of <span class="mono">{{text .}}</span>. A rollback applies to the whole environment.
  <a href="?environment={{$e.Name}}">Show all changes</a></p>{{end}}
{{if $d.Events}}<form method="post" action="?environment={{$e.Name}}">{{$.Hidden}}<ol class="list history">{{range $i, $event := $d.Events}}<li>
  <div><strong>{{time .Time}}</strong>{{with .Author}} by {{text ($d.People.Of .)}}{{end}}
    {{- with .Inherited}} <span class="tag">inherited from {{.}}</span>{{end}}
    {{- with .Approvers}}, approved by {{range $j, $who := .}}{{if $j}}, {{end}}{{text ($d.People.Of $who)}}{{end}}{{end}}
    {{with .Reason}}<div>Reason: {{text .}}</div>{{end}}
    <small><a href="{{link "/ui/versions/" .Secret}}">{{text .Secret}}</a>, version {{.Version}}</small></div>
  {{if and $e.Writable (not .Inherited) (or $i $d.Variable)}}<button class="small" name="to" value="{{.Time.Format "2006-01-02T15:04:05.999999999Z07:00"}}">Roll back to here</button>
  {{- else if not (or $i $d.Variable)}}<span class="tag good">current</span>{{end}}
  <ul class="wide">{{range .Diff}}<li>{{template "change" .Change}} <span{{if .Name}} class="mono"{{end}}>{{text .Change.Name}}</span></li>{{end}}
    {{- range .Effects}}<li>{{text .}}</li>{{end}}
    {{- if .Incomplete}}<li class="quiet">The previous version is gone, so the differences are unknown.</li>{{end}}</ul>
</li>{{end}}</ol></form>
{{if $e.Writable}}<form method="post" action="?environment={{$e.Name}}" class="team-inline">{{$.Hidden}}
  <label>Or roll back to a time <small>In <span data-zone>UTC</span>. You see the diff first.</small>
    <input type="datetime-local" name="to" required data-instant></label><button>Review the rollback</button></form>{{end}}
{{else}}{{empty "There are no changes yet."}}{{end}}
{{with $d.Gone}}<h2>Versions that are gone</h2>{{template "versions-gone" .}}{{end}}
{{end}}
{{end}}

{{define "project-settings"}}{{$d := .Data}}
{{template "project-top" $d.Top}}
<ul class="cards roomy">{{range $e := $d.Environments}}<li class="card environment-settings">
  <h2>{{.Name}}{{if .Protection}} <span class="tag">protected</span>{{end}}</h2>
  <dl>{{if not .Closed}}<dt>Secrets</dt><dd>{{if .Variables}}<a href="{{link "/ui/secrets/" ($d.Project.Folder .Name)}}">{{text ($d.Project.Folder .Name)}}</a>
    {{- else}}{{text ($d.Project.Folder .Name)}}{{end}}</dd><dt>Parent</dt><dd>{{or .Inherits "none"}}</dd>{{else}}<dt>Secrets</dt><dd>no access</dd>{{end}}
    {{with .Heirs}}<dt>Inherited by</dt><dd>{{range .}}<div>{{.}}</div>{{end}}</dd>{{end}}
    {{if not .Closed}}<dt>Changes</dt>
    <dd>{{with .Protection}}need {{count .Approvals "approval"}} from {{text $e.Approvers}}{{else}}need no approval{{end}}</dd>{{end}}</dl>
  {{if and .Writable (not .Closed)}}<details{{if $.Typed (print "parent." .Name) ""}} open{{end}}><summary>Inheritance<span class="unseen"> of {{.Name}}</span></summary>
  <form method="post">{{$.Hidden}}<input type="hidden" name="environment" value="{{.Name}}">{{$parent := $.Typed (print "parent." .Name) .Inherits}}
    <label>Parent of {{.Name}} <small>It supplies the variables that {{.Name}} does not set. Readers need access to both.</small>
      <select name="parent.{{.Name}}"><option value="">none</option>
      {{- range .Parents}}<option{{if eq . $parent}} selected{{end}}>{{.}}</option>{{end}}</select></label>
    <button name="do" value="review">Review the change<span class="unseen"> of {{.Name}}</span></button></form></details>
  <details><summary>Copy variables<span class="unseen"> to {{.Name}}</span></summary>
  <form method="post">{{$.Hidden}}<input type="hidden" name="environment" value="{{.Name}}">
    <label>Source for {{.Name}} <small>Only the variables that its applications do not get yet are copied.</small><select name="source.{{.Name}}">
      {{- range $d.Environments}}{{if and (ne .Name $e.Name) (not .Closed)}}<option>{{.Name}}</option>{{end}}{{end}}</select></label>
    <button name="copy" value="1">Review the copy<span class="unseen"> to {{.Name}}</span></button></form></details>{{end}}
  {{if $d.Changes}}<details><summary>Rename or delete<span class="unseen"> {{.Name}}</span></summary>
  <form method="post">{{$.Hidden}}<input type="hidden" name="environment" value="{{.Name}}">
    <label>New name of {{.Name}} <input name="successor" maxlength="40" autocomplete="off" autocapitalize="none"></label>
    <div class="row"><button name="end" value="rename">Rename {{.Name}}</button><button class="danger" name="end" value="delete">Delete {{.Name}}</button></div>
  </form></details>{{end}}
  {{if .Protects}}<details{{if $.Typed (print "approvers." .Name) ""}} open{{end}}><summary>Protection<span class="unseen"> of {{.Name}}</span></summary>
  <form method="post">{{$.Hidden}}<input type="hidden" name="environment" value="{{.Name}}">
    <label>Approvers of {{.Name}} <small>Groups, separated by commas.</small>
      <input name="approvers.{{.Name}}" value="{{$.Typed (print "approvers." .Name) .Approvers}}" required autocomplete="off" autocapitalize="none"></label>
    <label>Approvals for each change <input type="number" name="approvals.{{.Name}}" value="{{$.Typed (print "approvals." .Name) .Approvals}}" min="1" required></label>
    <div class="row"><button name="protect" value="1">{{if .Protection}}Save{{else}}Protect {{.Name}}{{end}}</button>
    {{if and .Protection .Unprotects}}<button class="danger" name="unprotect" value="1" formnovalidate>Remove the protection</button>{{end}}</div>
  </form></details>{{end}}
</li>{{end}}</ul>
<form action="/ui/project/{{$d.Project.Name}}" class="card team-inline">
  <label>New service <small>It has its own variables in each environment, and gets the shared ones.</small>
    <input name="service" maxlength="64" required autocomplete="off" autocapitalize="none"></label><button>Set its variables</button></form>
{{if $d.Changes}}<div class="card">
  <form method="post" class="team-inline">{{.Hidden}}
    <label>New environment <small>Name it “shared” to keep the values that others inherit or refer to.</small>
      <input name="new-environment" value="{{.Typed "new-environment" ""}}" maxlength="40" required autocomplete="off" autocapitalize="none"></label>
    <button>Add the environment</button></form>
  {{if $d.Deletes}}<form method="post">{{.Hidden}}<button class="danger" name="delete" value="1">Delete the project</button></form>{{end}}
</div>{{end}}
{{end}}
`
