package scan

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
	"unicode/utf8"

	"github.com/conclave-secrets/conclave/internal/format/lazyregexp"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
	"github.com/conclave-secrets/conclave/internal/secret/redact"
)

// A Finder finds secrets in text. It is safe for concurrent use.
type Finder interface {
	Find(path, text string) []Match
	// Passes reports whether a file can be skipped, because no rule applies to its name.
	Passes(path string) bool
}

// A Scanner scans sources for secrets.
type Scanner struct {
	Rules Finder // required
	// Key is the key for fingerprints, which are stable across scans with the same key. If nil, each scan generates one.
	Key []byte
	// Seen is who can see the source.
	Seen Exposure
	// Known, if not nil, reports whether a finding was already triaged.
	Known func(*Finding) bool
	// Progress, if not nil, is called periodically and never concurrently.
	Progress func(Progress)
	// Most limits the findings kept; 0 means 100,000. Further ones are only counted.
	Most int
}

// Progress reports a scan's progress.
type Progress struct {
	Bytes    int64 // read so far
	Findings int
	Took     time.Duration
}

// Result holds a scan's findings, most severe first.
type Result struct {
	Source   string     `json:"source"`
	Findings []*Finding `json:"findings"`
	All      []*Finding `json:"-"`                 // including known findings
	Known    int        `json:"known"`             // how many of All are known and suppressed
	Closed   int        `json:"closed,omitempty"`  // how many of All have a value that the cluster has revoked
	Omitted  int        `json:"omitted,omitempty"` // findings beyond the limit
	Skipped  []Skipped  `json:"skipped,omitempty"`
	Bytes    int64      `json:"bytes"`
	Took     float64    `json:"seconds"`
}

// Skipped describes something that was not scanned.
type Skipped struct {
	What  string `json:"what"`
	Why   string `json:"why"`
	Times int    `json:"times"` // if more than 1, What is the first of several
	// Names lists examples if the items share only the reason.
	Names []string `json:"names,omitempty"`
}

// Whole describes what was skipped: one item, or a count and examples.
func (s *Skipped) Whole() string {
	if s.Times < 2 {
		return s.What
	}
	names := s.Names
	if len(names) == 0 {
		names = []string{s.What}
	}
	return fmt.Sprintf("%d files, such as %s", s.Times, strings.Join(names, ", "))
}

const (
	defaultMaxFindings = 100_000
	queue              = 256 // texts that wait for a worker
	progressInterval   = 200 * time.Millisecond
	maxNamed           = 200 // maximum distinct reasons in Skipped
)

