package users

import (
	"cmp"
	"fmt"
	"net/mail"
	"slices"
	"strings"
	"unicode"

	"golang.org/x/net/idna"
	"golang.org/x/text/unicode/norm"

	"github.com/conclave-secrets/conclave/internal/format/humanize"
	"github.com/conclave-secrets/conclave/internal/format/lazyregexp"
	"github.com/conclave-secrets/conclave/internal/format/textfile"
)

// A List is the people to invite, and an account of the text that named them. No message quotes a cell that is not used, because a table
// of people may have their passwords.
//
// Invariant: Read is the number of Invitees plus the number of Skipped.
type List struct {
	Invitees []Invitee    `json:"invitees"`
	Read     int          `json:"read"` // rows without a table's header; each of several people in a line counts
	Skipped  []SkippedRow `json:"skipped,omitempty"`
	Notes    []string     `json:"notes,omitempty"`
	Table    bool         `json:"-"` // cells were chosen among others

	source string // the file that is being read
}

// A SkippedRow is a row for which nobody is invited.
type SkippedRow struct {
	File   string `json:"file,omitempty"`
	Line   int    `json:"line"`
	Reason string `json:"reason"`
}

// ParseInvitees reads one pasted list.
func ParseInvitees(text string) (*List, error) {
	l := &List{}
	if err := l.AddText("", text); err != nil {
		return nil, err
	}
	return l, l.RequireInvitees()
}

// RequireInvitees rejects an empty list.
func (l *List) RequireInvitees() error {
	if len(l.Invitees) == 0 {
		return invalid("there is nobody to invite: enter a name or an e-mail address")
	}
	return nil
}

// Warnings returns the notes, and a line for each skipped row.
func (l *List) Warnings() []string {
	all := slices.Clone(l.Notes)
	for _, s := range l.Skipped {
		all = append(all, fmt.Sprintf("%s: %s; skipped", place(s.File, s.Line), s.Reason))
	}
	return all
}

// Summary counts the rows.
func (l *List) Summary() string {
	return fmt.Sprintf("Read %s: %d to invite, %d skipped.", humanize.Count(l.Read, "row"), len(l.Invitees), len(l.Skipped))
}

func place(file string, line int) string {
	if file == "" {
		return fmt.Sprint("line ", line)
	}
	return fmt.Sprintf("line %d of %s", line, file)
}

func (l *List) reject(line int, format string, args ...any) error {
	return invalid("%s %s", place(l.source, line), fmt.Sprintf(format, args...))
}

func (l *List) note(line int, format string, args ...any) {
	l.Notes = append(l.Notes, place(l.source, line)+": "+fmt.Sprintf(format, args...))
}

func (l *List) skip(line int, reason string) {
	l.Read++
	l.Skipped = append(l.Skipped, SkippedRow{l.source, line, reason})
}

// A listLine is a line without a header to explain it.
type listLine struct {
	number int
	people []string // the cells with an address
	before []string // the other cells, up to the first address
	after  []string
	sender bool     // it is the From field of an e-mail
	lists  int      // recipients without an address, which are not among the other cells
	first  listCell // of people
}

func (r listLine) isRow() bool { return len(r.people) > 0 && len(r.before)+len(r.after) > 0 }

// mixesLogins reports whether a cell beside an address could be a login name.
func (r listLine) mixesLogins() bool {
	return r.isRow() && slices.ContainsFunc(slices.Concat(r.before, r.after), loginPattern.MatchString)
}

// isOutlookList reports whether a line has the form in which Outlook copies recipients. It gives a distribution list only by name.
func (r listLine) isOutlookList(line string) bool {
	return len(r.people) > 1 && !r.mixesLogins() && strings.Contains(line, "<") &&
		strings.Count(line, "; ") >= len(r.people)+len(r.before)+len(r.after)-1
}

