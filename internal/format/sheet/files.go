package sheet

import (
	"fmt"
	"html/template"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/internal/format/humanize"
	"github.com/conclave-secrets/conclave/internal/format/lazyregexp"
)

var (
	// leadingFormula matches a cell that a spreadsheet would evaluate, even after spaces.
	leadingFormula = lazyregexp.New(`^ *[=+@\t\r\n-]`)
	// innerFormula matches a formula for a spreadsheet that splits lines at semicolons or tabs. To it, the quote after a comma is ordinary
	// text, so quotes alone do not protect such a cell.
	innerFormula = lazyregexp.New(`([;\t\r\n])([ "]*[=+@-])`)
)

// WriteCSV writes rows that are safe to open in a spreadsheet: an apostrophe precedes each possible formula. It also quotes cells with
// semicolons and tabs, which encoding/csv cannot do.
func WriteCSV(w io.Writer, rows [][]string) error {
	var text strings.Builder
	for _, row := range rows {
		for i, cell := range row {
			if cell = innerFormula.ReplaceAllString(cell, "$1'$2"); leadingFormula.MatchString(cell) {
				cell = "'" + cell
			}
			if strings.ContainsAny(cell, ",;\t\r\n\"") || strings.HasPrefix(cell, " ") {
				cell = `"` + strings.ReplaceAll(cell, `"`, `""`) + `"`
			}
			if i > 0 {
				text.WriteByte(',')
			}
			text.WriteString(cell)
		}
		text.WriteByte('\n')
	}
	_, err := io.WriteString(w, text.String())
	return err
}

// CSV writes all sections as one table. Each line starts with its section's title and its kind: note, column headers or row. A
// byte-order mark makes spreadsheets read it as UTF-8.
func (s *Sheet) CSV(w io.Writer) error {
	lines, width := [][]string{{"section", "line"}}, 0
	add := func(section, kind string, cells ...any) {
		line := append([]string{section, kind}, spreadsheetCells(cells)...)
		lines, width = append(lines, line), max(width, len(line))
	}
	add(s.Title, "title")
	for _, section := range s.Sections {
		section.lines(func(kind string, cells ...any) { add(section.Title, kind, cells...) })
	}
	for _, note := range s.Notes {
		add(s.Title, "note", note)
	}
	for len(lines[0]) < width {
		lines[0] = append(lines[0], fmt.Sprint("column ", len(lines[0])-1))
	}
	for i, line := range lines { // strict CSV parsers require equal field counts
		lines[i] = append(line, make([]string, width-len(line))...)
	}
	if _, err := io.WriteString(w, "\ufeff"); err != nil {
		return err
	}
	return WriteCSV(w, lines)
}

// CSV writes only the section's table, with its column names in the first line.
func (s *Section) CSV(w io.Writer) error {
	lines := [][]string{s.Columns}
	for _, row := range s.Rows {
		lines = append(lines, spreadsheetCells(row))
	}
	if _, err := io.WriteString(w, "\ufeff"); err != nil {
		return err
	}
	return WriteCSV(w, lines)
}

func spreadsheetCells(cells []any) (line []string) {
	for _, cell := range cells {
		if t, ok := cell.(time.Time); ok {
			cell = humanize.Stamp(t)
		}
		line = append(line, fmt.Sprint(cell))
	}
	return line
}

func (s *Section) lines(add func(kind string, cells ...any)) {
	for _, note := range []string{s.Note, s.Code} {
		if note != "" {
			add("note", note)
		}
	}
	if len(s.Rows) == 0 {
		if s.Empty != "" {
			add("note", s.Empty)
		}
		return
	}
	var columns []any
	for _, name := range s.Columns {
		columns = append(columns, name)
	}
	if columns != nil {
		add("columns", columns...)
	}
	for _, row := range s.Rows {
		add("row", row...)
	}
}

// HTML writes a self-contained HTML page.
func (s *Sheet) HTML(w io.Writer) error {
	t, err := template.New("").
		Funcs(template.FuncMap{"spell": Spell, "class": classOf, "lines": humanize.Lines}).Parse(page)
	if err != nil {
		return err
	}
	return t.Execute(w, s)
}

func classOf(cell any) string {
	switch cell := cell.(type) {
	case Verdict:
		return string(cell.Level)
	case time.Time:
		return "time"
	}
	if hasLongWord(cell) {
		return "long"
	}
	return ""
}

// hasLongWord reports whether a cell needs a break within a word, so that it does not push other columns off the printed page.
func hasLongWord(cell any) bool {
	return slices.ContainsFunc(strings.Fields(Spell(cell)), func(word string) bool { return len(word) > 30 })
}

const page = `<!doctype html>
<html lang="en"><meta charset="utf-8"><meta name="viewport" content="width=device-width">
<meta http-equiv="Content-Security-Policy" content="default-src 'none'; style-src 'unsafe-inline'">
<title>{{lines .Title}}</title>
<style>
body { font: 14px/1.45 system-ui, sans-serif; color: #111; max-width: 72rem; margin: 2rem auto; padding: 0 1rem }
h2 { margin: 2rem 0 .3rem; font-size: 1.15rem; break-after: avoid } h2 + p { break-after: avoid }
p { margin: .3rem 0 .6rem; color: #333 } pre { white-space: pre-wrap }
table { border-collapse: collapse; width: 100% } tr { break-inside: avoid }
th, td { text-align: left; vertical-align: top; padding: .2rem .8rem .2rem 0; border-bottom: 1px solid #ccc; overflow-wrap: break-word }
.long { overflow-wrap: anywhere; min-width: 24ch }
h3 { margin: .8rem 0 .1rem; font-size: 1em; break-after: avoid } .pairs td:first-child { width: 38% } .time { white-space: nowrap }
.good, .warn, .bad { font-weight: 600; white-space: nowrap } .good { color: #14632f } .warn { color: #7a4a00 } .bad { color: #a4161a }
.page { break-before: page }
@page { margin: 15mm } @media print { body { font-size: 9pt; margin: 0; padding: 0; max-width: none }
  h2 { margin-top: 1.1rem; font-size: 11pt } th, td { padding-block: .12rem } }
</style>
<main><h1>{{lines .Title}}</h1>
{{range .Notes}}<p>{{lines .}}</p>
{{end}}{{range .Sections}}{{if .NewPage}}<div class="page"></div>{{end}}
{{- if .Minor}}<h3>{{lines .Title}}</h3>{{else if .Title}}<h2>{{lines .Title}}</h2>{{end}}{{with .Note}}<p>{{lines .}}</p>{{end}}
{{if .Rows}}<table{{if not .Columns}} class="pairs"{{end}}>{{with .Columns}}<thead><tr>{{range .}}<th>{{.}}</th>{{end}}</tr></thead>{{end}}
{{range .Rows}}<tr>{{range .}}<td{{with class .}} class="{{.}}"{{end}}><bdi>{{spell .}}</bdi></td>{{end}}</tr>
{{end}}</table>{{else}}{{with .Empty}}<p>{{lines .}}</p>{{end}}{{end}}{{with .Code}}<pre>{{lines .}}</pre>{{end}}
{{end}}</main></html>
`
