// Package known suppresses findings that were already triaged, so that a scan reports only new ones. It reads Conclave's
// baselines, and the reports and ignore files of gitleaks and Betterleaks.
//
// A baseline is committed to the scanned repository, so it is public. It holds a key and, for each finding, 16 bits of the
// value's keyed hash. With the file and rule that identifies a finding, but does not reveal the value: 150 of ten million guesses
// match.
package known

import (
	"cmp"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/internal/format/lazyregexp"
	"github.com/conclave-secrets/conclave/internal/format/textfile"
	"github.com/conclave-secrets/conclave/internal/secret/secretloc"
	"github.com/conclave-secrets/conclave/scan"
)

// FileName is the baseline that a scan looks for in the root directory.
const FileName = ".conclave-baseline.json"

// IgnoreFiles are other tools' files that a scan looks for in the root directory.
var IgnoreFiles = []string{".gitleaksignore", ".betterleaksignore"}

const (
	format1  = 1
	keySize  = 16
	checkLen = 2 // bytes of the hash in an entry
)

// A Baseline is a file of known findings.
type Baseline struct {
	Format   int     `json:"format"`
	Key      []byte  `json:"key"`
	Findings []Entry `json:"findings"`
}

// An Entry is one known finding.
type Entry struct {
	Path  string `json:"path"`
	Rule  string `json:"rule"`
	Check string `json:"check"`           // 16 bits of a hash of the value, in hex
	Note  string `json:"note,omitempty"`  // why the finding is accepted; see Moved
	Until string `json:"until,omitempty"` // a date such as 2027-01-31, after which it is reported again; may be empty
}

// Moved starts the note of a finding whose value was moved into the store. The value is still in the git history of every clone,
// so the entry suppresses the finding only after the store has confirmed that the value was rotated.
const Moved = "moved to "

func (e Entry) isOpen() bool { return strings.HasPrefix(e.Note, Moved) }

// New returns an empty baseline with a new key.
func New() (*Baseline, error) {
	b := &Baseline{Format: format1, Key: make([]byte, keySize), Findings: []Entry{}}
	if _, err := rand.Read(b.Key); err != nil {
		return nil, fmt.Errorf("generating a baseline key: %w", err)
	}
	return b, nil
}

// Add adds a finding unless the baseline has it. It closes the entry of a moved value if the store no longer has that value.
// Otherwise that entry stays open, and Add returns false.
func (b *Baseline) Add(f *scan.Finding, note string) bool {
	if at := b.find(f); at >= 0 {
		e := &b.Findings[at]
		if e.isOpen() && (f.Store.State == secretloc.Old || f.Store.State == secretloc.Unknown) {
			e.Note = "replaced; was " + e.Note
		}
		return !e.isOpen()
	}
	e := Entry{Path: f.Place.Path, Rule: f.Rule, Check: b.check(f), Note: note}
	at, _ := slices.BinarySearchFunc(b.Findings, e, func(x, y Entry) int {
		return cmp.Or(strings.Compare(x.Path, y.Path), strings.Compare(x.Rule, y.Rule), strings.Compare(x.Check, y.Check))
	})
	b.Findings = slices.Insert(b.Findings, at, e)
	return true
}

func (b *Baseline) check(f *scan.Finding) string {
	mac := hmac.New(sha256.New, b.Key)
	mac.Write(f.Secret.Expose())
	return hex.EncodeToString(mac.Sum(nil)[:checkLen])
}

// find returns the index of a finding's entry, or -1. Any rule that matched the finding counts, because a later release may
// report it under a better rule.
func (b *Baseline) find(f *scan.Finding) int {
	check, path := b.check(f), normalizePath(f.Place.Path)
	return slices.IndexFunc(b.Findings, func(e Entry) bool {
		return e.Check == check && f.FoundBy(e.Rule) && (normalizePath(e.Path) == path || e.Path == "" && f.Place.Lost)
	})
}

// has reports whether the baseline suppresses a finding.
func (b *Baseline) has(f *scan.Finding) bool {
	at := b.find(f)
	return at >= 0 && (!b.Findings[at].isOpen() || f.Store.State == secretloc.Old)
}