// Run scans a source. After an error or cancellation, the result has the findings so far.
func (s *Scanner) Run(ctx context.Context, src Source) (*Result, error) {
	began := time.Now()
	key := s.Key
	if key == nil {
		key = make([]byte, 32)
		if _, err := rand.Read(key); err != nil {
			return nil, fmt.Errorf("generating a key for fingerprints: %w", err)
		}
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	r := &run{s: s, ctx: ctx, key: key, texts: make(chan Text, queue), found: map[string]*Finding{}, skipped: map[string]*Skipped{},
		harmless: map[string]bool{}, allowed: map[Place]bool{}, maxFindings: cmp.Or(s.Most, defaultMaxFindings)}

	if judge, ok := src.(Judge); ok {
		r.overrules = judge.Overrules
	}
	var workers, reporter sync.WaitGroup
	for range runtime.GOMAXPROCS(0) {
		workers.Go(r.work)
	}
	done := make(chan struct{})
	reporter.Go(func() { r.report(began, done) })
	err := src.Read(ctx, r)
	close(r.texts)
	workers.Wait()
	close(done)
	reporter.Wait()

	all := r.remaining()
	if tracer, ok := src.(Tracer); ok && err == nil {
		all, err = tracer.Trace(ctx, all)
	}
	result := &Result{All: all, Source: src.Name(), Omitted: r.omitted, Skipped: r.notes(), Bytes: r.bytes.Load(), Took: time.Since(began).Seconds()}
	s.Judge(result)
	return result, err
}

// Judge suppresses known findings, rates the risk of the rest, and sorts them. Run calls it; call it again after matching against
// the store. It never suppresses a value that is still valid in the store.
func (s *Scanner) Judge(r *Result) {
	open := slices.DeleteFunc(slices.Clone(r.All), func(f *Finding) bool { return f.Store.Revoked })
	r.Closed = len(r.All) - len(open)
	r.Findings = slices.DeleteFunc(open, func(f *Finding) bool { return s.Known != nil && s.Known(f) && !f.Store.Lives() })
	r.Known = len(r.All) - r.Closed - len(r.Findings)
	for _, f := range r.All {
		f.Risk = rateRisk(f, s.Seen)
	}
	sortFindings(r.Findings)
}

// run is one run of a Scanner.
type run struct {
	s           *Scanner
	ctx         context.Context
	key         []byte
	texts       chan Text
	bytes       atomic.Int64
	maxFindings int
	// overrules is the source's Judge, or nil.
	overrules func(rule string) bool

	mu      sync.Mutex // guards what follows
	found   map[string]*Finding
	omitted int
	// harmless holds the IDs of values that the source has ruled out.
	harmless map[string]bool
	allowed  map[Place]bool      // lines with an allow comment
	skipped  map[string]*Skipped // by reason
}

func (r *run) Text(t Text) error {
	if t.Place.Path != "" && r.s.Rules.Passes(t.Place.Path) {
		return nil
	}
	select {
	case r.texts <- t:
		return nil
	case <-r.ctx.Done():
		return context.Cause(r.ctx)
	}
}

func (r *run) Read(bytes int) { r.bytes.Add(int64(bytes)) }

func (r *run) Skip(what, why string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if known := r.skipped[why]; known != nil {
		known.Times++
	} else if len(r.skipped) < maxNamed {
		r.skipped[why] = &Skipped{What: what, Why: why, Times: 1}
	}
}

func (r *run) notes() []Skipped {
	var all []Skipped
	for _, s := range r.skipped {
		all = append(all, *s)
	}
	slices.SortFunc(all, func(a, b Skipped) int { return strings.Compare(a.Why, b.Why) })
	return all
}

func (r *run) work() {
	for t := range r.texts {
		if r.ctx.Err() != nil {
			continue // keep draining, so that the source does not block
		}
		for _, m := range t.Found {
			r.add(t, m, true)
		}
		if t.Raw == "" {
			continue
		}
		r.allow(t)
		for _, m := range r.s.Rules.Find(t.Place.Path, t.Raw) {
			if r.overrules == nil || !r.overrules(m.Rule) {
				r.add(t, m, false)
			}
		}
	}
}

// overlaps reports whether one of two values contains the other.
func (f *Finding) overlaps(other *Finding) bool {
	a, b := f.Secret.Expose(), other.Secret.Expose()
	return bytes.Contains(a, b) || bytes.Contains(b, a)
}

// lineOf is the line of a place.
func lineOf(p Place) Place {
	p.Column, p.From, p.To, p.Origin = 0, 0, 0, ""
	return p
}

// allowComment matches the allow comments of Conclave, gitleaks and Betterleaks.
var allowComment = lazyregexp.New(`(conclave|gitleaks|betterleaks):allow`)

// Allowed reports whether a line has an allow comment.
func Allowed(line string) bool {
	return strings.Contains(line, ":allow") && allowComment.MatchString(line)
}

// allow records the lines with an allow comment. Rules honor it themselves, but a source does not see comments.
func (r *run) allow(t Text) {
	if t.Decoded || !strings.Contains(t.Raw, ":allow") {
		return
	}
	for _, found := range allowComment.FindAllStringIndex(t.Raw, -1) {
		at := lineOf(t.Place)
		at.Line = max(1, at.Line) + strings.Count(t.Raw[:found[0]], "\n")
		r.mu.Lock()
		r.allowed[at] = true
		r.mu.Unlock()
	}
}

// add records a match. bySource is true if the source found it rather than a rule.
func (r *run) add(t Text, m Match, bySource bool) {
	id := fingerprint(r.key, m.Secret, t.Place.Path)
	r.mu.Lock()
	defer r.mu.Unlock()
	if m.Harmless {
		r.harmless[id] = true
		return
	}
	f := r.found[id]
	if f == nil {
		if len(r.found) >= r.maxFindings {
			r.omitted++
			return
		}
		f = &Finding{ID: id, Fingerprint: fingerprint(r.key, m.Secret), Secret: redact.New([]byte(m.Secret)), Masked: mask(m.Secret), Place: at(t, m)}
		r.found[id] = f
	}
	f.addOccurrence(at(t, m), m, bySource)
}

// addOccurrence records an occurrence of the value in this file. The finding keeps the most actionable location, at its earliest line, and
// the most specific rule.
//
// Invariant: the result does not depend on the order of matches, because workers find them concurrently.
func (f *Finding) addOccurrence(p Place, m Match, bySource bool) {
	switch {
	case f.Times > 0 && p == f.Place: // the same text was seen twice
	case bySource:
		f.bySource++
	default:
		f.byRule++
	}
	f.Times = max(f.bySource, f.byRule)
	if before(p, f.Place) {
		f.Place = p
	}
	f.rules = sliceops.AppendNew(f.rules, m.Rule)
	f.begun = max(f.begun, m.Begun)
	telling := specificityOf(m, bySource)
	better := before(p, f.named) || p == f.named && m.Rule < f.Rule
	if telling > f.specificity || telling == f.specificity && better {
		f.named, f.specificity, f.Rule, f.Title, f.Sure, f.Kind = p, telling, m.Rule, m.Title, m.Sure, cmp.Or(m.Kind, KindOf(m.Rule))
	}
}

// The specificity of a match.
const (
	byName      = 1 // matched by the names around it
	byStructure = 2 // matched by the file's structure
	byFormat    = 3 // matched by its format
)

func specificityOf(m Match, bySource bool) int {
	switch {
	case bySource, m.Structural:
		return byStructure
	case strings.HasPrefix(m.Rule, "generic-"):
		return byName
	}
	return byFormat
}

// before reports whether location a is more useful to show than b.
func before(a, b Place) bool {
	if a.Gone != b.Gone {
		return b.Gone
	}
	// Within a line, prefer the location that the source named. The other comparisons only make the order deterministic.
	return cmp.Or(a.Line-b.Line, strings.Compare(b.Origin, a.Origin), a.Column-b.Column, strings.Compare(a.Layer, b.Layer),
		strings.Compare(a.Object, b.Object)) < 0
}

func at(t Text, m Match) Place {
	p := t.Place
	if t.Decoded {
		return p
	}
	p.Line, p.Column = max(1, t.Place.Line)+m.Line-1, m.Column
	p.From, p.To = Letters(t.Raw, m.Line, m.Column, m.Secret)
	if before := max(1, t.Place.Column) - 1; m.Line == 1 && before > 0 {
		p.Column += before
		p.From, p.To = 0, 0 // the character column is unknown
	}
	return p
}

// Letters returns a value's half-open column range in characters, given its line and byte column in text. It returns 0 for an
// unknown column.
func Letters(text string, line, column int, value string) (from, to int) {
	for range line - 1 {
		_, rest, more := strings.Cut(text, "\n")
		if !more {
			return 0, 0
		}
		text = rest
	}
	text, _, _ = strings.Cut(text, "\n")
	if column < 1 || column > len(text) {
		return 0, 0
	}
	from = 1 + utf8.RuneCountInString(strings.TrimPrefix(text[:column-1], "\ufeff"))
	if strings.HasPrefix(text[column-1:], value) {
		to = from + utf8.RuneCountInString(value)
	}
	return from, to
}

// remaining returns the findings that remain after all suppressions.
func (r *run) remaining() []*Finding {
	all := make([]*Finding, 0, len(r.found))
	clear := map[Place][]*Finding{} // by line
	keys := map[Place]bool{}        // lines with a private key that was matched by its format
	for _, f := range r.found {
		if f.specificity == byStructure {
			clear[lineOf(f.Place)] = append(clear[lineOf(f.Place)], f)
		}
		if f.specificity == byFormat && f.Kind == KindPrivateKey {
			keys[lineOf(f.Place)] = true
		}
	}
	for id, f := range r.found {
		// A generic match can cover more or less than the value that the source found, as in hunter2}
		doubtful := f.specificity == byName && (r.harmless[id] || slices.ContainsFunc(clear[lineOf(f.Place)], f.overlaps))
		// In JSON, a source sees a key's newlines, and a rule sees "\n".
		doubtful = doubtful || f.specificity == byStructure && f.Kind == KindPrivateKey && keys[lineOf(f.Place)]
		if !doubtful && (f.specificity != byStructure || !r.allowed[lineOf(f.Place)]) {
			all = append(all, f)
		}
	}
	return all
}

func (r *run) report(began time.Time, done <-chan struct{}) {
	if r.s.Progress == nil {
		return
	}
	tick := time.NewTicker(progressInterval)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			r.mu.Lock()
			n := len(r.found)
			r.mu.Unlock()
			r.s.Progress(Progress{r.bytes.Load(), n, time.Since(began)})
		case <-done:
			return
		}
	}
}
