package cluster

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/conclave-secrets/conclave/cluster/clocks"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/network/backoff"
)

// Cluster time (fsm.LogTime) is the replicated clock, and continues where the last leader left off. It is persisted only with
// entries, so every node remembers the last time that a leader reported and extrapolates with its own monotonic clock. A new
// leader starts from that estimate.
//
// A node that has just started may not have heard from a leader yet, so it asks the others. Wall clocks are used only if none of
// them knows the time, because all were restarted: then it is the median of a quorum, so that one wrong clock has no effect. That
// time is provisional until an entry is stamped with it. While all members are sealed it follows their clocks, is not reported,
// and expires no lease, so wrong clocks can be corrected before the first unseal.
//
// A sole voter is a quorum, but does not trust its own clock if the cluster has other members. While none responds, it continues from
// the last entry's time. The first response lets it add the time for which it was down.
//
// Example: n1 is the leader, and n2's wall clock is a month ahead. n1 dies. n1 reported "12:00:00" to n2 four seconds ago, so n2
// starts its term at 12:00:04, and a lease that expires at 12:05 stays valid.

// clusterClock provides the current cluster time, on leaders and followers alike.
type clusterClock struct {
	cfg        *Config
	leadership *leadership
	times      *clocks.Keeper
	members    *membership
	poller     *statusPoller
	wall       *wallClock
	pace       *slewedClock // the clock that drives cluster time

	isStalled atomic.Bool // see Node.Present
	resumed   atomic.Bool // cluster time continues from the last entry, because no second clock has responded yet
}

// Now returns this node's estimate of the current cluster time, or 0 if it has none.
func (n *Node) Now() fsm.LogTime {
	return n.clusterTime.now()
}

func (lt *clusterClock) now() fsm.LogTime {
	if o := lt.leadership.now().term; o != nil && !o.provisional.Load() {
		return o.clock.Now()
	}
	return lt.times.Now(lt.cfg.Machine.Time())
}

// latest returns the current cluster time, or the last entry's time if this node has no estimate yet.
func (lt *clusterClock) latest() fsm.LogTime { return max(lt.now(), lt.cfg.Machine.Time()) }

// estimate is latest, but uses the wall time while this node has not heard from a leader. It is for reports, and expires nothing.
func (lt *clusterClock) estimate() fsm.LogTime {
	if lt.now() != 0 {
		return lt.latest()
	}
	wall, _ := lt.wallTime()
	return max(wall, lt.cfg.Machine.Time())
}

// startTime returns the cluster time at which this newly elected leader starts its term.
func (lt *clusterClock) startTime(ctx context.Context) (t fsm.LogTime, provisional bool, err error) {
	for {
		if t := lt.times.Now(lt.cfg.Machine.Time()); t != 0 {
			return t, false, nil
		}
		answers := lt.poller.pollMembers(ctx, lt.cfg.HeartbeatTimeout)
		if reported := timesOf(answers); len(reported) > 0 {
			return clocks.Median(reported), false, nil
		}
		if t, ok := lt.coldStart(answers); ok {
			if last := lt.cfg.Machine.Time(); last != 0 && lt.lacksSecondClock(answers) {
				lt.cfg.Logger.Warn("no other member responds, so cluster time continues from the last write, and leases may last longer; " +
					"this corrects itself when a member responds")
				lt.resumed.Store(true)
				t = last
			}
			return t, lt.allSealed(answers), nil
		}
		backoff.Sleep(ctx, retryPause)
		if ctx.Err() != nil {
			return 0, false, context.Cause(ctx)
		}
	}
}

// coldStart derives cluster time from the wall clocks when no member knows it. ok is false if too few members have responded.
func (lt *clusterClock) coldStart(answers []Status) (t fsm.LogTime, ok bool) {
	return clocks.Median(append(wallsOf(answers), fsm.LogTime(lt.cfg.Clock.Wall().UnixNano()))), len(answers)+1 >= lt.members.quorum()
}

// lacksSecondClock reports whether there are other members besides read replicas, and none has responded.
func (lt *clusterClock) lacksSecondClock(answers []Status) bool {
	return len(answers) == 0 && slices.ContainsFunc(lt.members.peers(), func(p Peer) bool { return !IsReader(p.ID) })
}

