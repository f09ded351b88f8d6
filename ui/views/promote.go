package views

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
	"github.com/conclave-secrets/conclave/ui"
)

// promotion copies chosen fields of a secret to another environment, after a diff. Only the fields that the target lacks are
// preselected, so that a staging password does not replace the one in production by default.
var promotion = &ui.View{Home: secretsPage, Pages: []ui.Page{{Path: "/ui/promote/{path...}", Get: showPromote, Post: postPromote}},
	Templates: promoteTemplates}

// counterparts returns the paths of a secret in the other environments, the next stage first.
func (p secretRef) counterparts(v *ui.Visit) (paths []string, err error) {
	segments := strings.SplitAfter(p.Path, "/")
	at := slices.IndexFunc(segments, func(s string) bool { return stage(s) != stage("") })
	if at < 0 { // no well-known name: assume PROJECT/ENVIRONMENT/…
		at = min(1, len(segments)-1)
	}
	parent, own := secretRef{p.Mount, strings.Join(segments[:at], "")}, segments[at]
	names, err := environmentsIn(v, parent)
	names = slices.DeleteFunc(names, func(name string) bool {
		return name == own || strings.HasSuffix(name, "/") != strings.HasSuffix(own, "/")
	})
	distance := func(name string) int { return (stage(name) - stage(own) + 100) % 100 }
	slices.SortStableFunc(names, func(a, b string) int { return cmp.Compare(distance(a), distance(b)) })
	for _, name := range sliceops.First(names, maxEnvironments) {
		paths = append(paths, parent.Path+name+strings.Join(segments[at+1:], ""))
	}
	return paths, err
}

// environmentsIn returns the names in a folder. If that is a project, they include its environments without secrets.
func environmentsIn(v *ui.Visit, folder secretRef) (names []string, err error) {
	list, err := folder.browse(v, nil)
	if err != nil && !ui.Denied(err) {
		return nil, err
	}
	for _, e := range list.Entries {
		names = append(names, e.Name)
	}
	all, err := ownProjects(v)
	if err != nil {
		return nil, err
	}
	for _, p := range all {
		for _, environment := range p.Environments {
			if p.Folder("") == folder.Full() && !slices.Contains(names, environment+"/") {
				names = append(names, environment+"/")
			}
		}
	}
	return names, nil
}

func showPromote(v *ui.Visit) error {
	p, err := secretRefOf(v)
	if err != nil {
		return err
	}
	targets, err := p.counterparts(v)
	if err != nil {
		return err
	}
	var paths []string
	for _, to := range targets {
		paths = append(paths, secretRef{p.Mount, to}.At("data"))
	}
	rights, err := v.Rights(append(paths, p.At("data"))...)
	if err != nil {
		return err
	}
	targets = slices.DeleteFunc(targets, func(to string) bool { return !rights.Has(secretRef{p.Mount, to}.At("data"), "create", "update") })
	return v.Show("promote", "Promote "+p.Full(), map[string]any{"Place": p, "Targets": targets})
}

// A promotePlan is the diff between two versions, one of each secret.
type promotePlan struct {
	From, To       secretRef
	Source, Target uint64
	Difference     difference
	Kept           int // fields that only the target has
	Values         bool
	source, target fields
}

func planPromotion(v *ui.Visit) (plan promotePlan, err error) {
	if plan.From, err = secretRefOf(v); err != nil {
		return plan, err
	}
	if plan.To, err = plan.From.otherSecret(cmp.Or(strings.TrimSpace(v.Form.Get("other")), v.Form.Get("to"))); err != nil {
		return plan, err
	}
	source, err := plan.From.read(v, 0)
	if err != nil {
		return plan, err
	}
	about, err := plan.To.outline(v)
	if about.State == "closed" || ui.PlainDenial(err) {
		return plan, ui.Invalid("You cannot read %s, so it cannot be compared or changed here.", plan.To.Path)
	} else if err != nil && !ui.NotFound(err) {
		return plan, err
	}
	if plan.target, err = plan.To.readOrNone(v, about.Version); err != nil {
		return plan, err
	}
	plan.source, plan.Source, plan.Target, plan.Values = source.Data, source.GetVersion().GetVersion(), about.Version, v.Form.Get("do") == "values"
	plan.Difference = differenceOf(plan.target, plan.source, plan.Values)
	all := len(plan.Difference.Changes)
	plan.Difference.Changes = slices.DeleteFunc(plan.Difference.Changes, func(c change) bool { return c.How == "removed" })
	plan.Kept = all - len(plan.Difference.Changes)
	return plan, nil
}

