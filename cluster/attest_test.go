package cluster_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/conclave-secrets/conclave/cluster"
	"github.com/conclave-secrets/conclave/cluster/clustertest"
)

// With three voters, two are enough for a read. An unresponsive third delays at most the leader's first reads.
func TestReadsAskNoMoreThanAQuorum(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, 6, 3, nil)
		defer c.Close()
		l, reader := c.Leader(), c.Follower()
		propose(t, l.Node, put("k", "1"))
		<-time.After(time.Second)
		asked := map[string]int{} // guarded by the network's lock
		c.Network.SetDrop(func(from, to string, message any) bool {
			if message == nil {
				asked[from+" "+to]++
			}
			return false
		})
		for range 10 {
			for _, r := range []*clustertest.Replica{reader, l} {
				if _, err := r.Node.ReadIndex(timeout(time.Second)); err != nil {
					t.Fatal(err)
				}
			}
		}
		c.Network.SetDrop(nil)
		byLeader := 0
		for _, other := range c.Replicas {
			byLeader += asked[l.ID+" "+other.ID]
		}
		if asked[reader.ID+" "+l.ID] < 10 || byLeader > 12 { // state hashes are compared periodically
			t.Errorf("for ten reads on each of two nodes, these questions were asked: %v", asked)
		}

		// Either voter may be down, including the one that is asked first.
		for _, dead := range c.Replicas {
			if dead == l {
				continue
			}
			c.Network.Isolate(dead.ID)
			slow := 0
			for range 10 {
				began := time.Now()
				if _, err := l.Node.ReadIndex(timeout(time.Second)); err != nil {
					t.Fatal(err)
				}
				if time.Since(began) > 4*time.Millisecond {
					slow++
				}
			}
			if slow > 2 { // until the other one has confirmed; a heartbeat may have confirmed the first read
				t.Errorf("with %s away, %d of ten reads waited for it", dead.ID, slow)
			}
			c.Network.Heal()
		}
	})
}

// With five voters, a follower and the leader are not a quorum. While both are partitioned, the other three elect a leader, which
// writes. The old leader has not noticed yet, and a read on its side must not miss that write.
func TestOneFollowerIsNoQuorumOfFive(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, 3, 5, nil)
		defer c.Close()
		old, reader := c.Leader(), c.Follower()
		propose(t, old.Node, put("k", "old"))
		<-time.After(time.Second)
		if _, err := reader.Node.ReadIndex(timeout(time.Second)); err != nil {
			t.Fatalf("while all are there: %v", err)
		}
		var next *clustertest.Replica
		for _, r := range c.Replicas {
			if r != old && r != reader {
				c.Network.Cut(r.ID, old.ID)
				c.Network.Cut(r.ID, reader.ID)
				next = r
			}
		}
		if err := cluster.Stand(next.Node); err != nil {
			t.Fatal(err)
		}
		wrote := propose(t, c.Leader(old).Node, put("k", "new"))
		if !old.Node.IsLeader() {
			t.Fatal("the old leader knows already that it is none, so nothing is tried")
		}
		if index, err := reader.Node.ReadIndex(timeout(100 * time.Millisecond)); err == nil {
			t.Errorf("a read is answered at index %d, and %d was acknowledged before", index, wrote.Index)
		}
		c.Network.Heal()
		if index, err := reader.Node.ReadIndex(timeout(10 * time.Second)); err != nil || index < wrote.Index {
			t.Errorf("with all of them again: index %d, want %d at least: %v", index, wrote.Index, err)
		}
	})
}

// A leader confirms a follower's read immediately if the two are a quorum, and neither may have voted in a later term. Otherwise
// it asks the others.
func TestWhoseWordIsEnough(t *testing.T) {
	for _, voters := range []int{3, 5} {
		synctest.Test(t, func(t *testing.T) {
			c := clustertest.New(t, 9, voters, func(cfg *cluster.Config) { cfg.NoPromotion = true })
			defer c.Close()
			l, follower := c.Leader(), c.Follower()
			if err := l.Node.AddNonvoter(timeout(time.Second), cluster.Peer{ID: "ghost", Address: "ghost"}); err != nil {
				t.Fatal(err)
			}
			term := cluster.Term(l.Node)
			asks := func(what, from string, newest uint64, want bool) {
				t.Helper()
				index, ok := cluster.VouchedBy(l.Node, from, newest)
				if want = want && voters == 3; ok != want {
					t.Errorf("of %d voters, %s: its word is enough: %v, want %v", voters, what, ok, want)
				}
				if applied, _ := l.Ledger.Applied(); ok && index < applied {
					t.Errorf("%s: the reader is sent to %d, and %d is applied", what, index, applied)
				}
			}
			propose(t, l.Node, put("k", "1"))
			asks("a follower", follower.ID, term, true)
			asks("one that has heard of no election yet", follower.ID, term-1, true)
			asks("one that has lost its data", follower.ID, 0, false)
			asks("one that may have voted for a later leader", follower.ID, term+1, false)
			asks("a member without a vote", "ghost", term, false)
			asks("the leader itself", l.ID, term, false)
			asks("somebody unknown", "nobody", term, false)
			<-time.After(2 * time.Second)
			asks("a follower, while log time stands still", follower.ID, term, false)
			propose(t, l.Node, put("k", "2"))
			asks("a follower, after a write", follower.ID, term, true)
			cluster.Promise(l.Node, term+1)
			asks("a follower, and the leader may have voted for another", follower.ID, term, false)
		})
	}
}

// A leader that has fenced its term confirms no reads in it, however many voters agree.
func TestFencedLeadersVouchForNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, 9, 3, nil)
		defer c.Close()
		l, follower := c.Leader(), c.Follower()
		propose(t, l.Node, put("k", "1"))
		term := cluster.Term(l.Node)
		cluster.Fence(l.Node)
		if _, ok := cluster.VouchedBy(l.Node, follower.ID, term); ok {
			t.Error("it answers a reader")
		}
	})
}

// A read is started early only on a leader that hears from a quorum, and confirmed only if that quorum still responds.
func TestStartedReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, 6, 3, nil)
		defer c.Close()
		l := c.Leader()
		propose(t, l.Node, put("k", "1"))
		if index, confirmed := l.Node.StartRead(); confirmed == nil || index < l.Node.Stats().Applied || !confirmed(timeout(time.Second)) {
			t.Errorf("the leader's read at %d was not started or not confirmed", index)
		}
		if _, confirmed := c.Follower().Node.StartRead(); confirmed != nil {
			t.Error("a follower started a read")
		}
		c.Network.Isolate(l.ID)
		_, confirmed := l.Node.StartRead()
		if confirmed == nil {
			t.Fatal("the leader cannot know yet that it is isolated")
		}
		<-time.After(250 * time.Millisecond)
		if _, later := l.Node.StartRead(); later != nil {
			t.Error("a read was started after half an election timeout of silence")
		}
		if confirmed(timeout(time.Minute)) {
			t.Error("an isolated leader confirmed a read")
		}
	})
}
