package users

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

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
)

const maxName = 256 // bytes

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
