package cluster_test

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/conclave-secrets/conclave/cluster"
	"github.com/conclave-secrets/conclave/cluster/clustertest"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/sites/epoch"
)

const (
	inMain = "n0 n1 n2"
	inDR   = "s0--dr s1--dr s2--dr"
)

// sitePair is a cluster with three standbys, 80 ms from its voters.
type sitePair struct {
	*clustertest.Cluster
	t        *testing.T
	main, dr []*clustertest.Replica
	sealed   sync.Map // the ids of the sealed nodes
}

func newSitePair(t *testing.T, seed uint64, voters int, change func(*cluster.Config)) *sitePair {
	s := &sitePair{t: t}
	s.Cluster = clustertest.New(t, seed, voters, func(cfg *cluster.Config) {
		id := cfg.ID
		cfg.Fenced = func() { s.sealed.Store(id, true) }
		cfg.Unsealed = func() bool { return !s.isSealed(id) }
		if change != nil {
			change(cfg)
		}
	})
	s.Network.SetDelay(func(rng *rand.Rand, from, to string, _ bool) time.Duration {
		delay := time.Duration(rng.Int64N(int64(time.Millisecond)))
		if cluster.SiteOf(from) != cluster.SiteOf(to) {
			delay += 40 * time.Millisecond
		}
		return delay
	})
	s.main = slices.Clone(s.Replicas)
	for i := range 3 {
		r := s.Add(cluster.InSite(fmt.Sprint("s", i), "dr"), nil)
		s.Start(r)
		s.dr = append(s.dr, r)
		s.must(s.Leader().Node.Change(timeout(time.Minute), cluster.Change{Kind: cluster.ChangeAdd, ID: r.ID, Address: r.ID}))
	}
	<-time.After(3 * time.Second)
	return s
}

func (s *sitePair) isSealed(id string) bool {
	_, sealed := s.sealed.Load(id)
	return sealed
}

func (s *sitePair) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *sitePair) cut() {
	for _, a := range s.main {
		for _, b := range s.dr {
			s.Network.Cut(a.ID, b.ID)
		}
	}
}

func writeKey(r *clustertest.Replica, key string) error {
	_, err := r.Node.Propose(timeout(5*time.Second), &fsm.Batch{Operations: []fsm.Operation{{Kind: fsm.OpPutRecord, Key: fsm.Key(key), Value: []byte("v")}}})
	return err
}

func signByHash(_ uint64, message []byte) ([]byte, error) {
	sum := sha256.Sum256(message)
	return sum[:], nil
}

// promote promotes the best of the replicas.
func (s *sitePair) promote(among []*clustertest.Replica) (*clustertest.Replica, cluster.Promotion) {
	s.t.Helper()
	for _, r := range among {
		p, err := r.Node.ForcePromotion(timeout(time.Minute), signByHash)
		if !errors.As(err, new(*cluster.BehindError)) {
			s.must(err)
			return r, p
		}
	}
	s.t.Fatal("each member says that another has newer data")
	return nil, cluster.Promotion{}
}

// converged expects all replicas in one epoch with one state, which has exactly some of the keys.
func (s *sitePair) converged(in uint64, has map[string]bool) {
	s.t.Helper()
	_, want := s.Leader().Ledger.StateHash()
	for _, r := range s.Replicas {
		index, hash := r.Ledger.StateHash()
		if r.Fatal() != nil || epoch.Of(index) != in || hash != want || r.Node.Fenced() {
			s.t.Fatalf("%s is at %d, fenced: %v, halted: %v, with the leader's state: %v", r.ID, index, r.Node.Fenced(), r.Fatal(), hash == want)
		}
		for key, want := range has {
			if _, ok := r.Ledger.Get(key); ok != want {
				s.t.Fatalf("%s has %s: %v", r.ID, key, ok)
			}
		}
	}
}

// A standby is neither promoted, nor removed, nor the successor of a voter, and its lag grows while it is cut off.
func TestStandbysStay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSitePair(t, 1, 3, func(cfg *cluster.Config) { cfg.DeadAfter = 20 * time.Second })
		defer s.Close()
		settled(t, s.Cluster, "with standbys", inMain)
		follower := s.main[slices.IndexFunc(s.main, func(r *clustertest.Replica) bool { return !r.Node.IsLeader() })]
		if err := follower.Node.Leave(timeout(time.Minute)); !errors.Is(err, cluster.ErrNeeded) {
			t.Fatalf("a voter leaves without a spare in its site: %v", err)
		}
		lagIs := func(least, most time.Duration, responding int) {
			t.Helper()
			for _, r := range []*clustertest.Replica{s.Leader(), s.dr[0]} {
				sites := r.Node.Sites()
				if dr := sites[0]; dr.Name != "dr" || dr.Active || !sites[1].Active || dr.Members != 3 || dr.Lag < least || dr.Lag > most ||
					r != s.dr[0] && dr.Responding != responding {
					t.Fatalf("%s reports %+v", r.ID, sites)
				}
			}
		}
		s.must(writeKey(s.Leader(), "a"))
		<-time.After(3 * time.Second)
		lagIs(0, 0, 3)
		s.cut()
		<-time.After(time.Minute)
		s.must(writeKey(s.Leader(), "b"))
		lagIs(time.Minute, 70*time.Second, 0)
		s.Network.Heal()
		settled(t, s.Cluster, "after the cut", inMain)
		lagIs(0, 0, 3)
	})
}

