package dotenv

import (
	"fmt"
	"strings"
	"unicode/utf8"

	"github.com/conclave-secrets/conclave/internal/format/lazyregexp"
	"github.com/conclave-secrets/conclave/internal/format/textfile"
)

// IsText reports whether a value can be written to a file of variables.
func IsText(value string) bool { return utf8.ValidString(value) && !strings.Contains(value, "\x00") }

// FormatShell returns commands that export the entries in a POSIX shell. Parse reads them too.
func FormatShell(entries []Entry) ([]byte, error) {
	return formatLines(entries, shellName, "a shell script", "\r", "a carriage return", func(e Entry) string { return "export " + e.Name + "=" + quoteValue(e.Value) })
}

// FormatDocker returns a file for "docker run --env-file", which has neither quotes nor escapes.
func FormatDocker(entries []Entry) ([]byte, error) {
	return formatLines(entries, dockerName, "Docker's --env-file", "\r\n", "a line break", func(e Entry) string { return e.Name + "=" + e.Value })
}

var dockerName = lazyregexp.New(`^[\w.:-]+$`)

// formatLines rejects a value with one of the forbidden characters, which what describes.
func formatLines(entries []Entry, names *lazyregexp.Regexp, format, forbidden, what string, line func(Entry) string) ([]byte, error) {
	var out strings.Builder
	for _, e := range entries {
		if !names.MatchString(e.Name) {
			return nil, fmt.Errorf("%q is not a valid name in %s", e.Name, format)
		}
		if strings.ContainsAny(e.Value, forbidden) {
			return nil, fmt.Errorf("the value of %s has %s, which %s cannot hold", e.Name, what, format)
		}
		out.WriteString(line(e) + "\n")
	}
	return []byte(out.String()), nil
}

// ParseDocker is the inverse of FormatDocker: a value is the rest of its line, with any quotes.
func ParseDocker(file []byte) (entries []Entry, err error) {
	text, err := textfile.Text(file)
	if err != nil {
		return nil, err
	}
	for i, line := range strings.Split(text, "\n") {
		if line = strings.TrimLeft(line, blanks); line == "" || line[0] == '#' {
			continue
		}
		name, value, found := strings.Cut(line, "=")
		if !found || !dockerName.MatchString(name) {
			return nil, &Error{i + 1, "it is not NAME=value"}
		}
		entries = append(entries, Entry{name, value, i + 1})
	}
	return entries, nil
}
