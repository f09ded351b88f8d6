// Package report writes findings as SARIF, CSV and HTML. No report contains a secret.
package report

import (
	"html/template"
	"io"
	"strconv"
	"time"

	"github.com/conclave-secrets/conclave/internal/format/sheet"
	"github.com/conclave-secrets/conclave/scan"
)

// CSV writes one finding per line. It prefixes an apostrophe to text that a spreadsheet would evaluate as a formula.
func CSV(w io.Writer, r *scan.Result) error {
	rows := [][]string{{"risk", "score", "rule", "kind", "value", "path", "line", "origin", "commit", "author", "date", "why", "id", "fingerprint"}}
	for _, f := range r.Findings {
		var c scan.Commit
		if f.Place.Commit != nil {
			c = *f.Place.Commit
		}
		row := []string{f.Risk.Word, strconv.Itoa(f.Risk.Score), f.Rule, string(f.Kind), f.Masked, f.Place.Name(), strconv.Itoa(f.Place.Line),
			f.Place.Origin, c.ID, c.Author, day(c.Date), f.Risk.Why, f.ID, f.Fingerprint}
		rows = append(rows, row)
	}
	return sheet.WriteCSV(w, rows)
}

func day(t time.Time) string {
	if t.IsZero() {
		return ""
	}
	return t.UTC().Format(time.DateOnly)
}

// HTML writes a self-contained HTML page.
func HTML(w io.Writer, r *scan.Result) error { return page.Execute(w, r) }

var page = template.Must(template.New("").Funcs(template.FuncMap{
	"day": day,
	"count": func(r *scan.Result, word string) (n int) {
		for _, f := range r.Findings {
			if f.Risk.Word == word {
				n++
			}
		}
		return n
	},
}).Parse(`<!doctype html>
<html lang="en"><meta charset="utf-8"><meta name="viewport" content="width=device-width">
<title>Secrets in {{.Source}}</title>
<style>
body{font:15px/1.5 system-ui,sans-serif;margin:2rem auto;max-width:75rem;padding:0 1rem;color:#222;background:#fff}
table{border-collapse:collapse;width:100%}th,td{text-align:left;vertical-align:top;padding:.4rem .6rem;border-bottom:1px solid #ddd}
code{font:13px ui-monospace,monospace;overflow-wrap:anywhere}.critical{color:#a00;font-weight:600}.high{color:#b50}.medium{color:#860}.low{color:#666}small{color:#666}
@media(prefers-color-scheme:dark){body{color:#ddd;background:#181818}th,td{border-color:#444}.critical{color:#f77}.high{color:#fa6}.medium{color:#dc6}.low,small{color:#999}}
</style>
<h1>Secrets in {{.Source}}</h1>
<p>{{len .Findings}} found: {{count . "critical"}} critical, {{count . "high"}} high, {{count . "medium"}} medium, {{count . "low"}} low.{{if .Known}} {{.Known}} more are known already.{{end}}
{{if .Findings}}<table><tr><th>Risk<th>What<th>Where<th>Since
{{range .Findings}}<tr><td class="{{.Risk.Word}}">{{.Risk.Word}}&nbsp;{{.Risk.Score}}<td>{{.Rule}} <code>{{.Masked}}</code><br><small>{{.Risk.Why}}</small>
<td><code>{{.Place.Name}}{{if .Place.Line}}:{{.Place.Line}}{{end}}</code>{{with .Place.Origin}} <small>{{.}}</small>{{end}}<td>{{with .Place.Commit}}{{day .Date}} {{.Author}}<br><code>{{printf "%.10s" .ID}}</code>{{end}}
{{end}}</table>{{end}}
{{if .Skipped}}<h2>Not scanned</h2><ul>{{range .Skipped}}<li><code>{{.Whole}}</code>: {{.Why}}{{end}}</ul>{{end}}
</html>
`))