// AddText reads a file or a pasted text: a table, the recipients of an e-mail, or a login name in each line. file may be empty.
func (l *List) AddText(file, text string) error {
	l.source, text = file, textfile.Lines(text)
	if t := findTable(text); t != nil {
		return l.addTable(t)
	}
	lines := listLines(text)
	table := slices.ContainsFunc(lines, listLine.isRow)
	l.Table = l.Table || table
	if err := l.requireOneColumn(lines); err != nil {
		return err
	}
	for i, r := range lines {
		var err error
		switch {
		case len(lines) == 1 && r.mixesLogins():
			err = l.reject(r.number, "has an address and a word that may be another user; write one user in each line, or add a header")
		case len(r.people) > 0:
			err = l.addAddresses(r)
		case strings.HasPrefix(r.before[0], "#"):
			l.skip(r.number, "it is a comment")
		case table && (len(r.before) > 1 || !loginPattern.MatchString(r.before[0])):
			l.skip(r.number, "it has no e-mail address")
		case table, hasUpper(r.before[0]) && i+1 < len(lines) && len(lines[i+1].people) > 0:
			err = l.reject(r.number, "has no e-mail address, and may be a heading; remove it, or invite that user separately")
		case len(r.before) > 1 && (len(lines) > 1 || slices.ContainsFunc(r.before, hasUpper) || strings.ContainsAny(text, ";\t")):
			err = l.reject(r.number, "has several cells and no e-mail address; write one login name in each line, or add a header with a column login")
		default:
			err = l.addLogins(r)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// requireOneColumn rejects a table whose addresses are in different columns. If a user has no address, the cell with an @ in that row
// is a manager's address or a password.
func (l *List) requireOneColumn(lines []listLine) error {
	firsts := map[rune]listLine{} // by separator
	for _, r := range lines {
		if len(r.people) != 1 || !r.isRow() && r.first.column == 0 {
			continue
		}
		separator := cmp.Or(r.first.start, r.first.end)
		if other, seen := firsts[separator]; !seen {
			firsts[separator] = r
		} else if other.first.column != r.first.column {
			return l.reject(r.number, "has an @ in column %d, but line %d has it in column %d; add a header with a column email",
				r.first.column+1, other.number, other.first.column+1)
		}
	}
	return nil
}

// AddArgument reads a command's argument, which is never a header. source names it in messages.
func (l *List) AddArgument(source, text string) error {
	l.source = source
	for _, r := range listLines(textfile.Lines(text)) {
		add := l.addLogins
		if len(r.people) > 0 {
			add = l.addAddresses
		}
		if r.mixesLogins() {
			return l.reject(r.number, "has an address and a word that may be another user; give each user as an argument of their own")
		}
		if err := add(r); err != nil {
			return err
		}
	}
	return nil
}

func hasUpper(s string) bool { return s != strings.ToLower(s) }

var (
	recipientField = lazyregexp.New(`(?i)^\s*(to|cc|bcc|from|an|von):\s`)
	senderField    = lazyregexp.New(`(?i)^\s*(from|von):\s`)
	// directionMark matches the invisible characters that Outlook puts around an address. U+202E is not among them: it reverses what is shown.
	directionMark = lazyregexp.New(`[\x{200E}\x{200F}\x{202A}-\x{202D}\x{2066}-\x{2069}]`)
	// linkedAddress matches an address with its link, as Outlook converts it to plain text.
	linkedAddress = lazyregexp.New(`([^\s<>]+)<mailto:([^\s<>]+)>`)
)

// listLines returns the lines that are not empty.
func listLines(text string) (lines []listLine) {
	for i, line := range strings.Split(text, "\n") {
		line = directionMark.ReplaceAllString(line, "")
		r := listLine{number: i + 1, sender: senderField.MatchString(line)}
		if strings.HasPrefix(strings.TrimSpace(line), "#") {
			line, r.before = "", []string{"#"}
		}
		cells := splitCells(recipientField.ReplaceAllString(line, ""))
		for j, joined := 0, 0; j < len(cells); j++ {
			cell := cells[j].text
			if len(r.people) == 0 {
				r.first = cells[j]
				r.first.column -= joined
			}
			if j+1 < len(cells) && cells[j].end == ',' && !hasAt(cell) && cells[j+1].continuesName() {
				j, joined = j+1, joined+1
				cell += ", " + cells[j].text
			}
			switch {
			case strings.Count(cell, "@") > 1 && !strings.ContainsAny(cell, "<[("): // bare addresses, separated by spaces
				r.people = append(r.people, strings.Fields(cell)...)
			case strings.Contains(cell, "@"):
				r.people = append(r.people, cell)
			case len(r.people) == 0:
				r.before = append(r.before, cell)
			default:
				r.after = append(r.after, cell)
			}
		}
		if (recipientField.MatchString(line) || strings.TrimSpace(line) == strings.TrimSpace(text)) && r.isOutlookList(line) {
			r.lists, r.before, r.after = len(r.before)+len(r.after), nil, nil
		}
		if len(r.people)+len(r.before) > 0 {
			lines = append(lines, r)
		}
	}
	return lines
}

type listCell struct {
	text       string
	column     int  // from 0; empty cells count
	start, end rune // the separators around it; start is 0 in the first column
}

// continuesName reports whether the comma before a cell is part of a name. Outlook does not quote "Weber, Lea <lea@example.com>", nor does
// a table with another separator.
func (c listCell) continuesName() bool {
	return strings.Index(c.text, "<") > 0 || !hasAt(c.text) && (c.end == ';' || c.end == '\t')
}

// splitCells splits a line at separators outside of quotes and parentheses, and unquotes the cells. It omits empty ones.
func splitCells(line string) (cells []listCell) {
	start, quoted, comment := 0, false, false
	column, previous := 0, rune(0)
	add := func(to int, end rune) {
		text := strings.TrimSpace(line[start:to])
		if len(text) > 1 && text[0] == '"' && text[len(text)-1] == '"' {
			text = strings.TrimSpace(strings.ReplaceAll(text[1:len(text)-1], `""`, `"`))
		}
		if start = to + len(string(end)); text != "" {
			cells = append(cells, listCell{text, column, previous, end})
		}
		column, previous = column+1, end
	}
	for i, r := range line {
		switch {
		case r == '"' && !strings.HasSuffix(line[:i], `\`):
			quoted = !quoted
		case quoted:
		case r == '(' || r == ')':
			comment = r == '(' && strings.Contains(line[i:], ")")
		case !comment && strings.ContainsRune(",;\t|，；、", r):
			add(i, r)
		}
	}
	add(len(line), '\n')
	return cells
}

func (l *List) addLogins(r listLine) error {
	for _, login := range r.before {
		if err := l.add(r.number, Invitee{Login: strings.ToLower(login)}); err != nil {
			return err
		}
	}
	return nil
}

// addAddresses invites only the addresses in a line. One or two cells before a single address are its full name.
func (l *List) addAddresses(r listLine) error {
	if r.isRow() && len(r.people) > 1 {
		return l.reject(r.number, "has several addresses and other cells; write one user in each line, or add a header with a column email")
	}
	if r.sender {
		l.note(r.number, "it names the sender of an e-mail, who is invited too")
	}
	for range r.lists {
		l.skip(r.number, "a recipient has no e-mail address, and may be a distribution list")
	}
	for _, cell := range r.people {
		i, unused := parseMailbox(cell), len(r.before)+len(r.after)
		if name := strings.Join(r.before, " "); i.Name == "" && len(r.before) <= 2 && personName.MatchString(name) {
			i.Name, unused = cleanFullName(name), len(r.after)
			if slices.ContainsFunc(r.before, loginPattern.MatchString) {
				l.note(r.number, "what precedes the address is read as a full name, and not as another user")
			}
		}
		if unused > 0 {
			l.note(r.number, "Conclave ignores %s beside the address", humanize.Count(unused, "cell"))
		}
		if err := l.add(r.number, i); err != nil {
			return err
		}
	}
	return nil
}

var (
	loginPattern = lazyregexp.New(`^[a-z0-9_]([a-z0-9_.@+-]{0,126}[a-z0-9_])?$`)
	personName   = lazyregexp.New(`^[\pL\pM\pZ.,'’"()·・-]+$`)
	// lastAddress splits the forms that are not those of RFC 5322, such as "Lee, Ann <address>" and "Ann Lee [mailto:address]".
	lastAddress = lazyregexp.New(`^(?:(.*?)[\s\pZ<\[(]+)??(?i:mailto:)?([^\s\pZ<>\[\]():]+@[^\s\pZ<>\[\]()]+)[>\])]?$`)
)

const maxName = 256 // bytes

// parseMailbox reads an address, with or without a full name. The result is empty if the cell is no such thing.
func parseMailbox(cell string) Invitee {
	cell = directionMark.ReplaceAllString(cell, "")
	if m := linkedAddress.FindStringSubmatch(cell); m != nil && strings.EqualFold(m[1], m[2]) {
		cell = strings.Replace(cell, m[0], m[1], 1)
	}
	if len(cell) > 1 && cell[0] == '\'' && cell[len(cell)-1] == '\'' {
		cell = cell[1 : len(cell)-1]
	}
	a, err := mail.ParseAddress(cell)
	if m := lastAddress.FindStringSubmatch(cell); err != nil && m != nil {
		if a, err = mail.ParseAddress(m[2]); err == nil && !strings.EqualFold(cleanFullName(m[1]), a.Address) {
			if a.Name = m[1]; strings.Contains(a.Name, "@") { // another user, without a separator
				return Invitee{}
			}
		}
	}
	if err != nil {
		return Invitee{}
	}
	email := norm.NFC.String(strings.ToLower(a.Address))
	return Invitee{Login: loginOf(email), Name: cleanFullName(a.Name), Email: email}
}

func cleanFullName(name string) string {
	name = strings.Join(strings.Fields(name), " ")
	if len(name) > 1 && strings.ContainsAny(name[:1], `"'`) && name[len(name)-1] == name[0] {
		return name[1 : len(name)-1]
	}
	return name
}

// loginOf returns an address in the characters that userpass allows: without apostrophes and accents, and other letters in Punycode.
func loginOf(email string) string {
	plain, latin := "", false
	for _, r := range norm.NFD.String(strings.NewReplacer("'", "", "’", "", "ß", "ss", "æ", "ae", "ø", "o", "ł", "l", "ı", "i").Replace(email)) {
		switch mark := unicode.IsMark(r); {
		case r > unicode.MaxASCII && !mark && !unicode.IsLetter(r) && !unicode.IsDigit(r): // such as an invisible character
			return ""
		case !mark:
			plain, latin = plain+string(r), r <= unicode.MaxASCII
		case !latin:
			plain += string(r)
		}
	}
	parts := strings.Split(norm.NFC.String(plain), "@")
	for i, part := range parts {
		if strings.ContainsFunc(part, func(r rune) bool { return r > unicode.MaxASCII }) {
			var err error
			if parts[i], err = idna.Punycode.ToASCII(part); err != nil {
				return ""
			}
		}
	}
	return strings.Join(parts, "@")
}

func (l *List) add(line int, i Invitee) error {
	if !loginPattern.MatchString(i.Login) {
		return l.reject(line, "has an entry that is neither an e-mail address nor a login name, which has ASCII letters, digits and _ - . @ +")
	} else if len(i.Name) > maxName {
		return l.reject(line, "has a full name of more than %d bytes; shorten it", maxName)
	}
	if at := slices.IndexFunc(l.Invitees, func(other Invitee) bool { return other.Login == i.Login }); at >= 0 {
		if l.Invitees[at].Email != i.Email {
			return l.reject(line, "has an address that gives the login name %s, as an earlier one does; invite one of them by another address", i.Login)
		}
		l.skip(line, i.Login+" is already in the list")
		return nil
	}
	if len(l.Invitees) == MaxInvitees {
		return invalid("you can invite %d users at a time", MaxInvitees)
	}
	if cmp.Or(i.Email, i.Login) != i.Login {
		l.note(line, "%s signs in as %s, because a login name has only ASCII letters, digits and _ - . @ +", i.Email, i.Login)
	}
	l.Read++
	l.Invitees = append(l.Invitees, i)
	return nil
}
