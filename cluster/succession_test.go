package cluster_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/conclave-secrets/conclave/cluster"
	"github.com/conclave-secrets/conclave/cluster/clustertest"
)

// A leader that only a minority of voters reports as gone stays: a host that rejects some connections is no reason for an
// election.
func TestMinorityDeposesNobody(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, 31, 5, nil)
		defer c.Close()
		l := c.Leader()
		propose(t, l.Node, put("k", "1"))
		term := l.Node.Stats().Term
		mistaken := 0
		for _, r := range c.Replicas {
			if r != l && mistaken < 2 {
				cluster.SeeDeparted(r.Node, cluster.Peer{ID: l.ID, Address: l.ID})
				mistaken++
			}
		}
		<-time.After(5 * time.Second)
		if now := c.Leader(); now != l || l.Node.Stats().Term != term {
			t.Errorf("%s leads in term %d, %s led in term %d", now.ID, now.Node.Stats().Term, l.ID, term)
		}
		propose(t, l.Node, put("k", "2"))
	})
}

// Voters that lose and regain their leader at different times are not a quorum.
func TestVotersThatBlinkedApartDeposeNobody(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, 38, 3, nil)
		defer c.Close()
		l := c.Leader()
		propose(t, l.Node, put("k", "1"))
		term := l.Node.Stats().Term
		for _, r := range c.Replicas {
			if r != l {
				cluster.SeeDeparted(r.Node, cluster.Peer{ID: l.ID, Address: l.ID})
				<-time.After(time.Second)
			}
		}
		if now := c.Leader(); now != l || l.Node.Stats().Term != term {
			t.Errorf("%s leads in term %d, %s led in term %d", now.ID, now.Node.Stats().Term, l.ID, term)
		}
	})
}

// A mistaken quorum deposes a live leader. That is an ordinary election: one leader follows, and nothing is lost.
func TestMistakenQuorumLosesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, 32, 5, nil)
		defer c.Close()
		l := c.Leader()
		propose(t, l.Node, put("k", "1"))
		for _, r := range c.Replicas {
			if r != l {
				cluster.SeeDeparted(r.Node, cluster.Peer{ID: l.ID, Address: l.ID})
			}
		}
		next := c.Leader(l)
		propose(t, l.Node, put("k", "2"))
		if _, err := l.Node.ReadIndex(timeout(5 * time.Second)); err != nil {
			t.Error(err)
		}
		for _, r := range []*clustertest.Replica{l, next} {
			if got, _ := r.Ledger.Get("k"); r == l && string(got.Value) != "2" {
				t.Errorf("%s holds %q", r.ID, got.Value)
			}
		}
	})
}

// A lost leader that wins the next term is not deposed by a voter that was waiting for its turn.
func TestReelectedLeaderStays(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, 39, 3, nil)
		defer c.Close()
		awaitLeader(t, c, "n0")
		l := c.Replicas[0]
		term := l.Node.Stats().Term
		c.Network.CutOneWay("n2", "n1") // n1 has the first turn, but sees no quorum of reports
		for _, r := range c.Replicas[1:] {
			cluster.SeeDeparted(r.Node, cluster.Peer{ID: l.ID, Address: l.ID})
		}
		<-time.After(10 * time.Millisecond)
		if err := cluster.Campaign(l.Node); err != nil {
			t.Fatal(err)
		}
		<-time.After(time.Second)
		if now := c.Leader(); now != l || l.Node.Stats().Term != term+1 {
			t.Errorf("%s leads in term %d, want %s in term %d", now.ID, now.Node.Stats().Term, l.ID, term+1)
		}
	})
}

// A sole voter leads as soon as it starts, without waiting for the election timeout.
func TestSoleVoterLeadsAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, 40, 1, nil)
		defer c.Close()
		for range 2 {
			began := time.Now()
			l := c.Leader()
			if took := time.Since(began); took > 100*time.Millisecond {
				t.Errorf("it leads after %v", took)
			}
			c.Kill(l)
			c.Start(l)
		}
	})
}

// Sealed voters let an unsealed one succeed the leader.
func TestUnsealedVoterSucceeds(t *testing.T) {
	for _, open := range []string{"n1", "n2", "n3", "n4"} {
		synctest.Test(t, func(t *testing.T) {
			c := clustertest.New(t, 33, 5, func(cfg *cluster.Config) {
				id := cfg.ID
				cfg.Unsealed = func() bool { return id == open || id == "n0" }
			})
			defer c.Close()
			awaitLeader(t, c, "n0")
			c.Network.Kill("n0")
			began := time.Now()
			if l, took := c.Leader(c.Replicas[0]), time.Since(began); l.ID != open || took > 100*time.Millisecond {
				t.Errorf("%s leads after %v; want %s, and at once", l.ID, took, open)
			}
		})
	}
}

// awaitLeader transfers leadership to id.
func awaitLeader(t *testing.T, c *clustertest.Cluster, id string) {
	t.Helper()
	for range 10 {
		l := c.Leader()
		if l.ID == id {
			propose(t, l.Node, put("k", "1"))
			<-time.After(time.Second)
			return
		}
		if err := l.Node.TransferLeadership(timeout(5*time.Second), id); err != nil {
			t.Log(fmt.Errorf("handing over: %w", err)) // it is tried again
		}
		<-time.After(time.Second)
	}
	t.Fatalf("%s does not come to lead", id)
}