// A voter whose state has diverged halts, although half of the members are cut off.
func TestDivergenceBesideAStandby(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSitePair(t, 9, 3, nil)
		defer s.Close()
		s.cut()
		s.main[1].Ledger.Corrupt()
		<-time.After(20 * time.Second)
		if !errors.As(s.main[1].Fatal(), new(*cluster.DivergedError)) {
			t.Fatalf("the diverged voter has halted with %v", s.main[1].Fatal())
		}
	})
}

// A switch and the switch back lose no acknowledged write, and pause writes only briefly.
func TestSwitchAndBack(t *testing.T) {
	for seed := range uint64(5) {
		synctest.Test(t, func(t *testing.T) {
			s := newSitePair(t, seed, 3, nil)
			defer s.Close()
			to := func(site string) error {
				return s.Replicas[seed].Node.Change(timeout(30*time.Second), cluster.Change{Kind: cluster.ChangeSite, ID: site})
			}
			s.sealed.Store(s.dr[1].ID, true)
			if err := to("dr"); !errors.Is(err, cluster.ErrSiteNotReady) || voting(s.Cluster) != inMain {
				t.Fatalf("switching to a site with a sealed member: %v", err)
			}
			s.sealed.Clear()
			written, stop := map[string]bool{}, atomic.Bool{}
			var writer sync.WaitGroup
			writer.Go(func() {
				for i := 0; !stop.Load(); i++ {
					began, key := time.Now(), fmt.Sprint("k", i)
					if err := writeKey(s.Replicas[i%6], key); err != nil || time.Since(began) > 2*time.Second {
						t.Errorf("write %d took %v: %v", i, time.Since(began), err)
					}
					written[key] = true
				}
			})
			for _, step := range [][2]string{{"dr", inDR}, {"dr", inDR}, {"main", inMain}} {
				if err := to(step[0]); err != nil || voting(s.Cluster) != step[1] {
					t.Errorf("after the switch to %s, %s vote: %v", step[0], voting(s.Cluster), err)
				}
				<-time.After(2 * time.Second)
			}
			stop.Store(true)
			writer.Wait()
			settled(t, s.Cluster, "afterwards", inMain)
			s.converged(0, written)
		})
	}
}

// A switch whose leadership transfers fail at first is repeated.
func TestSwitchOutlastsFailedTransfers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSitePair(t, 11, 3, nil)
		defer s.Close()
		until := time.Now().Add(6 * time.Second)
		s.Network.SetDrop(func(from, to string, message any) bool {
			_, transfer := message.(*raft.TimeoutNowRequest)
			return transfer && from != to && time.Now().Before(until)
		})
		s.must(s.dr[0].Node.Change(timeout(30*time.Second), cluster.Change{Kind: cluster.ChangeSite, ID: "dr"}))
		if got := voting(s.Cluster); got != inDR {
			t.Fatalf("%s vote", got)
		}
	})
}

// Wherever a switch is interrupted, one site ends up with all votes.
func TestInterruptedSwitch(t *testing.T) {
	for step := range 16 {
		synctest.Test(t, func(t *testing.T) {
			s := newSitePair(t, uint64(step), 3, nil)
			defer s.Close()
			node := s.Leader().Node
			go func() { _ = node.Change(timeout(time.Minute), cluster.Change{Kind: cluster.ChangeSite, ID: "dr"}) }() // its node is killed
			<-time.After(time.Duration(step) * 90 * time.Millisecond)
			for _, r := range s.Replicas {
				s.Kill(r)
			}
			for _, r := range s.Replicas {
				s.Start(r)
			}
			settled(t, s.Cluster, "after the restart", inMain, inDR)
		})
	}
}

