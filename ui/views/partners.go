package views

import (
	"strings"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/partner"
	"github.com/conclave-secrets/conclave/ui"
)

const (
	partnersPage = accessPage + "partners"
	partnersPath = "sys/partners/"
)

// partners lists the partners, and shows one with its reads. A partner can be reviewed and revoked there.
var partners = &ui.View{Home: accessPage,
	Pages:     []ui.Page{{Path: partnersPage, Get: showPartners}, {Path: partnersPage + "/{name}", Get: showPartner, Post: postPartner}},
	Templates: partnersTemplates}

func showPartners(v *ui.Visit) error {
	var all partner.List
	if _, err := v.Do(ui.Request{Verb: engine.VerbList, Path: partnersPath}, &all); err != nil && !ui.NotFound(err) {
		return err
	}
	return showAccessTab(v, "partners", "Partners", map[string]any{"Partners": all.Partners})
}

func partnerOf(v *ui.Visit) (string, error) {
	name := v.Part("name")
	if strings.Contains(name, "/") {
		return "", ui.Gone("There is no partner of this name.", name)
	}
	return name, nil
}

func showPartner(v *ui.Visit) error {
	name, err := partnerOf(v)
	if err != nil {
		return err
	}
	var report partner.Report
	if err := v.Read(partnersPath+name+"/report", &report); err != nil {
		return err
	}
	return v.Show("partner", "Partner "+report.Terms.Name, report)
}

func postPartner(v *ui.Visit) error {
	name, err := partnerOf(v)
	if err != nil {
		return err
	}
	route, done := "/review", "The review is recorded. The next is due in 90 days."
	if v.Form.Has("end") {
		if !v.Form.Has("sure") {
			return ui.Invalid("Tick the box to confirm that you revoke this partner permanently.")
		}
		route, done = "/end", "The partner is revoked, with its tokens and leases."
	}
	if err := v.Write(partnersPath+name+route, nil, nil); err != nil {
		return err
	}
	return v.Redirect(ui.Link(partnersPage+"/", name), done)
}

const partnersTemplates = `
{{define "partner-state"}}<span class="tag {{if eq . "active"}}good{{else if eq . "ended"}}bad{{else}}warn{{end}}">{{.}}</span>{{end}}

{{define "partners"}}{{$d := .Data}}
{{template "access-top" $d}}
{{if $d.Partners}}<ul class="list">{{range $d.Partners}}<li>
  <span><a href="{{link "/ui/access/partners/" .Name}}">{{text .Name}}</a> {{template "partner-state" .State}}</span>
  <span class="quiet">until {{time .Until}}</span><span class="wide quiet">{{text .Purpose}}. Sponsor: {{text .Sponsor}}</span>
</li>{{end}}</ul><p><a class="button" href="/ui/setup/partner">Add a partner</a></p>
{{else}}{{empty "No third party has access as a partner." "Add a partner" "/ui/setup/partner"}}{{end}}
{{end}}

{{define "partner"}}{{$t := .Data.Terms}}
<nav class="crumbs" aria-label="Breadcrumb"><a href="/ui/access/partners">Partners</a> /</nav>
<h1>{{text $t.Name}} {{template "partner-state" $t.State}}</h1>
<dl class="card"><dt>Identity</dt><dd>{{text $t.Identity}}</dd><dt>May read</dt>{{range $t.Paths}}<dd><code>{{text .}}</code></dd>{{end}}
<dt>Until</dt><dd>{{time $t.Until}}</dd><dt>From</dt><dd>{{$t.From}}</dd><dt>Rate limit</dt><dd>{{$t.Often}}</dd>
<dt>Purpose</dt><dd>{{text $t.Purpose}}</dd><dt>Sponsor</dt><dd>{{text $t.Sponsor}}</dd><dt>Review due</dt><dd>{{time $t.Review}}</dd></dl>
<h2>What it has read</h2>
{{if .Data.Reads}}<ul class="list">{{range .Data.Reads}}<li><span>{{text .Path}}</span><span class="quiet">{{with .Times}}{{.}} ×, {{end -}}
  last {{time .Last}}</span></li>{{end}}</ul>
{{else}}<p class="card empty">No reads are recorded. Those from the last minute may be missing.</p>{{end}}
{{if ne $t.State "ended"}}<form method="post" class="card">{{.Hidden}}<p>If these terms are still correct, record your review.</p>
  <button name="review" value="1">I have reviewed them</button></form>
<form method="post" class="card">{{.Hidden}}<p>Revoking the partner revokes its tokens and leases. It still knows the values that it has read.</p>
  <label><input type="checkbox" name="sure" value="1" required> It cannot be undone</label>
  <button class="danger" name="end" value="1">Revoke this partner</button></form>{{end}}
{{end}}
`
