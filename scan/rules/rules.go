// Package rules has the detection rules and filters their false positives. The default rules are Betterleaks's plus our own;
// package detect runs them. DESIGN.md says why the detector is not a library.
//
// A rule can describe how to validate a secret with its provider. That part is ignored.
package rules

import (
	_ "embed" // for go:embed
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/conclave-secrets/conclave/internal/format/lazyregexp"
	"github.com/conclave-secrets/conclave/internal/format/textfile"
	"github.com/conclave-secrets/conclave/scan"
	"github.com/conclave-secrets/conclave/scan/rules/borrowed"
	"github.com/conclave-secrets/conclave/scan/rules/detect"
)

// A Set is a set of rules. It is safe for concurrent use.
type Set struct {
	detector *detect.Detector
	passes   sync.Map     // cache of the detector's Passes, which costs more than scanning a short text
	cached   atomic.Int64 // size of that cache
}

//go:embed more.toml
var more string

// defaults returns the text of the default rules. Files that extend the defaults get our rules too.
func defaults() string {
	return withLockFiles.Replace(borrowed.Rules) + "\n" + more + "\n" + fallback + formatRules()
}

// Default returns the built-in rules: Betterleaks's plus our own.
func Default() (*Set, error) {
	d, err := detect.Default(defaults())
	if err != nil {
		return nil, fmt.Errorf("loading the rules: %w", err)
	}
	return &Set{detector: d}, nil
}

// Parse parses a gitleaks or Betterleaks rules file. An error starts with the line and column, if known.
func Parse(file []byte) (*Set, error) {
	text, err := textfile.Text(file)
	if err != nil {
		return nil, err
	}
	d, err := detect.Load(text, defaults)
	if err != nil {
		return nil, err
	}
	return &Set{detector: d}, nil
}

// Warnings lists the parts of a rules file that are invalid and ignored.
func (s *Set) Warnings() []string { return s.detector.Warnings() }

// allowed is the comment that suppresses findings in its line. The detector handles the equivalents of gitleaks and Betterleaks.
const allowed = "conclave:allow"

// Passes implements scan.Finder.
func (s *Set) Passes(path string) bool {
	if answer, known := s.passes.Load(path); known {
		return answer.(bool)
	}
	answer := s.detector.Passes(path)
	if s.cached.Add(1) > maxCached {
		s.cached.Store(0)
		s.passes.Clear()
	}
	s.passes.Store(path, answer)
	return answer
}

// opening matches the boilerplate at the start of rule descriptions.
var opening = lazyregexp.New(`^(?:Detected|Identified|Discovered|Found|Uncovered) an? (?:pattern that resembles an? |potential ` +
	`|possible |pattern resembling an? )*`)

// title extracts the name of the secret from a description such as "Uncovered a GitHub Personal Access Token, potentially …".
func title(description string) string {
	name, _, _ := strings.Cut(description, ", ")
	return strings.TrimSuffix(opening.ReplaceAllString(name, ""), ".")
}

const maxCached = 100_000

// Find implements scan.Finder.
func (s *Set) Find(path, text string) []scan.Match {
	if largeLockFiles.MatchString(path) {
		text = linesWithPrivateURLs(text)
	}
	var all, fallbacks []scan.Match
	var decoded []bool
	for _, f := range s.detector.Find(path, text) {
		if strings.Contains(f.Lines, allowed) || falsePositive(path, f) {
			continue
		}
		m := scan.Match{Rule: f.Rule, Title: title(f.Description), Secret: f.Secret, Line: f.Line, Column: f.Column, Sure: scan.Confidence(f.Confidence)}
		locateSecret(&m, text, f.Match)
		if m.Secret == "" { // the rule matches file names
			m.Secret, m.Line, m.Column = path, 1, 1
		}
		if m.Sure == "" {
			m.Sure = scan.Medium
		}
		if isFallback(m) {
			fallbacks = append(fallbacks, m)
			continue
		}
		if m.Rule == kubernetesRule {
			if values, whole := inManifest(text, m); whole {
				all, decoded = append(all, values...), append(decoded, make([]bool, len(values))...)
				continue
			}
		}
		all = append(all, m)
		decoded = append(decoded, f.Decoded)
	}
	all = inSettings(path, text, withoutDuplicates(withoutContainer(withoutEncodings(all, decoded))))
	return withoutLabels(path, text, withFallbacks(all, fallbacks))
}

// withoutContainer drops the match of a PKCS #12 file's name if the key inside was found.
func withoutContainer(all []scan.Match) []scan.Match {
	if !slices.ContainsFunc(all, func(m scan.Match) bool { return m.Rule == "private-key" }) {
		return all
	}
	return slices.DeleteFunc(all, func(m scan.Match) bool { return m.Rule == "pkcs12-file" })
}

// locateSecret moves a match's position from the preceding name, which can be on another line, to the secret.
func locateSecret(m *scan.Match, text, recognised string) {
	from := 0
	for range m.Line - 1 {
		from += strings.IndexByte(text[from:], '\n') + 1
	}
	from += m.Column - 1
	const ends = 8 // newlines, which the detector trims from a match
	if from > len(text) || m.Secret == "" {
		return
	}
	before := text[from:min(len(text), from+len(recognised)+ends)]
	at := strings.LastIndex(before, m.Secret) // the first occurrence may be an equal user name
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
