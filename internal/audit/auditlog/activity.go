package auditlog

import (
	"context"
	"slices"
	"time"

	"github.com/conclave-secrets/conclave/audit"
	"github.com/conclave-secrets/conclave/internal/audit/assessment"
	"github.com/conclave-secrets/conclave/internal/format/sheet"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

// A Range is a span of time that Activity can cover, in equal periods.
type Range struct {
	Name, Title string
	Step        time.Duration
	Periods     int
}

// Ranges lists all ranges, the shortest first.
var Ranges = []Range{{"1h", "hour", 2 * time.Minute, 30}, {"24h", "24 hours", time.Hour, 24}, {"7d", "7 days", 6 * time.Hour, 28},
	{"30d", "30 days", 24 * time.Hour, 30}}

// FindRange returns the range with a name, or nil. The default is 24h.
func FindRange(name string) *Range {
	if i := slices.IndexFunc(Ranges, func(r Range) bool { return r.Name == name || name == "" && r.Name == "24h" }); i >= 0 {
		return &Ranges[i]
	}
	return nil
}

// Activity counts secret reads and denials over time.
type Activity struct {
	Range string `json:"range"`
	audit.Tally
	Periods  []Period `json:"periods" doc:"oldest first; the last one includes the present"`
	Counting bool     `json:"counting,omitempty" doc:"a node is still counting the records from before it was unsealed, so the counts are too low"`
	Nodes    Nodes    `json:"nodes"`

	Coverage assessment.Summary `json:"coverage" doc:"which logs were counted for the whole range, and what was not counted"`
}

// Result says what was counted. It also works for the response of an older server.
func (a *Activity) Result() assessment.Result {
	r := resultOf(a.Coverage, a.Nodes, time.Time{}, 0)
	if a.Coverage.Verdict == "" {
		r.Omit(anyLog, "the server runs a release before 0.7.0, which does not say whether files were archived or deleted: upgrade it")
	}
	return r
}

// A Period is one step of a range.
type Period struct {
	Since time.Time `json:"since"`
	Until time.Time `json:"until"`
	audit.Tally
}

// A CountQuery asks each node for its counts.
type CountQuery struct {
	Range
	Since   time.Time
	Removed []RemovedLog `json:"-"`
}

// Ending returns the query for the range that includes now. No period is aligned to midnight, which depends on the time zone.
func (r Range) Ending(now time.Time) CountQuery {
	unit := min(r.Step, time.Hour)
	return CountQuery{Range: r, Since: now.UTC().Truncate(unit).Add(unit - time.Duration(r.Periods)*r.Step)}
}

// Counts is one node's answer to a CountQuery.
type Counts struct {
	Periods  []audit.Tally
	Complete bool // the counting has ended
	Coverage audit.Coverage
}

// Counting waits only briefly, because the dashboard waits for it.
var Counting = Topic[CountQuery, Counts]{"audit-activity", 150 * time.Millisecond, func(ctx context.Context, l *audit.Log, q CountQuery) (c Counts, err error) {
	c.Periods, c.Coverage, err = l.Count(ctx, q.Since, q.Step, q.Periods)
	c.Complete = !c.Coverage.Waiting
	return c, err
}}

// Merge adds up the nodes' counts.
func (q CountQuery) Merge(replies []Reply[Counts]) *Activity {
	out := &Activity{Range: q.Name, Periods: make([]Period, q.Periods)}
	for i := range out.Periods {
		since := q.Since.Add(time.Duration(i) * q.Step)
		out.Periods[i] = Period{Since: since, Until: since.Add(q.Step)}
	}
	covered := newAccount(q.Removed)
	for _, r := range replies {
		out.Nodes = append(out.Nodes, r.Node)
		if !covered.addNode(r.Node) {
			continue
		}
		covered.addAnswer(r.Node, r.Answer.Coverage, time.Time{}, 0)
		if !r.Answer.Complete {
			out.Counting = true
			covered.Omit(LogOf(r.Name), "its older records are still being counted: ask again in a moment")
		}
		for i, t := range sliceops.First(r.Answer.Periods, q.Periods) {
			for _, sum := range []*audit.Tally{&out.Tally, &out.Periods[i].Tally} {
				sum.Reads, sum.Denials = sum.Reads+t.Reads, sum.Denials+t.Denials
			}
		}
	}
	out.Coverage = covered.Summary()
	return out
}

// AddTo adds the periods with any activity to a sheet.
func (a *Activity) AddTo(s *sheet.Sheet) {
	t := s.Add("Secret reads and denials", "", "from", "reads", "denials")
	t.Say("In the last %s: %d read, %d denied.", FindRange(a.Range).Title, a.Reads, a.Denials)
	for _, p := range a.Periods {
		if p.Tally != (audit.Tally{}) {
			t.Row(p.Since, p.Reads, p.Denials)
		}
	}
	for _, sentence := range a.Result().NotExamined() {
		t.Say("%s", sentence)
	}
}
