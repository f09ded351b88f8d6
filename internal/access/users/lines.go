package users

import (
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/internal/format/lazyregexp"
)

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
		start = to + len(string(end))
		if text != "" {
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
