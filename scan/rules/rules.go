// Package rules has the rules by which secrets are found, and the detector that runs them. Both are Betterleaks'.
// It is the only package that knows Betterleaks, whose next version has another interface.
//
// Rules can say how to ask a provider whether a secret is valid. They are never asked here: those parts of the
// rules are removed before the detector is made.
package rules

import (
	"context"
	_ "embed" // for the rules
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/betterleaks/betterleaks/config"
	"github.com/betterleaks/betterleaks/detect"
	"github.com/betterleaks/betterleaks/logging"
	engines "github.com/betterleaks/betterleaks/regexp"
	"github.com/betterleaks/betterleaks/regexp/re2"
	"github.com/betterleaks/betterleaks/sources"
	"github.com/rs/zerolog"

	"github.com/conclave-secrets/conclave/internal/pattern"
	"github.com/conclave-secrets/conclave/internal/plain"
	"github.com/conclave-secrets/conclave/scan"
)

func init() { logging.Logger = zerolog.New(io.Discard) } // it writes secrets into its log

// A Set is a set of rules. It is safe for concurrent use.
type Set struct {
	detector *detect.Detector
	skip     sources.SkipFunc // nil: no file is passed over
	passes   sync.Map         // answers of skip by path: it takes longer than reading a short text
	asked    atomic.Int64     // how many there are
}

// ForMuch prepares for a large scan. It makes the rules four times as fast, and takes a tenth of a second longer to
// begin. Call it before any rules are loaded.
func ForMuch() { engines.SetEngine(re2.RE2{}) }

//go:embed more.toml
var more string

// addOurs puts our rules into the text of the default ones, so that files of rules that extend those mean ours, too. It must come before
// any rules are loaded, and not when the program starts: most commands scan nothing.
var addOurs = sync.OnceFunc(func() { config.DefaultConfig += "\n" + more + rulesOfForms() })

// Default returns the rules that the program brings along: those of Betterleaks, and some of our own.
func Default() (*Set, error) {
	addOurs()
	c, err := config.Default()
	if err != nil {
		return nil, fmt.Errorf("loading the rules: %w", err)
	}
	return newSet(c)
}

// An Error says what is wrong in a file with rules.
type Error struct {
	Line, Column int // 0: unknown
	Why          string
}

func (e *Error) Error() string {
	if e.Line == 0 {
		return e.Why
	}
	return fmt.Sprintf("line %d, column %d: %s", e.Line, e.Column, e.Why)
}

// Parse reads rules in the form of gitleaks and Betterleaks. Errors are of type *Error.
func Parse(file []byte) (*Set, error) {
	text, err := plain.Text(file)
	if err != nil {
		return nil, &Error{Why: err.Error()}
	}
	addOurs()
	c, err := config.ParseTOMLString(text, "")
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil, &Error{Why: "extend.path names a file that is not there. It counts from the folder that you are in, and not from this file"}
	case err != nil:
		return nil, explain(err, text)
	case c.Extend.URL != "":
		return nil, &Error{Why: "extend.url is not followed, by gitleaks neither: save that file, and name it in extend.path"}
	case len(c.Rules) == 0:
		return nil, &Error{Why: "it has no rules, so nothing would be found. To add to the usual ones, write useDefault = true below [extend]"}
	}
	return newSet(c)
}

func newSet(c *config.Config) (*Set, error) {
	for id, rule := range c.Rules {
		rule.ValidateExpr = ""
		c.Rules[id] = rule
	}
	// The detector ends the whole process if a filter does not compile, so that is tried first.
	if err := c.CompileFilters(nil); err != nil {
		return nil, &Error{Why: err.Error()}
	}
	d := detect.NewDetectorContext(context.Background(), c, detect.ValidationOptions{})
	d.MaxDecodeDepth = decoding
	return &Set{detector: d, skip: d.SkipFunc()}, nil
}

// decoding is how often a text that was encoded (base64, hex, percent signs) is decoded and looked through again.
const decoding = 2

// allowed in a comment on a line keeps rules from reporting it. The detector knows the same words of gitleaks and
// Betterleaks.
const allowed = "conclave:allow"

// Passes implements scan.Finder.
func (s *Set) Passes(path string) bool {
	if s.skip == nil {
		return false
	}
	if answer, known := s.passes.Load(path); known {
		return answer.(bool)
	}
	answer := s.skip(map[string]string{sources.AttrPath: path})
	if s.asked.Add(1) > maxAsked {
		s.asked.Store(0)
		s.passes.Clear()
	}
	s.passes.Store(path, answer)
	return answer
}

