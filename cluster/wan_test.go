package cluster_test

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/conclave-secrets/conclave/cluster"
	"github.com/conclave-secrets/conclave/cluster/clustertest"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/testkit/testenv"
)

// twoSites starts three voters, and adds three non-voters that are rtt away. change may be nil.
func twoSites(t *testing.T, seed uint64, rtt time.Duration, change func(*cluster.Config)) (c *clustertest.Cluster, near, far []*clustertest.Replica) {
	t.Helper()
	c = clustertest.New(t, seed, 3, func(cfg *cluster.Config) {
		cfg.NoPromotion = true
		if change != nil {
			change(cfg)
		}
	})
	c.Network.SetDelay(func(rng *rand.Rand, from, to string, _ bool) time.Duration {
		if strings.HasPrefix(from, "far") == strings.HasPrefix(to, "far") {
			return 500 * time.Microsecond
		}
		return rtt/2 + time.Duration(rng.Int64N(int64(rtt/10)))
	})
	c.Network.SetHandshake(2)
	for i := range 3 {
		r := c.Add(fmt.Sprint("far", i), nil)
		c.Start(r)
		if err := c.Leader().Node.AddNonvoter(within(t, time.Second), cluster.Peer{ID: r.ID, Address: r.ID}); err != nil {
			t.Fatal(err)
		}
	}
	<-time.After(5 * time.Second)
	return c, c.Replicas[:3], c.Replicas[3:]
}

// writeEvery writes on r, one write at a time, until stop is called. stop returns the duration of the slowest write.
func writeEvery(t *testing.T, r *clustertest.Replica, pause time.Duration) (stop func() time.Duration) {
	ctx, cancel := context.WithCancel(t.Context())
	var slowest time.Duration
	var writer sync.WaitGroup
	writer.Go(func() {
		for ; ctx.Err() == nil; <-time.After(pause) {
			began := time.Now()
			if _, err := r.Node.Propose(ctx, put("k", "v")); err != nil && ctx.Err() == nil {
				t.Errorf("writing on %s: %v", r.ID, err)
			}
			slowest = max(slowest, time.Since(began))
		}
	})
	return func() time.Duration {
		cancel()
		writer.Wait()
		return slowest
	}
}

// At 500 entries a second, a distant non-voter has applied each within a second, and no write waits for it.
func TestDistantNonVoterKeepsUp(t *testing.T) {
	for _, rtt := range []time.Duration{80 * time.Millisecond, 300 * time.Millisecond} {
		synctest.Test(t, func(t *testing.T) {
			c, _, far := twoSites(t, 1, rtt, nil)
			defer c.Close()
			l := c.Leader()
			stop := writeEvery(t, l, time.Millisecond)
			<-time.After(time.Second)
			var worst time.Duration
			for range 5 {
				began := time.Now()
				for index := l.Node.Stats().Applied; far[0].Node.Stats().Applied < index && time.Since(began) < 2*time.Second; {
					<-time.After(5 * time.Millisecond)
				}
				worst = max(worst, time.Since(began))
			}
			slowest := stop()
			t.Logf("%v away: lag of at most %v, slowest write %v", rtt, worst, slowest)
			if worst > time.Second || slowest > 2*time.Millisecond {
				t.Errorf("%v away: the lag reached %v, and a write took %v", rtt, worst, slowest)
			}
		})
	}
}

// A distant non-voter is promoted while it trails a busy leader by more than PromoteLag, unless it is really behind.
func TestDistantMemberCountsAsCaughtUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _, far := twoSites(t, 2, 350*time.Millisecond, func(cfg *cluster.Config) { cfg.PromoteLag = 8 })
		defer c.Close()
		l := c.Leader()
		defer writeEvery(t, l, 10*time.Millisecond)()
		c.Network.SetRate(l.ID, far[1].ID, 4000)
		<-time.After(3 * time.Second)
		for range 100 {
			<-time.After(17 * time.Millisecond)
			if !cluster.CaughtUp(l.Node, far[0].ID) || cluster.CaughtUp(l.Node, far[1].ID) {
				t.Fatalf("%s must count as caught up, and %s must not: %+v", far[0].ID, far[1].ID, l.Node.Members())
			}
		}
		if err := l.Node.Promote(within(t, 5*time.Second), far[0].ID); err != nil {
			t.Error(err)
		}
	})
}

// Neither writes, reads, elections nor requests to all members wait for a site that is cut off, and it catches up afterwards.
func TestNothingWaitsForACutOffSite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, near, far := twoSites(t, 3, 300*time.Millisecond, nil)
		defer c.Close()
		for _, r := range far {
			c.Network.Isolate(r.ID)
		}
		<-time.After(5 * time.Second)
		l, began := c.Leader(), time.Now()
		for _, m := range l.Node.Members() {
			if _, err := l.Node.StatusOf(within(t, time.Minute), m); (err == nil) != m.Voter {
				t.Errorf("the status of %s: %v", m.ID, err)
			}
		}
		if _, err := l.Node.Inquire(within(t, time.Minute), far[0].ID, nil); err == nil {
			t.Error("a member that is cut off answered a query")
		}
		if got := l.Node.UnsealedMembers(within(t, time.Minute)); len(got) != 2 || time.Since(began) > 600*time.Millisecond {
			t.Errorf("five rounds of requests took %v, and found %v unsealed", time.Since(began), got)
		}
		c.Kill(l)
		rest := slices.DeleteFunc(slices.Clone(near), func(r *clustertest.Replica) bool { return r == l })
		serveWithin(t, 300*time.Millisecond, rest...)
		c.Network.Heal()
		<-time.After(5 * time.Second)
		serveWithin(t, 5*time.Second, far[0])
	})
}