// A snapshot that is requested during a leadership transfer is taken afterwards.
func TestSnapshotWaitsForAHandover(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, 34, 3, nil)
		defer c.Close()
		l, f := c.Leader(), c.Follower()
		propose(t, l.Node, put("k", "1"))
		<-time.After(time.Second)
		c.Network.SetDrop(func(_, _ string, message any) bool {
			_, ok := message.(*raft.TimeoutNowRequest)
			return ok
		})
		handed := make(chan error, 1)
		go func() { handed <- l.Node.TransferLeadership(timeout(5*time.Second), f.ID) }()
		<-time.After(50 * time.Millisecond)
		began := time.Now()
		if err := l.Node.Snapshot(timeout(5 * time.Second)); err != nil {
			t.Error(err)
		}
		if time.Since(began) == 0 {
			t.Error("nothing was under way: the test shows nothing")
		}
		if err := <-handed; err == nil {
			t.Error("handed over without TimeoutNow")
		}
	})
}

// Voters notice the exit of the leader's process even if they are idle.
func TestIdleVotersSeeTheEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, 35, 3, func(cfg *cluster.Config) { cfg.HashInterval = -1 })
		defer c.Close()
		l := c.Leader()
		propose(t, l.Node, put("k", "1"))
		<-time.After(time.Second)
		c.Network.Kill(l.ID)
		began := time.Now()
		c.Leader(l)
		if time.Since(began) > 100*time.Millisecond {
			t.Errorf("the next one leads after %v", time.Since(began))
		}
	})
}

// When the best voter is not elected, the next one does not wait for its timer.
func TestNextBestStands(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, 36, 3, nil)
		defer c.Close()
		awaitLeader(t, c, "n0")
		c.Network.SetDelay(func(rng *rand.Rand, from, to string, reply bool) time.Duration {
			if reply && from == "n2" && to == "n1" {
				return time.Minute // including its vote
			}
			return time.Millisecond
		})
		c.Network.Kill("n0")
		began := time.Now()
		if l, took := c.Leader(c.Replicas[0]), time.Since(began); l.ID != "n2" || took > 200*time.Millisecond {
			t.Errorf("%s leads after %v", l.ID, took)
		}
	})
}

// A voter whose log is behind does not campaign, however long the others' election takes.
func TestWhoCannotWinDoesNotStand(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, 37, 3, nil)
		defer c.Close()
		awaitLeader(t, c, "n0")
		c.Network.SetDrop(func(from, to string, message any) bool {
			entries, ok := message.(*raft.AppendEntriesRequest)
			return ok && from == "n0" && to == "n1" && len(entries.Entries) > 0
		})
		propose(t, c.Leader().Node, put("k", "1"))
		busy := time.Now().Add(250 * time.Millisecond)
		c.Network.SetDelay(func(_ *rand.Rand, from, to string, reply bool) time.Duration {
			if reply && from == "n1" && to == "n2" {
				return max(time.Millisecond, time.Until(busy))
			}
			return time.Millisecond
		})
		c.Network.Kill("n0")
		began := time.Now()
		if l, took := c.Leader(c.Replicas[0]), time.Since(began); l.ID != "n2" || took > 300*time.Millisecond {
			t.Errorf("%s leads after %v", l.ID, took)
		}
	})
}

// Two voters campaign at once, and the winner fails before the loser's election has timed out. The loser must forget that
// leader, or it rejects the only voter that can still be elected.
func TestL21CandidateForgetsALostLeader(t *testing.T) {
	for _, failure := range []string{"killed", "isolated"} {
		t.Run(failure, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := clustertest.New(t, 39, 3, nil)
				defer c.Close()
				first := c.Leader()
				propose(t, first.Node, put("k", "1"))
				<-time.After(time.Second)
				others := slices.DeleteFunc(slices.Clone(c.Replicas), func(r *clustertest.Replica) bool { return r == first })
				winner, loser := others[0], others[1]
				c.Network.Cut(first.ID, loser.ID)
				c.Network.SetDrop(func(from, _ string, message any) bool {
					_, vote := message.(*raft.RequestVoteRequest)
					return vote && from == loser.ID
				})
				if err := cluster.Campaign(loser.Node); err != nil {
					t.Fatal(err)
				}
				<-time.After(20 * time.Millisecond)
				if err := cluster.Campaign(winner.Node); err != nil {
					t.Fatal(err)
				}
				<-time.After(100 * time.Millisecond)
				if s := loser.Node.Stats(); s.State != raft.Candidate.String() || s.Leader.ID != winner.ID {
					t.Fatalf("the loser is not a candidate that knows the winner: %+v", s)
				}

				c.Network.Cut(winner.ID, loser.ID)
				propose(t, winner.Node, put("k", "2"))
				c.Network.Restore(first.ID, loser.ID)
				if failure == "killed" {
					c.Kill(winner)
				} else {
					c.Network.Isolate(winner.ID)
				}
				<-time.After(5 * time.Second)
				if !first.Node.IsLeader() {
					t.Fatalf("two of three voters elect no leader: %+v and %+v", first.Node.Stats(), loser.Node.Stats())
				}
				propose(t, loser.Node, put("k", "3"))
			})
		})
	}
}
