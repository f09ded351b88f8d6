package cluster_test

import (
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/conclave-secrets/conclave/cluster"
	"github.com/conclave-secrets/conclave/cluster/clustertest"
	"github.com/conclave-secrets/conclave/fsm"
)

func jumpAll(all map[string]*jumpingClock, d time.Duration) {
	for _, clock := range all {
		clock.jump(d)
	}
}

func leaseFor(id string, ttl time.Duration) *fsm.Batch {
	return &fsm.Batch{Operations: []fsm.Operation{{Kind: fsm.OpGrantLease, Key: []byte(id), TTL: ttl}}}
}

// wantOffset checks on every running node how far cluster time is ahead of wall time.
func wantOffset(t *testing.T, c *clustertest.Cluster, want time.Duration, wantSlewing bool) {
	t.Helper()
	for _, r := range c.Replicas {
		if got, slewing, ok := r.Node.LogTimeOffset(); !ok || (got-want).Abs() > time.Second || slewing != wantSlewing {
			t.Errorf("%s: offset %v, slewing %v, known %v; want %v, %v", r.ID, got, slewing, ok, want, wantSlewing)
		}
	}
}

// Clocks that are wrong while all nodes are sealed, and right at the first unseal, expire no lease and leave no offset.
func TestSealedStartLeavesNoLead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		all, change := clocks()
		var sealed atomic.Bool
		c := clustertest.New(t, 1, 3, func(cfg *cluster.Config) {
			change(cfg)
			cfg.Unsealed = func() bool { return !sealed.Load() }
		})
		defer c.Close()
		propose(t, c.Leader().Node, leaseFor("hour", time.Hour))
		<-time.After(15 * time.Second)
		for _, r := range c.Replicas {
			c.Kill(r)
		}
		sealed.Store(true)
		jumpAll(all, 3*time.Hour)
		for _, r := range c.Replicas {
			c.Start(r)
		}
		first := c.Leader()
		<-time.After(15 * time.Second)
		c.Kill(first) // its successor must not inherit the provisional time
		c.Leader(first)
		c.Start(first)
		<-time.After(5 * time.Second)
		jumpAll(all, -3*time.Hour)
		<-time.After(time.Second)
		sealed.Store(false)
		<-time.After(3 * time.Second)
		wantOffset(t, c, 0, false)
		if stamp := propose(t, c.Leader().Node, put("k", "v")).Time.Time(); time.Since(stamp).Abs() > time.Second {
			t.Errorf("an entry is stamped %v ahead", time.Until(stamp))
		}
		if !c.Leader().Ledger.HasLease("hour") {
			t.Error("the lease has expired")
		}
	})
}

// An offset shrinks by a tenth of the elapsed time, even across a leader change, and cluster time never goes back.
func TestLeadIsSlewed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		all, change := clocks()
		c := clustertest.New(t, 2, 3, change)
		defer c.Close()
		last := propose(t, c.Leader().Node, put("k", "v")).Time
		jumpAll(all, -12*time.Second)
		for second := 1; second <= 130; second++ {
			<-time.After(time.Second)
			switch second {
			case 30:
				old := c.Leader()
				c.Kill(old)
				c.Leader(old)
				c.Start(old)
			case 60:
				wantOffset(t, c, 6*time.Second, true)
			}
			stamp := propose(t, c.Leader().Node, put("k", "v")).Time
			if step := time.Duration(stamp - last); step < 800*time.Millisecond {
				t.Fatalf("in second %d log time has moved by %v", second, step)
			}
			last = stamp
		}
		wantOffset(t, c, 0, false)
	})
}

// An offset above 7 days is not slewed, and advancing does not set cluster time back.
func TestLargeLeadStays(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		all, change := clocks()
		c := clustertest.New(t, 3, 3, change)
		defer c.Close()
		propose(t, c.Leader().Node, put("k", "v"))
		const lead = 8 * 24 * time.Hour
		jumpAll(all, -lead)
		<-time.After(30 * time.Second)
		if err := c.Leader().Node.AdvanceLogTime(within(t, time.Minute)); err != nil {
			t.Fatal(err)
		}
		wantOffset(t, c, lead, false)
	})
}