// The old site keeps its quorum and accepts writes, while the standby is promoted. On contact it is fenced, and becomes the standby.
// A sole voter is the hardest case, because it needs nobody to elect it.
func TestForcedPromotionFencesTheOldSite(t *testing.T) {
	for seed := range uint64(12) {
		synctest.Test(t, func(t *testing.T) {
			s := newSitePair(t, seed, []int{3, 1}[seed%2], nil)
			defer s.Close()
			s.must(writeKey(s.Leader(), "replicated"))
			<-time.After(time.Second)
			if _, err := s.dr[0].Node.ForcePromotion(timeout(time.Minute), signByHash); !errors.Is(err, cluster.ErrHasLeader) {
				t.Fatalf("promoting beside a leader: %v", err)
			}
			s.cut()
			s.must(writeKey(s.Leader(), "lost"))
			lost, _ := s.Leader().Ledger.Applied()
			lostAt := s.Leader().Ledger.Time()
			<-time.After(2 * time.Second)
			promoted, p := s.promote(s.dr)
			s.must(writeKey(promoted, "new"))
			if index, _ := promoted.Ledger.Applied(); p.Epoch() != 1 || index <= lost || p.Replicated == 0 || p.Replicated >= lostAt {
				t.Fatalf("the promotion %+v continues at %d", p, index)
			}
			<-time.After(time.Duration(seed) * 2 * time.Second)
			s.must(writeKey(s.Leader(s.dr...), "isolated"))
			s.Network.Heal()
			<-time.After(time.Duration(2000+seed*40) * time.Millisecond)
			for _, r := range s.main {
				if !s.isSealed(r.ID) || r.Node.IsLeader() {
					t.Fatalf("%s is not fenced", r.ID)
				}
				s.Kill(r)
				s.Start(r)
			}
			settled(t, s.Cluster, "after contact", inDR)
			s.converged(1, map[string]bool{"replicated": true, "lost": false, "isolated": false, "new": true})
			if got := s.main[0].Node.LastPromotion(); got.Member != promoted.ID {
				t.Fatalf("the old site knows of %+v", got)
			}
			s.sealed.Clear()
			s.must(promoted.Node.Change(timeout(time.Minute), cluster.Change{Kind: cluster.ChangeSite, ID: "main"}))
			addNodes(t, s.Cluster, "s3--dr")
			settled(t, s.Cluster, "after failback", inMain, "n0")
			s.converged(1, map[string]bool{"new": true})
		})
	}
}

// A sole voter whose snapshot from the new site keeps failing must not win an election in the new epoch.
func TestFencedSoleVoterStaysDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSitePair(t, 3, 1, nil)
		defer s.Close()
		s.cut()
		<-time.After(2 * time.Second)
		promoted, _ := s.promote(s.dr)
		term := promoted.Node.Stats().Term
		s.Network.SetDrop(func(_, to string, message any) bool {
			_, snapshot := message.(*raft.InstallSnapshotRequest)
			return snapshot && to == "n0"
		})
		s.Network.Heal()
		<-time.After(5 * time.Second)
		s.cut()
		s.Kill(s.main[0])
		s.Start(s.main[0])
		<-time.After(5 * time.Second)
		if old := s.main[0].Node; old.Stats().Term != term || !old.Fenced() || old.IsLeader() {
			t.Fatalf("the old voter has %+v, and the new term is %d", old.Stats(), term)
		}
	})
}

// An old site that restarts within reach of the new one runs no background job, even before a heartbeat arrives.
func TestReturningSiteRunsNoJob(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var terms atomic.Int32
		s := newSitePair(t, 4, 1, func(cfg *cluster.Config) {
			if cfg.ID == "n0" {
				cfg.Lead = func(context.Context) { terms.Add(1) }
			}
		})
		defer s.Close()
		s.Kill(s.main[0])
		<-time.After(2 * time.Second)
		s.promote(s.dr)
		s.Network.SetDelay(func(_ *rand.Rand, from, to string, _ bool) time.Duration { return 400 * time.Millisecond })
		terms.Store(0)
		s.Start(s.main[0])
		<-time.After(20 * time.Second)
		if terms.Load() != 0 || !s.isSealed("n0") {
			t.Fatalf("the old site ran its jobs in %d terms", terms.Load())
		}
	})
}

// Only the member with the newest data may be promoted, and it keeps the entries that it had not applied.
func TestPromotionKeepsTheMost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSitePair(t, 5, 1, nil)
		defer s.Close()
		s.Network.Cut("n0", s.dr[0].ID)
		s.Network.Cut("n0", s.dr[1].ID)
		s.must(writeKey(s.main[0], "only at s2"))
		<-time.After(time.Second)
		s.Kill(s.main[0])
		s.must(s.dr[2].Log.StoreLog(&raft.Log{Index: s.dr[2].Node.Stats().Last + 1, Term: s.dr[2].Node.Stats().Term, Type: raft.LogNoop}))
		s.Kill(s.dr[2])
		s.Start(s.dr[2])
		<-time.After(2 * time.Second)
		if promoted, _ := s.promote(s.dr); promoted != s.dr[2] {
			t.Fatalf("%s was promoted", promoted.ID)
		}
		s.Network.Heal()
		s.Start(s.main[0])
		settled(t, s.Cluster, "afterwards", inDR)
		s.converged(1, map[string]bool{"only at s2": true})
	})
}

