// Package dotenv reads and writes .env files: lines such as NAME=value.
//
// The format has no standard. docker compose, dotenv for Node, godotenv, python-dotenv and shells agree on simple lines and
// differ on others. So Parse returns a Note for each line that one of them reads differently, and Format quotes values so that
// all of them agree, where possible.
//
// The package never expands $NAME, because that would silently change a password with a dollar sign. Errors and notes never quote
// a value.
//
// Start reading at Parse; the rules for one value are in value.go.
package dotenv

import (
	"bytes"
	"encoding/base64"
	"fmt"
	"strings"

	"github.com/conclave-secrets/conclave/internal/format/lazyregexp"
	"github.com/conclave-secrets/conclave/internal/format/textfile"
)

// An Entry is one assignment. It prints without its value.
type Entry struct {
	Name, Value string
	Line        int // the first line of the entry, from 1
}

// Format prints the name and the line for every verb.
func (e Entry) Format(f fmt.State, _ rune) { fmt.Fprintf(f, "%s (line %d)", e.Name, e.Line) }

// A Note warns that common tools read a line differently, and says how Parse read it.
type Note struct {
	Line int // 0 for the whole file
	Text string
	// Skips says that the line gives no entry. Every line with a name gives an entry or such a note.
	Skips bool
	Bare  bool // the line has only a name
}

func (n Note) String() string {
	if n.Line == 0 {
		return n.Text
	}
	return fmt.Sprintf("line %d: %s", n.Line, n.Text)
}

// An Error says why a line cannot be read.
type Error struct {
	Line int
	Why  string
}

func (e *Error) Error() string { return fmt.Sprintf("line %d: %s", e.Line, e.Why) }

// Parse reads a file in any encoding that package textfile supports, and returns the entries in file order. Of entries with the
// same name it returns the last, as all tools do.
func Parse(file []byte) ([]Entry, []Note, error) {
	text, err := textfile.Text(file)
	if err != nil {
		return nil, nil, err
	}
	p := &parser{text: text, line: 1, at: map[string]int{}}
	p.noteFile(file)
	for p.skipToEntry() {
		if err := p.entry(); err != nil {
			return nil, nil, err
		}
	}
	return p.entries, p.notes, nil
}

type parser struct {
	text string // the unread part of the file
	line int    // the number of its first line

	entries []Entry
	at      map[string]int // index into entries, by name
	notes   []Note
}

func (p *parser) note(line int, format string, args ...any) {
	p.notes = append(p.notes, Note{Line: line, Text: fmt.Sprintf(format, args...)})
}

func (p *parser) skip(line int, format string, args ...any) {
	p.notes = append(p.notes, Note{Line: line, Text: fmt.Sprintf(format, args...), Skips: true})
}

// noteFile adds notes about the file's encoding and line endings.
func (p *parser) noteFile(file []byte) {
	switch {
	case bytes.IndexByte(file[:min(len(file), 4)], 0) >= 0, bytes.HasPrefix(file, []byte("\xff\xfe")), bytes.HasPrefix(file, []byte("\xfe\xff")):
		p.note(0, "the file is in UTF-16, which other tools do not read; Conclave converts it")
	case bytes.HasPrefix(file, []byte("\ufeff")):
		p.note(0, "the file begins with a byte-order mark, which python-dotenv, godotenv and shells read as part of the first name; Conclave ignores it")
	}
	if bytes.IndexByte(file, '\r') >= 0 {
		p.note(0, "the file has Windows line endings, which shells read as part of each value; Conclave ignores them")
	}
}

// advance skips n bytes.
func (p *parser) advance(n int) {
	p.line += strings.Count(p.text[:n], "\n")
	p.text = p.text[n:]
}

// restOfLine returns the rest of the line, without its line ending.
func (p *parser) restOfLine() string {
	line, _, _ := strings.Cut(p.text, "\n")
	return line
}

// skipToEntry skips blank lines and comments, and reports whether anything follows.
func (p *parser) skipToEntry() bool {
	for p.text != "" {
		line := p.restOfLine()
		if text := strings.TrimLeft(line, blanks); text != "" && text[0] != '#' {
			p.advance(len(line) - len(text))
			return true
		}
		p.advance(min(len(line)+1, len(p.text)))
	}
	return false
}

const blanks = " \t"