// countedViews counts the open snapshots of a state machine.
type countedViews struct {
	cluster.Machine
	open *atomic.Int64
}

func (m countedViews) Snapshot() (fsm.Snapshot, error) {
	s, err := m.Machine.Snapshot()
	if err == nil {
		m.open.Add(1)
	}
	return countedView{s, m.open}, err
}

type countedView struct {
	fsm.Snapshot
	open *atomic.Int64
}

func (v countedView) Close() error {
	v.open.Add(-1)
	return v.Snapshot.Close()
}

// unreadSnapshots fails to send snapshots, before it has read any of their contents, as a transport that cannot connect does.
type unreadSnapshots struct {
	cluster.Transport
	cut func(id string)
}

func (u unreadSnapshots) InstallSnapshot(id raft.ServerID, _ raft.ServerAddress, _ *raft.InstallSnapshotRequest,
	_ *raft.InstallSnapshotResponse, _ io.Reader) error {
	u.cut(string(id))
	<-time.After(time.Second)
	return clustertest.ErrLost
}

// A member that is cut off while it needs a snapshot keeps no view of the leader's state open.
func TestCutOffMemberHoldsNoSnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var open, sent atomic.Int64
		var c *clustertest.Cluster
		c = clustertest.New(t, 4, 3, func(cfg *cluster.Config) {
			cfg.SnapshotThreshold, cfg.SnapshotInterval, cfg.SnapshotRetain = 8, time.Second, 1
			cfg.Machine = countedViews{cfg.Machine, &open}
			cfg.Transport = unreadSnapshots{cfg.Transport, func(id string) {
				sent.Add(1)
				c.Network.Isolate(id)
			}}
		})
		defer c.Close()
		l := c.Leader()
		stop := writeEvery(t, l, 50*time.Millisecond)
		<-time.After(10 * time.Second)
		stop()
		c.Start(c.Add("far", nil))
		if err := l.Node.AddNonvoter(within(t, time.Second), cluster.Peer{ID: "far", Address: "far"}); err != nil {
			t.Fatal(err)
		}
		<-time.After(30 * time.Second)
		if sent.Load() != 1 || open.Load() != 0 {
			t.Errorf("%d snapshots were sent, and %d are open; want 1 and 0", sent.Load(), open.Load())
		}
	})
}

// The votes and the leadership move to a distant site and back under load, each step at its first attempt.
func TestVotersMoveBetweenSites(t *testing.T) {
	for seed := range testenv.Rounds(t, uint64(60)) {
		synctest.Test(t, func(t *testing.T) {
			rtt := []time.Duration{80 * time.Millisecond, 150 * time.Millisecond}[seed%2]
			c, near, far := twoSites(t, seed, rtt, nil)
			defer c.Close()
			must := func(err error) {
				t.Helper()
				if err != nil {
					t.Fatalf("seed %d, %v apart: %v", seed, rtt, err)
				}
			}
			stop := writeEvery(t, near[0], 20*time.Millisecond)
			defer stop()
			for _, sites := range [][2][]*clustertest.Replica{{near, far}, {far, near}} {
				from, to, l := sites[0], sites[1], c.Leader()
				for _, r := range to {
					must(l.Node.Promote(within(t, 5*time.Second), r.ID))
				}
				must(l.Node.TransferLeadership(within(t, 5*time.Second), to[0].ID))
				<-time.After(3 * time.Second)
				for _, r := range from {
					must(to[0].Node.Demote(within(t, 5*time.Second), r.ID))
				}
			}
			if slowest := stop(); slowest > 3*time.Second {
				t.Errorf("seed %d, %v apart: a write took %v", seed, rtt, slowest)
			}
		})
	}
}

// With voters in both sites, every quorum needs the other site. The leader is stable, and a lost one is replaced.
//
// The library's random election timeouts do not follow the seed. Votes split often at this distance, so each further second is needed about
// a fifth as often as the one before, and one failover in a hundred takes over four. So the usual time has its own, lower limit.
func TestQuorumAcrossSites(t *testing.T) {
	rounds, slow := testenv.Rounds(t, uint64(60)), uint64(0)
	for seed := range rounds {
		synctest.Test(t, func(t *testing.T) {
			c, _, far := twoSites(t, seed, 150*time.Millisecond, nil)
			defer c.Close()
			l := c.Leader()
			for _, r := range far {
				if err := l.Node.Promote(within(t, 5*time.Second), r.ID); err != nil {
					t.Fatal(err)
				}
			}
			term := l.Node.Stats().Term
			<-time.After(10 * time.Second)
			if now := l.Node.Stats().Term; now != term {
				t.Errorf("seed %d: term %d became %d", seed, term, now)
			}
			c.Network.Vanish(l.ID)
			began := time.Now()
			serveWithin(t, 15*time.Second, far[0])
			if time.Since(began) > 5*time.Second {
				slow++
			}
		})
	}
	if slow > 1+rounds/30 {
		t.Errorf("%d of %d failovers took more than five seconds", slow, rounds)
	}
}
