package guides

import (
	"net/url"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/internal/access/environments"
	"github.com/conclave-secrets/conclave/internal/access/steps"
	"github.com/conclave-secrets/conclave/internal/format/humanize"
	"github.com/conclave-secrets/conclave/internal/format/lazyregexp"
	"github.com/conclave-secrets/conclave/internal/format/reference"
)

// A passwordVariable is a project's variable that has a database password, which a static role takes over.
type passwordVariable struct {
	environment environments.Name
	revision    string
	password    string
	// If it is a URL, before and after are the stored text around the user and the password, which may have references.
	before, after string
}

// loginInURL splits a URL into what precedes the user, the user, the password, and the rest.
var loginInURL = lazyregexp.New(`^([A-Za-z][\w+.:-]*://)([^:/@]+):([^/]+)(@[^@/]*(?:/.*)?)$`)

// readPasswordVariable reads the variable that the fields name. Its errors quote no value.
func readPasswordVariable(r *run) (*passwordVariable, error) {
	environment, err := environments.ParseName(r.get("environment"))
	if err != nil {
		return nil, err
	}
	name := r.get("variable")
	var table environments.Table
	query := url.Values{"environments": {environment.Environment}, "variables": {name}, "values": {"true"}}
	if err := r.cluster.Using(steps.Options{Query: query}).Read(environments.Path+environment.Project, &table); err != nil {
		return nil, err
	}
	column := table.Environments[0]
	if len(column.Variables) == 0 || column.Variables[0].Value == nil || column.Variables[0].Value.Text == "" {
		return nil, reject("'conclave env list --env "+environment.String()+"' shows its variables.",
			"%s has no variable %s with a value that you may read", environment, name)
	}
	v := &passwordVariable{environment: environment, revision: column.Revision}
	return v, v.parse(r, column.Variables[0])
}

func (v *passwordVariable) parse(r *run, cell environments.Variable) error {
	resolved := loginInURL.FindStringSubmatch(cell.Value.Text)
	if resolved == nil {
		if !r.in.Has("user-variable") || r.get("user-variable") == cell.Name {
			return reject("Name the variable from which the application takes the user name.",
				"%s is no URL with a user and a password, but the user name changes with each rotation too", cell.Name)
		}
		v.password = cell.Value.Text
		return nil
	}
	stored := loginInURL.FindStringSubmatch(cell.Stored.Text)
	switch {
	case stored == nil || strings.Contains(stored[2]+stored[3], "{{"):
		return reject("Name the variables that have the password and the user name.", "%s takes its user or password from a reference", cell.Name)
	case resolved[2] != r.get("static-user"):
		return reject("Name the user that the application logs in as.", "the URL in %s has another user than %s", cell.Name, r.get("static-user"))
	case strings.Contains(resolved[3], "%"):
		return reject("Enter the password instead, rotate it, and then set the variable.",
			"the password in %s is URL-encoded, and a reference would insert it without that encoding", cell.Name)
	}
	v.before, v.password, v.after = stored[1], stored[3], stored[4]
	return nil
}

// edits returns the changes that make the variables refer to the credential at an API path.
func (v *passwordVariable) edits(r *run, creds string) []environments.Edit {
	refer := func(field string) string {
		return reference.Braced(reference.Reference{Path: reference.OfAPI(creds), Field: field})
	}
	set := func(name, text string) environments.Edit {
		return environments.Edit{Environment: v.environment.Environment, Name: name, Value: &environments.Value{Text: text}}
	}
	text := refer("password")
	if v.before != "" {
		text = v.before + refer("username") + ":" + text + v.after
	}
	all := []environments.Edit{set(r.get("variable"), text)}
	if r.in.Has("user-variable") {
		all = append(all, set(r.get("user-variable"), refer("username")))
	}
	return all
}

// referTo changes the variables, unless that would keep an application from starting.
func (v *passwordVariable) referTo(r *run, role *staticRole) error {
	path := environments.Path + v.environment.Project
	change := object{"edits": v.edits(r, role.creds()), "revisions": map[string]string{v.environment.Environment: v.revision}, "dry_run": true}
	var result environments.Result
	if err := r.Write(path, change, &result); err != nil {
		return during("testing the change of "+r.get("variable"), err, "")
	}
	harmful := slices.ContainsFunc(result.Effects, environments.Effect.Harmful)
	if !harmful {
		change["dry_run"] = false
		err := r.Write(path, change, &result)
		if err != nil && r.Uncertain(err) { // the role must stay, because the variable may refer to it
			r.next("It is unknown whether %s was changed: %v. Check that with 'conclave env history --env %s'.", r.get("variable"), err, v.environment)
			r.snippet("Change the variable", v.command(r, role.creds()))
			return nil
		}
		if err != nil {
			return during("changing "+r.get("variable"), err, "")
		}
	}
	for _, note := range result.Notes {
		r.warn("%s", note)
	}
	switch {
	case harmful:
		r.next("%s is unchanged, because some of its readers may not read the role. Before the first rotation, give them the policy %s, and change it.",
			r.get("variable"), role.policy())
		r.snippet("Change the variable", v.command(r, role.creds()))
	case result.Request != "":
		r.next("%s is unchanged until the change request %s is approved. Before the first rotation, run 'conclave env apply %[2]s --wait'.",
			r.get("variable"), result.Request)
	default:
		r.changed("%s in %s now refers to the role, and follows its rotations.", r.get("variable"), v.environment)
	}
	return nil
}

// command returns the command that makes the edits. It omits the parameters of a URL, which may have other secrets.
func (v *passwordVariable) command(r *run, creds string) string {
	shown := *v
	if address, _, hasParameters := strings.Cut(v.after, "?"); hasParameters {
		shown.after = address + "?PARAMETERS"
	}
	words := []string{"conclave env set --env", v.environment.String()}
	for _, e := range shown.edits(r, creds) {
		words = append(words, humanize.ShellWord(e.Name+"="+e.Value.Text))
	}
	return strings.Join(words, " ")
}
