package findings

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/engine"
)

type reportRequest struct {
	Source   string          `path:"source" doc:"name of the source, such as git:github.com/acme/shop"`
	Findings reported        `json:"findings" limit:"4MiB" doc:"what was found: at most 1000"`
	Complete engine.Bool     `json:"complete" doc:"these are all findings of the source, or all with ids in (after, through]; the others are marked as gone"`
	After    string          `json:"after" doc:"the report covers the ids after this one; empty: from the first"`
	Through  string          `json:"through" doc:"with complete: the report covers the ids up to this one; empty: to the last"`
	Took     engine.Duration `json:"took" doc:"how long ago the scan began; findings that another scan has changed since then are not touched"`
}

type reportResponse struct {
	New      []string `json:"new" doc:"ids that were never reported before"`
	Back     []string `json:"back" doc:"ids that had gone and came back"`
	Accepted []string `json:"accepted" doc:"ids that somebody has accepted until a date"`
	Gone     int      `json:"gone" doc:"how many findings are gone since the last report"`
	After    string   `json:"after" doc:"the report needs more than one commit: send it again with this after; empty: done"`
}

// keptGone is how long a finding is kept after it has disappeared.
const keptGone = 400 * 24 * time.Hour

// timeLag is how stale a request's time can be (engine.Call.Timely). A scan that starts right after another was reported must not
// mistake that report for a concurrent one.
const timeLag = time.Second

// A report is the state of one report request.
type report struct {
	*reportRequest
	who    string
	now    time.Time
	began  time.Time // start of the scan; later changes come from another scan
	answer reportResponse
}

func (b Backend) report(c *engine.Call, r *reportRequest) (*reportResponse, error) {
	source, err := parseSource(r.Source)
	if err != nil {
		return nil, err
	}
	if err := r.check(); err != nil {
		return nil, err
	}
	s, err := b.open(c, source)
	if err != nil {
		return nil, err
	}
	who, err := callerName(c)
	if err != nil {
		return nil, err
	}
	c.Timely()
	run := &report{reportRequest: r, who: who, now: c.Now(), began: c.Now().Add(-time.Duration(r.Took)).Add(timeLag),
		answer: reportResponse{New: []string{}, Back: []string{}, Accepted: []string{}}}
	if err := run.settle(s); err != nil {
		return nil, err
	}
	if !s.known {
		s.changed = true // a source without findings is recorded too
	}
	if bool(r.Complete) && r.Through == "" && run.answer.After == "" {
		s.Scanned, s.By, s.changed = run.now, run.who, true
	}
	return &run.answer, s.save()
}

// check completes the findings and sorts them by id.
func (r *reportRequest) check() (err error) {
	if r.After != "" {
		if r.After, err = parseID("after", r.After); err != nil {
			return &engine.InvalidError{Why: err.Error()}
		}
	}
	if r.Through != "" {
		if r.Through, err = parseID("through", r.Through); err != nil {
			return &engine.InvalidError{Why: err.Error()}
		}
	}
	if !r.Complete && r.Through != "" {
		return engine.Invalid("through requires complete")
	}
	if r.Complete && r.Findings == nil {
		return engine.Invalid("findings is missing: a complete scan that has found nothing sends an empty list")
	}
	for i := range r.Findings {
		f := &r.Findings[i]
		if err := f.check(r.Source); err != nil {
			return engine.Invalid("finding %d: %v", i+1, err)
		}
		if r.Through != "" && f.ID > r.Through {
			return engine.Invalid("finding %d: its id is greater than through", i+1)
		}
	}
	slices.SortFunc(r.Findings, func(a, b Fact) int { return strings.Compare(a.ID, b.ID) })
	for i := 1; i < len(r.Findings); i++ {
		if r.Findings[i].ID == r.Findings[i-1].ID {
			return engine.Invalid("two findings have the same id")
		}
	}
	r.Findings = slices.DeleteFunc(r.Findings, func(f Fact) bool { return f.ID <= r.After })
	return nil
}

// covers reports whether the request is a complete report for an id.
func (r *reportRequest) covers(id string) bool {
	return bool(r.Complete) && id > r.After && (r.Through == "" || id <= r.Through)
}

// pagesRead is how many pages a report reads for one commit. Each is a guard of the commit.
const pagesRead = 100

