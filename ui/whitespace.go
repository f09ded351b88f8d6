package ui

import (
	"html/template"
	"strings"
	"unicode"

	"github.com/conclave-secrets/conclave/cli/show"
)

// CutWhitespace splits a value into its leading whitespace, the rest, and its trailing whitespace.
func CutWhitespace(value string) (leading, middle, trailing string) {
	rest := strings.TrimRightFunc(value, unicode.IsSpace)
	middle = strings.TrimLeftFunc(rest, unicode.IsSpace)
	return rest[:len(rest)-len(middle)], middle, value[len(rest):]
}

// Whitespace describes the whitespace around a value, as in "ends with 1 line break". It returns "" if there is none.
func Whitespace(value string) string {
	var parts []string
	leading, _, trailing := CutWhitespace(value)
	if leading != "" {
		parts = append(parts, "begins with "+whitespaceName(leading))
	}
	if trailing != "" {
		parts = append(parts, "ends with "+whitespaceName(trailing))
	}
	return strings.Join(parts, " and ")
}

func whitespaceName(run string) string {
	counts := map[string]int{}
	for _, r := range strings.ReplaceAll(run, "\r\n", "\n") {
		switch r {
		case ' ':
			counts["space"]++
		case '\t':
			counts["tab"]++
		case '\n', '\r':
			counts["line break"]++
		default:
			counts["special space"]++
		}
	}
	var names []string
	for _, name := range []string{"space", "special space", "tab", "line break"} {
		if counts[name] > 0 {
			names = append(names, show.Count(counts[name], name))
		}
	}
	return strings.Join(names, ", ")
}

// markedValue labels the whitespace around a value. The style sheet draws the label, so selecting the value does not copy it.
func markedValue(value string) template.HTML {
	mark := func(run string) template.HTML {
		if run == "" {
			return ""
		}
		return element("span", ` data-whitespace="`+whitespaceName(run)+`"`, show.Block(run).String())
	}
	leading, middle, trailing := CutWhitespace(value)
	return mark(leading) + template.HTML(template.HTMLEscapeString(show.Block(middle).String())) + mark(trailing)
}
