package alerts

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/conclave-secrets/conclave/anomaly"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/internal/format/humanize"
)

// A Report is one occurrence of something worth an alert. It is added to the open alert with the same Kind, Identity and Secret,
// or opens a new one.
type Report struct {
	Kind     string // a single word, defined in code
	Severity Severity
	Identity string // see tokens.Token.Bearer; "": it concerns no identity
	Secret   string // the mount and the name, if it is about one secret
	Sentence string
	Attempt  bool // the access failed, so its description must not replace that of a successful one
	Paths    []string
	Address  netip.Addr
	Time     time.Time // zero: now
	Next     string    // the suggested command; "": open an incident about Identity, or else about Secret
	// Source deduplicates reports: a report is ignored if the last one of its alert had the same Source. "": never ignored.
	Source string
	Lesson *anomaly.Lesson
	// UsageName is the identity's name in usage records, which survives a move of its auth method. "": the same as Identity.
	UsageName string
}

const (
	// MaxReports is how many reports fit in one batch.
	MaxReports = 40
	// MaxAlerts is how many alerts are kept. The last one in the order of All is evicted.
	MaxAlerts = 1000

	// After stormAfter new alerts of one kind in an hour, a single alert aggregates the rest.
	stormAfter = 20
	maxOthers  = 200

	maxPaths    = 10
	maxText     = 256 // maximum bytes of a path, or of a name in Others
	maxSentence = 1024
)

// A burst counts the new alerts of a kind within an hour.
type burst struct {
	Since time.Time `json:"since"`
	Count int       `json:"count"`
}

// Raise stages up to MaxReports reports. now is the cluster time. Call it only once per transaction, such as that of
// upkeep.Cluster.Commit, because a second call would not see what the first has staged.
func Raise(t *txn.Tx, now time.Time, reports ...Report) error {
	if len(reports) > MaxReports {
		return fmt.Errorf("raising alerts: %d reports are more than a batch takes", len(reports))
	}
	b, err := readCounters(t)
	if err != nil {
		return err
	}
	rule, err := FreezeRule(t)
	if err != nil {
		return err
	}
	w := &raiseOp{t: t, counters: b, now: now.UTC(), changed: map[string]*record{}}
	freeze := map[string]*Order{}
	for _, report := range reports {
		if report.Severity.Rank() < 0 || report.Kind == "" || report.Sentence == "" {
			return fmt.Errorf("raising an alert of kind %q: the kind, severity or description is missing", report.Kind)
		}
		report.Time = cmp.Or(report.Time, now).UTC()
		r, err := w.add(report)
		if err != nil {
			return err
		}
		if r != nil && report.Identity != "" && slices.Contains(rule.On, report.Kind) {
			freeze[report.Identity] = &Order{Identity: report.Identity, Alert: r.ID, Cause: report.Time}
		}
	}
	for _, who := range slices.Sorted(maps.Keys(freeze)) {
		if err := freeze[who].place(t); err != nil {
			return err
		}
	}
	return w.stage()
}

// A raiseOp holds the changes of one call of Raise.
type raiseOp struct {
	t        *txn.Tx
	counters *counters
	now      time.Time
	changed  map[string]*record // by group
}

// latest returns the latest alert of a group, or nil.
func (w *raiseOp) latest(group string) (*record, error) {
	if r := w.changed[group]; r != nil {
		return r, nil
	}
	id, err := groups.Peek(w.t, group)
	if err != nil || id == nil {
		return nil, err
	}
	return records.Peek(w.t, nameOf(*id))
}

// add adds a report to an alert and returns the alert, or nil if the report is a duplicate.
func (w *raiseOp) add(report Report) (*record, error) {
	group := fmt.Sprintf("%s %q %q", report.Kind, cmp.Or(report.UsageName, report.Identity), report.Secret)
	r, err := w.latest(group)
	switch {
	case err != nil:
		return nil, err
	case r != nil && report.Source != "" && r.Source == report.Source:
		return nil, nil
	case r != nil && r.State == Open:
	case w.storm(report.Kind):
		return w.gather(report)
	default:
		r = w.open(group, report)
		r.Identity, r.Next = report.Identity, report.next()
	}
	r.rename(report.Identity)
	if report.UsageName != report.Identity { // only from feature level 8
		r.UsageName = report.UsageName
	}
	w.join(r, report)
	return r, nil
}

