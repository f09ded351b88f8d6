package auditlog

import (
	"context"
	"maps"
	"math"
	"net/url"
	"slices"
	"time"

	"github.com/conclave-secrets/conclave/audit"
	"github.com/conclave-secrets/conclave/internal/audit/assessment"
)

// A Search is the result of a search in the log of one node, or in those of all.
type Search struct {
	Node     string             `json:"node" doc:"the responding node; each node has its own log"`
	Records  []audit.Brief      `json:"records" doc:"the newest first"`
	Uses     []audit.Use        `json:"uses" doc:"with summary; the latest first"`
	Back     *time.Time         `json:"back_to" doc:"the oldest time that the search reached"`
	More     bool               `json:"more" doc:"the search stopped early, at its limit or after 10 seconds"`
	Next     string             `json:"next_after,omitempty" doc:"with more: pass it as after, with the same filters and absolute times, to get the rest"`
	Damaged  int                `json:"damaged" doc:"how many lines of the log cannot be read"`
	Begins   time.Time          `json:"begins_at,omitzero" doc:"set if records of the period before this time could not be searched; coverage says why"`
	Missing  map[string]string  `json:"missing,omitempty" doc:"with all_nodes: the ids of the nodes whose logs were not searched, and why"`
	Coverage assessment.Summary `json:"coverage" doc:"which logs were searched for the whole period, and what was not searched"`
}

// Result says what the search has covered. It also works for the response of an older server.
func (s *Search) Result() assessment.Result {
	var nodes Nodes
	if s.Coverage.Verdict == "" {
		nodes = Nodes{{ID: s.Node, Name: s.Node}}
		for _, id := range slices.Sorted(maps.Keys(s.Missing)) {
			nodes = append(nodes, Node{ID: id, Name: id, Error: s.Missing[id]})
		}
	}
	r := resultOf(s.Coverage, nodes, s.Begins, s.Damaged)
	if s.More && (s.Coverage.Verdict == "" || r.Verdict() == assessment.Passed) {
		r.Omit(Remainder, "the search stopped at records from %s", stamp(s.BackTo()))
	}
	return r
}

// BackTo returns Back, or zero.
func (s *Search) BackTo() time.Time {
	if s.Back == nil {
		return time.Time{}
	}
	return *s.Back
}

// A SearchQuery asks a node to search its log. Nodes before 0.7.0 understand only Filter and Summary.
type SearchQuery struct {
	Filter  audit.Filter
	Summary bool
	After   Cursor

	Removed []RemovedLog `json:"-"`
	Partial bool         `json:"-"` // the cluster has nodes that are not asked
}

// SearchTopic is the name of Searching, and SearchTime its Wait.
const (
	SearchTopic = "audit"
	SearchTime  = 10 * time.Second
)

// Searching returns all matching records, or their summary.
var Searching = Topic[SearchQuery, *audit.Found]{SearchTopic, SearchTime, func(ctx context.Context, l *audit.Log, q SearchQuery) (*audit.Found, error) {
	before := q.After[l.Node()]
	if before == exhausted {
		return &audit.Found{}, nil
	}
	return l.FindBefore(ctx, q.Filter, q.Summary, before)
}}

