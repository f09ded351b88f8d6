package cluster_test

import (
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conclave-secrets/conclave/cluster"
	"github.com/conclave-secrets/conclave/cluster/clustertest"
)

// deadAfter is the threshold in these tests, and interval is how often the leader checks; a removal comes within a few intervals.
const (
	deadAfter = time.Minute
	interval  = time.Second
)

func burying(cfg *cluster.Config) { cfg.DeadAfter = deadAfter }

// has reports whether r considers id a member.
func has(r *clustertest.Replica, id string) bool {
	return slices.ContainsFunc(r.Node.Members(), func(m cluster.Member) bool { return m.ID == id })
}

// others returns the replicas except those in not.
func others(c *clustertest.Cluster, not ...*clustertest.Replica) []*clustertest.Replica {
	return slices.DeleteFunc(slices.Clone(c.Replicas), func(r *clustertest.Replica) bool { return slices.Contains(not, r) })
}

// A dead voter and a dead non-voter are removed after the threshold and not before. By default no member is removed.
func TestDeadMembersAreRemoved(t *testing.T) {
	for _, on := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			var told sync.Map // the nodes that heard of a removal
			c := clustertest.New(t, 31, 5, func(cfg *cluster.Config) {
				cfg.NoPromotion = true
				id := cfg.ID
				cfg.Removed = func() { told.Store(id, true) }
				if on {
					burying(cfg)
				}
			})
			defer c.Close()
			l := c.Leader()
			propose(t, l.Node, put("k", "1"))
			if err := l.Node.AddNonvoter(timeout(time.Second), cluster.Peer{ID: "ghost", Address: "ghost"}); err != nil {
				t.Fatal(err)
			}
			<-time.After(10 * time.Second)
			victim := c.Follower()
			c.Kill(victim)
			<-time.After(deadAfter - 11*time.Second)
			if !has(l, "ghost") {
				t.Error("the non-voter was removed too early")
			}
			<-time.After(10 * time.Second)
			if has(l, "ghost") == on {
				t.Errorf("cleanup %v: the non-voter is a member: %v", on, has(l, "ghost"))
			}
			if !has(l, victim.ID) {
				t.Error("the voter was removed too early")
			}
			<-time.After(2*interval + time.Second)
			if has(l, victim.ID) == on {
				t.Errorf("cleanup %v: the voter is a member: %v", on, has(l, victim.ID))
			}
			for _, r := range others(c, victim) {
				if !has(l, r.ID) {
					t.Errorf("%s was removed, and it is alive", r.ID)
				}
				if _, heard := told.Load(r.ID); heard != on {
					t.Errorf("cleanup %v: %s heard of a removal: %v", on, r.ID, heard)
				}
			}
			propose(t, c.Leader().Node, put("k", "2"))
		})
	}
}

// The minimum number of voters is kept, however long one is dead; a dead non-voter is still removed.
func TestMinQuorumIsKept(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, 32, 3, burying)
		defer c.Close()
		l := c.Leader()
		victim := c.Follower()
		c.Kill(victim)
		if err := l.Node.AddNonvoter(timeout(time.Second), cluster.Peer{ID: "ghost", Address: "ghost"}); err != nil {
			t.Fatal(err)
		}
		<-time.After(5 * deadAfter)
		if !has(l, victim.ID) || has(l, "ghost") {
			t.Errorf("voter is a member: %v, non-voter: %v; want only the voter", has(l, victim.ID), has(l, "ghost"))
		}
	})
}

// Without a quorum no member is removed, although none can reach another; all are still members when they return.
func TestNobodyIsRemovedWithoutQuorum(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, 33, 5, func(cfg *cluster.Config) { cfg.DeadAfter, cfg.MinQuorum = deadAfter, 1 })
		defer c.Close()
		l := c.Leader()
		propose(t, l.Node, put("k", "1"))
		for _, r := range others(c, l)[:3] {
			c.Network.Isolate(r.ID)
		}
		<-time.After(3 * deadAfter)
		c.Network.Heal()
		l = c.Leader()
		propose(t, l.Node, put("k", "2"))
		<-time.After(5 * time.Second)
		if n := len(l.Node.Members()); n != 5 {
			t.Errorf("%d members, want 5", n)
		}
	})
}

// Two dead voters of five are removed one after the other. The remaining three are the minimum, so a third dead one stays.
func TestRemovalStopsAtTheMinimum(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, 34, 5, burying)
		defer c.Close()
		l := c.Leader()
		propose(t, l.Node, put("k", "1"))
		gone := others(c, l)[:3]
		for _, r := range gone[:2] {
			c.Kill(r)
		}
		<-time.After(deadAfter + 4*interval)
		if n := len(l.Node.Members()); n != 3 {
			t.Fatalf("%d members, want 3", n)
		}
		c.Kill(gone[2])
		<-time.After(2 * deadAfter)
		if !has(l, gone[2].ID) {
			t.Error("fewer than three voters were left")
		}
		propose(t, l.Node, put("k", "2"))
	})
}

// Each leader measures unreachability from the start of its own term, including the old leader after a restart.
func TestNewLeaderCountsAnew(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, 35, 5, burying)
		defer c.Close()
		old := c.Leader()
		propose(t, old.Node, put("k", "1"))
		victim := c.Follower()
		c.Kill(victim)
		<-time.After(deadAfter * 8 / 10)
		c.Kill(old)
		next := c.Leader(old)
		c.Start(old)
		propose(t, next.Node, put("k", "2"))
		<-time.After(deadAfter * 8 / 10)
		if !has(next, victim.ID) {
			t.Error("a new leader removed a member that was silent to it for less than the threshold")
		}
		if err := next.Node.TransferLeadership(timeout(5*time.Second), old.ID); err != nil {
			t.Fatal(err)
		}
		c.Leader(next)
		<-time.After(deadAfter * 8 / 10)
		if !old.Node.IsLeader() || !has(old, victim.ID) {
			t.Errorf("the old leader leads again: %v; the member is there: %v", old.Node.IsLeader(), has(old, victim.ID))
		}
		<-time.After(deadAfter*2/10 + 3*interval)
		if has(old, victim.ID) {
			t.Error("the dead member was never removed")
		}
	})
}

// A member that responds shortly before the threshold stays, and its timer restarts.
func TestReturnInTimeIsSpared(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, 36, 5, burying)
		defer c.Close()
		l := c.Leader()
		victim := c.Follower()
		for range 2 {
			c.Network.Isolate(victim.ID)
			// The leader waits two intervals for its last lost heartbeat, and checks at most one interval after the next.
			<-time.After(deadAfter - 4*interval)
			c.Network.Heal()
			<-time.After(3 * time.Second)
			if !has(c.Leader(), victim.ID) {
				t.Fatal("removed although it was back in time")
			}
		}
		<-time.After(2 * deadAfter)
		if n := len(l.Node.Members()); n != 5 {
			t.Errorf("%d members, want 5", n)
		}
	})
}

// A leader whose process was paused has missed its members' responses, and does not count that time against them.
func TestStoppedLeaderBlamesNobody(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		clock := &jumpingClock{start: time.Now()}
		c := clustertest.New(t, 37, 5, func(cfg *cluster.Config) { burying(cfg); cfg.Clock = clock })
		defer c.Close()
		l := c.Leader()
		victim := c.Follower()
		c.Network.Isolate(victim.ID)
		for range 10 {
			<-time.After(2 * interval)
			clock.sleep(24 * time.Hour)
		}
		<-time.After(interval)
		if !has(l, victim.ID) {
			t.Error("removed for a silence of 21 s, and days in which the leader did not run")
		}
	})
}
