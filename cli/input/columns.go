package input

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/internal/format/lazyregexp"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

// A csvReader turns the rows of a table into secrets.
type csvReader struct {
	csvTable
	headings
	*Import
}

// csvSecrets returns a secret for each row. If the table has a row for each field instead, it returns a secret for each path, or only one.
func csvSecrets(text []byte, directory bool) (Import, error) {
	var f Import
	table, err := readCSV(text, &f)
	if err != nil {
		return Import{}, err
	}
	r := &csvReader{table, headingsOf(table.header.cells), &f}
	for i, name := range r.headings {
		if first := r.first(name); name != "" && first != i {
			return Import{}, fmt.Errorf("line %d: the columns %d and %d have the same heading; rename one", r.header.line, first+1, i+1)
		}
	}
	key, value, path := r.first(keyHeadings...), r.first("value"), r.first("path")
	if key >= 0 && value >= 0 && (path >= 0 || !directory) {
		err = r.byField(path, key, value)
	} else {
		r.distinct(r.byRow())
	}
	switch {
	case err == nil && len(f.Secrets) == 0:
		err = errNoFields
	case err == nil && len(f.Secrets) > 1 && !directory:
		err = fmt.Errorf("it has %d secrets for one path; import into a directory, with a trailing slash", len(f.Secrets))
	}
	return f, err
}

var (
	// rounded matches a long number as a spreadsheet shows and saves it.
	rounded = lazyregexp.New(`^\d([.,]\d+)?E\+\d\d$`)
	// failedFormula matches what a spreadsheet saves instead of a text that it took for a formula.
	failedFormula = lazyregexp.New(`^(#(NAME\?|VALUE!|WERT!|REF!|NUM!|DIV/0!|ERROR!|N/A)|Err:5\d\d)$`)
)

// value returns a cell unchanged, and warns if it is probably not what its author meant.
func (r *csvReader) value(row csvRow, column int) json.RawMessage {
	cell := row.at(column)
	_, below, several := strings.Cut(cell, "\n")
	switch {
	case rounded.MatchString(cell):
		r.note(row.line, "column %d looks like a number that a spreadsheet has rounded; format the column as text, and enter it again", column+1)
	case failedFormula.MatchString(cell):
		r.note(row.line, "column %d has the error of a spreadsheet's formula; format the column as text, and enter it again", column+1)
	case strings.TrimSpace(cell) != cell && !several:
		r.note(row.line, "column %d starts or ends with a space, which is part of the value", column+1)
	case r.headings[column] == "password" && strings.ContainsRune(below, r.delimiter):
		r.note(row.line, "the quotes in column %d enclose several lines; if those are rows, double the quotes that belong to a password", column+1)
	}
	return show.JsonText(cell)
}

func (r *csvReader) byField(path, key, value int) error {
	index := map[string]int{} // in Secrets, by name
	for _, row := range r.rows {
		name, field := cleanName(row.at(path)), strings.TrimSpace(row.at(key))
		if len(row.cells) <= value {
			r.skip(row.line, "it has no value")
			continue
		}
		if field == "" || path >= 0 && name == "" {
			return fmt.Errorf("line %d has a value without a name", row.line)
		}
		if _, known := index[name]; !known {
			index[name] = len(r.Secrets)
			r.Secrets = append(r.Secrets, FileSecret{Name: name, Fields: map[string]json.RawMessage{}})
		}
		s := &r.Secrets[index[name]]
		if s.Fields[field] != nil {
			return fmt.Errorf("line %d repeats the name of an earlier line; remove one of them", row.line)
		}
		s.Fields[field], s.Lines = r.value(row, value), append(s.Lines, row.line)
	}
	for i, name := range r.headings {
		if name != "" && i != path && i != key && i != value {
			r.note(r.header.line, "column %d is not imported, because each row is one field", i+1)
		}
	}
	return nil
}

// An entry is the secret in one row.
type entry struct {
	FileSecret
	row   csvRow
	label string // tells it from others of its name
}