// Text encodes the baseline with one finding per line, for readable diffs.
func (b *Baseline) Text() ([]byte, error) {
	var out strings.Builder
	fmt.Fprintf(&out, "{\n  \"format\": %d,\n  \"key\": %q,\n  \"findings\": [", b.Format, base64.StdEncoding.EncodeToString(b.Key))
	for i, e := range b.Findings {
		raw, err := json.Marshal(e)
		if err != nil {
			return nil, err
		}
		if i > 0 {
			out.WriteByte(',')
		}
		out.WriteString("\n    " + string(raw))
	}
	out.WriteString("\n  ]\n}\n")
	return []byte(out.String()), nil
}

// A Set recognizes known findings.
type Set struct {
	// There reports whether the scanned directory has a file. If nil, absolute paths are not resolved.
	There func(path string) bool
	// Odd lists the malformed lines of ignore files, which are skipped.
	Odd []string

	baselines []*Baseline
	places    map[string]bool // "path:rule:line" and "commit:path:rule:line", as gitleaks writes them
	values    map[string]bool // "path NUL value", of reports that have the values
	today     string
	used      bool
}

// NewSet returns an empty set. now determines which entries have expired.
func NewSet(now time.Time) *Set {
	return &Set{places: map[string]bool{}, values: map[string]bool{}, today: now.UTC().Format(time.DateOnly)}
}

// Has reports whether a finding is known.
func (s *Set) Has(f *scan.Finding) bool {
	known := s.has(f)
	s.used = s.used || known
	return known
}

func (s *Set) has(f *scan.Finding) bool {
	path := normalizePath(f.Place.Path)
	for _, name := range f.Names() {
		place := path + ":" + name
		if s.places[place] || f.Place.Commit != nil && s.places[f.Place.Commit.ID+":"+place] {
			return true
		}
	}
	if s.values[path+"\x00"+string(f.Secret.Expose())] {
		return true
	}
	return slices.ContainsFunc(s.baselines, func(b *Baseline) bool { return b.has(f) })
}

// Moved reports whether a value was moved into the store and is not yet known to be rotated.
func (s *Set) Moved(f *scan.Finding) bool {
	return slices.ContainsFunc(s.baselines, func(b *Baseline) bool {
		at := b.find(f)
		return at >= 0 && b.Findings[at].isOpen()
	})
}

// Idle reports whether the set has entries, but none matched a finding.
func (s *Set) Idle() bool {
	return !s.used && (len(s.places) > 0 || len(s.values) > 0 || slices.ContainsFunc(s.baselines, func(b *Baseline) bool { return len(b.Findings) > 0 }))
}

// Add adds the findings of a file: a baseline, a report in JSON, or an ignore file.
func (s *Set) Add(file []byte) error {
	text, err := textfile.Text(file)
	if err != nil {
		return err
	}
	switch text = strings.TrimSpace(text); {
	case text == "null": // a report without findings
		return nil
	case strings.HasPrefix(text, "{"):
		if is, err := s.addOwnReport(text); is {
			return err
		}
		b, err := Parse([]byte(text))
		if err != nil {
			return err
		}
		b.Findings = slices.DeleteFunc(b.Findings, func(e Entry) bool { return e.Until != "" && e.Until < s.today })
		for i := range b.Findings {
			b.Findings[i].Path = s.relativePath(b.Findings[i].Path)
		}
		s.baselines = append(s.baselines, b)
		return nil
	case strings.HasPrefix(text, "[") && !isIgnored(text):
		return s.addReport(text)
	}
	return s.addIgnored(text)
}

// Parse reads a baseline.
func Parse(text []byte) (*Baseline, error) {
	var b Baseline
	if err := json.Unmarshal(text, &b); err != nil {
		return nil, explain(text, err)
	}
	switch {
	case b.Format > format1:
		return nil, fmt.Errorf("it has format %d, and this version knows formats up to %d", b.Format, format1)
	case b.Format != format1 || len(b.Key) == 0:
		return nil, errors.New("it is not a baseline: format or key is missing")
	}
	for i, e := range b.Findings {
		if _, err := time.Parse(time.DateOnly, e.Until); e.Until != "" && err != nil {
			return nil, fmt.Errorf("finding %d (%s): %q is not a date such as 2027-01-31", i+1, e.Path, e.Until)
		}
	}
	return &b, nil
}