// settle visits the pages that the report covers, and stages those that change. It stops when the commit is full, and returns
// where the next request continues.
func (r *report) settle(s *sourceStore) error {
	rest, settled := r.Findings, r.After
	for i, read := 0, 0; i < len(s.Pages) || len(rest) > 0; {
		last, here := i+1 >= len(s.Pages), len(rest)
		if !last {
			here, _ = slices.BinarySearchFunc(rest, s.Pages[i+1].From, func(f Fact, id string) int { return strings.Compare(f.ID, id) })
		}
		if here == 0 && !r.meets(s, i) {
			i++
			continue
		}
		if read == pagesRead || s.written >= cmp.Or(s.CommitBytes, 2<<20) {
			r.answer.After = settled
			return nil
		}
		var old []finding
		if i < len(s.Pages) {
			var err error
			if old, err = s.read(i); err != nil {
				return err
			}
			read++
		}
		merged, changed := r.merge(old, rest[:here])
		rest = rest[here:]
		if len(merged) > 0 {
			settled = max(settled, merged[len(merged)-1].ID)
		}
		pages := 1
		if changed {
			var err error
			if pages, err = s.replace(i, merged); err != nil {
				return err
			}
		}
		i += pages
		if last {
			return nil
		}
	}
	return nil
}

// meets reports whether a page without reported findings may change: the report is complete for part of its id range, and it has
// findings that are not yet gone.
func (r *report) meets(s *sourceStore, i int) bool {
	if i < len(s.Pages) && s.Pages[i].Tally.There == 0 && r.now.Sub(s.Pages[i].Tally.Went) <= keptGone {
		return false
	}
	return bool(r.Complete) && (r.Through == "" || i == 0 || s.Pages[i].From <= r.Through) &&
		(i+1 == len(s.Pages) || s.Pages[i+1].From > r.After)
}

// merge joins the findings of a page with those that the scan has found in its range. Both are sorted by id.
func (r *report) merge(old []finding, found []Fact) (merged []finding, changed bool) {
	for len(old) > 0 || len(found) > 0 {
		switch {
		case len(old) == 0 || len(found) > 0 && found[0].ID < old[0].ID:
			merged, changed = append(merged, r.appear(found[0])), true
			found = found[1:]
		case len(found) == 0 || old[0].ID < found[0].ID:
			f, did := r.miss(old[0])
			if f != nil {
				merged = append(merged, *f)
			}
			changed = changed || did
			old = old[1:]
		default:
			f, did := r.meet(old[0], found[0])
			merged, changed = append(merged, f), changed || did
			old, found = old[1:], found[1:]
		}
	}
	return merged, changed
}

// appear makes a finding that is new.
func (r *report) appear(fact Fact) finding {
	r.answer.New = append(r.answer.New, fact.ID)
	return finding{Fact: fact, First: r.now, State: stateOpen, Changes: []change{}}
}

// miss updates a finding that the scan did not find. It returns nil for one that disappeared long ago.
func (r *report) miss(f finding) (left *finding, changed bool) {
	switch {
	case !r.covers(f.ID), f.settled().After(r.began):
		return &f, false
	case f.Gone.IsZero():
		r.answer.Gone++
		f.Gone = r.now
		f.note(change{Time: r.now, Who: r.who, State: stateGone})
		return &f, true
	case r.now.Sub(f.Gone) > keptGone:
		return nil, true
	}
	return &f, false
}

// meet updates a known finding that the scan found again. An acceptance lasts until its date, even if the finding disappeared and
// came back.
func (r *report) meet(f finding, fact Fact) (_ finding, changed bool) {
	back := !f.Gone.IsZero()
	if back && f.Gone.After(r.began) {
		return f, false // another scan, which began later or ended earlier, knows that it is gone
	}
	changed = back || f.Fact != fact
	f.Fact = fact
	if back {
		r.answer.Back = append(r.answer.Back, f.ID)
		f.Gone, f.Back = time.Time{}, r.now
		if f.state(r.now) != stateAccepted {
			f.State, f.Until = stateOpen, time.Time{}
		}
		f.note(change{Time: r.now, Who: r.who, State: f.State, Until: f.Until})
	}
	if f.state(r.now) == stateAccepted {
		r.answer.Accepted = append(r.answer.Accepted, f.ID)
	}
	return f, changed
}
