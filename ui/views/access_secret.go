package views

import (
	"net/url"
	"strings"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/insight"
	"github.com/conclave-secrets/conclave/internal/format/kvapi"
	"github.com/conclave-secrets/conclave/policy"
	"github.com/conclave-secrets/conclave/ui"
)

// secretReaders is the tab of a secret that shows who can read it, by which rule, and who has read it.
var secretReaders = &ui.View{Pages: []ui.Page{{Path: accessPage + "secret/{path...}", Get: showSecretReaders}}, Templates: secretReadersTemplates}

// A readerList is the response of 'conclave report access', with links. The web UI decides nothing itself.
type readerList struct {
	insight.Access
	Rows []readerRow
}

type readerRow struct {
	insight.Holder
	Link     string              // empty unless it is a user or role with a page
	Sources  []policy.RuleSource // nil if the policy is unreadable or the rule is templated
	Warnings []string
}

// readersOf returns nil if the user lacks permission for the query.
func readersOf(v *ui.Visit, p secretRef) (*readerList, error) {
	list, shelf := &readerList{}, newPolicyCache(v)
	name := p.Full()
	if strings.HasPrefix(p.Path, kvapi.Data) { // the route would mistake it for the API prefix
		name = p.At("data")
	}
	_, err := v.Do(ui.Request{Verb: engine.VerbRead, Path: insight.Find("access").Path(name), Query: url.Values{"limit": {"1000"}}}, &list.Access)
	if deniedOutright(err) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	for _, h := range list.Holders.Rows {
		row := readerRow{Holder: h}
		if err := row.linkAccount(v); err != nil {
			return nil, err
		}
		if err := row.linkRule(shelf, list.Path); err != nil {
			return nil, err
		}
		list.Rows = append(list.Rows, row)
	}
	return list, nil
}

func (r *readerRow) linkAccount(v *ui.Visit) error {
	for _, m := range accountMounts(v) {
		name, ok := strings.CutPrefix("auth/"+r.Who, m.Path)
		a := account{m, name}
		if !ok || !strings.HasPrefix(r.Kind, a.Noun()) {
			continue
		}
		r.Link = a.Link()
		if a.Simple() {
			return nil
		}
		settings, err := a.read(v)
		r.Warnings = settings.Warnings
		if !ui.Denied(err) && !ui.NotFound(err) {
			return err
		}
	}
	return nil
}

func (r *readerRow) linkRule(shelf *policyCache, path string) error {
	if r.Pattern == "" || r.Policy == "root" || strings.HasPrefix(r.Kind, "partner ") {
		return nil
	}
	set, err := shelf.set([]string{r.Policy})
	if err != nil {
		return err
	}
	for _, rule := range set.acl.Explain(policy.Request{Path: path, Capability: policy.CapabilityRead}).Rules {
		if rule.Pattern == r.Pattern {
			r.Sources = rule.Sources
		}
	}
	return nil
}

func showSecretReaders(v *ui.Visit) error {
	p, err := secretRefOf(v)
	if err != nil {
		return err
	}
	if p.IsFolder() {
		return v.Redirect(ui.Link(secretsPage, p.Full()), "")
	}
	if err := v.Read(p.At("browse"), nil); ui.NotFound(err) {
		v.Warn("There is no secret at this path now. The rules apply to any that is written here.")
	} else if err != nil && !ui.Denied(err) { // a user may manage permissions without having access to the secret
		return err
	}
	rights, err := v.Rights(p.At("data"), policiesPath)
	if err != nil {
		return err
	}
	readers, err := readersOf(v, p)
	if err != nil {
		return err
	}
	reads, err := searchPastReads(v, "path", p.At("data"), func(path string) bool { return path == p.At("data") })
	if err != nil {
		return err
	}
	return v.Show("secret-readers", "Who can read "+p.Full(), map[string]any{"Place": p, "Tab": "access", "Readers": readers, "Reads": reads,
		"Writes": rights.Has(p.At("data"), "update"), "Own": rights != nil && rights.Has(p.At("data"), "read"),
		"Administers": rights.Has(policiesPath, "list") || len(accountMounts(v)) > 0, "Grant": grantPage + "?" + url.Values{"path": {p.Full()}}.Encode()})
}

const secretReadersTemplates = `
{{define "secret-readers"}}{{$d := .Data}}{{$s := $d.Readers}}
{{template "secret-top" $d}}
<div class="top"><h2>Who can read it</h2>{{if $d.Administers}}<a class="button" href="{{$d.Grant}}">Grant access</a>{{end}}</div>
{{if not $s}}<p class="card">{{if $d.Own}}You can. {{end}}Only an administrator sees who else can: that needs <code>read</code>
  on <code>sys/insight/access/*</code>. <a href="/ui/access/">See what you can access</a>.</p>
{{else}}
{{if $s.Rows}}<ul class="list">{{range $s.Rows}}<li>
  <span>{{if .Link}}<a href="{{.Link}}">{{text .Who}}</a>{{else}}{{text .Who}}{{end}} <span class="quiet">{{text .Kind}}
    {{- if not .Until.IsZero}}, until {{time .Until}}{{end}}</span></span>
  <span class="tag {{if eq .Can "read"}}good{{else}}warn{{end}}">{{.Can}}</span>
  {{if .Pattern}}<span class="wide quiet">The rule for <code>{{text .Pattern}}</code> decides: {{if .Sources}}{{template "rule-sources" .Sources}}
    {{- else}}{{text .Policy}}{{end}}</span>{{end}}
  {{range .Warnings}}<span class="wide quiet"><span class="tag warn">warning</span> {{lines .}}</span>{{end}}
</li>{{end}}</ul>{{else}}<p class="card empty">Nobody can read it.</p>{{end}}
{{if gt $s.Holders.Total (len $s.Rows)}}<p class="note warn">These are the first {{len $s.Rows}} of {{$s.Holders.Total}}.</p>{{end}}
{{range $s.Sheet.Notes}}<p class="quiet">{{lines .}}</p>{{end}}
{{end}}
<h2>Who has read it</h2>
{{template "past-reads" $d.Reads}}
{{end}}
`