// explain adds the line to an error of the JSON parser.
func explain(text []byte, err error) error {
	if syntax, ok := errors.AsType[*json.SyntaxError](err); ok {
		return fmt.Errorf("line %d: %w", 1+strings.Count(string(text[:min(len(text), int(syntax.Offset))]), "\n"), err)
	}
	return err
}

// addOwnReport adds the findings of a Conclave report. It returns false for any other text.
func (s *Set) addOwnReport(text string) (bool, error) {
	var report struct {
		Runs     json.RawMessage
		Source   *string
		Findings []struct {
			Rule  string
			Place scan.Place
		}
	}
	if err := json.Unmarshal([]byte(text), &report); err != nil || report.Runs == nil && report.Source == nil {
		return false, nil // Parse reports the error
	}
	if report.Runs != nil {
		return true, errors.New("it is a SARIF report, which cannot serve as a baseline: use a JSON report")
	}
	for _, f := range report.Findings {
		s.places[fmt.Sprintf("%s:%s:%d", s.relativePath(f.Place.Path), f.Rule, f.Place.Line)] = true
	}
	return true, nil
}

// addReport adds the findings of a report by gitleaks or Betterleaks.
func (s *Set) addReport(text string) error {
	var all []struct {
		RuleID, File, Commit, Secret, Fingerprint string
		StartLine                                 int
		Attributes                                map[string]string
	}
	if err := json.Unmarshal([]byte(text), &all); err != nil {
		return explain([]byte(text), err)
	}
	for _, f := range all {
		path := f.File
		if path == "" {
			path = f.Attributes["path"]
		}
		if path == "" || f.RuleID == "" {
			return errors.New("it is not a gitleaks or Betterleaks report: a finding has no file or no rule")
		}
		path = s.relativePath(path)
		if f.Secret != "" && !strings.Contains(f.Secret, "REDACTED") && !strings.HasSuffix(f.Secret, "...") {
			s.values[path+"\x00"+f.Secret] = true
			continue
		}
		place := fmt.Sprintf("%s:%s:%d", path, f.RuleID, f.StartLine)
		s.places[place] = true
		if f.Commit != "" { // the line number is that of this commit, and may have changed since
			s.places[f.Commit+":"+place] = true
		}
	}
	return nil
}

// addIgnored adds the lines of an ignore file: path:rule:line, or commit:path:rule:line. Like gitleaks, it skips malformed lines.
// It fails only if all lines are malformed.
func (s *Set) addIgnored(text string) error {
	understood := 0
	var odd []string
	for i, line := range strings.Split(text, "\n") {
		line, _, _ = strings.Cut(line, " #")
		line = strings.TrimSpace(line)
		if line == "" || strings.HasPrefix(line, "#") {
			continue
		}
		parts := ignored.FindStringSubmatch(line)
		if parts == nil {
			odd = append(odd, fmt.Sprintf("line %d is neither path:rule:line nor commit:path:rule:line", i+1))
			continue
		}
		understood++
		s.places[s.relativePath(parts[1])+parts[2]] = true
		if commit, path, found := strings.Cut(parts[1], ":"); found {
			s.places[commit+":"+s.relativePath(path)+parts[2]] = true
		}
	}
	s.Odd = append(s.Odd, odd...)
	if understood == 0 && len(odd) > 0 {
		return errors.New(odd[0])
	}
	return nil
}

// isIgnored reports whether text that starts like JSON is an ignore file, as with [id]/page.tsx:github-pat:3.
func isIgnored(text string) bool {
	line, _, _ := strings.Cut(text, "\n")
	return !json.Valid([]byte(text)) && ignored.MatchString(strings.TrimSpace(line))
}

// ignored splits an ignore file's line into the part before the rule and ":rule:line".
var ignored = lazyregexp.New(`^(.+)(:[^:]+:\d+)$`)
