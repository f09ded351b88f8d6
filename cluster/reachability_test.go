package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conclave-secrets/conclave/cluster"
	"github.com/conclave-secrets/conclave/cluster/clustertest"
	"github.com/conclave-secrets/conclave/fsm"
)

// serveWithin fails the test unless each replica completes a write and a read within d from now.
func serveWithin(t *testing.T, d time.Duration, replicas ...*clustertest.Replica) {
	t.Helper()
	ctx := within(t, d)
	for _, r := range replicas {
		if _, err := r.Node.Propose(ctx, put("k", r.ID)); err != nil {
			t.Fatalf("writing on %s: %v", r.ID, err)
		}
		if _, err := read(ctx, r); err != nil {
			t.Fatalf("reading on %s: %v", r.ID, err)
		}
	}
}

// Whichever direction of the leader's links is cut, the other voters serve within seconds, and keep their new leader.
func TestConnectedMajorityServes(t *testing.T) {
	for name, cut := range map[string]func(n *clustertest.Network, leader, other string, i int){
		"calls to the leader":     func(n *clustertest.Network, l, o string, _ int) { n.Block(o, l) },
		"calls from the leader":   func(n *clustertest.Network, l, o string, _ int) { n.Block(l, o) },
		"packets to the leader":   func(n *clustertest.Network, l, o string, _ int) { n.CutOneWay(o, l) },
		"packets from the leader": func(n *clustertest.Network, l, o string, _ int) { n.CutOneWay(l, o) },
		"calls to the leader, and all to one voter": func(n *clustertest.Network, l, o string, i int) {
			n.Block(o, l)
			if i == 0 {
				n.Cut(l, o)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			for seed := range uint64(6) {
				synctest.Test(t, func(t *testing.T) {
					c := clustertest.New(t, seed, 3+2*int(seed%2), nil)
					defer c.Close()
					l := c.Leader()
					<-time.After(time.Second + c.Network.Jitter(time.Second))
					majority := others(c, l)
					for i, r := range majority {
						cut(c.Network, l.ID, r.ID, i)
					}
					serveWithin(t, 4500*time.Millisecond, majority...)
					term := c.Leader(l).Node.Stats().Term
					<-time.After(20 * time.Second)
					serveWithin(t, time.Second, majority...)
					if now := c.Leader(l).Node.Stats().Term; now != term {
						t.Errorf("seed %d: term %d became %d while the cut lasted", seed, term, now)
					}
					c.Network.Heal()
					<-time.After(time.Second)
					serveWithin(t, 5*time.Second, l)
				})
			}
		})
	}
}

// A readiness probe does not keep waiting for a leader that has been replaced.
func TestProbeEndsWithItsLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, 6, 3, nil)
		defer c.Close()
		l, f := c.Leader(), c.Follower()
		serveWithin(t, time.Second, f)
		c.Network.Vanish(l.ID)
		began := time.Now()
		if err := f.Node.Probe(within(t, time.Minute)); !errors.Is(err, cluster.ErrNoLeader) || time.Since(began) > time.Second {
			t.Errorf("after %v: %v", time.Since(began), err)
		}
	})
}

// One follower that cannot reach the leader does not depose it. Its own requests soon fail at once, as not done, and the other
// nodes know which link is cut.
func TestOneBlockedFollowerDeposesNobody(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, 1, 3, nil)
		defer c.Close()
		l, f := c.Leader(), c.Follower()
		serveWithin(t, time.Second, f)
		term := l.Node.Stats().Term
		c.Network.Block(f.ID, l.ID)
		<-time.After(6 * time.Second)
		began := time.Now()
		_, writing := f.Node.Propose(within(t, time.Minute), put("k", "v"))
		_, reading := read(within(t, time.Minute), f)
		for _, err := range []error{writing, reading, f.Node.Probe(within(t, time.Minute))} {
			if !errors.Is(err, cluster.ErrNoLeader) || !errors.Is(err, fsm.ErrNotDone) || time.Since(began) > 0 {
				t.Errorf("after %v: %v, want ErrNoLeader at once", time.Since(began), err)
			}
		}
		<-time.After(time.Minute)
		serveWithin(t, 100*time.Millisecond, others(c, f)...)
		if now := l.Node.Stats().Term; now != term {
			t.Errorf("term %d became %d", term, now)
		}
		for _, r := range c.Replicas {
			if got := r.Node.Cuts()[f.ID]; !slices.Equal(got, []string{l.ID}) {
				t.Errorf("%s says that %s cannot reach %v, want %s", r.ID, f.ID, got, l.ID)
			}
		}
		c.Network.Heal()
		<-time.After(500 * time.Millisecond)
		serveWithin(t, 3*time.Second, f)
	})
}