// Reviewed identifies the versions that the diff shows.
func (p promotePlan) Reviewed() string {
	return strconv.FormatUint(p.Source, 10) + "-" + strconv.FormatUint(p.Target, 10)
}

func postPromote(v *ui.Visit) error {
	plan, err := planPromotion(v)
	if err != nil {
		return err
	}
	after := fields{}
	maps.Copy(after, plan.target)
	chosen := slices.DeleteFunc(slices.Clone(v.Form["field"]), func(name string) bool { return plan.source[name] == nil })
	for _, name := range chosen {
		after[name] = plan.source[name]
	}
	switch {
	case v.Form.Get("do") != "save":
	case v.Form.Get("reviewed") != plan.Reviewed():
		v.Warn("Nothing was saved, because one of the secrets has changed. Review the new difference.")
	case len(chosen) == 0:
		v.Warn("Nothing was saved. Select the fields to promote.")
	default:
		version, err := plan.To.write(v, plan.Target, after)
		if ui.Is(err, conclavev1.Reason_REASON_CAS_MISMATCH) {
			return ui.Invalid("Someone else has saved %s meanwhile. Compare again.", plan.To.Path)
		} else if err != nil {
			return err
		}
		return v.Redirect(ui.Link(secretsPage, plan.To.Full()), fmt.Sprintf("Promoted, as version %d.", version))
	}
	return v.Show("promote-review", "Promote to "+plan.To.Full(), plan)
}

const promoteTemplates = `
{{define "promote"}}{{$p := .Data.Place}}
{{template "crumbs" $p}}
<h1>Promote {{text $p.Name}}</h1>
<form method="post" class="card" spellcheck="false">{{.Hidden}}
  {{with .Data.Targets}}<fieldset><legend>To</legend>{{range $i, $to := .}}<div><label><input type="radio" name="to" value="{{.}}"
    {{- if or ($.Ticked "to" .) (eq $i 0)}} checked{{end}}> {{text .}}</label></div>{{end}}</fieldset>{{end}}
  <label>{{if .Data.Targets}}Or to another path{{else}}To the path{{end}} <small>In {{text $p.Mount}}. It need not exist yet.</small>
    <input name="other" value="{{.Typed "other" ""}}" autocapitalize="none"></label>
  <div class="row"><button class="primary">Compare</button><a class="button" href="{{link "/ui/secrets/" $p.Full}}">Cancel</a></div>
</form>
{{end}}

{{define "promote-review"}}{{$p := .Data}}{{$first := not (.Typed "reviewed" "")}}
{{template "crumbs" $p.From}}
<h1>Promote to {{text $p.To.Path}}</h1>
<form method="post" autocomplete="off">{{.Hidden}}<input type="hidden" name="to" value="{{$p.To.Path}}">
  <input type="hidden" name="reviewed" value="{{$p.Reviewed}}">
  {{with $p.Difference.Changes}}<p>Select the fields to copy. Those that differ may be meant to, such as passwords.</p>
  <ul class="list">{{range .}}<li>
    <label><input type="checkbox" name="field" value="{{.Name}}"{{if or ($.Ticked "field" .Name) (and $first (eq .How "added"))}} checked{{end}}>
      <span class="mono">{{text .Name}}</span></label>{{template "change" .}}
  </li>{{end}}</ul>{{else}}{{empty "The target already has all of these values."}}{{end}}
  <p class="quiet">Equal in both: {{count $p.Difference.Same "field"}}. Only in the target, and kept: {{count $p.Kept "field"}}.</p>
  <div class="row">{{if $p.Difference.Changes}}<button class="primary" name="do" value="save">Promote</button>
    {{if $p.Values}}<button name="do" value="names">Hide values</button>{{else}}<button name="do" value="values">Show values</button>{{end}}{{end}}
    <a class="button" href="{{link "/ui/secrets/" $p.From.Full}}">Cancel</a></div>
</form>
{{end}}
`
