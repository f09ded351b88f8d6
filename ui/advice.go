package ui

import (
	"fmt"
	"html/template"
	"regexp"
	"strings"

	"github.com/conclave-secrets/conclave/internal/runtime/version"
)

// manualURL is where the pages of this release's manual can be read.
const manualURL = "https://github.com/conclave-secrets/conclave/blob/v" + version.Source + "/"

// advicePart matches a quoted command, or a page of the manual. Unlike a quote, an apostrophe follows a letter, or is
// within a double-quoted word of the command.
var advicePart = regexp.MustCompile(`\B'(?:"(?:[^"\\]|\\.)*"|[^'])+'|\bdocs/[a-z/-]+\.md(#[a-z0-9-]+)?`)

// advice renders a text that was written for a terminal.
func advice(text string) template.HTML {
	var out strings.Builder
	from := 0
	for _, at := range advicePart.FindAllStringIndex(text, -1) {
		out.WriteString(template.HTMLEscapeString(text[from:at[0]]))
		if part := text[at[0]:at[1]]; part[0] == '\'' {
			fmt.Fprintf(&out, "<code>%s</code>", template.HTMLEscapeString(strings.Trim(part, "'")))
		} else {
			fmt.Fprintf(&out, `<a href="%s%s" rel="noreferrer">%[2]s</a>`, manualURL, part)
		}
		from = at[1]
	}
	return template.HTML(out.String() + template.HTMLEscapeString(text[from:]))
}
