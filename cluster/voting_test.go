package cluster_test

import (
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/conclave-secrets/conclave/cluster"
	"github.com/conclave-secrets/conclave/cluster/clustertest"
	"github.com/conclave-secrets/conclave/fsm"
)

func succeeds(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func followersOf(c *clustertest.Cluster, leader *clustertest.Replica) []*clustertest.Replica {
	return slices.DeleteFunc(slices.Clone(c.Replicas), func(r *clustertest.Replica) bool { return r == leader })
}

// dropEntries drops the messages with entries for some nodes, which still get heartbeats.
func dropEntries(c *clustertest.Cluster, to ...string) {
	c.Network.SetDrop(func(_, receiver string, message any) bool {
		req, ok := message.(*raft.AppendEntriesRequest)
		return ok && len(req.Entries) > 0 && slices.Contains(to, receiver)
	})
}

// A voter misses a replacement, and returns when only the new member is left.
func TestL22OutdatedVoterElectsANewMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, 1, 3, nil)
		defer c.Close()
		leader := c.Leader()
		succeeds(t, writeKey(leader, "early"))
		<-time.After(time.Second)
		absent, replaced := followersOf(c, leader)[0], followersOf(c, leader)[1]
		c.Kill(absent)
		newcomer := c.Add("new", nil)
		c.Start(newcomer)
		succeeds(t, leader.Node.AddNonvoter(timeout(time.Minute), cluster.Peer{ID: "new", Address: "new"}))
		joined := leader.Node.Stats().Applied
		<-time.After(20 * time.Second)
		succeeds(t, leader.Node.Remove(timeout(time.Minute), replaced.ID))
		c.Kill(replaced)
		c.Kill(leader)

		c.Start(absent)
		if !absent.Node.Admits("new", joined) {
			t.Error("a later member is rejected")
		}
		succeeds(t, writeKey(absent, "late"))
		if absent.Node.Admits(replaced.ID, 1) {
			t.Error("the replaced node is admitted")
		}
	})
}

func TestL22RemovedCandidateStartsNoTerm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, 1, 3, nil)
		defer c.Close()
		leader, removed := c.Leader(), c.Follower()
		<-time.After(time.Second)
		c.Network.Isolate(removed.ID)
		succeeds(t, leader.Node.Remove(timeout(time.Minute), removed.ID))
		term := leader.Node.Stats().Term
		vote := &raft.RequestVoteRequest{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(removed.ID), Addr: []byte(removed.ID),
			Term: term + 1, LastLogTerm: term, LastLogIndex: removed.Node.Stats().Last, LeadershipTransfer: true}
		succeeds(t, c.Network.Transport("other").RequestVote("", raft.ServerAddress(leader.ID), vote, &raft.RequestVoteResponse{}))
		if s := leader.Node.Stats(); s.Term != term {
			t.Errorf("the leader of term %d is deposed: %+v", term, s)
		}
	})
}

// The leader of four voters dies when only the demoted one could have received its demotion.
func TestL23UncommittedDemotionBlocksNoElection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, 1, 4, nil)
		defer c.Close()
		leader := c.Leader()
		<-time.After(time.Second)
		others := followersOf(c, leader)
		dropEntries(c, others[1].ID, others[2].ID)
		if err := leader.Node.Demote(timeout(time.Second), others[0].ID); !errors.Is(err, fsm.ErrUnknown) {
			t.Fatalf("the demotion: %v", err)
		}
		c.Kill(leader)
		dropEntries(c)
		succeeds(t, writeKey(others[1], "k"))
	})
}

func TestL24NonVoterStartsNoElection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSitePair(t, 1, 1, nil)
		defer s.Close()
		if err := cluster.Campaign(s.dr[0].Node); err == nil {
			t.Errorf("a standby accepts TimeoutNow: %+v", s.dr[0].Node.Stats())
		}
	})
}

func TestRecoveringNodeGetsNoVote(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, 1, 3, nil)
		defer c.Close()
		leader, emptied := c.Leader(), c.Follower()
		c.Kill(emptied)
		loseDisk(emptied)
		emptied.Config.Member = true
		dropEntries(c, emptied.ID)
		c.Start(emptied)
		<-time.After(30 * time.Second)
		if err := leader.Node.Promote(timeout(time.Minute), emptied.ID); !errors.Is(err, cluster.ErrUnsafe) {
			t.Errorf("promoting a node without entries: %v", err)
		}
	})
}

func TestL21SenderOfASnapshotIsNotForgotten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, 1, 3, nil)
		defer c.Close()
		leader := c.Leader().Node
		term := leader.Stats().Term
		cluster.MissLeaderDuringSnapshot(c.Follower().Node)
		<-time.After(time.Second)
		if s := leader.Stats(); s.Term != term {
			t.Errorf("term %d has ended: %+v", term, s)
		}
	})
}
