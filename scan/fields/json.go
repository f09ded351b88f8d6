package fields

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"unicode/utf16"
)

// An Error gives the position of a syntax error. It never quotes the file.
type Error struct {
	Line int
	Why  string
}

func (e *Error) Error() string { return fmt.Sprintf("line %d: %s", e.Line, e.Why) }

// streamedLists names the lists that are streamed element by element, because their files can exceed memory: Terraform state and cloud
// exports. It includes the keys that lead to such a list.
var streamedLists = map[string]bool{
	"resources": true, "resource_changes": true, "resource_drift": true, "planned_values": true, "prior_state": true,
	"root_module": true, "child_modules": true, "values": true, "modules": true,
	"items": true, "Functions": true, "Reservations": true, "Instances": true, "taskDefinitions": true,
}

const maxDepth = 500 // maximum nesting of maps and lists

// A jsonReader is a lenient JSON parser. It accepts several values in one file, as in JSON Lines, as well as comments and extra
// commas.
type jsonReader struct {
	in     *bufio.Reader
	line   int
	column int // of the next byte
	each   func(names []string, n *Node) error
	stop   error // the error from each
}

// readJSON calls each for every value of a file. A list named in streamedLists is passed element by element with its key path, before the
// rest of its value. Values read before an error are passed too. It returns the error from each, a read error, or an *Error.
func readJSON(text *bufio.Reader, each func(names []string, n *Node) error) error {
	j := &jsonReader{in: text, line: 1, column: 1, each: each}
	for {
		c, err := j.next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		n, err := j.value(c, nil, 0)
		if j.stop != nil {
			return j.stop
		}
		if n != nil {
			if stop := each(nil, n); stop != nil {
				return stop
			}
		}
		if err != nil {
			return err
		}
	}
}

func (j *jsonReader) read() (byte, error) {
	c, err := j.in.ReadByte()
	if err != nil {
		return 0, err
	}
	j.column++
	if c == '\n' {
		j.line, j.column = j.line+1, 1
	}
	return c, nil
}

// next returns the next significant byte.
func (j *jsonReader) next() (byte, error) {
	for {
		c, err := j.read()
		if err != nil {
			return 0, err
		}
		switch c {
		case ' ', '\t', '\n', '\r', ',', 0x1e: // RFC 7464 has a 0x1e before each value
		case '/', '#':
			for c != '\n' && err == nil {
				c, err = j.read()
			}
			if err != nil {
				return 0, err
			}
		default:
			return c, nil
		}
	}
}

func (j *jsonReader) syntaxError(format string, args ...any) error {
	return &Error{j.line, fmt.Sprintf(format, args...)}
}

// inside is like next, but treats EOF as an error.
func (j *jsonReader) inside() (byte, error) {
	c, err := j.next()
	if errors.Is(err, io.EOF) {
		err = j.syntaxError("the file ends in the middle of a value")
	}
	return c, err
}

// value reads the value that begins with c. With an error, it returns what it has read so far.
func (j *jsonReader) value(c byte, names []string, depth int) (*Node, error) {
	n := &Node{Line: j.line, Column: j.column - 1}
	if depth > maxDepth {
		return nil, j.syntaxError("values are nested more than %d deep", maxDepth)
	}
	switch {
	case c == '{':
		n.Kind = Map
		return n, j.members(n, names, depth)
	case c == '[':
		n.Kind = List
		return n, j.elements(n, names, depth)
	case c == '"':
		n.Kind, n.Column = Text, n.Column+1 // point at the value, not at the quote
		text, err := j.text()
		n.Value = text
		return n, err
	case '0' <= c && c <= '9' || c == '-' || 'a' <= c && c <= 'z' || c == 'N' || c == 'I':
		word, err := j.word(c)
		n.Value = word
		return n, err
	}
	return nil, j.syntaxError("a JSON value cannot start with %q", c)
}

func (j *jsonReader) members(n *Node, names []string, depth int) error {
	for {
		c, err := j.inside()
		if err != nil || c == '}' {
			return err
		}
		if c != '"' {
			return j.syntaxError("expected a quoted key")
		}
		name, err := j.text()
		if err != nil {
			return err
		}
		if c, err = j.inside(); err != nil {
			return err
		}
		if c != ':' {
			return j.syntaxError("expected a colon after the key")
		}
		if c, err = j.inside(); err != nil {
			return err
		}
		item, err := j.value(c, append(names[:len(names):len(names)], name), depth+1)
		n.add(name, item)
		if err != nil || j.stop != nil {
			return err
		}
	}
}

func (j *jsonReader) elements(n *Node, names []string, depth int) error {
	single := true
	for _, name := range names {
		single = single && streamedLists[name]
	}
	for {
		c, err := j.inside()
		if err != nil || c == ']' {
			return err
		}
		item, err := j.value(c, names, depth+1)
		switch {
		case item == nil:
		case single:
			j.stop = j.each(names, item)
		default:
			n.Items = append(n.Items, item)
		}
		if err != nil || j.stop != nil {
			return err
		}
	}
}

// word reads a number, true, false or null.
func (j *jsonReader) word(c byte) (string, error) {
	word := []byte{c}
	for {
		next, err := j.in.Peek(1)
		if errors.Is(err, io.EOF) || err == nil && strings.IndexByte(" \t\r\n,:]}\"/#", next[0]) >= 0 {
			return string(word), nil
		}
		if err != nil {
			return "", err
		}
		if c, err = j.read(); err != nil {
			return "", err
		}
		if word = append(word, c); len(word) > 100 {
			return "", j.syntaxError("a string has no quotes")
		}
	}
}

// text reads a string after its opening quote.
func (j *jsonReader) text() (string, error) {
	var out []byte
	line := j.line
	for {
		c, err := j.read()
		if errors.Is(err, io.EOF) {
			return string(out), &Error{line, "the file ends in the middle of a string"}
		}
		if err != nil {
			return string(out), err
		}
		switch c {
		case '"':
			return string(out), nil
		case '\\':
			spelled, err := j.escape()
			if err != nil {
				return string(out), err
			}
			out = append(out, spelled...)
		default:
			out = append(out, c)
		}
		out = out[:min(len(out), maxLength)]
	}
}

func (j *jsonReader) escape() (string, error) {
	c, err := j.read()
	if err != nil {
		return "", j.syntaxError("the file ends in the middle of a string")
	}
	switch c {
	case 'n':
		return "\n", nil
	case 't':
		return "\t", nil
	case 'r':
		return "\r", nil
	case 'b', 'f':
		return " ", nil
	case 'u':
		r, err := j.unit()
		if err == nil && utf16.IsSurrogate(r) {
			if ahead, _ := j.in.Peek(2); string(ahead) == `\u` { // the next read reports EOF
				_, err1 := j.read()
				_, err2 := j.read()
				second, err3 := j.unit()
				return string(utf16.DecodeRune(r, second)), errors.Join(err1, err2, err3)
			}
		}
		return string(r), err
	}
	return string([]byte{c}), nil
}

// unit reads the four digits of \uNNNN.
func (j *jsonReader) unit() (rune, error) {
	var digits [4]byte
	for i := range digits {
		c, err := j.read()
		if err != nil {
			return 0, j.syntaxError("the file ends in the middle of a string")
		}
		digits[i] = c
	}
	n, err := strconv.ParseUint(string(digits[:]), 16, 16)
	if err != nil {
		return 0, j.syntaxError(`\u is not followed by four hexadecimal digits`)
	}
	return rune(n), nil
}
