package auditlog

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/audit"
	"github.com/conclave-secrets/conclave/internal/audit/assessment"
)

var march = time.Date(2026, 3, 1, 0, 0, 0, 0, time.UTC)

// wantOmission checks that a result has passed if want is empty, and otherwise that it has one omission with that text.
func wantOmission(t *testing.T, name string, r assessment.Result, want string) {
	t.Helper()
	got := r.NotExamined()
	if want == "" && r.Verdict() != assessment.Passed || want != "" && (len(got) != 1 || !strings.Contains(got[0], want)) {
		t.Errorf("%s: got %s with %q, want %q", name, r.Verdict(), got, want)
	}
}

// sent returns a response as a client decodes it.
func sent[T any](t *testing.T, response *T) *T {
	t.Helper()
	text, err := json.Marshal(response)
	if err != nil {
		t.Fatal(err)
	}
	out := new(T)
	if err := json.Unmarshal(text, out); err != nil {
		t.Fatal(err)
	}
	return out
}

// Records, searches and counts give the same account of the same answers.
func TestCoverageOfAllResponses(t *testing.T) {
	known := audit.Coverage{Known: true}
	for name, c := range map[string]struct {
		coverage audit.Coverage
		failure  string
		removed  []RemovedLog
		begins   time.Time
		want     string
	}{
		"complete":       {coverage: known},
		"no response":    {failure: "timeout", want: "the audit log of two: the node did not respond, or could not search it: timeout"},
		"older release":  {want: "the audit log of two: the node runs a release before 0.7.0"},
		"a removed node": {coverage: known, removed: []RemovedLog{{"old", march}}, begins: march, want: "the audit log of old: the node was removed"},
		"a gap": {coverage: audit.Coverage{Known: true, Gaps: []audit.Gap{{Before: march, Why: "it rains"}}}, begins: march,
			want: "the audit log of two: records from before 2026-03-01T00:00:00Z are missing, because it rains"},
	} {
		one, two := Node{ID: "n1", Name: "one"}, Node{ID: "n2", Name: "two", Error: c.failure}
		var begins time.Time
		if c.coverage.Gaps != nil {
			begins = march
		}
		page := sent(t, PageQuery{Removed: c.removed}.Merge([]Reply[*audit.Page]{{one, &audit.Page{Coverage: known}},
			{two, &audit.Page{Coverage: c.coverage, Begins: begins}}}))
		search := sent(t, SearchQuery{Removed: c.removed}.Merge([]Reply[*audit.Found]{{one, &audit.Found{Coverage: known}},
			{two, &audit.Found{Coverage: c.coverage, Begins: begins}}}))
		counts := sent(t, CountQuery{Removed: c.removed}.Merge([]Reply[Counts]{{one, Counts{Complete: true, Coverage: known}},
			{two, Counts{Complete: true, Coverage: c.coverage}}}))
		for _, r := range []assessment.Result{page.Result(), search.Result(), counts.Result()} {
			wantOmission(t, name, r, c.want)
			if !slices.Contains(r.Covered(), LogOf("one")) {
				t.Errorf("%s: only %q are covered", name, r.Covered())
			}
		}
		if !page.Begins.Equal(c.begins) || !search.Begins.Equal(c.begins) {
			t.Errorf("%s: they begin at %v and %v, want %v", name, page.Begins, search.Begins, c.begins)
		}
	}
	n := Node{ID: "n1", Name: "one"}
	wantOmission(t, "damage", PageQuery{}.Merge([]Reply[*audit.Page]{{n, &audit.Page{Coverage: known, Damaged: 1}}}).Result(), "damaged lines")
	wantOmission(t, "a further page", PageQuery{}.Merge([]Reply[*audit.Page]{{n, &audit.Page{Coverage: known, Before: 9}}}).Result(), "")
	wantOmission(t, "counting", CountQuery{}.Merge([]Reply[Counts]{{n, Counts{Coverage: known}}}).Result(), "still being counted")
	wantOmission(t, "one node", SearchQuery{Partial: true}.Merge([]Reply[*audit.Found]{{n, &audit.Found{Coverage: known}}}).Result(), OtherLogs)
}

