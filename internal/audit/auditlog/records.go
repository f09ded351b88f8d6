package auditlog

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/audit"
	"github.com/conclave-secrets/conclave/internal/audit/assessment"
)

// Records is one page of the audit logs of all nodes.
type Records struct {
	Records []audit.Brief `json:"records" doc:"newest first, one for each request; the outcome is empty if no response was recorded"`
	Next    string        `json:"next_after,omitempty" doc:"pass it as after, with the same filters, to get the next page"`
	Back    time.Time     `json:"back_to,omitzero" doc:"set if the page is short because time ran out: how far back the search got"`
	Damaged int           `json:"damaged" doc:"how many matching lines do not match their hashes, plus the places where lines are unreadable or missing"`
	Begins  time.Time     `json:"begins_at,omitzero" doc:"set if records of the period before this time could not be searched; coverage says why"`
	Nodes   Nodes         `json:"nodes"`

	Coverage assessment.Summary `json:"coverage" doc:"what this page could not search; a search lacks what any of its pages lacks"`
}

// Result says what the page could not search. It also works for the response of an older server. A further page is no omission, and a
// gap may appear only on the page that reaches it, so the caller must include the results of all pages.
func (r *Records) Result() assessment.Result {
	return resultOf(r.Coverage, r.Nodes, r.Begins, r.Damaged)
}

// A Cursor has, by node id, the sequence number before which that node's next page begins.
type Cursor map[string]uint64

// exhausted is the position before which no record exists.
const exhausted = 1

const maxCursor = 8 << 10

// ParseCursor reads the Next of a page.
func ParseCursor(text string) (Cursor, error) {
	c := Cursor{}
	for part := range strings.FieldsFuncSeq(text, func(r rune) bool { return r == '~' }) {
		number, node, _ := strings.Cut(part, ".")
		seq, err := strconv.ParseUint(number, 10, 64)
		if err != nil || seq == 0 || node == "" || len(text) > maxCursor {
			return nil, errors.New("after must be the next_after of the previous page")
		}
		c[node] = seq
	}
	return c, nil
}

func (c Cursor) String() string {
	var parts []string
	for _, node := range slices.Sorted(maps.Keys(c)) {
		parts = append(parts, strconv.FormatUint(c[node], 10)+"."+node)
	}
	return strings.Join(parts, "~")
}

// A PageQuery asks each node for its part of a page.
type PageQuery struct {
	audit.PageQuery
	After   Cursor
	Removed []RemovedLog `json:"-"`
}

// Paging returns one record more than the limit, so that Merge knows whether there is another page.
var Paging = Topic[PageQuery, *audit.Page]{"audit-page", 2 * time.Second, func(ctx context.Context, l *audit.Log, q PageQuery) (*audit.Page, error) {
	if q.Before = q.After[l.Node()]; q.Before == exhausted {
		return &audit.Page{Coverage: audit.Coverage{Known: true}}, nil
	}
	q.Filter.Limit++
	return l.Page(ctx, q.PageQuery)
}}

// Merge interleaves the nodes' pages by time. It keeps each log's own order, so a clock that was set back loses no record.
func (q PageQuery) Merge(replies []Reply[*audit.Page]) *Records {
	out, pages := &Records{Records: []audit.Brief{}}, map[string]*audit.Page{}
	covered := newAccount(q.Removed)
	for _, r := range replies {
		out.Nodes = append(out.Nodes, r.Node)
		if !covered.addNode(r.Node) {
			continue
		}
		page := r.Answer
		page.Records = q.Filter.WithEvents(page.Records)
		pages[r.ID] = page
		out.Damaged += page.Damaged
		covered.addAnswer(r.Node, page.Coverage, page.Begins, page.Damaged)
	}
	out.Begins = covered.begins
	out.Coverage = covered.Summary()
	for len(out.Records) < q.Filter.Limit {
		p := newest(out.Nodes, pages)
		if p == nil {
			break
		} else if len(p.Records) == 0 { // that node may have newer records than the rest
			out.Back = p.Reached
			break
		}
		out.Records, p.Records = append(out.Records, p.Records[0]), p.Records[1:]
	}
	next, more := Cursor{}, false
	maps.Copy(next, q.After)
	for node, p := range pages {
		next[node] = max(p.Before, exhausted)
		if len(p.Records) > 0 {
			next[node] = p.Records[0].Seq + 1
		}
		more = more || next[node] != exhausted
	}
	if more {
		out.Next = next.String()
	}
	return out
}

// newest returns the page that has, or may have, the newest remaining record. It returns nil if all are exhausted.
func newest(nodes Nodes, pages map[string]*audit.Page) (best *audit.Page) {
	var latest time.Time
	for _, n := range nodes {
		p := pages[n.ID]
		if p == nil || len(p.Records) == 0 && p.Before == 0 {
			continue
		}
		at := p.Reached
		if len(p.Records) > 0 {
			at = p.Records[0].Time
		}
		if best == nil || at.After(latest) {
			best, latest = p, at
		}
	}
	return best
}
