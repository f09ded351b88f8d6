package cluster

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/conclave-secrets/conclave/cluster/clocks"
	"github.com/conclave-secrets/conclave/fsm"
)

// A cluster has two clocks. Cluster time (clustertime.go) decides what has expired, and never goes backwards. Wall time is the
// median of the members' wall clocks. It dates things that other systems verify, such as certificates, and follows a correction
// of those clocks at once.
//
// The two differ after a start with wrong clocks. Cluster time that is ahead cannot be set back, because expired credentials
// would become valid again, so it runs slower until wall time has caught up. Cluster time that is behind advances only on
// request, because that expires leases early.

const (
	// ClockTolerance is the largest difference between two clocks that is ignored.
	ClockTolerance = 2 * time.Second
	// While cluster time is ahead, it loses one second in every slewDivisor seconds.
	slewDivisor = 10
	// maxSlewed is the largest offset that slewing corrects. Correcting more would prolong all leases for months.
	maxSlewed = 7 * 24 * time.Hour
)

// wallClock estimates wall time from this node's clock and the last samples of the other members' clocks.
type wallClock struct {
	clock Clock

	mu     sync.Mutex
	others map[string]wallSample // guarded by mu; by member
}

type wallSample struct {
	wall  fsm.LogTime
	taken time.Duration // by this node's monotonic clock
}

// sample records members' clocks. Read replicas are left out, because a burst of them from one faulty image would outvote the
// voters.
func (w *wallClock) sample(answers ...Status) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, s := range answers {
		if s.Wall != 0 && !IsReader(s.ID) {
			w.others[s.ID] = wallSample{s.Wall, w.clock.Monotonic()}
		}
	}
}

// forget drops the samples taken before a moment, because a member that no longer answers may have corrected its clock.
func (w *wallClock) forget(before time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	maps.DeleteFunc(w.others, func(_ string, s wallSample) bool { return s.taken < before })
}

// now returns the median and the number of clocks that it was taken from. Of two middle clocks it takes the one nearer to reference.
func (w *wallClock) now(reference fsm.LogTime) (median fsm.LogTime, count int) {
	own, elapsed := fsm.LogTime(w.clock.Wall().UnixNano()), w.clock.Monotonic()
	all := append(make([]fsm.LogTime, 0, 8), own) // on the stack
	w.mu.Lock()
	for _, s := range w.others {
		all = append(all, s.wall.Add(elapsed-s.taken))
	}
	w.mu.Unlock()
	slices.Sort(all)
	median = all[(len(all)-1)/2]
	if later := all[len(all)/2]; time.Duration(later-reference).Abs() < time.Duration(median-reference).Abs() {
		median = later
	}
	if time.Duration(own-median).Abs() <= ClockTolerance {
		median = own // the local clock has no sampling error
	}
	return median, len(all)
}

// ClockSkew returns the largest difference between this node's wall clock and another member's, and whether a quorum of clocks
// was compared. Read replicas and members that do not answer are left out.
func (n *Node) ClockSkew() (skew time.Duration, quorum bool) {
	skew, count := n.clusterTime.wall.skew()
	return skew, count >= n.members.quorum()
}

// skew returns the largest difference between the local clock and a sample, and the number of clocks including the local one.
func (w *wallClock) skew() (largest time.Duration, count int) {
	own, elapsed := fsm.LogTime(w.clock.Wall().UnixNano()), w.clock.Monotonic()
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, s := range w.others {
		largest = max(largest, time.Duration(s.wall.Add(elapsed-s.taken)-own).Abs())
	}
	return largest, len(w.others) + 1
}

// WallTime is the median of the members' wall clocks. A node that reaches no other member has only its own.
func (n *Node) WallTime() time.Time {
	t, _ := n.clusterTime.wallTime()
	return t.Time()
}

// wallTime returns the wall time, and whether it is based on a quorum of clocks.
func (lt *clusterClock) wallTime() (t fsm.LogTime, quorum bool) {
	t, count := lt.wall.now(lt.latest())
	return t, count >= lt.members.quorum()
}

// LogTimeOffset returns how far cluster time is ahead of wall time, and whether it is slowed to correct that. ok is false while
// this node does not know the cluster time, or cannot compare a quorum of clocks.
func (n *Node) LogTimeOffset() (offset time.Duration, slewing, ok bool) {
	now := n.Now()
	wall, quorum := n.clusterTime.wallTime()
	if now == 0 || !quorum {
		return 0, false, false
	}
	return time.Duration(now - wall), n.clusterTime.pace.slow(), true
}

// adjustSlew slows cluster time while it is ahead. Every node does so, so that a follower's estimate is right when it becomes the
// leader.
func (n *Node) adjustSlew() {
	lead, was, ok := n.LogTimeOffset()
	slow := ok && lead <= maxSlewed && (lead > ClockTolerance || was && lead > 0)
	if !n.clusterTime.pace.set(slow) || !ok {
		return
	}
	if slow {
		n.cfg.Logger.Warn("cluster time is ahead of the wall clocks and runs 10 % slower until they catch up, so leases last longer; "+
			"see 'conclave operator clock'",
			"ahead_by", lead.Round(time.Second))
	} else {
		n.cfg.Logger.Info("cluster time runs at normal speed again", "ahead_by", lead.Round(time.Second))
	}
}

// AdvanceLogTime moves cluster time forward to wall time, if it is behind, and commits that. It works only on the leader.
func (n *Node) AdvanceLogTime(ctx context.Context) error {
	o := n.leadership.now().term
	if o == nil {
		return ErrNotLeader
	}
	n.compareClocks(ctx, n.leadership.now())
	wall, quorum := n.clusterTime.wallTime()
	if !quorum {
		return errors.Join(ErrNoLeader, errors.New("no quorum of members has reported its clock"))
	}
	if wall > o.clock.Now() {
		o.clock.Set(wall)
	}
	if _, err := n.proposer.submit(ctx, &fsm.Batch{Operations: []fsm.Operation{{Kind: fsm.OpExpireLeases}}}); err != nil {
		return fmt.Errorf("committing the new cluster time: %w", err)
	}
	return nil
}

// slewedClock is a clock whose monotonic time can be slowed.
type slewedClock struct {
	clocks.Clock

	mu     sync.Mutex
	slowed bool          // guarded by mu
	since  time.Duration // guarded by mu; when slowed was last changed
	lost   time.Duration // guarded by mu; time lost to slewing before since
}

// Monotonic implements Clock.
func (c *slewedClock) Monotonic() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := c.Clock.Monotonic()
	return now - c.lostUntil(now)
}

func (c *slewedClock) lostUntil(now time.Duration) time.Duration {
	if !c.slowed {
		return c.lost
	}
	return c.lost + (now-c.since)/slewDivisor
}

func (c *slewedClock) set(slow bool) (changed bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if slow == c.slowed {
		return false
	}
	now := c.Clock.Monotonic()
	c.slowed, c.since, c.lost = slow, now, c.lostUntil(now)
	return true
}

func (c *slewedClock) slow() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.slowed
}
