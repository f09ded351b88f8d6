package check_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/internal/sites/epoch"
	"github.com/conclave-secrets/conclave/jepsen/check"
	"github.com/conclave-secrets/conclave/jepsen/history"
)

// A new epoch has the writes that the promotion kept, may have those that were in flight, and has no later one.
func TestHistoryAcrossAPromotion(t *testing.T) {
	start := time.Unix(1000, 0)
	op := func(kind history.Kind, at time.Duration, value string, number, index uint64) *history.Op {
		o := &history.Op{Kind: kind, Key: "k", Called: at, Returned: at + 2, Sent: 1, Outcome: history.Done, Number: number, Index: index,
			LogTime: start.Add(at + 2), Value: value}
		if kind == history.Get {
			o.Value, o.Read = "", value
		}
		return o
	}
	old := []*history.Op{op(history.Put, 0, "first", 1, 39), op(history.Put, 10, "kept", 2, 40), op(history.Put, 19, "in flight", 3, 41),
		op(history.Put, 30, "lost", 4, 42)}
	next := epoch.First(1) + 1
	for _, c := range []struct {
		name, want string
		stated     time.Duration
		last       *history.Op
	}{
		{"the kept write", "", 11, op(history.Get, 50, "kept", 2, next)},
		{"the write in flight", "", 11, op(history.Get, 50, "in flight", 3, next)},
		{"a version's number again", "", 11, op(history.Put, 50, "new", 3, next)},
		{"the old site before contact", "", 11, op(history.Get, 50, "lost", 4, 42)},
		{"a kept write is missing", "is not linearizable", 11, op(history.Get, 50, "first", 1, next)},
		{"a lost write is read", "is not linearizable", 11, op(history.Get, 50, "lost", 4, next)},
		{"the stated time is too late", "before the stated time", 25, op(history.Get, 50, "kept", 2, next)},
		{"the old site after contact", "an epoch that had ended", 11, op(history.Get, 80, "lost", 4, 42)},
	} {
		run := &history.Run{Ops: append(old[:len(old):len(old)], c.last)}
		run.Promotions = []history.Promotion{{Epoch: 1, Kept: 40, Replicated: start.Add(c.stated), Cut: 20, Began: 40, Contact: 60, Fenced: 70}}
		found, search := check.Run(run)
		if got := strings.Join(append(found, search.Found...), "\n"); !strings.Contains(got, c.want) || c.want == "" && got != "" {
			t.Errorf("%s: found %q, want %q", c.name, got, c.want)
		}
	}
}

// After an interrupted switch, the site that is promoted may itself have committed writes since the link failed.
func TestKeptGrantIsInheritedOnce(t *testing.T) {
	grant := &history.Op{Kind: history.Grant, Key: "jobs/a", Called: 20, Returned: 21, Sent: 2, Outcome: history.Done, Index: 5}
	lookup := &history.Op{Kind: history.Lookup, Key: "jobs/a", Called: 60, Returned: 61, Sent: 1, Outcome: history.Refused}
	all := check.Epochs([]*history.Op{grant, lookup}, []history.Promotion{{Epoch: 1, Kept: 9, Cut: 10, Began: 30, Contact: 40, Fenced: 50}})
	if !slices.Equal(all[1], []*history.Op{grant, lookup}) {
		t.Errorf("the new epoch has %v", all[1])
	}
}

// Such a write can be in the promoted node's log before that node has applied it.
func TestWriteOfThePromotedSiteMaySurvive(t *testing.T) {
	for node, survives := range map[int]bool{0: false, 4: true} {
		put := &history.Op{Kind: history.Put, Key: "k", Node: node, Value: "v", Number: 1, Called: 20, Returned: 21, Sent: 1, Outcome: history.Done, Index: 10}
		get := &history.Op{Kind: history.Get, Key: "k", Node: 3, Read: "v", Number: 1, Called: 60, Returned: 61, Sent: 1, Outcome: history.Done,
			Index: epoch.First(1) + 1}
		found, search := check.Run(&history.Run{Ops: []*history.Op{put, get},
			Promotions: []history.Promotion{{Epoch: 1, Nodes: []int{3, 4, 5}, Kept: 9, Cut: 10, Began: 30, Contact: 40, Fenced: 50}}})
		if found = append(found, search.Found...); (len(found) == 0) != survives {
			t.Errorf("a write through node %d: found %q", node, found)
		}
	}
}
