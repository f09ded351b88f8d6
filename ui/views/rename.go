package views

import (
	"errors"
	"strings"

	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/secret/rename"
	"github.com/conclave-secrets/conclave/ui"
)

// renaming moves a secret to another path in its mount.
var renaming = &ui.View{Home: secretsPage, Pages: []ui.Page{{Path: "/ui/rename/{path...}", Get: showRename, Post: postRename}}, Templates: renameTemplates}

func showRename(v *ui.Visit) error {
	p, err := secretRefOf(v)
	if err != nil {
		return err
	}
	dependents, err := dependentsOf(v, p)
	if err != nil {
		return err
	}
	return v.Show("rename", "Rename "+p.Full(), map[string]any{"Place": p, "Dependents": dependents})
}

// otherSecret parses a path that the user has entered as the target of p.
func (p secretRef) otherSecret(typed string) (secretRef, error) {
	to := secretRef{p.Mount, strings.Trim(typed, "/ ")}
	if _, err := engine.ParsePath(to.Path, 0); err != nil || to.IsFolder() || to == p {
		return to, ui.Invalid("Enter the path of another secret in %s, such as shop/production/db.", p.Mount)
	}
	return to, nil
}

func postRename(v *ui.Visit) error {
	p, err := secretRefOf(v)
	if err != nil {
		return err
	}
	to, err := p.otherSecret(v.Form.Get("to"))
	if err != nil {
		return err
	}
	var unconfirmed []string
	review := func(warnings []string) error {
		if warnings == nil || v.Form.Has("sure") {
			return nil
		}
		unconfirmed = warnings
		return &rename.RejectedError{Why: "it was not confirmed"}
	}
	v.Repeatable() // a failed rename is undone
	done, err := rename.Secret(rename.Store{Client: v.Client(), Mount: p.Mount, Review: review, Copy: func(_ string, version uint64, _ string, cas uint64) error {
		old, err := p.read(v, version)
		if err == nil {
			_, err = to.put(v, cas, old.Data)
		}
		return err
	}}, p.Path, to.Path)
	if unconfirmed != nil {
		return confirmation{Button: "Rename it anyway", Back: ui.Link(secretsPage, p.Full()), Fields: map[string][]string{"to": {to.Path}},
			Text: "Applications depend on this secret.", Effects: unconfirmed}.ask(v, "Rename "+p.Name()+"?")
	}
	if errors.As(err, new(*rename.RejectedError)) {
		return ui.Invalid("The secret cannot be renamed, because %v.", err)
	} else if err != nil {
		return err
	}
	if done.Warning != "" {
		v.Warn(done.Warning)
	}
	if done.Kept != "" {
		v.Warn("The old path remains, with its current version deleted, because " + done.Kept + ".")
	}
	return v.Redirect(ui.Link(secretsPage, to.Full()), "The secret is renamed, with "+show.Count(done.Versions, "version")+".")
}

const renameTemplates = `
{{define "rename"}}{{$p := .Data.Place}}
{{template "crumbs" $p}}
<h1>Rename {{text $p.Name}}</h1>
{{template "dependents" .Data}}{{with .Data.Dependents.Deletion}}<p class="note warn">{{sentence .}}</p>{{end}}
<form method="post" class="card" spellcheck="false">{{.Hidden}}
  <label>New path <small>In {{text $p.Mount}}. Change a folder to move the secret.</small>
    <input name="to" value="{{.Typed "to" $p.Path}}" autocapitalize="none" required></label>
  <p>Its versions and notes are copied, with you as their author, and the old path is removed. Applications, references and policies that name the old path do not
    follow. <a href="{{link "/ui/access/secret/" $p.Full}}">See who reads it</a>.</p>
  <div class="row"><button class="primary">Rename</button><a class="button" href="{{link "/ui/secrets/" $p.Full}}">Cancel</a></div>
</form>
{{end}}
`
