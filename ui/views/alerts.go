package views

import (
	"net/url"
	"strconv"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/incident"
	"github.com/conclave-secrets/conclave/internal/access/alert"
	"github.com/conclave-secrets/conclave/ui"
)

const (
	alertsPage = "/ui/alerts"

	anyAcknowledgement, anyChannel = "sys/alerts/id/1/acknowledge", "sys/alerts/channels/new"
)

// alertsView lists and acknowledges alerts.
var alertsView = &ui.View{
	Title: "Alerts", Home: alertsPage, Group: ui.GroupSecurity, Needs: []ui.Need{{Path: "sys/alerts/search", Capability: "sudo"}}, Badge: countAlerts,
	Pages:     []ui.Page{{Path: alertsPage, Get: showAlerts, Post: acknowledgeAlert}},
	Templates: alertsTemplates,
}

// countAlerts counts the open alerts. Its filter keeps the response small.
func countAlerts(v *ui.Visit) (open int, err error) {
	var found alert.Found
	_, err = v.Do(ui.Request{Verb: engine.VerbRead, Path: "sys/alerts/search", Query: url.Values{"min_severity": {"critical"}}}, &found)
	for _, n := range found.Open {
		open += n
	}
	return open, err
}

func showAlerts(v *ui.Visit) error {
	var found alert.Found
	query := url.Values{"state": {v.Query("state")}}
	if _, err := v.Do(ui.Request{Verb: engine.VerbRead, Path: "sys/alerts/search", Query: query}, &found); err != nil {
		return err
	}
	all := len(found.Alerts)
	found.Alerts = found.Alerts[:min(all, namesPerPage)]
	rights, err := v.Rights(incident.Mount, anyAcknowledgement, anyChannel)
	if err != nil {
		return err
	}
	return v.Show("alerts", "Alerts", map[string]any{"Responds": rights.Has(incident.Mount, "update"), "Incident": incidentAbout,
		"Acknowledges": rights.Has(anyAcknowledgement, "update"), "Configures": rights.Has(anyChannel, "update"),
		"Found": found, "More": all - len(found.Alerts), "State": v.Query("state")})
}

// incidentAbout returns the plan of an incident about an alert's identity, or else its first path, or "".
func incidentAbout(identity string, paths []string) string {
	switch {
	case identity != "":
		return incidentsPage + "new?" + url.Values{"kind": {"identity"}, "name": {identity}}.Encode()
	case len(paths) > 0 && !aboutConclave(paths[0]): // such as a sync, which cannot leak
		return incidentsPage + "new?" + url.Values{"kind": {"secret"}, "name": {paths[0]}}.Encode()
	}
	return ""
}

func acknowledgeAlert(v *ui.Visit) error {
	id, err := strconv.ParseUint(v.Form.Get("id"), 10, 64)
	if err != nil {
		return ui.Invalid("This is not an alert ID.")
	}
	number := strconv.FormatUint(id, 10)
	if err := v.Write("sys/alerts/id/"+number+"/acknowledge", map[string]any{"fine": v.Form.Has("fine"), "note": v.Form.Get("note" + number)},
		nil); err != nil {
		return err
	}
	return v.Redirect(alertsPage, "Alert "+number+" is acknowledged.")
}

const alertsTemplates = `
{{define "alerts"}}{{$d := .Data}}{{$page := .}}
<div class="top"><h1>Alerts</h1>{{if $d.Configures}}<a class="button" href="/ui/setup/alerts">Add a channel</a>{{end}}</div>
<nav class="tabs" aria-label="Alert states"><a href="/ui/alerts"{{if not $d.State}} aria-current="page"{{end}}>Open</a>
  <a href="/ui/alerts?state=acknowledged"{{if $d.State}} aria-current="page"{{end}}>Acknowledged</a></nav>
{{with $d.Found.Failing}}<p class="card"><span class="tag bad">failing</span> Alerts cannot be delivered to {{range $i, $name := .}}{{if $i}}, {{end -}}
  {{text $name}}{{end}}. <a href="/ui/setup/alerts">See why</a>.</p>{{end}}
{{range $d.Found.Alerts}}<section class="card" id="alert-{{.ID}}">
  <h2>Alert {{.ID}} <span class="tag{{if eq .Severity "critical"}} bad{{else if eq .Severity "high"}} warn{{end}}">{{.Severity}}</span>
    <span class="tag">{{text .Kind}}</span></h2>
  <p>{{sentence .Sentence}}</p>
  <dl class="record">
    <dt>Last</dt><dd>{{time .Time}}{{if gt .Count 1}}<small>{{.Count}} reports since {{time .First}}</small>{{end}}</dd>
    {{with .Others}}<dt>About</dt><dd class="mono">{{range $i, $who := .}}{{if $i}}, {{end}}{{text $who}}{{end}}</dd>{{end}}
    {{with .Paths}}<dt>Paths</dt><dd class="mono">{{range $i, $path := .}}{{if $i}}, {{end}}{{text $path}}{{end}}</dd>{{end}}
    {{with .Action}}<dt>Action</dt><dd>{{sentence .}}</dd>{{end}}
    {{if eq .State "open"}}{{with .Next}}<dt>In the CLI</dt><dd><code>{{text .}}</code></dd>{{end}}
    {{else}}<dt>Acknowledged</dt><dd>by {{text .AcknowledgedBy}}, {{time .AcknowledgedAt}}{{if .Fine}}, as a false positive{{end}}
      {{- with .Note}}<small>{{text .}}</small>{{end}}</dd>{{end}}
  </dl>
  {{if and $d.Acknowledges (eq .State "open")}}<form method="post">{{$page.Hidden}}<input type="hidden" name="id" value="{{.ID}}">
    <label>Note <input name="note{{.ID}}" maxlength="512" value="{{$page.Typed (print "note" .ID) ""}}"></label>
    <div class="row">{{if and $d.Responds (ne .Kind "expiry") (ne .Kind "job")}}{{with call $d.Incident .Identity .Paths -}}
      <a class="button primary" href="{{.}}">Open incident</a>
      {{- end}}{{end}}<button>Acknowledge</button>{{if not (eq .Kind "honey" "left")}}<button name="fine" value="yes">False positive</button>{{end}}</div>
  </form>{{end}}
</section>
{{else}}{{if $d.State}}{{empty "There is no such alert."}}{{else if not $d.Configures}}{{empty "No alert is open."}}{{else -}}
{{empty "No alert is open. Anomaly alerts begin after an identity's first week, and honeytokens work at once." "Create a honeytoken" "/ui/setup/honeytoken"}}
{{end}}{{end}}
{{with $d.More}}<p class="quiet">{{.}} more are less urgent: <code>conclave alert list</code> shows all.</p>{{end}}
{{end}}
`
