package input

import (
	"cmp"
	"encoding/csv"
	"fmt"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/internal/format/lazyregexp"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

// Headings with a meaning, as heading returns them. Of those in one list, the first that a table has applies.
var (
	// plainNameHeadings are no logins or host names, unlike the other nameHeadings.
	plainNameHeadings = []string{"path", "name", "title", "titel", "secret_name"}
	nameHeadings      = slices.Concat(plainNameHeadings, []string{"account", "service", "system", "application", "site"})
	folderHeadings    = []string{"folder", "group", "grouping", "collections"}
	// keyHeadings name the field whose value is in the column "value".
	keyHeadings = []string{"key", "field", "variable", "name"}
	// labelHeadings are fields that can name a row, or tell two rows of one name apart.
	labelHeadings = []string{"username", "user", "server", "host", "hostname", "login", "benutzername", "benutzer", "email", "e-mail"}
	knownHeadings = slices.Concat(nameHeadings, folderHeadings, keyHeadings, labelHeadings, []string{"url", "notes", "totp", "port", "description"})

	secretHeading = lazyregexp.New(`^value$|^(\pL+_)*(` + secretWords + `)$`)
	// likeSecretHeading also matches headings such as "License Keys (prod)".
	likeSecretHeading = lazyregexp.New(`(^|_)(key|` + secretWords + `)s?(_\(.*\))?$`)
	// technicalHeading matches headings such as "Client ID" and DB_HOST.
	technicalHeading = lazyregexp.New(`(^|_)(id|number|key|code|host|url|dsn|endpoint|credentials?|environment|owner)$`)
	// wordsOnly matches what is more likely a heading than a value.
	wordsOnly = lazyregexp.New(`^[\pL\pM _./()?:#*-]*$|^[A-Z][A-Z0-9]*(_[A-Z0-9]+)+$`)
)

// secretWords are the last words of the headings of secrets.
const secretWords = `password|passwort|kennwort|passwd|pwd|pw|passphrase|secret|token|api_?key|pin`

// fieldNames unifies what password managers call the same field.
var fieldNames = map[string]string{
	"login_username": "username", "login_name": "username", "user_name": "username", "login_password": "password",
	"login_uri": "url", "web_site": "url", "website": "url", "login_totp": "totp", "otpauth": "totp",
	"note": "notes", "extra": "notes", "comments": "notes",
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

func (h headings) has(names ...string) bool {
	return sliceops.ContainsAll(h, names)
}

// nameColumn returns the column that names the rows, or -1. Without a column "value", one named "key" has API keys, which must not
// become paths.
func (h headings) nameColumn() int {
	if h.first("value") < 0 {
		return h.first(nameHeadings...)
	}
	return h.first(slices.Concat(nameHeadings, keyHeadings)...)
}

// secretColumn returns the first column of passwords or the like, or -1.
func (h headings) secretColumn() int { return slices.IndexFunc(h, secretHeading.MatchString) }

// A rowShape describes the cells of a row that are not empty.
type rowShape struct {
	headings
	known, values int  // how many are known headings, and how many look like values
	startsAsValue bool // the first looks like a value
}

func shapeOf(cells []string) (s rowShape) {
	for _, cell := range cells {
		name := heading(cell)
		switch {
		case name == "":
			continue
		case slices.Contains(knownHeadings, name), secretHeading.MatchString(name):
			s.known++
		case !wordsOnly.MatchString(strings.TrimSpace(cell)):
			s.values++
			s.startsAsValue = s.startsAsValue || len(s.headings) == 0
		}
		s.headings = append(s.headings, name)
	}
	return s
}

func (s rowShape) width() int { return len(s.headings) }

// How sure it is that a row is a header.
const (
	noHeader      = iota
	likelyHeader  // it has a heading for names
	certainHeader // and one for secrets
)

// score needs more than one word such as "system" or "service", because a row of data can have that too, and its password would be
// lost, and printed as the name of a field.
func (s rowShape) score() int {
	plain := s.first(plainNameHeadings...)
	switch {
	case s.width() < 2:
	case s.secretColumn() >= 0 && (plain >= 0 || s.namesRows() && !s.startsAsValue && s.known > s.values):
		return certainHeader
	case plain == 0, s.values == 0 && (plain > 0 || s.nameColumn() >= 0 && s.known > 1):
		return likelyHeader
	}
	return noHeader
}

// canStartFile reports whether a row without a score is a header, if it is the first of a file that has no better one.
func (s rowShape) canStartFile() bool {
	switch {
	case s.first(plainNameHeadings...) >= 0:
		return true
	case s.secretColumn() >= 0:
		return s.namesRows() && (!s.startsAsValue || s.known > 2)
	case s.values > 0 || s.nameColumn() < 0:
		return false
	}
	return slices.ContainsFunc(s.headings, technicalHeading.MatchString)
}

func (s rowShape) namesRows() bool {
	return s.nameColumn() >= 0 || s.first("url") >= 0 || s.first(labelHeadings...) >= 0
}

// unlikeData reports whether a header has more evidence than a row of data has by chance.
func (s rowShape) unlikeData() bool {
	return s.first(plainNameHeadings...) >= 0 || s.known == s.width() || s.known > 2
}

const csvDelimiters = ",;\t|"

// cellsOf splits one line, and tolerates stray quotes.
func cellsOf(line string, delimiter rune) []string {
	r := csv.NewReader(strings.NewReader(line))
	r.Comma, r.LazyQuotes = delimiter, true
	cells, err := r.Read()
	if err != nil { // an empty line
		return nil
	}
	return cells
}

// findHeader returns the delimiter and the row that look most like a header, and the text below that row. The line is 0 if there is none.
func findHeader(text string) (delimiter rune, header csvRow, rest string) {
	best, width, number := noHeader, 0, 0
	rows := 0 // the lines so far that have several cells
	for line := range strings.Lines(text) {
		if number++; number > maxTitleRows+1 || best == certainHeader {
			break
		}
		text = text[len(line):]
		widest := 0
		for _, d := range csvDelimiters {
			cells := cellsOf(line, d)
			s := shapeOf(cells)
			widest = max(widest, s.width())
			belowTitle := rows == 1 && number > header.line+1 && s.known == s.width()
			switch {
			case s.score() > best && (s.width() > width || belowTitle):
				best, width = s.score(), s.width()
			case rows == 0 && header.line == 0 && s.width() > 1 && s.canStartFile():
			default:
				continue
			}
			delimiter, header, rest = d, csvRow{line: number, cells: cells}, text
		}
		if widest > 1 {
			rows++
		}
	}
	return delimiter, header, rest
}

// titleLines returns the numbers of the lines above a header that are not empty. It fails if they could be a table.
func titleLines(above []string, header csvRow, delimiter rune) (titles []int, _ error) {
	own, wide := shapeOf(header.cells), 0
	shape := func(i int) rowShape {
		if i >= len(above) {
			return own
		}
		return shapeOf(cellsOf(above[i], delimiter))
	}
	apart := len(above) > 0 && shape(len(above)-1).width() == 0
	for i, line := range above {
		s := shape(i)
		if s.width() == 0 || i == 0 && strings.HasPrefix(line, "sep=") {
			continue
		}
		titles = append(titles, i+1)
		labelled := strings.HasSuffix(s.headings[0], ":") && s.secretColumn() < 0 // such as "Customer:,Acme"
		endsBlock := shape(i+1).width() == 0 || i == len(above)-1 && s.width() < own.width()
		alone := endsBlock && (i == 0 || shape(i-1).width() < 2)
		if own.unlikeData() && (labelled || alone) {
			continue
		}
		if s.width() > 2 {
			wide++
		}
		headsTable := strings.ContainsFunc(csvDelimiters, func(d rune) bool {
			other := shapeOf(cellsOf(line, d))
			return other.width() > 1 && other.secretColumn() >= 0
		}) || s.score() != noHeader && shape(i+1).width() == s.width()
		if headsTable || wide > 1 || s.width() > 1 && own.score() != certainHeader || s.width() >= own.width() && !(apart && s.width() == 2) {
			return nil, fmt.Errorf("line %d looks like a header, but line %d above it looks like part of a table; "+
				"start the file with its header, such as name,username,password", header.line, i+1)
		}
	}
	return titles, nil
}

// startsTable reports whether a row below the header h is the header of another table: it resembles one even without
// the words that are usual in their columns.
func (h headings) startsTable(row csvRow) bool {
	if row.apart && h.movesSecrets(row) && h.replacesSecrets(row) {
		return true
	}
	if !h.resemblesHeader(row) {
		return false
	}
	if slices.Contains(knownHeadings, heading(row.at(h.secretColumn()))) { // the passwords have moved to another column
		return true
	}
	row.cells = slices.Clone(row.cells)
	for i, cell := range sliceops.First(row.cells, len(h)) {
		if h.isUsualValue(i, heading(cell)) {
			row.cells[i] = "-"
		}
	}
	s := shapeOf(row.cells)
	return h.resemblesHeader(row) && (row.apart || s.unlikeData() || 2*s.known > s.width())
}

// movesSecrets reports whether a row has a heading for secrets in another column than the header h.
func (h headings) movesSecrets(row csvRow) bool {
	column := slices.IndexFunc(headingsOf(row.cells), likeSecretHeading.MatchString)
	return column >= 0 && column != h.secretColumn() && !h.has("value")
}

// replacesSecrets reports whether a row has only words, and a heading such as "Owner" in the column of secrets.
func (h headings) replacesSecrets(row csvRow) bool {
	return shapeOf(row.cells).values == 0 && technicalHeading.MatchString(heading(row.at(h.secretColumn())))
}

// isUsualValue reports whether a word that could be a heading is also a usual value in a column.
func (h headings) isUsualValue(column int, word string) bool {
	switch {
	case word == "":
		return false
	case h.has("value") && column == h.first(keyHeadings...): // the name of a field
		return !slices.Contains(nameHeadings, word)
	case column == h.first("username", "user", "login"):
		return slices.Contains([]string{"user", "service", "system"}, word)
	case column == h.nameColumn(), column == h.first(folderHeadings...), column == h.first("notes", "description"):
		return strings.Contains(word, "_") // a phrase, such as "router password"
	}
	return false
}

// resemblesHeader reports whether a row below the header h could be a header itself. A password can be the word "password", so
// that word decides nothing in the column of passwords, unless the row is set apart or has nothing but headings.
func (h headings) resemblesHeader(row csvRow) bool {
	s, secret := shapeOf(row.cells), headingsOf(row.cells).secretColumn()
	switch {
	case s.width() < 2 || s.values > 0 || h.isBitwardenItem(row):
		return false
	case h.has("value") && s.width() == 2 && s.known < 2: // a field such as "password" and its value
		return false
	case row.apart:
		return s.known > 1 || secret > 0 && s.known == 1 && secret != h.secretColumn()
	}
	return s.score() == certainHeader && (s.known == s.width() && s.width() > 2 || !secretHeading.MatchString(heading(row.at(h.secretColumn()))))
}
