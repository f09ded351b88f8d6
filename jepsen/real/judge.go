package real

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/conclave-secrets/conclave/jepsen/check"
	"github.com/conclave-secrets/conclave/jepsen/history"
	"github.com/conclave-secrets/conclave/jepsen/model"
	"github.com/conclave-secrets/conclave/jepsen/workload"
)

// Counts holds a run's statistics.
type Counts struct {
	Ops          int
	Answered     int // succeeded or were rejected
	Unknown      int
	Calm, CalmOK int            // ops outside faults, and how many of them got a result
	Faults       map[string]int // by name
	OverHTTP     int            // requests; the others went over gRPC
	Access       int            // token, policy and wrapping requests
	Turned       int            // how many of them were denied
	LeaderKills  int
	States       int // indexes at which state hashes were compared
}

// String is a short report.
func (c Counts) String() string {
	return fmt.Sprintf("%d requests (%d answered, %d of %d outside faults, %d unknown; %d over HTTP), %d around access (%d turned away), "+
		"%d kills of a leader, states compared at %d indexes, faults %v",
		c.Ops, c.Answered, c.CalmOK, c.Calm, c.Unknown, c.OverHTTP, c.Access, c.Turned, c.LeaderKills, c.States, c.Faults)
}

// Judge returns Violations plus those that jepsen/check finds in the history. It is slow.
func (out *Outcome) Judge() []string {
	found, search := check.Run(&history.Run{Promotions: out.Promotions, Ops: out.Ops})
	return slices.Concat(out.Violations, found, search.Found)
}

// sum fills the outcome.
func (r *run) sum(ctx context.Context, out *Outcome) {
	ops := r.world.Book.Ops()
	out.Ops, out.NodeLogs, out.Promotions = ops, r.logs(), r.promotions
	out.Faults, out.Gaps = r.nemesis.done, gaps(ops, r.nemesis.leaders, slices.DeleteFunc(slices.Clone(r.nemesis.done), ofDatabase), r.options.For)
	out.Counts = count(ops, out.Faults)
	out.Counts.OverHTTP = int(r.overHTTP.Load())
	out.Counts.LeaderKills, out.Counts.States = len(r.nemesis.leaders), len(r.hashes)
	r.mu.Lock()
	right := r.clocks.ahead() == 0
	if n := r.stalled.Load(); n > 0 {
		r.notes = append(r.notes,
			fmt.Sprintf("%d answers said that the audit log could not be written while we did nothing to a disk: "+
				"the machine stalled, or something is wrong", n))
	}
	r.notes = append(r.notes,
		fmt.Sprintf("%d health checks were answered by nodes that had failed requests for %v, and %d new clients were served after faults",
			r.healthChecks.Load(), healthLag, r.freshClients.Load()))
	out.Violations, out.Notes = r.found, r.notes
	r.mu.Unlock()
	for _, ops := range check.Epochs(workload.WithoutCrossedLists(ops, r.promotions), r.promotions) {
		out.Violations = slices.Concat(out.Violations, check.LeaseTimes(ops, leastLogTime(ops)), workload.Judge(ops, logTimes(ops)))
	}
	if right {
		out.Violations = append(out.Violations, lateLeases(ops, r.began)...)
	}
	out.Invalid = vacuous(out)
	if ctx.Err() != nil {
		out.Invalid = append(out.Invalid, "the run was ended from outside")
	}
	out.Took = r.now()
}

func count(ops []*history.Op, faults []history.Fault) Counts {
	c := Counts{Faults: map[string]int{}}
	for _, f := range faults {
		c.Faults[f.Name]++
	}
	for _, o := range ops {
		c.Ops++
		answered := o.Outcome == history.Done || o.Outcome == history.Refused
		if answered {
			c.Answered++
		}
		if o.Outcome == history.Unknown {
			c.Unknown++
		}
		if model.IsAccess(o.Kind) {
			c.Access++
			if o.Outcome == history.Refused {
				c.Turned++
			}
		}
		if !o.Faulty {
			c.Calm++
			if answered {
				c.CalmOK++
			}
		}
	}
	return c
}

