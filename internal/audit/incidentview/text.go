package incidentview

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/conclave-secrets/conclave/internal/format/humanize"
)

// This file fits an overview into a terminal.

const (
	// MaxLines leaves three of 30 lines for the lock-out and the prompts.
	MaxLines = 27

	width       = 120
	numberWidth = 7
	itemLines   = 2
)

// Text writes the overview. It omits the items that do not fit, and says how many those are.
func (o *Overview) Text(w io.Writer) {
	var head, foot []string
	if o.Title != "" {
		head = wrap(o.Title, width, itemLines)
	}
	for _, next := range o.Next {
		foot = append(foot, "  "+humanize.Printable(next))
	}
	if foot != nil {
		foot = slices.Insert(foot, 0, "Next")
	}
	foot = append(foot, "Everything else: "+o.More)
	for _, line := range slices.Concat(head, o.fit(MaxLines-len(head)-len(foot)), foot) {
		fmt.Fprintln(w, line)
	}
}

// A layout says how much of each group is shown.
type layout struct {
	items []int // by group
	lines int   // of one item
}

// fit returns the lines of the groups. Each round adds one item to each group, and the minor groups get what is left.
func (o *Overview) fit(room int) []string {
	l := layout{make([]int, len(o.Groups)), 1}
	fits := func() bool { return len(o.lines(l)) <= room }
	grow := func(minor bool) {
		for grown := true; grown; {
			grown = false
			for n, g := range o.Groups {
				if g.Minor != minor || l.items[n] == len(g.Items) {
					continue
				}
				l.items[n]++
				if fits() {
					grown = true
				} else {
					l.items[n]--
				}
			}
		}
	}
	grow(false)
	l.lines = itemLines
	if !fits() {
		l.lines = 1
	}
	grow(true)
	return o.lines(l)
}

func (o *Overview) lines(l layout) (lines []string) {
	for n, g := range o.Groups {
		shown, rest := g.Items[:l.items[n]], g.Items[l.items[n]:]
		switch {
		case len(shown) == 0 && g.Minor:
			continue
		case len(rest) > 0:
			lines = append(lines, fmt.Sprintf("%s (%d of %d are shown)", g.Title, len(shown), len(g.Items)))
		default:
			lines = append(lines, g.Title)
		}
		most := l.lines
		if g.Minor {
			most = itemLines
		}
		for _, item := range shown {
			lines = append(lines, item.lines(most)...)
		}
	}
	return lines
}

func (i Item) lines(most int) (lines []string) {
	numbers := i.Numbers()
	if len(numbers) > 2*numberWidth {
		numbers = fmt.Sprint(i.Steps[0], ",…")
	}
	indent := "  "
	if numbers != "" {
		indent = fmt.Sprintf("  %-*s", numberWidth, numbers+" ")
	}
	for _, line := range wrap(i.Text, width-utf8.RuneCountInString(indent), most) {
		lines = append(lines, indent+line)
		indent = strings.Repeat(" ", utf8.RuneCountInString(indent))
	}
	return lines
}

// wrap breaks a text at spaces into at most some lines, and ends the last one with an ellipsis if it is cut off.
func wrap(text string, columns, most int) (lines []string) {
	rest := []rune(humanize.Printable(text))
	for len(rest) > columns {
		end := columns - 1
		for end > columns/2 && rest[end] != ' ' {
			end--
		}
		if rest[end] != ' ' {
			end = columns - 1
		}
		if len(lines)+1 == most {
			return append(lines, string(rest[:end])+"…")
		}
		lines = append(lines, string(rest[:end]))
		rest = []rune(strings.TrimLeft(string(rest[end:]), " "))
	}
	return append(lines, string(rest))
}