// A standby that crashes and finds no leader still has its newest state, and reports its lag and the time of a promotion by the clock.
func TestStandbyRecoversWithoutALeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSitePair(t, 10, 1, nil)
		defer s.Close()
		s.must(writeKey(s.main[0], "a"))
		<-time.After(3 * time.Second)
		written := s.main[0].Ledger.Time()
		for _, r := range s.Replicas {
			s.Kill(r)
		}
		<-time.After(time.Minute)
		r := s.dr[0]
		r.Ledger = clustertest.NewLedger() // nothing was flushed
		s.Start(r)
		if _, ok := r.Ledger.Get("a"); !ok || r.Node.Sites()[0].Lag < time.Minute {
			t.Fatalf("it has the write: %v, and reports %+v", ok, r.Node.Sites())
		}
		if _, p := s.promote(s.dr[:1]); p.Replicated != written || p.At < written.Add(time.Minute) {
			t.Fatalf("the promotion is %+v, and the last write was at %d", p, written)
		}
	})
}

// failsAtEpoch is a state machine that crashes before it reaches a new epoch.
type failsAtEpoch struct{ *clustertest.Ledger }

func (l failsAtEpoch) Apply(entries []fsm.LogEntry) ([][]fsm.Result, error) {
	if epoch.Of(entries[0].Index) > 0 {
		return nil, errors.New("crash")
	}
	return l.Ledger.Apply(entries)
}

// A node that crashes after it has stored the new membership finishes its promotion when it starts.
func TestPromotionSurvivesACrash(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		crashes := true
		s := newSitePair(t, 6, 1, func(cfg *cluster.Config) {
			if crashes {
				cfg.Machine = failsAtEpoch{cfg.Machine.(*clustertest.Ledger)}
			}
		})
		defer s.Close()
		s.must(writeKey(s.main[0], "a"))
		<-time.After(time.Second)
		s.Kill(s.main[0])
		<-time.After(2 * time.Second)
		if _, err := s.dr[0].Node.ForcePromotion(timeout(time.Minute), signByHash); err == nil {
			t.Fatal("the promotion did not crash")
		}
		crashes = false
		for _, r := range s.dr {
			s.Kill(r)
			s.Start(r)
		}
		settled(t, s.Cluster, "after the restart", inDR)
		if _, ok := s.dr[1].Ledger.Get("a"); !ok || s.Leader().Node.LastPromotion().Epoch() != 1 {
			t.Fatal("the promotion was not finished")
		}
	})
}

// Two members that were promoted without seeing each other never mix their logs. A third promotion decides.
func TestRivalPromotions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSitePair(t, 7, 1, nil)
		defer s.Close()
		for _, r := range s.Replicas {
			s.Network.Isolate(r.ID)
		}
		<-time.After(2 * time.Second)
		for _, r := range s.dr[:2] {
			s.promote([]*clustertest.Replica{r})
			s.must(writeKey(r, r.ID))
		}
		s.Network.Heal()
		<-time.After(5 * time.Second)
		for i, r := range s.dr[:2] {
			if _, mixed := r.Ledger.Get(s.dr[1-i].ID); mixed || !r.Node.IsLeader() {
				t.Fatalf("%s has followed its rival", r.ID)
			}
		}
		s.promote(s.dr[:1])
		settled(t, s.Cluster, "after the third promotion", inDR)
		s.converged(2, map[string]bool{s.dr[0].ID: true, s.dr[1].ID: false})
	})
}

// trustsLater requires signatures once the test has set up its cluster.
type trustsLater struct {
	trusting
	on *atomic.Bool
}

func (l trustsLater) TrustedKey() uint64 {
	if l.on.Load() {
		return 1
	}
	return 0
}

// A standby without the cluster's keys cannot fence the active site.
func TestPromotionNeedsASignature(t *testing.T) {
	for _, forged := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			var on atomic.Bool
			s := newSitePair(t, 8, 3, func(cfg *cluster.Config) {
				cfg.Machine = trustsLater{trusting{cfg.Machine.(*clustertest.Ledger)}, &on}
			})
			defer s.Close()
			on.Store(true)
			s.cut()
			<-time.After(2 * time.Second)
			_, err := s.dr[0].Node.ForcePromotion(timeout(time.Minute), func(key uint64, message []byte) ([]byte, error) {
				if forged {
					message = bytes.ToUpper(message)
				}
				return signByHash(key, message)
			})
			s.must(err)
			s.Network.Heal()
			<-time.After(10 * time.Second)
			if s.isSealed("n0") == forged || forged && s.Leader(s.dr...).Node.Stats().Term > 100 {
				t.Fatalf("forged: %v, and the active site is fenced: %v", forged, s.isSealed("n0"))
			}
		})
	}
}
