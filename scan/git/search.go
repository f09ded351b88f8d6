package git

import (
	"bytes"
	"errors"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/scan"
	"github.com/conclave-secrets/conclave/scan/content"
)

// A valueSearch searches the versions of one file for one value.
type valueSearch struct {
	files *files
	path  string
	value []byte
	rules scan.Finder // nil if the value appears literally
	err   error       // the first error other than a missing object
}

func (l *valueSearch) any(names []string) bool { return slices.ContainsFunc(names, l.has) }

// has reports whether a version has the value, also in an archive or in UTF-16.
func (l *valueSearch) has(name string) bool {
	text, err := l.files.read(name)
	if err != nil {
		if !errors.Is(err, errMissing) && l.err == nil {
			l.err = err
		}
		return false
	}
	if bytes.Contains(text, l.value) {
		return true
	}
	if l.rules == nil && content.IsPlain(text) {
		return false
	}
	in := &search{l: l}
	err = (&content.Reader{Out: in, Depth: content.Depth}).Read(bytes.NewReader(text), scan.Place{Path: l.path})
	return errors.Is(err, errFound)
}

// place sets at to the version that has the value, with the line and column in that version.
func place(at *scan.Place, version string, text, value []byte) {
	at.Object = version
	if !bytes.Contains(text, value) { // the value is encoded; keep the line from the decoder
		return
	}
	from := 0
	for range at.Line - 1 {
		from += bytes.IndexByte(text[from:], '\n') + 1
	}
	if from += max(0, at.Column-1); from > len(text) || !bytes.HasPrefix(text[from:], value) {
		before := text[:bytes.Index(text, value)]
		at.Line, at.Column = 1+bytes.Count(before, []byte{'\n'}), len(before)-bytes.LastIndexByte(before, '\n')
	}
	at.From, at.To = scan.Letters(string(text), at.Line, at.Column, string(value))
}

// errFound stops the search in a version.
var errFound = errors.New("the value is there")

// search is a scan.Out that looks for the value in texts.
type search struct{ l *valueSearch }

func (s *search) Skip(string, string) {}
func (s *search) Read(int)            {}

func (s *search) Text(t scan.Text) error {
	if strings.Contains(t.Raw, string(s.l.value)) {
		return errFound
	}
	if s.l.rules != nil && slices.ContainsFunc(s.l.rules.Find(t.Place.Path, t.Raw), func(m scan.Match) bool { return m.Secret == string(s.l.value) }) {
		return errFound
	}
	return nil
}
