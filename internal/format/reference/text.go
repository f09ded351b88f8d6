package reference

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// A Text is a template with references of the form {{conclave:PATH#FIELD}}, which nobody writes by accident. All other text is
// kept unchanged, including other uses of double braces.
type Text struct{ parts []part }

// A part is plain text, or a reference.
type part struct {
	text string
	ref  *Reference
}

// A SyntaxError gives the position of an error. It never quotes the text.
type SyntaxError struct {
	Line, Column int // both count from 1; the column counts characters
	Err          error
}

func (e *SyntaxError) Error() string { return fmt.Sprintf("%d:%d: %v", e.Line, e.Column, e.Err) }
func (e *SyntaxError) Unwrap() error { return e.Err }

// ErrOpen reports an unterminated reference.
var ErrOpen = errors.New("unterminated reference: }} is missing in this line")

var opening = regexp.MustCompile(`\{\{[ \t]*conclave:`)

// Occurs reports whether a text contains the beginning of a reference, valid or not.
func Occurs(s string) bool { return opening.MatchString(s) }

// ParseText finds the references in a text. The error is a SyntaxError.
func ParseText(s string) (Text, error) { return parseText(s, Parse) }

// ParseValue is ParseText for the value of a variable, which can also have short references: {{conclave:NAME}}.
func ParseValue(s string) (Text, error) {
	return parseText(s, func(inner string) (Reference, error) {
		if name := strings.TrimSpace(inner); IsName(name) {
			return Reference{Field: name}, nil
		}
		return Parse(inner)
	})
}

func parseText(s string, parse func(string) (Reference, error)) (Text, error) {
	var t Text
	for at := 0; ; {
		found := opening.FindStringIndex(s[at:])
		if found == nil {
			return t.add(s[at:]), nil
		}
		start, inner := at+found[0], at+found[1]
		line, _, _ := strings.Cut(s[inner:], "\n")
		name, _, ended := strings.Cut(line, "}}")
		if !ended {
			return Text{}, wrongAt(s, start, ErrOpen)
		}
		ref, err := parse(name)
		if err != nil {
			return Text{}, wrongAt(s, start, err)
		}
		t = t.add(s[at:start])
		t.parts = append(t.parts, part{ref: &ref})
		at = inner + len(name) + len("}}")
	}
}

func (t Text) add(s string) Text {
	if s != "" {
		t.parts = append(t.parts, part{text: s})
	}
	return t
}

func wrongAt(s string, offset int, err error) error {
	before := s[:offset]
	return &SyntaxError{1 + strings.Count(before, "\n"), 1 + len([]rune(before[strings.LastIndexByte(before, '\n')+1:])), err}
}

// References lists what the text refers to, each once, in the order of the text.
func (t Text) References() []Reference {
	var all []Reference
	for _, p := range t.parts {
		if p.ref != nil && !slices.Contains(all, *p.ref) {
			all = append(all, *p.ref)
		}
	}
	return all
}

var unbraced = regexp.MustCompile(`^[\w.-]+(/[\w.-]+)+#[\w.-]+$`)

// Unbraced reports whether the text has no references, but looks like one with the braces forgotten.
func (t Text) Unbraced() bool {
	return len(t.parts) == 1 && t.parts[0].ref == nil && unbraced.MatchString(t.parts[0].text)
}

// Fill replaces each reference with its value.
func (t Text) Fill(value func(Reference) ([]byte, error)) ([]byte, error) {
	var out []byte
	for _, p := range t.parts {
		out = append(out, p.text...)
		if p.ref != nil {
			v, err := value(*p.ref)
			if err != nil {
				return nil, err
			}
			out = append(out, v...)
		}
	}
	return out, nil
}

// Of returns a Text that consists of one reference.
func Of(r Reference) Text { return Text{[]part{{ref: &r}}} }