func TestResultOfAnOlderServer(t *testing.T) {
	const nodes = `"nodes": [{"id": "n1", "name": "one"}]`
	for _, c := range []struct {
		response interface{ Result() assessment.Result }
		text     string
		want     string
	}{
		{&Records{}, `{` + nodes + `, "next_after": "5.n1"}`, ""},
		{&Records{}, `{` + nodes + `, "begins_at": "2026-03-01T00:00:00Z"}`, "from before 2026-03-01"},
		{&Records{}, `{` + nodes + `, "damaged": 2}`, "damaged lines"},
		{&Records{}, `{"nodes": [{"id": "n1", "name": "one", "error": "down"}]}`, "the audit log of one: the node did not respond"},
		{&Records{}, `{}`, "everything"},
		{&Records{}, `{` + nodes + `, "damaged": 2, "coverage": {"verdict": "passed"}}`, "damaged lines"},
		{&Search{}, `{"node": "n1"}`, ""},
		{&Search{}, `{"node": "n1", "more": true, "back_to": "2026-03-01T00:00:00Z"}`, "stopped at records from 2026-03-01"},
		{&Search{}, `{"node": "n1", "missing": {"n2": "down"}}`, "the audit log of n2"},
		{&Activity{}, `{` + nodes + `}`, "does not say whether files were archived"},
	} {
		if err := json.Unmarshal([]byte(c.text), c.response); err != nil {
			t.Fatal(err)
		}
		wantOmission(t, c.text, c.response.Result(), c.want)
	}
}

// searchOf answers as a cluster does whose nodes stop after some records. Each record of a log is its time, and the newest is last.
func searchOf(t *testing.T, logs map[string][]int64, stamina, limit int, older string) func(url.Values, *Search) error {
	return func(query url.Values, out *Search) error {
		after, err := ParseCursor(query.Get("after"))
		if err != nil {
			return err
		}
		var replies []Reply[*audit.Found]
		for _, node := range []string{"a", "b"} {
			found := &audit.Found{Coverage: audit.Coverage{Known: node != older}}
			for i, at := range slices.Backward(logs[node]) {
				seq := uint64(i + 2)
				if node != older && after[node] > 0 && seq >= after[node] {
					continue
				}
				if len(found.Records) == stamina {
					found.More = true
					if node != older {
						found.Before = seq + 1
					}
					break
				}
				found.Back = time.Unix(at, 0)
				found.Records = append(found.Records, audit.Brief{Seq: seq, Time: found.Back})
			}
			replies = append(replies, Reply[*audit.Found]{Node{ID: node, Name: node}, found})
		}
		*out = *sent(t, SearchQuery{Filter: audit.Filter{Limit: limit}, After: after}.Merge(replies))
		return nil
	}
}

func searchAll(t *testing.T, read func(url.Values, *Search) error) (*Search, string) {
	s := &Search{}
	if err := read(url.Values{}, s); err != nil {
		t.Fatal(err)
	}
	if !s.More || len(s.Coverage.Examined) == 2 || s.Result().Verdict() == assessment.Passed {
		t.Errorf("the first response claims too much: %+v", s.Coverage)
	}
	s.Continue(read, url.Values{}, 100)
	var times []int64
	for _, r := range s.Records {
		times = append(times, r.Time.Unix())
	}
	return s, fmt.Sprint(times)
}

// A continued search has each record once, although a clock was set back, and passes only when it has all.
func TestContinuedSearch(t *testing.T) {
	logs := map[string][]int64{"a": {1, 4, 20, 5, 6, 21}, "b": {2, 3, 9}}
	for stamina := 1; stamina <= 5; stamina++ {
		for limit := 1; limit <= 7; limit++ {
			s, got := searchAll(t, searchOf(t, logs, stamina, limit, ""))
			if got != "[21 20 9 6 5 4 3 2 1]" || s.More || s.Next != "" || len(s.Result().Covered()) != 2 {
				t.Errorf("stamina %d, limit %d: got %s with %+v", stamina, limit, got, s.Coverage)
			}
			wantOmission(t, "at the end", s.Result(), "")
		}
	}

	s, got := searchAll(t, searchOf(t, logs, 2, 9, "b"))
	if omitted := fmt.Sprint(s.Result().Omissions()); got != "[21 20 9 6 5 4 3 1]" || !strings.Contains(omitted, "of b: its search cannot be continued") {
		t.Errorf("with an older node: got %s with %s", got, omitted)
	}
	for want, next := range map[string]func(*Search) error{
		"has failed: timeout": func(*Search) error { return errors.New("timeout") },
		"cannot continue":     func(out *Search) error { out.Records = make([]audit.Brief, 9); return nil },
	} {
		first := searchOf(t, logs, 2, 9, "")
		s, got := searchAll(t, func(query url.Values, out *Search) error {
			if query.Has("after") {
				return next(out)
			}
			return first(query, out)
		})
		if omitted := fmt.Sprint(s.Result().Omissions()); got != "[21 9 6 3]" || !s.More || !strings.Contains(omitted, want) {
			t.Errorf("got %s with %s, want %q", got, omitted, want)
		}
	}
}
