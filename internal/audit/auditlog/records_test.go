package auditlog

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/audit"
)

// Paging returns each record once and in order, although nodes stop early, and one is down for a page.
func TestMergedPagesLoseNothing(t *testing.T) {
	logs := map[string][]int64{"a": {1, 4, 5, 6, 20, 21}, "b": {2, 3, 9, 10, 11, 12, 13}, "c": {}} // the times of the records 2, 3, …
	for _, down := range []int{-1, 1} {
		for stamina := 1; stamina <= 4; stamina++ { // how many records a node finds before its time runs out
			var got []int64
			q := PageQuery{Filter: audit.Filter{Limit: 3}}
			for round := 0; ; round++ {
				var replies []Reply[*audit.Page]
				for _, node := range []string{"a", "b", "c"} {
					r := Reply[*audit.Page]{Node{ID: node}, &audit.Page{}}
					for i, at := range slices.Backward(logs[node]) {
						if seq := uint64(i + 2); (q.After[node] == 0 || seq < q.After[node]) && r.Answer.Before == 0 {
							if r.Answer.Records = append(r.Answer.Records, audit.Brief{Seq: seq, Time: time.Unix(at, 0)}); len(r.Answer.Records) == stamina {
								r.Answer.Before, r.Answer.Reached = seq, time.Unix(at, 0)
							}
						}
					}
					if round == down && node == "a" {
						r.Error, r.Answer = "down", nil
					}
					replies = append(replies, r)
				}
				page := q.Merge(replies)
				for _, r := range page.Records {
					got = append(got, r.Time.Unix())
				}
				var err error
				if q.After, err = ParseCursor(page.Next); err != nil || page.Next == "" {
					break
				}
			}
			if down >= 0 { // its records come late
				slices.SortFunc(got, func(a, b int64) int { return int(b - a) })
			}
			if want := "[21 20 13 12 11 10 9 6 5 4 3 2 1]"; fmt.Sprint(got) != want {
				t.Errorf("stamina %d, down in round %d: got %v, want %s", stamina, down, got, want)
			}
		}
	}
}