// storm counts a new alert of a kind, and reports whether there are too many.
func (w *raiseOp) storm(kind string) bool {
	if w.counters.Bursts == nil {
		w.counters.Bursts = map[string]burst{}
	}
	maps.DeleteFunc(w.counters.Bursts, func(_ string, b burst) bool { return w.now.Sub(b.Since) >= time.Hour })
	b := w.counters.Bursts[kind]
	w.counters.Bursts[kind] = burst{cmp.Or(b.Since, w.now), b.Count + 1}
	return b.Count >= stormAfter
}

// gather adds a report to the aggregate alert for a storm of its kind.
func (w *raiseOp) gather(report Report) (*record, error) {
	group, about := report.Kind+" storm", humanize.Clip(cmp.Or(report.Identity, report.Secret), maxText)
	r, err := w.latest(group)
	switch {
	case err != nil:
		return nil, err
	case r != nil && report.Source != "" && r.Source == report.Source && slices.Contains(r.Others, about):
		return nil, nil
	case r == nil || r.State != Open:
		r = w.open(group, report)
		r.Next = "conclave alert read " + nameOf(r.ID)
	}
	r.Others = withText(r.Others, about, maxOthers)
	report.Sentence = fmt.Sprintf("More than %d alerts of this kind were raised within an hour, so this one aggregates the rest. The latest: %s",
		stormAfter, report.Sentence)
	report.Lesson = nil
	w.join(r, report)
	return r, nil
}

func (w *raiseOp) open(group string, report Report) *record {
	w.counters.LastID++
	w.counters.Kept++
	return &record{ID: w.counters.LastID, Kind: report.Kind, State: Open, First: report.Time, Group: group}
}

// join adds a report to an existing alert. The alert is sent again if it has become more severe, or has continued for a long
// time.
func (w *raiseOp) join(r *record, report Report) {
	same := report.Severity == r.Severity
	worse := report.Severity.Rank() > r.Severity.Rank() || same && r.Attempt && !report.Attempt
	if worse || same && report.Attempt == r.Attempt && !report.Time.Before(r.Time) {
		r.Severity, r.Attempt, r.Sentence, r.Address = report.Severity, report.Attempt, humanize.Clip(report.Sentence, maxSentence), report.Address
	}
	if report.Time.After(r.Time) {
		r.Time = report.Time
	}
	if report.Time.Before(r.First) {
		r.First = report.Time
	}
	r.Count, r.Source = r.Count+1, report.Source
	for _, path := range append([]string{report.Secret}, report.Paths...) {
		r.Paths = withText(r.Paths, humanize.Clip(path, maxText), maxPaths)
	}
	if report.Lesson != nil {
		r.Lesson = cmp.Or(r.Lesson, &anomaly.Lesson{})
		r.Lesson.Add(report.Lesson)
	}
	again := 24 * time.Hour
	if r.Severity == Critical || r.Others != nil {
		again = time.Hour
	}
	if worse || w.now.Sub(r.Announced) >= again {
		w.counters.announce(r, w.now)
	}
	w.changed[r.Group] = r
}

func (w *raiseOp) stage() error {
	if len(w.changed) == 0 {
		return nil
	}
	if err := w.evict(); err != nil {
		return err
	}
	for _, group := range slices.Sorted(maps.Keys(w.changed)) {
		r := w.changed[group]
		if err := records.Put(w.t, nameOf(r.ID), r); err != nil {
			return err
		}
		if err := groups.Put(w.t, group, &r.ID); err != nil {
			return err
		}
	}
	return counterTable.Put(w.t, "", w.counters)
}

func (w *raiseOp) evict() error {
	if w.counters.Kept <= MaxAlerts {
		return nil
	}
	all, err := byUrgency(w.t)
	if err != nil {
		return err
	}
	for _, r := range slices.Backward(all) {
		if w.counters.Kept <= MaxAlerts {
			break
		}
		latest, err := w.latest(r.Group)
		switch {
		case err != nil:
			return err
		case latest == nil || latest.ID != r.ID:
		case w.changed[r.Group] != nil:
			continue
		default:
			err = groups.Delete(w.t, r.Group)
		}
		if err != nil {
			return err
		}
		if err := records.Delete(w.t, nameOf(r.ID)); err != nil {
			return err
		}
		w.counters.Kept--
	}
	return nil
}

func (r *Report) next() string {
	switch {
	case r.Next != "":
		return r.Next
	case r.Identity != "":
		return "conclave incident open --identity " + humanize.ShellWord(r.Identity)
	case r.Secret != "":
		return "conclave incident open --secret " + humanize.ShellWord(r.Secret)
	}
	return ""
}

func withText(list []string, s string, most int) []string {
	if s == "" || len(list) >= most || slices.Contains(list, s) {
		return list
	}
	return append(list, s)
}
