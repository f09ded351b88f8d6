package cluster_test

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conclave-secrets/conclave/cluster"
	"github.com/conclave-secrets/conclave/cluster/clustertest"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/compat/levels"
)

// An admitting cluster rejects removed nodes, as the real transport does.
type admitting struct {
	*clustertest.Cluster
	network atomic.Pointer[clustertest.Network]
	nodes   sync.Map // id to *cluster.Node
	joined  sync.Map // id to the index in its certificate
}

func newAdmitting(t *testing.T, level uint64, voters int, change func(*cluster.Config)) *admitting {
	c := &admitting{}
	c.Cluster = clustertest.New(t, 1, voters, func(cfg *cluster.Config) {
		cfg.FeatureLevel, cfg.PromoteStable = level, time.Second
		cfg.Machine.(*clustertest.Ledger).FoundAt(level)
		cfg.JoinIndex = c.joinIndex
		cfg.Removed = func() {
			if network := c.network.Load(); network != nil {
				network.CloseRemoved(cfg.ID)
			}
		}
		if change != nil {
			change(cfg)
		}
	})
	c.network.Store(c.Network)
	for _, r := range c.Replicas {
		c.nodes.Store(r.ID, r.Node)
	}
	c.Network.SetAdmission(c.admits)
	succeeds(t, writeKey(c.Leader(), "first"))
	<-time.After(time.Second)
	return c
}

// atEachLevel runs test with the list of removed nodes, and as during an upgrade from the last release without it.
func atEachLevel(t *testing.T, test func(t *testing.T, level uint64)) {
	for _, level := range []uint64{levels.Roster - 1, fsm.FeatureLevel} {
		t.Run(fmt.Sprint("level ", level), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { test(t, level) })
		})
	}
}

func (c *admitting) admits(at, peer string) bool {
	node, started := c.nodes.Load(at)
	return !started || node.(*cluster.Node).Admits(peer, c.joinIndex(peer))
}

func (c *admitting) joinIndex(id string) uint64 {
	stored, _ := c.joined.Load(id)
	joined, _ := stored.(uint64)
	return joined
}

func (c *admitting) start(r *clustertest.Replica) {
	c.nodes.Delete(r.ID)
	c.Start(r)
	c.nodes.Store(r.ID, r.Node)
}

func (c *admitting) restart(r *clustertest.Replica) {
	c.Kill(r)
	c.start(r)
}

// join adds a node, and waits until it may have become a voter.
func (c *admitting) join(id string) *clustertest.Replica {
	c.T.Helper()
	leader := c.Leader().Node
	if err := leader.Change(timeout(time.Minute), cluster.Change{Kind: cluster.ChangeAdd, ID: id, Address: id}); err != nil {
		c.T.Fatal(err)
	}
	c.joined.Store(id, leader.Stats().Applied)
	r := c.Add(id, nil)
	c.start(r)
	<-time.After(5 * time.Second)
	return r
}

func (c *admitting) change(kind cluster.ChangeKind, id string) {
	c.T.Helper()
	if err := c.Leader().Node.Change(timeout(time.Minute), cluster.Change{Kind: kind, ID: id}); err != nil {
		c.T.Fatal(err)
	}
	<-time.After(time.Second)
}

// Only the leader has the entry that removes a voter, and that voter wins the next election.
func TestAbandonedRemovalLocksNobodyOut(t *testing.T) {
	atEachLevel(t, func(t *testing.T, level uint64) {
		c := newAdmitting(t, level, 3, nil)
		defer c.Close()
		former := c.Leader()
		target, third := others(c.Cluster, former)[0], others(c.Cluster, former)[1]
		dropEntries(c.Cluster, target.ID, third.ID)
		if err := former.Node.Remove(timeout(time.Second), target.ID); !errors.Is(err, fsm.ErrUnknown) || has(former, target.ID) {
			t.Fatalf("the removal is not pending: %v", err)
		}
		c.Kill(former)
		c.Network.SetDrop(nil)
		c.change(cluster.ChangeLeader, target.ID)
		c.start(former)
		c.Kill(third)
		succeeds(t, writeKey(former, "later"))
	})
}

// A new node replays memberships that lack its leader, whose certificate is from a release without join indexes.
func TestNewNodeFollowsALeaderWithoutAJoinIndex(t *testing.T) {
	atEachLevel(t, func(t *testing.T, level uint64) {
		c := newAdmitting(t, level, 3, nil)
		defer c.Close()
		for range 1100 { // more than one message holds
			succeeds(t, writeKey(c.Leader(), "old"))
		}
		leader := c.join("leader")
		c.joined.Delete(leader.ID)
		c.change(cluster.ChangeLeader, leader.ID)
		succeeds(t, writeKey(c.join("new"), "new"))
	})
}

// Each node rejects a removed one, also after a restart without a leader, and after a snapshot that covers its join and its removal.
func TestRemovedNodeStaysOut(t *testing.T) {
	atEachLevel(t, func(t *testing.T, level uint64) {
		var closed atomic.Bool
		var c *admitting
		c = newAdmitting(t, level, 3, func(cfg *cluster.Config) {
			cfg.SnapshotThreshold, cfg.SnapshotRetain = 8, 1
			if cfg.ID == "n2" {
				cfg.Removed = func() { closed.Store(!c.admits("n2", "passing")) }
			}
		})
		defer c.Close()
		c.change(cluster.ChangeLeader, "n0")
		absent := c.Replicas[2]
		c.Network.Isolate(absent.ID)
		passing := c.join("passing")
		if !c.admits(absent.ID, passing.ID) {
			t.Error("a later member is rejected")
		}
		c.change(cluster.ChangeRemove, passing.ID)
		for range 40 {
			succeeds(t, writeKey(c.Leader(), "more"))
		}
		succeeds(t, c.Leader().Node.Snapshot(timeout(time.Minute)))
		c.Network.Heal()
		<-time.After(15 * time.Second)
		if absent.Ledger.Restores() == 0 || !closed.Load() {
			t.Errorf("after %d snapshots, the connections of the removed node are closed: %v", absent.Ledger.Restores(), closed.Load())
		}
		for _, r := range c.Replicas[:3] {
			c.Network.Isolate(r.ID)
			c.restart(r)
			if c.admits(r.ID, passing.ID) || c.admits(r.ID, "without a join index") {
				t.Errorf("%s admits a node that is no member", r.ID)
			}
		}
	})
}