// opening is how descriptions of rules begin, before they name what was found.
var opening = pattern.New(`^(?:Detected|Identified|Discovered|Found|Uncovered) an? (?:pattern that resembles an? |potential |possible |pattern resembling an? )*`)

// title is what a rule looks for, out of its description: "Uncovered a GitHub Personal Access Token, potentially …".
func title(description string) string {
	name, _, _ := strings.Cut(description, ", ")
	return strings.TrimSuffix(opening.ReplaceAllString(name, ""), ".")
}

const maxAsked = 100_000

// Find implements scan.Finder.
func (s *Set) Find(path, text string) []scan.Match {
	var all []scan.Match
	var decoded []bool
	//lint:ignore SA1019 its successor takes a whole source, and starts a goroutine for each
	for _, f := range s.detector.DetectContext(context.Background(), sources.Fragment{Raw: text, Attributes: map[string]string{sources.AttrPath: path}}) {
		if strings.Contains(f.Line, allowed) || harmless(f.Secret) || counts(f.RuleID, f.Secret) || computed(path, f) || spoken(path, f) {
			continue
		}
		m := scan.Match{Rule: f.RuleID, Title: title(f.Description), Secret: f.Secret, Line: f.StartLine, Column: f.StartColumn, Sure: scan.Confidence(f.Attributes["confidence"])}
		point(&m, text, f.Match)
		if m.Secret == "" { // the rule looks at names of files
			m.Secret, m.Line, m.Column = path, 1, 1
		}
		if m.Sure == "" {
			m.Sure = scan.Medium
		}
		if m.Rule == ofKubernetes {
			if values, whole := inManifest(text, m); whole {
				all, decoded = append(all, values...), append(decoded, make([]bool, len(values))...)
				continue
			}
		}
		all = append(all, m)
		decoded = append(decoded, slices.ContainsFunc(f.Tags, func(tag string) bool { return strings.HasPrefix(tag, "decoded:") }))
	}
	return inSettings(path, text, withoutDoubles(withoutContainer(withoutEncodings(all, decoded))))
}

// withoutContainer leaves out the rule that knows a PKCS #12 file by its name, if the key in the file was found.
func withoutContainer(all []scan.Match) []scan.Match {
	if !slices.ContainsFunc(all, func(m scan.Match) bool { return m.Rule == "private-key" }) {
		return all
	}
	return slices.DeleteFunc(all, func(m scan.Match) bool { return m.Rule == "pkcs12-file" })
}

// point has a match name the place of the secret, and not that of the name before it, which can be in another line.
func point(m *scan.Match, text, recognised string) {
	from := 0
	for range m.Line - 1 {
		from += strings.IndexByte(text[from:], '\n') + 1
	}
	from += m.Column - 1
	const ends = 8 // line ends, which Betterleaks does not count
	if from > len(text) || m.Secret == "" {
		return
	}
	before := text[from:min(len(text), from+len(recognised)+ends)]
	at := strings.LastIndex(before, m.Secret) // the first one can be a user of the same name
	if at < 0 {                               // it was decoded
		return
	}
	before = before[:at]
	if m.Begun = strings.Count(before, "\n"); m.Begun == 0 {
		m.Column += len(before)
		return
	}
	m.Line += m.Begun
	m.Column = len(before) - strings.LastIndexByte(before, '\n')
}

// position finds the line and the column in the parser's messages.
var position = pattern.New(`(?s)(?:line|row) (\d+),? (?:column|col) (\d+)`)

// quoted begins the messages about a regular expression, which they quote.
const quoted = "invalid regex "

func explain(err error, text string) error {
	e := &Error{Why: err.Error()}
	if _, after, found := strings.Cut(e.Why, quoted); found {
		if part, qerr := strconv.QuotedPrefix(after); qerr == nil {
			if part, qerr = strconv.Unquote(part); qerr == nil {
				e.Line, e.Column = locate(text, part)
				return e
			}
		}
	}
	var placed interface{ Position() (row, column int) }
	if errors.As(err, &placed) {
		e.Line, e.Column = placed.Position()
	} else if at := position.FindStringSubmatch(e.Why); at != nil {
		fmt.Sscan(at[1], &e.Line)
		fmt.Sscan(at[2], &e.Column)
	}
	return e
}

// locate returns where a part of a text begins.
func locate(text, part string) (line, column int) {
	at := strings.Index(text, part)
	if at < 0 {
		return 0, 0
	}
	before := text[:at]
	return strings.Count(before, "\n") + 1, at - strings.LastIndexByte(before, '\n')
}
