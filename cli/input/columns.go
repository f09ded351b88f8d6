package input

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/internal/format/lazyregexp"
)

// Headings with a meaning, as heading returns them. Of those in one list, the first that a table has applies.
var (
	nameHeadings   = []string{"path", "name", "title", "titel", "secret_name", "account", "service", "system", "application", "site"}
	folderHeadings = []string{"folder", "group", "grouping", "collections"}
	// keyHeadings name the field whose value is in the column "value".
	keyHeadings    = []string{"key", "field", "variable", "name"}
	secretHeadings = []string{"password", "passwort", "value", "secret", "token", "api_key"}
)

// fieldNames unifies what password managers call the same field.
var fieldNames = map[string]string{
	"login_username": "username", "login_name": "username", "user_name": "username", "login_password": "password",
	"login_uri": "url", "web_site": "url", "website": "url", "login_totp": "totp", "otpauth": "totp",
	"note": "notes", "extra": "notes", "comments": "notes",
}

// bookkeeping lists the columns that a password manager exports for its own use, by a heading that identifies it.
var bookkeeping = map[string][]string{
	"reprompt":  {"favorite", "type", "reprompt", "archiveddate"},                                                // Bitwarden
	"archived":  {"favorite", "archived"},                                                                        // 1Password
	"icon":      {"icon", "last_modified", "created"},                                                            // KeePassXC
	"grouping":  {"fav"},                                                                                         // LastPass
	"httprealm": {"httprealm", "formactionorigin", "guid", "timecreated", "timelastused", "timepasswordchanged"}, // Firefox
}

// heading returns a header cell in lower case, with underscores between its words.
func heading(cell string) string {
	name := strings.ToLower(strings.Join(strings.Fields(cell), "_"))
	return cmp.Or(fieldNames[name], name)
}

type headings []string

func headingsOf(cells []string) (h headings) {
	for _, cell := range cells {
		h = append(h, heading(cell))
	}
	return h
}

// first returns the column of the first of the names that the table has, or -1.
func (h headings) first(names ...string) int {
	for _, name := range names {
		if i := slices.Index(h, name); i >= 0 {
			return i
		}
	}
	return -1
}

// nameColumn returns the column that names the rows, or -1. Without a column "value", one named "key" has API keys, which must not
// become paths.
func (h headings) nameColumn() int {
	if h.first("value") < 0 {
		return h.first(nameHeadings...)
	}
	return h.first(slices.Concat(nameHeadings, keyHeadings)...)
}

// certainHeader is the score of a row with headings for both names and secrets. A title such as "Account,Acme" scores less.
const certainHeader = 2

func headerScore(cells []string) int {
	h := headings(slices.DeleteFunc(headingsOf(cells), func(name string) bool { return name == "" }))
	switch secret := h.first(secretHeadings...) >= 0; {
	case secret && (h.nameColumn() >= 0 || h.first("url", "username", "user") >= 0):
		return certainHeader
	case len(h) > 1 && h.nameColumn() >= 0:
		return 1
	}
	return 0
}

// A csvReader turns the rows of a table into secrets.
type csvReader struct {
	csvTable
	headings
	notes []string
}

// csvSecrets returns a secret for each row. If the table has a row for each field instead, it returns a secret for each path, or only one.
func csvSecrets(text []byte, directory bool) (secrets []FileSecret, notes []string, err error) {
	table, err := readCSV(text)
	if err != nil {
		return nil, nil, err
	}
	r := &csvReader{csvTable: table, headings: headingsOf(table.header.cells)}
	for i, name := range r.headings {
		if first := r.first(name); name != "" && first != i {
			return nil, nil, fmt.Errorf("line %d: the columns %d and %d have the same heading; rename one", r.header.line, first+1, i+1)
		}
	}
	key, value, path := r.first(keyHeadings...), r.first("value"), r.first("path")
	if key >= 0 && value >= 0 && (path >= 0 || !directory) {
		secrets, err = r.byField(path, key, value)
	} else {
		secrets, err = r.byRow()
	}
	switch {
	case err == nil && len(secrets) == 0:
		err = errNoFields
	case err == nil && len(secrets) > 1 && !directory:
		err = fmt.Errorf("it has %d secrets for one path; import into a directory, with a trailing slash", len(secrets))
	}
	return secrets, r.notes, err
}

// rounded matches a long number as a spreadsheet shows and saves it.
var rounded = lazyregexp.New(`^\d([.,]\d+)?E\+\d\d$`)