// Clocks that jump ahead expire nothing until the leader is told to advance. The advance survives that leader.
func TestAdvanceLogTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		all, change := clocks()
		c := clustertest.New(t, 4, 3, change)
		defer c.Close()
		l := c.Leader()
		propose(t, l.Node, leaseFor("hour", time.Hour))
		propose(t, l.Node, leaseFor("day", 24*time.Hour))
		jumpAll(all, 3*time.Hour)
		<-time.After(15 * time.Second)
		if err := c.Follower().Node.AdvanceLogTime(within(t, time.Minute)); !errors.Is(err, cluster.ErrNotLeader) {
			t.Errorf("a follower: got %v, want ErrNotLeader", err)
		}
		wantOffset(t, c, -3*time.Hour, false)
		if !l.Ledger.HasLease("hour") {
			t.Error("a lease has expired before the advance")
		}
		if err := l.Node.AdvanceLogTime(within(t, time.Minute)); err != nil {
			t.Fatal(err)
		}
		c.Kill(l)
		next := c.Leader(l)
		c.Start(l)
		<-time.After(15 * time.Second)
		wantOffset(t, c, 0, false)
		if hour, day := next.Ledger.HasLease("hour"), next.Ledger.HasLease("day"); hour || !day {
			t.Errorf("the lease of an hour exists: %v, that of a day: %v", hour, day)
		}
	})
}

// Wall time follows the majority of clocks within seconds, also on the node whose own clock differs.
func TestWallTimeIsTheMedian(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		all, change := clocks()
		c := clustertest.New(t, 5, 3, change)
		defer c.Close()
		propose(t, c.Leader().Node, put("k", "v"))
		for _, step := range []struct {
			node       string
			jump, want time.Duration
		}{{"n0", month, 0}, {"n1", month, month}, {"n0", -month, 0}, {"n2", -month, 0}} {
			all[step.node].jump(step.jump)
			<-time.After(12 * time.Second)
			for _, r := range c.Replicas {
				if got := time.Until(r.Node.WallTime()); (got - step.want).Abs() > time.Second {
					t.Errorf("after %s has jumped by %v, %s is %v ahead, want %v", step.node, step.jump, r.ID, got, step.want)
				}
			}
		}
	})
}

// Every node sees one wrong clock as skew, although it does not move the median. An isolated node has no quorum to compare with.
func TestClockSkew(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		all, change := clocks()
		c := clustertest.New(t, 5, 3, change)
		defer c.Close()
		propose(t, c.Leader().Node, put("k", "v"))
		for _, step := range []struct{ jump, want time.Duration }{{month, month}, {-2 * month, month}, {month, 0}} {
			all["n0"].jump(step.jump)
			<-time.After(12 * time.Second)
			for _, r := range c.Replicas {
				if got, quorum := r.Node.ClockSkew(); !quorum || (got-step.want).Abs() > time.Second {
					t.Errorf("after a jump by %v, %s has the skew %v, quorum %v; want %v", step.jump, r.ID, got, quorum, step.want)
				}
			}
		}
		f := c.Follower()
		c.Network.Isolate(f.ID)
		<-time.After(time.Minute)
		if _, quorum := f.Node.ClockSkew(); quorum {
			t.Error("an isolated node has a quorum of clocks")
		}
	})
}

// A probe writes nothing, and distinguishes a node that gets no entries from one that has no leader.
func TestProbe(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, 6, 3, nil)
		defer c.Close()
		l, f := c.Leader(), c.Follower()
		propose(t, l.Node, put("k", "v"))
		<-time.After(15 * time.Second)
		before := l.Node.Status().Last
		for _, r := range c.Replicas {
			if err := r.Node.Probe(within(t, time.Second)); err != nil {
				t.Errorf("%s: %v", r.ID, err)
			}
		}
		if after := l.Node.Status().Last; after != before {
			t.Errorf("the log has grown from %d to %d", before, after)
		}
		c.Network.SetDrop(func(_, to string, message any) bool {
			m, ok := message.(*raft.AppendEntriesRequest)
			return ok && to == f.ID && len(m.Entries) > 0
		})
		propose(t, l.Node, put("k", "w"))
		if err := f.Node.Probe(within(t, time.Second)); err == nil || errors.Is(err, cluster.ErrNoLeader) {
			t.Errorf("a follower that gets no entries: %v", err)
		}
		c.Network.Isolate(l.ID)
		if err := l.Node.Probe(within(t, time.Second)); !errors.Is(err, cluster.ErrNoLeader) {
			t.Errorf("an isolated leader: got %v, want ErrNoLeader", err)
		}
	})
}
