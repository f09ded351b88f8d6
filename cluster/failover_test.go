package cluster_test

import (
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conclave-secrets/conclave/cluster"
	"github.com/conclave-secrets/conclave/cluster/clustertest"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/testkit/testenv"
	"github.com/conclave-secrets/conclave/storage/state"
	"github.com/conclave-secrets/conclave/storage/vfs"
)

// When the leader's host loses power, writers on other nodes stall for at most two thirds of a second at the 99th percentile.
// (Virtual time: this measures the protocol, not a machine.)
//
// The seeds do not fix the Raft library's random timeouts, and fewer than one failover in a thousand takes a second timeout. So the
// test has no short form: the 99th percentile of a small sample would be its worst case.
func TestLostLeaderCostsUnderTwoThirdsOfASecond(t *testing.T) {
	for _, voters := range []int{3, 5} {
		gapsAre(t, voters, 300, 667*time.Millisecond, (*clustertest.Network).Vanish)
	}
}

// When the leader's process is killed, they stall for a tenth of a second.
func TestKilledLeaderCostsUnderATenth(t *testing.T) {
	for _, voters := range []int{3, 5} {
		gapsAre(t, voters, testenv.Rounds(t, uint64(150)), 100*time.Millisecond, (*clustertest.Network).Kill)
	}
}

func gapsAre(t *testing.T, voters int, rounds uint64, atMost time.Duration, end func(*clustertest.Network, string)) {
	t.Helper()
	var gaps []time.Duration
	for seed := range rounds {
		synctest.Test(t, func(t *testing.T) {
			c := clustertest.New(t, seed, voters, nil)
			defer c.Close()
			l := c.Leader()
			f := c.Follower()
			propose(t, f.Node, put("k", "1"))
			<-time.After(time.Second + c.Network.Jitter(time.Second))
			end(c.Network, l.ID)
			began := time.Now()
			propose(t, f.Node, put("k", "2"))
			gaps = append(gaps, time.Since(began))
		})
	}
	slices.Sort(gaps)
	p50, p99, worst := gaps[len(gaps)/2], gaps[len(gaps)*99/100], gaps[len(gaps)-1]
	t.Logf("gap of writers over %d ends of a leader among %d voters: p50 %v, p99 %v, worst %v", len(gaps), voters, p50, p99, worst)
	if p99 > atMost {
		t.Errorf("p99 %v, want at most %v", p99, atMost)
	}
}

// L6: a leader that fences itself is replaced, although its process is alive, and it can lead again in a later term.
func TestL6FencedLeaderIsReplaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, 21, 3, nil)
		defer c.Close()
		l := c.Leader()
		propose(t, l.Node, put("k", "1"))
		cluster.Fence(l.Node)
		if _, err := l.Node.ReadIndex(timeout(100 * time.Millisecond)); err == nil {
			t.Error("a fenced leader confirmed a read")
		}
		began := time.Now()
		next := c.Leader(l)
		propose(t, l.Node, put("k", "2"))
		if took := time.Since(began); took > 2*time.Second {
			t.Errorf("replaced after %v", took)
		}
		<-time.After(3 * time.Second) // it does not campaign for this long
		if err := next.Node.TransferLeadership(timeout(5*time.Second), l.ID); err != nil {
			t.Errorf("handing back: %v", err)
		}
		propose(t, c.Leader(next).Node, put("k", "3"))
	})
}

// The real state machine on the simulated network: writes through every node,
// a leader killed and restarted, a session opened again, equal hashes.
func TestRealMachine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		machines, stores := map[string]*fsm.Machine{}, map[*fsm.Machine]*state.Store{}
		clock := &jumpingClock{start: time.Now()}
		c := clustertest.New(t, 22, 3, func(cfg *cluster.Config) {
			cfg.Clock = clock
			if machines[cfg.ID] == nil {
				store, err := state.Open("state", vfs.NewMem(), state.Options{})
				if err != nil {
					t.Fatal(err)
				}
				m, err := fsm.Open(store)
				if err != nil {
					t.Fatal(err)
				}
				machines[cfg.ID], stores[m] = m, store
			}
			cfg.Machine = machines[cfg.ID]
		})
		write := func(r *clustertest.Replica, value string) {
			t.Helper()
			b := put("\x01k", value)
			if got, err := r.Node.Propose(timeout(20*time.Second), b); err != nil || got.Code != fsm.Applied {
				t.Fatalf("writing on %s: %+v, %v", r.ID, got, err)
			}
		}
		for range 20 {
			for _, r := range c.Replicas {
				write(r, "v")
			}
		}
		l := c.Leader()
		c.Kill(l)
		write(c.Leader(l), "w")
		c.Start(l)
		clock.sleep(2 * time.Hour) // every session is idle past its TTL
		for _, r := range c.Replicas {
			write(r, "x")
		}
		for _, r := range c.Replicas {
			if _, err := r.Node.ReadIndex(timeout(10 * time.Second)); err != nil {
				t.Fatal(err)
			}
		}
		i0, h0 := machines["n0"].StateHash()
		for id, m := range machines {
			if i, h := m.StateHash(); i != i0 || h != h0 {
				t.Errorf("%s is at %d with %x, n0 at %d with %x", id, i, h[:4], i0, h0[:4])
			}
		}
		c.Close()
		for _, m := range machines {
			if err := errors.Join(m.Close(), stores[m].Close()); err != nil {
				t.Errorf("closing a machine: %v", err)
			}
		}
	})
}