// value returns a cell unchanged, and warns if it is probably not what its author meant.
func (r *csvReader) value(row csvRow, column int) json.RawMessage {
	cell := row.at(column)
	if rounded.MatchString(cell) {
		r.note(row, "column %d looks like a number that a spreadsheet has rounded; format the column as text, and enter it again", column+1)
	} else if strings.TrimSpace(cell) != cell && !strings.Contains(cell, "\n") {
		r.note(row, "column %d starts or ends with a space, which is part of the value", column+1)
	}
	return show.JsonText(cell)
}

func (r *csvReader) note(row csvRow, format string, args ...any) {
	r.notes = append(r.notes, fmt.Sprintf("line %d: ", row.line)+fmt.Sprintf(format, args...))
}

func (r *csvReader) byField(path, key, value int) (secrets []FileSecret, _ error) {
	byName := map[string]map[string]json.RawMessage{}
	for _, row := range r.rows {
		name, field := cleanName(row.at(path)), strings.TrimSpace(row.at(key))
		if len(row.cells) <= value {
			r.note(row, "it has no value; skipped")
			continue
		}
		if field == "" || path >= 0 && name == "" {
			return nil, fmt.Errorf("line %d has a value without a name", row.line)
		}
		if byName[name] == nil {
			byName[name] = map[string]json.RawMessage{}
			secrets = append(secrets, FileSecret{Name: name, Fields: byName[name]})
		}
		if byName[name][field] != nil {
			return nil, fmt.Errorf("line %d repeats the name of an earlier line; remove one of them", row.line)
		}
		byName[name][field] = r.value(row, value)
	}
	for i, name := range r.headings {
		if name != "" && i != path && i != key && i != value {
			r.note(r.header, "column %d is not imported, because each row is one field", i+1)
		}
	}
	return secrets, nil
}

// An entry is the secret in one row.
type entry struct {
	FileSecret
	row csvRow
}

func (r *csvReader) byRow() ([]FileSecret, error) {
	name, folder := r.nameColumn(), r.first(folderHeadings...)
	skipped := map[int]bool{name: true, folder: true}
	for sign, columns := range bookkeeping {
		for _, column := range columns {
			skipped[r.first(column)] = skipped[r.first(column)] || r.first(sign) >= 0 && r.first("password") >= 0
		}
	}
	var entries []entry
	uses := map[string]int{}
	for _, row := range r.rows {
		fields := map[string]json.RawMessage{}
		for i, cell := range row.cells {
			if !skipped[i] && strings.TrimSpace(cell) != "" {
				fields[r.fieldName(i)] = r.value(row, i)
			}
		}
		own := cmp.Or(cleanName(row.at(name)), hostOf(row.at(r.first("url"))))
		if name < 0 {
			own = cmp.Or(own, cleanName(row.at(r.first("username", "user"))))
		}
		switch {
		case len(fields) == 0:
			r.note(row, "it has no values; skipped")
			continue
		case own == "":
			return nil, fmt.Errorf("line %d has values, but no name", row.line)
		}
		own = cleanName(strings.ReplaceAll(row.at(folder), `\`, "/") + "/" + own)
		entries = append(entries, entry{FileSecret{Name: own, Fields: fields}, row})
		uses[own]++
	}
	return r.distinct(entries, uses)
}

// fieldName keeps the spelling of a heading such as DB_HOST, which may become a variable.
func (r *csvReader) fieldName(column int) string {
	own := strings.TrimSpace(r.header.cells[column])
	if strings.Contains(own, "_") && own == strings.ToUpper(r.headings[column]) {
		return own
	}
	return r.headings[column]
}

// distinct appends the user name to entries that share a name, as a browser's logins for one site do.
func (r *csvReader) distinct(entries []entry, uses map[string]int) (secrets []FileSecret, _ error) {
	seen := map[string]entry{}
	var conflicts []error
	for _, e := range entries {
		if uses[e.Name] > 1 {
			e.Name = cleanName(e.Name + "/" + e.row.at(r.first("username")))
		}
		if first, twice := seen[e.Name]; !twice {
			seen[e.Name], secrets = e, append(secrets, e.FileSecret)
		} else if !maps.EqualFunc(first.Fields, e.Fields, slices.Equal) && len(conflicts) < 10 {
			conflicts = append(conflicts, fmt.Errorf("lines %d and %d have the same name and different values; rename or remove one",
				first.row.line, e.row.line))
		}
	}
	return secrets, errors.Join(conflicts...)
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