func (lt *clusterClock) allSealed(answers []Status) bool {
	return !lt.cfg.Unsealed() && !slices.ContainsFunc(answers, func(s Status) bool { return s.Unsealed })
}

// revise adjusts a provisional or resumed cluster time to the members' clocks, and makes it final once a member is unsealed.
func (lt *clusterClock) revise(o *leaderTerm, answers []Status) {
	o.mu.Lock()
	defer o.mu.Unlock()
	t, ok := lt.coldStart(answers)
	if !ok {
		return
	}
	if !lt.lacksSecondClock(answers) && (lt.resumed.Swap(false) && t > o.clock.Now() || o.provisional.Load()) {
		o.clock.Set(t)
	}
	o.provisional.Store(o.provisional.Load() && lt.allSealed(answers))
}

// quorum returns the number of voters that form a majority.
func (ms *membership) quorum() int {
	voters := 0
	for _, m := range ms.all() {
		if m.Voter {
			voters++
		}
	}
	return voters/2 + 1
}

func timesOf(answers []Status) (reported []fsm.LogTime) {
	for _, s := range answers {
		if s.Time != 0 {
			reported = append(reported, s.Time)
		}
	}
	return reported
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
	// Members compare their clocks every clockRound, or every clockSoon while this node does not know the cluster time. Every
	// clockCheck, a node checks whether its own clock has jumped.
	clockRound = 10 * time.Second
	clockCheck = time.Second
	clockSoon  = 200 * time.Millisecond
)

// watchClocks learns the cluster time from each leader, and the wall time from all members.
func (n *Node) watchClocks() {
	var compared, joined time.Duration
	members := 0
	for known := (*leader)(nil); n.life.ctx.Err() == nil; {
		l := n.leadership.now()
		now := n.cfg.Clock.Monotonic()
		if count := len(slices.DeleteFunc(n.members.peers(), func(p Peer) bool { return IsReader(p.ID) })); count != members {
			members, joined = count, now // the responses also carry the new member's name, and it may be slow to respond
		}
		uncertain := n.Now() == 0 || n.clusterTime.resumed.Load()
		if l != known || uncertain || n.clockDiffers() || now-joined < 3*clockCheck || now-compared >= clockRound {
			n.compareClocks(n.life.ctx, l)
			known, compared = l, now
		}
		n.adjustSlew()
		d := clockCheck
		if n.Now() == 0 {
			d = clockSoon
		}
		n.leadership.pause(n.life.ctx, l, d)
	}
}

// clockDiffers reports whether this node's clock disagrees with the last samples. It may just have been corrected, together with the others.
func (n *Node) clockDiffers() bool {
	wall, quorum := n.clusterTime.wallTime()
	return !quorum || wall.Time().Sub(n.cfg.Clock.Wall()).Abs() > ClockTolerance || n.offset.Last().Abs() > ClockTolerance
}

func (n *Node) compareClocks(ctx context.Context, l *leader) {
	began := n.cfg.Clock.Monotonic()
	answers := n.poller.pollMembers(ctx, n.cfg.RPCTimeout)
	own := n.Status()
	all := []*Status{&own}
	for _, s := range answers {
		n.clusterTime.syncFromLeader(s)
		all = append(all, &s)
	}
	n.offset.Note(ClockOffsets(all)[0])
	n.clusterTime.wall.sample(answers...)
	n.clusterTime.wall.forget(began)
	if l.term != nil {
		n.clusterTime.revise(l.term, answers)
	}
}

// syncFromLeader adopts the cluster time in s, if s is from a leader.
func (lt *clusterClock) syncFromLeader(s Status) {
	if s.Leader && s.Time != 0 && lt.leadership.now().term == nil {
		lt.times.Hear(s.Time)
		lt.resumed.Store(false)
	}
}

// ClockOffsets returns how far each member's wall clock is ahead of the median. A nil Status is a member that did not respond;
// its offset is 0, as is that of a node of the first release.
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

// ClockOffset returns how far this node's wall clock was ahead of the members' median at the last comparison, a few seconds ago.
func (n *Node) ClockOffset() time.Duration { return n.offset.Last() }