func (r *csvReader) byRow() (entries []entry) {
	name, folder := r.nameColumn(), r.first(folderHeadings...)
	omitted := append(r.bookkeeping(), name, folder)
	for _, row := range r.rows {
		if r.inRecycleBin(row) {
			r.skip(row.line, "it is in the recycle bin")
			continue
		}
		if r.isFolderMarker(row) {
			r.skip(row.line, "it only marks a folder")
			continue
		}
		fields := r.fieldsOf(row, omitted)
		if len(fields) == 0 || name < 0 && r.secretColumn() > 0 && len(trimCells(row.cells)) == 1 { // such as "Total"
			r.skip(row.line, "it has no values")
			continue
		}
		r.noteArchived(row)
		if secret := r.secretColumn(); secret >= len(row.cells) {
			r.note(row.line, "it ends before column %d, so a separator may be missing", secret+1)
		}
		own, label := r.namesOf(row)
		own = cleanName(r.folderOf(row) + "/" + own)
		entries = append(entries, entry{FileSecret{Name: own, Fields: fields, Lines: []int{row.line}}, row, label})
	}
	return entries
}

func (r *csvReader) fieldsOf(row csvRow, omitted []int) map[string]json.RawMessage {
	fields := map[string]json.RawMessage{}
	for i, cell := range row.cells {
		switch {
		case cell == "" || slices.Contains(omitted, i):
		case strings.TrimSpace(cell) != "":
			fields[r.fieldName(i)] = r.value(row, i)
		case i == r.secretColumn():
			fields[r.fieldName(i)] = r.value(row, i) // spaces can be a password
		case heading(r.header.at(i)) != "":
			r.note(row.line, "column %d has only spaces, and is left out", i+1)
		}
	}
	r.splitCustomFields(row, fields)
	return fields
}

// namesOf returns a row's name, and a user or host that differs from it.
func (r *csvReader) namesOf(row csvRow) (name, label string) {
	var labels []string
	for _, h := range labelHeadings {
		labels = append(labels, cleanName(row.at(r.first(h))))
	}
	column := r.nameColumn()
	if name = cleanName(row.at(column)); name == "" {
		name = hostOf(row.at(r.first("url")))
		if column < 0 {
			name = cmp.Or(name, cmp.Or(labels...))
		}
		if column >= 0 || name == "" {
			name = cmp.Or(name, "unnamed")
			r.note(row.line, "it has no name, and is called %q", name)
		}
	}
	if r.has("username") && column >= 0 || name != labels[0] && labels[0] != "" {
		return name, labels[0]
	}
	return name, cmp.Or(sliceops.Remove(labels, name)...)
}

// fieldName keeps the spelling of a heading such as DB_HOST, which may become a variable.
func (r *csvReader) fieldName(column int) string {
	own := strings.TrimSpace(r.header.cells[column])
	if strings.Contains(own, "_") && own == strings.ToUpper(r.headings[column]) {
		return own
	}
	return r.headings[column]
}

// distinct appends the user name to entries that share a name, as a browser's logins for one site do, and then a number. It skips exact
// copies.
func (r *csvReader) distinct(entries []entry) {
	uses, taken := map[string]int{}, map[string]bool{}
	for _, e := range entries {
		uses[e.Name]++
	}
	for i, e := range entries {
		if uses[e.Name] > 1 {
			entries[i].Name = cleanName(e.Name + "/" + e.label)
		}
		taken[entries[i].Name] = true
	}
	earlier := map[string][]entry{}
	for _, e := range entries {
		same := earlier[e.Name]
		if i := slices.IndexFunc(same, func(other entry) bool { return maps.EqualFunc(other.Fields, e.Fields, slices.Equal) }); i >= 0 {
			r.skip(e.row.line, "it repeats line %d", same[i].row.line)
			continue
		}
		earlier[e.Name] = append(same, e)
		if len(same) > 0 {
			e.Name = numbered(e.Name, func(name string) bool { return taken[name] })
			taken[e.Name] = true
			r.note(e.row.line, "it has the name of line %d and other values, and is called %q", same[0].row.line, e.Name)
		}
		r.Secrets = append(r.Secrets, e.FileSecret)
	}
}

// numbered returns the first of name-2, name-3 and so on that is not taken.
func numbered(name string, taken func(string) bool) string {
	for n := 2; ; n++ {
		if next := fmt.Sprintf("%s-%d", name, n); !taken(next) {
			return next
		}
	}
}

// cleanName removes empty segments from a path, and the spaces around the others.
func cleanName(name string) string {
	var segments []string
	for segment := range strings.SplitSeq(name, "/") {
		if segment = strings.Join(strings.Fields(segment), " "); segment != "" {
			segments = append(segments, segment)
		}
	}
	return strings.Join(segments, "/")
}

func hostOf(address string) string {
	if parsed, err := url.Parse(strings.TrimSpace(address)); err == nil {
		return parsed.Host
	}
	return ""
}
