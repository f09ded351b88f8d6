package testmanual

import (
	"regexp"
	"strconv"
	"strings"
)

// A Step is one command of a console block, with what the page prints below it.
type Step struct {
	Command string // without the prompt; it may have several lines
	Output  string // empty, or whole lines
}

var (
	hereDocument = regexp.MustCompile(`(?:^|[^<])<<-?\s*['"]?(\w+)`)
	exitComment  = regexp.MustCompile(`\s#.*\bexit code (\d+)`)
	timestamp    = regexp.MustCompile(`\d{4}-\d\d-\d\d[ T]\d\d:\d\d(:\d\d(\.\d+)?)?(Z| UTC|[+-]\d\d:\d\d)?`)
)

// Steps splits a console block at its prompts. A command continues after a final backslash or pipe, inside quotes,
// and to the end of a here-document. Lines above the first prompt become a step without a command.
func Steps(block string) (steps []Step) {
	for line := range strings.Lines(block) {
		last := len(steps) - 1
		command, prompted := strings.CutPrefix(line, "$ ")
		switch {
		case last >= 0 && steps[last].Output == "" && unfinished(steps[last].Command):
			steps[last].Command += "\n" + strings.TrimSuffix(line, "\n")
		case prompted:
			steps = append(steps, Step{Command: strings.TrimSuffix(command, "\n")})
		case last < 0:
			steps = append(steps, Step{Output: line})
		default:
			steps[last].Output += line
		}
	}
	return steps
}

// unfinished reports whether a shell would ask for another line.
func unfinished(command string) bool {
	if m := hereDocument.FindStringSubmatch(command); m != nil {
		return !strings.HasSuffix(command, "\n"+m[1])
	}
	var quote byte
	for i := 0; i < len(command); i++ {
		switch c := command[i]; {
		case c == '\\' && quote != '\'':
			if i++; i == len(command) {
				return true
			}
		case quote != 0:
			if c == quote {
				quote = 0
			}
		case c == '\'', c == '"':
			quote = c
		case c == '#' && (i == 0 || command[i-1] == ' '):
			return false
		}
	}
	return quote != 0 || strings.HasSuffix(command, "|")
}

// ExitCode returns the number in a comment such as "# exit code 3", or else 0.
func (s Step) ExitCode() int {
	m := exitComment.FindStringSubmatch(s.Command)
	if m == nil {
		return 0
	}
	code, _ := strconv.Atoi(m[1]) // digits; too many of them give a code that no command has
	return code
}

// Matches reports whether a command's output is what the page prints. Blank lines and the width of white space do not count.
// A timestamp stands for any timestamp, "…" for any text in its line, and a line with only "…" for any number of lines.
func Matches(printed, output string) bool {
	var pattern strings.Builder
	for line := range strings.Lines(normalize(printed)) {
		if line == "…\n" {
			pattern.WriteString(`(?:.*\n)*`)
		} else {
			pattern.WriteString(strings.ReplaceAll(regexp.QuoteMeta(line), "…", ".*"))
		}
	}
	return regexp.MustCompile(`\A` + pattern.String() + `\z`).MatchString(normalize(output))
}

func normalize(text string) string {
	var b strings.Builder
	for line := range strings.Lines(timestamp.ReplaceAllString(text, "<time>")) {
		if words := strings.Fields(line); len(words) > 0 {
			b.WriteString(strings.Join(words, " ") + "\n")
		}
	}
	return b.String()
}