// A leader stays if no other voter has a connected quorum either, because a successor could not even be elected.
func TestLeaderWithoutBetterSuccessorStays(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, 2, 3, nil)
		defer c.Close()
		l, f := c.Leader(), c.Follower()
		term := l.Node.Stats().Term
		c.Network.Block(f.ID, l.ID)
		c.Kill(others(c, l, f)[0])
		<-time.After(time.Minute)
		serveWithin(t, 100*time.Millisecond, l)
		if now := l.Node.Stats().Term; now != term {
			t.Errorf("term %d became %d", term, now)
		}
	})
}

// A sealed leader does not hand leadership back to an unsealed voter that a quorum cannot reach.
func TestUnreachableVoterIsNotPreferred(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, 3, 5, func(cfg *cluster.Config) {
			id := cfg.ID
			cfg.Unsealed = func() bool { return id == "n0" }
		})
		defer c.Close()
		<-time.After(5 * time.Second)
		for _, r := range c.Replicas[2:] {
			c.Network.Block(r.ID, "n0")
		}
		<-time.After(5 * time.Second)
		l := c.Leader(c.Replicas[0])
		if err := l.Node.Change(within(t, 5*time.Second), cluster.Change{Kind: cluster.ChangeLeader, ID: "n1"}); err != nil {
			t.Fatal(err)
		}
		term := c.Leader().Node.Stats().Term
		<-time.After(30 * time.Second)
		if now := c.Leader(); now.ID != "n1" || now.Node.Stats().Term != term {
			t.Errorf("%s leads in term %d, want n1 in term %d", now.ID, now.Node.Stats().Term, term)
		}
	})
}

// earlierRelease hides the cuts that other members report, as if they ran a release that reports none.
type earlierRelease struct {
	cluster.Transport
	upgraded *atomic.Bool
}

func (e earlierRelease) Status(ctx context.Context, p cluster.Peer) (cluster.Status, error) {
	s, err := e.Transport.Status(ctx, p)
	if !e.upgraded.Load() {
		s.Unreached, s.Uptime = "", 0
	}
	return s, err
}

// Followers that report no cuts count as connected.
func TestEarlierReleasesCountAsConnected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var upgraded atomic.Bool
		c := clustertest.New(t, 4, 3, func(cfg *cluster.Config) { cfg.Transport = earlierRelease{cfg.Transport, &upgraded} })
		defer c.Close()
		l := c.Leader()
		for _, r := range others(c, l) {
			c.Network.Block(r.ID, l.ID)
		}
		<-time.After(30 * time.Second)
		serveWithin(t, 100*time.Millisecond, l)
		upgraded.Store(true)
		<-time.After(2 * time.Second)
		serveWithin(t, 3*time.Second, others(c, l)...)
	})
}

func TestLargestConnectedGroup(t *testing.T) {
	for want, cuts := range map[string]cluster.Cuts{
		"[a b c d e]": nil,
		"[a c d e]":   {"b": {"a"}},
		"[b c d e]":   {"b": {"a"}, "c": {"a"}},
		"[a c e]":     {"a": {"b"}, "d": {"c"}},
	} {
		if got := fmt.Sprint(cuts.Connected([]string{"a", "b", "c", "d", "e"})); got != want {
			t.Errorf("with the cuts %v: %s, want %s", cuts, got, want)
		}
	}
}

// A cut to a member that has just started is not reported, because it may date from its downtime.
func TestCutsToStartingMembersAreLeftOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, 5, 1, nil)
		defer c.Close()
		got := c.Leader().Node.CutsOf([]*cluster.Status{nil, {ID: "a", Unreached: "down new old"},
			{ID: "new", Uptime: time.Second}, {ID: "old", Uptime: time.Minute}})
		if want := []string{"down", "old"}; !slices.Equal(got["a"], want) {
			t.Errorf("a cannot reach %v, want %v", got["a"], want)
		}
	})
}