// Without a snapshot, Raft tells a restarted node of committed memberships only when there is a leader.
func TestRestartedNodeRejectsUnlistedNodesAtOnce(t *testing.T) {
	atEachLevel(t, func(t *testing.T, level uint64) {
		c := newAdmitting(t, level, 3, nil)
		defer c.Close()
		r := c.Follower()
		c.Network.Isolate(r.ID)
		c.restart(r)
		if c.admits(r.ID, "removed under an earlier release") {
			t.Error("it is admitted")
		}
	})
}

func TestNodeRemembersItsRemoval(t *testing.T) {
	atEachLevel(t, func(t *testing.T, level uint64) {
		c := newAdmitting(t, level, 3, nil)
		defer c.Close()
		r := c.Follower()
		c.change(cluster.ChangeRemove, r.ID)
		<-time.After(time.Minute)
		if !r.Node.Dismissed() {
			t.Fatal("the node has not learned of its removal")
		}
		c.Network.Isolate(r.ID)
		c.restart(r)
		if err := r.Node.Halted(); !errors.Is(err, cluster.ErrRemoved) || !r.Node.Dismissed() {
			t.Errorf("after a restart, it halts for %v", err)
		}
	})
}

// A node was down when it was removed, and only one of its voters is left.
func TestOneVoterConfirmsARemoval(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newAdmitting(t, fsm.FeatureLevel, 3, nil)
		defer c.Close()
		followers := others(c.Cluster, c.Leader())
		c.Kill(followers[0])
		c.change(cluster.ChangeRemove, followers[0].ID)
		c.change(cluster.ChangeRemove, followers[1].ID)
		c.Kill(followers[1])
		c.start(followers[0])
		<-time.After(time.Minute)
		if !followers[0].Node.Dismissed() {
			t.Error("it has not learned of its removal")
		}
	})
}

func TestRemovedIDCannotJoinAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newAdmitting(t, fsm.FeatureLevel, 3, nil)
		defer c.Close()
		r := c.Follower()
		c.change(cluster.ChangeRemove, r.ID)
		if err := c.Leader().Node.AddNonvoter(timeout(time.Second), cluster.Peer{ID: r.ID, Address: r.ID}); err == nil {
			t.Error("a node was added that every member rejects")
		}
	})
}

// A new read replica may first ask a voter that does not know it yet, and must not take itself for removed.
func TestLaggingVoterAdmitsANewReader(t *testing.T) {
	atEachLevel(t, func(t *testing.T, level uint64) {
		c := newAdmitting(t, level, 3, nil)
		defer c.Close()
		lagging := c.Follower()
		dropEntries(c.Cluster, lagging.ID)
		if reader := c.join(cluster.ReaderPrefix + "1"); has(lagging, reader.ID) || !c.admits(lagging.ID, reader.ID) {
			t.Error("the voter does not lag, or rejects the read replica")
		}
	})
}

func TestReadersAreNotListed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newAdmitting(t, fsm.FeatureLevel, 3, nil)
		defer c.Close()
		reader := c.join(cluster.ReaderPrefix + "1")
		c.change(cluster.ChangeRemove, reader.ID)
		leader := c.Leader()
		if list := leader.Ledger.Roster(); len(list.Removed) > 0 || len(list.Members) != 3 || c.admits(leader.ID, reader.ID) {
			t.Errorf("the roster is %+v, and the read replica is admitted: %v", list, c.admits(leader.ID, reader.ID))
		}
	})
}

// A recovery drops the members that the survivor knows, and one that joined after its log ends.
func TestRecoveryKeepsTheLostNodesOut(t *testing.T) {
	atEachLevel(t, func(t *testing.T, level uint64) {
		c := newAdmitting(t, level, 3, nil)
		defer c.Close()
		survivor := c.Follower()
		c.Kill(survivor)
		for range 10 {
			succeeds(t, writeKey(c.Leader(), "lost"))
		}
		unknown := c.join("unknown")
		lost := others(c.Cluster, survivor)
		for _, r := range lost {
			c.Kill(r)
		}
		self := cluster.Peer{ID: survivor.ID, Address: survivor.ID}
		succeeds(t, cluster.GoOnAlone(survivor.Ledger, survivor.Log, survivor.Log, snapshotStoreOf(c.Cluster, survivor), self))
		c.start(survivor)
		newcomer := c.join("new")
		succeeds(t, writeKey(newcomer, "after"))
		for _, r := range lost {
			if c.admits(survivor.ID, r.ID) || c.admits(newcomer.ID, r.ID) {
				t.Errorf("%s is admitted", r.ID)
			}
		}
		c.start(unknown)
		<-time.After(time.Minute)
		if !unknown.Node.Dismissed() {
			t.Error("the node that the survivor did not know has not learned of its removal")
		}
	})
}
