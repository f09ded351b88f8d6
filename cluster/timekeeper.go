package cluster

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/conclave-secrets/conclave/fsm"
)

// Log time belongs to the cluster, and goes on where the last leader stopped. Between two
// entries nobody writes it down, so every node remembers what a leader told it last, and
// counts on by its own monotonic clock. A node that takes office starts from there.
//
// A node that was started a moment ago may not have heard a leader yet. It asks the others.
// Only when none of them knows, because all were started anew, do wall clocks count: the
// median of a quorum, so that one clock that is wrong moves nothing.
//
// Example: n1 leads, and n2's wall clock is a month ahead. n1 dies. n2 heard n1 say "12:00:00"
// four seconds ago, so it takes office at 12:00:04, and a lease that ends at 12:05 lives on.

// timekeeper is what one node knows of the present log time.
type timekeeper struct {
	clock Clock

	mu    sync.Mutex
	heard fsm.LogTime   // guarded by mu; 0: nothing since this process started
	at    time.Duration // guarded by mu; monotonic, when that was so
}

// hear takes the log time that a leader shows now.
func (k *timekeeper) hear(t fsm.LogTime) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.heard, k.at = t, k.clock.Monotonic()
}

// now is the present log time, which is never before applied, the machine's. It is 0
// when this process has not heard a leader yet.
func (k *timekeeper) now(applied fsm.LogTime) fsm.LogTime {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.heard == 0 {
		return 0
	}
	now := k.clock.Monotonic()
	if t := k.heard.Add(now - k.at); t >= applied {
		return t
	}
	// This node's clock is slower than the leader's.
	k.heard, k.at = applied, now
	return applied
}

// Now is the log time now, as well as this node knows it; 0: it does not.
func (n *Node) Now() fsm.LogTime {
	if o := n.leadership.now().office; o != nil {
		return o.clock.now()
	}
	return n.times.now(n.cfg.Machine.Time())
}

// startTime is the log time at which this node, which was just elected, takes office.
func (n *Node) startTime(ctx context.Context) (fsm.LogTime, error) {
	for {
		if t := n.times.now(n.cfg.Machine.Time()); t != 0 {
			return t, nil
		}
		answers := n.askMembers(ctx, n.cfg.HeartbeatTimeout)
		if told := timesOf(answers); len(told) > 0 {
			return median(told), nil
		}
		if walls := wallsOf(answers); len(answers)+1 >= n.quorum() {
			return median(append(walls, fsm.LogTime(n.cfg.Clock.Wall().UnixNano()))), nil
		}
		wait(ctx, retryPause)
		if ctx.Err() != nil {
			return 0, context.Cause(ctx)
		}
	}
}

// quorum is how many voters decide.
func (n *Node) quorum() int {
	voters := 0
	for _, m := range n.Members() {
		if m.Voter {
			voters++
		}
	}
	return voters/2 + 1
}

func timesOf(answers []Status) (told []fsm.LogTime) {
	for _, s := range answers {
		if s.Time != 0 {
			told = append(told, s.Time)
		}
	}
	return told
}

func wallsOf(answers []Status) (walls []fsm.LogTime) {
	for _, s := range answers {
		if s.Wall != 0 {
			walls = append(walls, s.Wall)
		}
	}
	return walls
}

// median is the middle of times, the earlier one of two: a lease that lives a little
// longer does less harm than one that ends early.
func median(times []fsm.LogTime) fsm.LogTime {
	slices.Sort(times)
	return times[(len(times)-1)/2]
}

const (
	// clockRound is how often members compare their clocks, clockSoon while this node has
	// not heard the log time yet.
	clockRound = 10 * time.Second
	clockSoon  = 200 * time.Millisecond
	// clockTolerance is by how much a wall clock may differ from the others' without a
	// word: more than any that is kept right by NTP does, less than people notice.
	clockTolerance = 2 * time.Second
)

// watchClocks learns the log time from each leader, and notices a wall clock that is wrong.
func (n *Node) watchClocks() {
	for n.ctx.Err() == nil {
		l := n.leadership.now()
		answers := n.askMembers(n.ctx, n.cfg.RPCTimeout)
		own := n.Status()
		all := []*Status{&own}
		for _, s := range answers {
			n.heed(s)
			all = append(all, &s)
		}
		n.noteOffset(ClockOffsets(all)[0])
		d := clockRound
		if n.Now() == 0 {
			d = clockSoon
		}
		n.leadership.pause(n.ctx, l, d)
	}
}

// heed takes the log time from s, if a leader said it.
func (n *Node) heed(s Status) {
	if s.Leader && s.Time != 0 && n.leadership.now().office == nil {
		n.times.hear(s.Time)
	}
}

// ClockOffsets tells for each of all members by how much its wall clock is ahead of their
// median. nil: it did not answer; 0 is told for it, and for one of the first release.
func ClockOffsets(all []*Status) []time.Duration {
	offsets := make([]time.Duration, len(all))
	var walls []fsm.LogTime
	for _, s := range all {
		if s != nil && s.Wall != 0 {
			walls = append(walls, s.Wall)
		}
	}
	if len(walls) == 0 {
		return offsets
	}
	right := median(walls)
	for i, s := range all {
		if s != nil && s.Wall != 0 {
			offsets[i] = time.Duration(s.Wall - right)
		}
	}
	return offsets
}

// noteOffset logs when this node's clock begins or ceases to be wrong.
func (n *Node) noteOffset(d time.Duration) {
	was := time.Duration(n.offset.Swap(int64(d)))
	switch wrong := d.Abs() > clockTolerance; {
	case wrong && was.Abs() <= clockTolerance:
		n.cfg.Logger.Warn("this node's wall clock differs from the other members'; leases do not follow it, but certificates and logs do: check its time synchronisation", "ahead_by", d.Round(time.Millisecond))
	case !wrong && was.Abs() > clockTolerance:
		n.cfg.Logger.Info("this node's wall clock agrees with the other members' again")
	}
}

// ClockOffset is by how much this node's wall clock is ahead of the members' median, as
// of the last comparison, a few seconds ago.
func (n *Node) ClockOffset() time.Duration { return time.Duration(n.offset.Load()) }