// vacuous returns the reasons why a run is inconclusive.
func vacuous(out *Outcome) (why []string) {
	if len(out.Faults) == 0 {
		why = append(why, "no fault was at work")
	}
	for _, f := range out.Faults {
		if !f.Bit() {
			why = append(why, fmt.Sprintf("%q at %v had no visible effect", f.Name, f.Began))
		}
		if !slices.ContainsFunc(out.Ops, func(o *history.Op) bool { return o.Called < f.Ended && o.Returned > f.Began }) {
			why = append(why, fmt.Sprintf("no request was under way during %q at %v", f.Name, f.Began))
		}
	}
	if c := out.Counts; 2*c.CalmOK <= c.Calm || c.Calm == 0 {
		why = append(why, fmt.Sprintf("only %d of %d requests outside faults were answered", c.CalmOK, c.Calm))
	}
	return why
}

// gaps returns the longest time without an acknowledged write around each leader kill, until the node is back. It skips kills
// that overlap another fault, or that were not over when the clients stopped at until.
func gaps(ops []*history.Op, kills, faults []history.Fault, until time.Duration) (all []time.Duration) {
	var acked []time.Duration
	for _, o := range ops {
		if o.Kind.Writes() && o.Outcome == history.Done {
			acked = append(acked, o.Returned)
		}
	}
	slices.Sort(acked)
	for _, k := range kills {
		beside := 0
		for _, f := range faults {
			if f.Began < k.Ended && f.Ended > k.Began {
				beside++ // this counts the kill itself
			}
		}
		if beside > 1 || k.Ended > until {
			continue
		}
		var longest time.Duration
		for i := 1; i < len(acked); i++ {
			if acked[i] >= k.Began && acked[i-1] <= k.Ended {
				longest = max(longest, acked[i]-acked[i-1])
			}
		}
		all = append(all, longest)
	}
	return all
}

// leastLogTime returns a lower bound on the cluster time at an index. It is derived from grants and renewals, whose expiry is at
// most their TTL after their entry's time.
func leastLogTime(ops []*history.Op) func(index uint64) (time.Time, bool) {
	var known []*history.Op
	for _, o := range ops {
		if (o.Kind == history.Grant || o.Kind == history.Renew) && o.Outcome == history.Done && o.Index > 0 {
			known = append(known, o)
		}
	}
	slices.SortFunc(known, func(a, b *history.Op) int { return cmp.Compare(a.Index, b.Index) })
	times := make([]time.Time, len(known))
	for i, o := range known {
		times[i] = o.Expires.Add(-o.TTL)
		if i > 0 && times[i-1].After(times[i]) {
			times[i] = times[i-1] // cluster time is monotonic
		}
	}
	return func(index uint64) (time.Time, bool) {
		i, _ := slices.BinarySearchFunc(known, index+1, func(o *history.Op, n uint64) int { return cmp.Compare(o.Index, n) })
		if i == 0 {
			return time.Time{}, true
		}
		return times[i-1], true
	}
}

// logTimes bounds the cluster time at an op's index: from below by other leases, and from above by the clocks.
func logTimes(ops []*history.Op) workload.Bounds {
	least := leastLogTime(ops)
	return func(o *history.Op) (from, to time.Time, applied bool) {
		from, applied = least(o.Index)
		return from, o.LogTime, applied
	}
}

// leaseSlack is how long after its expiry a lease may still be found, in real time. Cluster time pauses only without a leader.
const leaseSlack = 5 * time.Second

// lateLeases finds leases that existed long after their expiry in real time, outside faults and while all clocks were right.
func lateLeases(ops []*history.Op, began time.Time) (found []string) {
	for _, o := range ops {
		if o.Kind == history.Lookup && o.Outcome == history.Done && !o.Faulty && began.Add(o.Called).After(o.Expires.Add(leaseSlack)) {
			found = append(found, fmt.Sprintf("there %v after its end: %v", began.Add(o.Called).Sub(o.Expires), o))
		}
	}
	return found
}
