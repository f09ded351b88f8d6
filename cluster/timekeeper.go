package cluster

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/conclave-secrets/conclave/cluster/clocks"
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

// logTime finds the present log time, whoever leads.
type logTime struct {
	cfg        *Config
	leadership *leadership
	times      *clocks.Keeper
	members    *membership
	rollcall   *rollcall

	stands atomic.Bool // see Node.Present
}

// Now is the log time now, as well as this node knows it; 0: it does not.
func (n *Node) Now() fsm.LogTime {
	return n.logTime.now()
}

func (lt *logTime) now() fsm.LogTime {
	if o := lt.leadership.now().office; o != nil {
		return o.clock.Now()
	}
	return lt.times.Now(lt.cfg.Machine.Time())
}

// startTime is the log time at which this node, which was just elected, takes office.
func (lt *logTime) startTime(ctx context.Context) (fsm.LogTime, error) {
	for {
		if t := lt.times.Now(lt.cfg.Machine.Time()); t != 0 {
			return t, nil
		}
		answers := lt.rollcall.askMembers(ctx, lt.cfg.HeartbeatTimeout)
		if told := timesOf(answers); len(told) > 0 {
			return clocks.Median(told), nil
		}
		if walls := wallsOf(answers); len(answers)+1 >= lt.members.quorum() {
			return clocks.Median(append(walls, fsm.LogTime(lt.cfg.Clock.Wall().UnixNano()))), nil
		}
		wait(ctx, retryPause)
		if ctx.Err() != nil {
			return 0, context.Cause(ctx)
		}
	}
}

// quorum is how many voters decide.
func (ms *membership) quorum() int {
	voters := 0
	for _, m := range ms.all() {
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

const (
	// clockRound is how often members compare their clocks, clockSoon while this node has
	// not heard the log time yet.
	clockRound = 10 * time.Second
	clockSoon  = 200 * time.Millisecond
)

// watchClocks learns the log time from each leader, and notices a wall clock that is wrong.
func (n *Node) watchClocks() {
	for n.life.ctx.Err() == nil {
		l := n.leadership.now()
		answers := n.rollcall.askMembers(n.life.ctx, n.cfg.RPCTimeout)
		own := n.Status()
		all := []*Status{&own}
		for _, s := range answers {
			n.logTime.heed(s)
			all = append(all, &s)
		}
		n.offset.Note(ClockOffsets(all)[0])
		d := clockRound
		if n.Now() == 0 {
			d = clockSoon
		}
		n.leadership.pause(n.life.ctx, l, d)
	}
}

// heed takes the log time from s, if a leader said it.
func (lt *logTime) heed(s Status) {
	if s.Leader && s.Time != 0 && lt.leadership.now().office == nil {
		lt.times.Hear(s.Time)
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
	right := clocks.Median(walls)
	for i, s := range all {
		if s != nil && s.Wall != 0 {
			offsets[i] = time.Duration(s.Wall - right)
		}
	}
	return offsets
}

// ClockOffset is by how much this node's wall clock is ahead of the members' median, as
// of the last comparison, a few seconds ago.
func (n *Node) ClockOffset() time.Duration { return n.offset.Last() }