var (
	exported  = lazyregexp.New(`^export[ \t]+`)
	named     = lazyregexp.New(`^(\w[\w.-]*(?::\w[\w.-]*)+|[^\s=:#'"` + "`" + `$\\{}()<>]+)([ \t]*)(=|:(?:[ \t]|$))([ \t]*)`)
	bare      = lazyregexp.New(`^[A-Za-z_][A-Za-z0-9_]*[ \t]*(#.*)?$`)
	shellName = lazyregexp.New(`^[A-Za-z_][A-Za-z0-9_]*$`)
	nodeName  = lazyregexp.New(`^[A-Za-z0-9_.-]+$`)
)

var (
	base64Tail     = lazyregexp.New(`^[A-Za-z0-9+/]+==?$`)
	fullBase64Line = lazyregexp.New(`^([A-Za-z0-9+/]{64}|[A-Za-z0-9+/]{76})$`)
	// camelCaseName matches a setting such as oauth2ClientKey=. Random base64 seldom consists of words.
	camelCaseName = lazyregexp.New(`^([A-Z]?[a-z][a-z0-9]*|[A-Z0-9]{2,5})(([A-Z][a-z]{2,}|I[dD]|Db|UR[LI]|API|OAuth|[SV]\d)\d*)+==?$`)
)

// isBase64Tail reports whether a line is the end of a wrapped value. Its padding would make it a name, and names are printed.
func isBase64Tail(line string) bool {
	line = strings.TrimRight(line, blanks)
	if !base64Tail.MatchString(line) || line == strings.ToUpper(line) || line == strings.ToLower(line) {
		return false
	}
	if len(line) >= 12 && camelCaseName.MatchString(line) {
		return false
	}
	whole, unlikeName := len(line)%4 == 0, strings.ContainsAny(line, "0123456789+/")
	if strings.HasSuffix(line, "==") { // few settings have the value "=", but many are empty
		return whole || unlikeName
	}
	return whole && unlikeName && len(line) >= 16
}

// continuesBase64 reports whether a line can be the end of the value in the line above it, as openssl and base64 wrap their output.
func (p *parser) continuesBase64(line string) bool {
	if _, err := base64.StdEncoding.Strict().DecodeString(line); err != nil || len(p.entries) == 0 {
		return false
	}
	above := p.entries[len(p.entries)-1]
	mixedCase := above.Value != strings.ToLower(above.Value) && above.Value != strings.ToUpper(above.Value)
	return above.Line == p.line-1 && mixedCase && fullBase64Line.MatchString(above.Value)
}

// entry reads one assignment.
func (p *parser) entry() error {
	start := p.line
	line := p.restOfLine()
	export := exported.FindString(line)
	m := named.FindStringSubmatch(line[len(export):])
	wrapped := p.continuesBase64(line)
	likeSetting := line == strings.ToUpper(line) && !strings.HasSuffix(line, "==") // few settings have the value "="
	switch {
	case m == nil && bare.MatchString(line[len(export):]) && (!wrapped || likeSetting):
		p.skip(start, "this name has no value, so docker compose takes it from its environment")
		p.notes[len(p.notes)-1].Bare = true
		p.advance(len(line))
		return nil
	case m == nil, isBase64Tail(line), wrapped && !likeSetting:
		return &Error{start, "it is not NAME=value; put multi-line values in double quotes, and remove shell commands"}
	case wrapped:
		p.note(start, "it is read as a setting; if it is the end of the wrapped value above it, put that value in double quotes")
	}
	name := m[1]
	p.noteName(start, name, m)
	p.advance(len(export) + len(m[0]))
	value, err := p.value(name, m[4] != "" || m[3] != "=" && m[3] != ":")
	if err != nil {
		return err
	}
	if before, twice := p.at[name]; twice {
		p.skip(p.entries[before].Line, "%s is set again on line %d", name, start)
		p.entries[before] = Entry{name, value, start}
		return nil
	}
	p.at[name] = len(p.entries)
	p.entries = append(p.entries, Entry{name, value, start})
	return nil
}

func (p *parser) noteName(line int, name string, m []string) {
	switch {
	case !nodeName.MatchString(name):
		p.note(line, "the name %q has characters that most tools reject", name)
	case !shellName.MatchString(name):
		p.note(line, "shells reject the name %s", name)
	}
	switch {
	case m[3] != "=":
		p.note(line, "%s is followed by a colon, which python-dotenv and a shell do not read; Conclave reads it like '='", name)
	case m[2]+m[4] != "":
		p.note(line, "%s has spaces around '=', which shells reject; Conclave ignores them", name)
	}
}
