package users

import (
	"encoding/csv"
	"errors"
	"io"
	"slices"
	"strings"
	"unicode"

	"github.com/conclave-secrets/conclave/internal/format/lazyregexp"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

// A columnKind is what a heading says about its column.
type columnKind int

const (
	unknownColumn columnKind = iota
	emailColumn
	loginColumn
	nameColumn
	firstNameColumn
	lastNameColumn
	passwordColumn
	otherColumn // known, and not used
)

// columnHeadings are in lower case, and without anything but letters.
var columnHeadings = map[columnKind][]string{
	emailColumn: {"email", "emails", "mail", "emailaddress", "emailaddresses", "mailaddress", "emailadresse", "mailadresse", "workemail", "primaryemail",
		"emailvalue", "courriel", "correo"},
	loginColumn:     {"login", "logins", "loginname", "username", "usernames", "user", "users", "uid", "samaccountname", "benutzer", "benutzername"},
	nameColumn:      {"name", "names", "fullname", "displayname", "anzeigename", "employee", "mitarbeiter", "nom", "nombre"},
	firstNameColumn: {"firstname", "givenname", "forename", "vorname", "prénom"},
	lastNameColumn:  {"lastname", "surname", "familyname", "nachname", "apellido"},
	passwordColumn:  {"password", "passwords", "initialpassword", "temporarypassword", "pw", "pwd", "passwort", "kennwort"},
	otherColumn:     {"department", "abteilung", "role", "rolle", "group", "gruppe", "title", "phone", "telefon", "address", "adresse"},
}

// headingRemark matches what a template adds to a heading, such as Google Workspace's "Email Address [Required]".
var headingRemark = lazyregexp.New(`(?i)[\[(](required|optional|read only|upload only)[\])]`)

func kindOf(cell string) columnKind {
	cell = headingRemark.ReplaceAllString(cell, "")
	letters := strings.Join(strings.FieldsFunc(strings.ToLower(cell), func(r rune) bool { return !unicode.IsLetter(r) }), "")
	for kind, names := range columnHeadings {
		if slices.Contains(names, letters) && (kind == emailColumn || !strings.ContainsAny(cell, "0123456789")) { // user1 is a login
			return kind
		}
	}
	return unknownColumn
}

type tableRow struct {
	line  int
	cells []string
}

func (r tableRow) at(column int) string {
	if column < 0 || column >= len(r.cells) {
		return ""
	}
	return r.cells[column]
}

func hasAt(cell string) bool { return strings.Contains(cell, "@") }

func (r tableRow) hasAddress() bool { return slices.ContainsFunc(r.cells, hasAt) }

func (r tableRow) kinds() (kinds []columnKind, known int) {
	for _, cell := range r.cells {
		kinds = append(kinds, kindOf(cell))
		if kindOf(cell) != unknownColumn {
			known++
		}
	}
	return kinds, known
}

// A peopleTable is a list with a header.
type peopleTable struct {
	titles, rows []tableRow
	header       tableRow
	kinds        []columnKind
	brokenLine   int // that has a stray quote; 0: none
}

const maxTitleRows = 20

// findTable returns the reading of a text whose header has the most known headings, or nil. A header is the first row, unless it has two
// such headings. Without addresses, the first cell must be one, because "ann,user" is a login with a role.
func findTable(text string) (best *peopleTable) {
	most, addresses := 0, hasAt(text)
	for _, delimiter := range ",;\t|" {
		rows, broken := readRows(text, delimiter)
		for i, row := range sliceops.First(rows, maxTitleRows+1) {
			if row.hasAddress() {
				break
			}
			kinds, known := row.kinds()
			single := known == 1 && (addresses && (i == 0 || slices.Contains(kinds, emailColumn) && len(kinds) > 1) ||
				i == 0 && kinds[0] != unknownColumn && (len(rows) > 1 || kinds[0] == emailColumn))
			if (known > 1 || single) && known > most {
				most, best = known, &peopleTable{rows[:i], rows[i+1:], row, kinds, broken}
			}
		}
	}
	return best
}

// readRows returns the rows that are not empty, up to the line of a stray quote. It trims cells, and removes empty ones at the end.
func readRows(text string, delimiter rune) (rows []tableRow, brokenLine int) {
	r := csv.NewReader(strings.NewReader(text))
	r.Comma, r.FieldsPerRecord, r.TrimLeadingSpace = delimiter, -1, delimiter != '\t'
	for {
		cells, err := r.Read()
		if wrong, ok := errors.AsType[*csv.ParseError](err); ok {
			return rows, wrong.StartLine
		} else if errors.Is(err, io.EOF) {
			return rows, 0
		}
		width := 0
		for i := range cells {
			if cells[i] = strings.TrimSpace(cells[i]); cells[i] != "" {
				width = i + 1
			}
		}
		line, _ := r.FieldPos(0)
		if width > 0 {
			rows = append(rows, tableRow{line, cells[:width]})
		}
	}
}

// userColumn returns the column that identifies the users, and whether it has only addresses.
func (t *peopleTable) userColumn() (column int, addresses bool) {
	var filled []int // with addresses
	for i, kind := range t.kinds {
		if kind != passwordColumn && slices.ContainsFunc(t.rows, func(r tableRow) bool { return hasAt(r.at(i)) }) {
			filled = append(filled, i)
		}
	}
	email, login := slices.Index(t.kinds, emailColumn), slices.Index(t.kinds, loginColumn)
	switch {
	case email >= 0 && (login < 0 || slices.Contains(filled, email)):
		return email, true
	case login >= 0:
		return login, false
	case len(filled) == 1:
		return filled[0], len(t.kinds) > 1
	case len(t.kinds) == 1 && t.kinds[0] == nameColumn:
		return 0, false
	}
	return -1, false
}

func (t *peopleTable) fullName(r tableRow) string {
	cell := func(kind columnKind) string { return r.at(slices.Index(t.kinds, kind)) }
	first, name, last := cell(firstNameColumn), cell(nameColumn), cell(lastNameColumn)
	switch {
	case first != "" && last != "", name == "":
		name = first + " " + last
	case !strings.Contains(name, first) || !strings.Contains(name, last): // beside "first name", "name" is the surname
		name = first + " " + name + " " + last
	}
	return cleanFullName(name)
}

func (l *List) addTable(t *peopleTable) error {
	l.Table = true
	column, addresses := t.userColumn()
	if t.brokenLine > 0 {
		return l.reject(t.brokenLine, "has a stray or unclosed quote; put the cell in quotes, and double each quote within it")
	} else if column < 0 {
		return l.reject(t.header.line, "is a header that does not say which column has the users; call that column email or login")
	}
	for _, r := range t.titles {
		l.skip(r.line, "it is above the header")
	}
	l.note(t.header.line, "it is read as a header, and the users are taken from column %d", column+1)
	for _, r := range t.rows {
		_, known := r.kinds()
		cell := r.at(column)
		i := Invitee{Login: strings.ToLower(cell)}
		if addresses || hasAt(cell) {
			i = parseMailbox(cell)
		}
		if name := t.fullName(r); name != "" && t.kinds[column] != nameColumn {
			i.Name = name
		}
		var err error
		switch {
		case slices.EqualFunc(r.cells, t.header.cells, strings.EqualFold):
			l.skip(r.line, "it repeats the header")
		case !r.hasAddress() && known > 1 && (addresses || known == len(r.cells) || kindOf(cell) != unknownColumn):
			err = l.reject(r.line, "looks like the header of a second table; invite each table separately")
		case len(r.cells) > len(t.kinds):
			err = l.reject(r.line, "has more cells than the header; put a cell that contains a separator in quotes")
		case cell == "", addresses && len(r.cells) == 1 && !hasAt(cell):
			l.skip(r.line, "it has no user in the column "+t.header.at(column))
		case !addresses && len(r.cells) == 1 && len(t.kinds) > 1 && hasUpper(cell) && !hasAt(cell):
			err = l.reject(r.line, "has one cell, and may be a heading; remove it, or write the login name in lower case")
		default:
			err = l.add(r.line, i)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