// Merge joins the nodes' results. The caller sets Node.
func (q SearchQuery) Merge(replies []Reply[*audit.Found]) *Search {
	out := &Search{Missing: map[string]string{}}
	covered := newAccount(q.Removed)
	var answers []Reply[*audit.Found]
	for _, r := range replies {
		switch {
		case q.After[r.ID] == exhausted: // an earlier response has all of it
		case covered.addNode(r.Node):
			r.Answer.Records = q.Filter.WithEvents(r.Answer.Records)
			answers = append(answers, r)
		default:
			out.Missing[r.ID] = r.Error
		}
	}
	keepNewest(answers, q.Filter.Limit)
	all := &audit.Found{Records: []audit.Brief{}, Uses: []audit.Use{}}
	next := Cursor{}
	maps.Copy(next, q.After)
	for _, r := range answers {
		found := r.Answer
		all.Join(found, math.MaxInt)
		covered.addAnswer(r.Node, found.Coverage, found.Begins, found.Damaged)
		next[r.ID] = exhausted
		if !found.More {
			continue
		}
		covered.Omit(Remainder, "the search of %s stopped at records from %s%s", r.Name, stamp(found.Back), whyStopped(found))
		if found.Coverage.Known && found.Before > exhausted {
			next[r.ID] = found.Before
		} else {
			covered.Omit(LogOf(r.Name), "its search cannot be continued before %s", stamp(found.Back))
		}
	}
	if q.Partial {
		covered.Omit(OtherLogs, "the request did not set all_nodes")
	}
	if slices.ContainsFunc(answers, func(r Reply[*audit.Found]) bool { return next[r.ID] != exhausted }) {
		out.Next = next.String()
	}
	out.setFound(all)
	out.Begins = covered.begins
	out.Coverage = covered.Summary()
	// A log whose search goes on has no omission of its own, so that a client can add up the responses.
	out.Coverage.Examined = slices.DeleteFunc(out.Coverage.Examined, func(subject string) bool {
		return slices.ContainsFunc(answers, func(r Reply[*audit.Found]) bool { return r.Answer.More && LogOf(r.Name) == subject })
	})
	return out
}

func whyStopped(found *audit.Found) string {
	if found.Coverage.Waiting {
		return ", while the node downloads an archived file"
	}
	return ""
}

func (s *Search) setFound(found *audit.Found) {
	s.Records = found.Records
	s.Uses = found.Uses
	s.More = found.More
	s.Damaged = found.Damaged
	s.Back = nil
	if !found.Back.IsZero() {
		s.Back = &found.Back
	}
}

// keepNewest shortens the answers to limit records together. Each keeps a beginning of its own order, so that a cursor can continue it.
func keepNewest(answers []Reply[*audit.Found], limit int) {
	kept := make([]int, len(answers))
	var oldest time.Time
	for range limit {
		best := -1
		for i, r := range answers {
			if kept[i] < len(r.Answer.Records) && (best < 0 || r.Answer.Records[kept[i]].Time.After(oldest)) {
				best = i
				oldest = r.Answer.Records[kept[i]].Time
			}
		}
		if best < 0 {
			return
		}
		kept[best]++
	}
	for i, r := range answers {
		if found := r.Answer; kept[i] < len(found.Records) {
			found.More = true
			found.Before = found.Records[kept[i]].Seq + 1
			found.Back = oldest
			found.Records = found.Records[:kept[i]]
		}
	}
}

// Continue adds the rest of a search to its first response, until it has limit records or uses. query is that of the first request, with
// absolute times, and read reads SearchPath. A failure leaves the search incomplete, and is in its coverage.
func (s *Search) Continue(read func(url.Values, *Search) error, query url.Values, limit int) {
	query = maps.Clone(query)
	for s.Next != "" && len(s.Records)+len(s.Uses) < limit {
		query.Set("after", s.Next)
		var more Search
		if err := read(query, &more); err != nil {
			s.giveUp("continuing the search has failed: " + err.Error())
			return
		}
		if more.Coverage.Verdict == "" { // it has ignored the cursor
			s.giveUp("a node of a release before 0.7.0 cannot continue the search: upgrade it")
			return
		}
		s.add(&more)
	}
}

func (s *Search) giveUp(why string) {
	r := s.Result()
	r.Omit(Remainder, "%s", why)
	s.Coverage = r.Summary()
}

// add adds the response that continues a search.
func (s *Search) add(more *Search) {
	r := Without(s.Result(), Remainder)
	r.Include(anyLog, more.Result())
	s.Coverage = r.Summary()

	all := &audit.Found{Records: s.Records, Uses: s.Uses, Damaged: s.Damaged, Back: s.BackTo()}
	all.Join(&audit.Found{Records: more.Records, Uses: more.Uses, Damaged: more.Damaged, Back: more.BackTo(), More: more.More}, math.MaxInt)
	s.setFound(all)
	s.Next = more.Next
	if more.Begins.After(s.Begins) {
		s.Begins = more.Begins
	}
	if s.Missing == nil {
		s.Missing = map[string]string{}
	}
	maps.Copy(s.Missing, more.Missing)
}
