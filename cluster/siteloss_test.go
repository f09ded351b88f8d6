package cluster_test

import (
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conclave-secrets/conclave/cluster"
	"github.com/conclave-secrets/conclave/cluster/clustertest"
)

// A sole voter restarts after a minute with its clock a month ahead, and cannot reach its standbys at first.
func TestSoleVoterWaitsForASecondClock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		all, withClocks := clocks()
		s := newSitePair(t, 1, 1, withClocks)
		defer s.Close()
		voter := s.Leader()
		s.must(writeKey(voter, "before"))
		s.Kill(voter)
		<-time.After(time.Minute)
		all[voter.ID] = &jumpingClock{start: time.Now(), off: month}
		s.cut()
		s.Start(voter)
		s.must(writeKey(voter, "alone"))
		if ahead := time.Until(voter.Ledger.Time().Time()); ahead > 0 {
			t.Fatalf("cluster time is %v ahead", ahead)
		}
		s.Network.Heal()
		<-time.After(5 * time.Second)
		s.must(writeKey(voter, "after"))
		if off := time.Until(voter.Ledger.Time().Time()); off.Abs() > time.Second {
			t.Errorf("after contact, cluster time is off by %v", off)
		}
	})
}

// restartAfterLostWrite stops the main site after a write that the standbys lack, and starts its leader again. Like a node after a
// power cut, that has applied less than the standbys, or nothing.
func (s *sitePair) restartAfterLostWrite(emptyState bool) *clustertest.Replica {
	survivor := s.Leader()
	s.must(writeKey(survivor, "replicated"))
	<-time.After(time.Second)
	s.cut()
	s.must(writeKey(survivor, "lost"))
	for _, r := range s.main {
		s.Kill(r)
	}
	survivor.Ledger = clustertest.NewLedger()
	if emptyState {
		s.must(survivor.Log.SetUint64([]byte("conclave/committed"), 0))
	}
	s.Start(survivor)
	<-time.After(5 * time.Second)
	return survivor
}

func TestPromotionPrefersASurvivorWithNewerData(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSitePair(t, 1, 3, nil)
		defer s.Close()
		survivor := s.restartAfterLostWrite(false)
		s.Network.Heal()
		behind := new(cluster.BehindError)
		if err := s.dr[0].Node.CheckPromotion(timeout(time.Minute)); !errors.As(err, &behind) || behind.Member != survivor.ID {
			t.Fatalf("promoting a standby: %v", err)
		}
		s.promote([]*clustertest.Replica{survivor})
		<-time.After(10 * time.Second)
		if _, kept := s.dr[0].Ledger.Get("lost"); !kept {
			t.Error("the survivor's write does not reach the standby")
		}
	})
}

func TestFencedNodeSavesItsWholeLogFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var saved sync.Map // by node: whether it had the lost write
		var hasSpace atomic.Bool
		s := newSitePair(t, 1, 3, func(cfg *cluster.Config) {
			cfg.SaveFenced = func() error {
				if !hasSpace.Load() {
					return cluster.ErrNoRoom
				}
				_, has := cfg.Machine.(*clustertest.Ledger).Get("lost")
				saved.Store(cfg.ID, has)
				return nil
			}
		})
		defer s.Close()
		survivor := s.restartAfterLostWrite(true)
		s.promote(s.dr)
		s.Network.Heal()
		<-time.After(10 * time.Second)
		if !survivor.Node.Fenced() || s.dr[1].Node.Fenced() {
			t.Fatal("the state was replaced before it was saved, or a standby without lost writes waits")
		}
		hasSpace.Store(true)
		<-time.After(20 * time.Second)
		if has, _ := saved.Load(survivor.ID); has != true || survivor.Node.Fenced() {
			t.Errorf("the saved state has the lost write: %v; still fenced: %v", has, survivor.Node.Fenced())
		}
	})
}

// A switch is interrupted when both sites vote, and each site loses a node.
func TestSwitchFinishesWithoutANodeOfEachSite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSitePair(t, 1, 3, func(cfg *cluster.Config) { cfg.NoPromotion = true })
		defer s.Close()
		leader := s.Leader().Node
		for _, r := range s.dr[:2] {
			s.must(leader.Promote(timeout(time.Minute), r.ID))
		}
		<-time.After(3 * time.Second)
		s.must(leader.TransferLeadership(timeout(time.Minute), s.dr[0].ID))
		<-time.After(3 * time.Second)
		s.Kill(s.main[2])
		s.Kill(s.dr[1])
		<-time.After(3 * time.Second)
		s.must(s.dr[0].Node.Change(timeout(time.Minute), cluster.Change{Kind: cluster.ChangeSite, ID: "dr"}))
		s.cut()
		s.must(writeKey(s.dr[0], "k"))
	})
}

func TestPromotedNodeFencesFromANewAddress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var moved atomic.Bool
		s := newSitePair(t, 1, 1, func(cfg *cluster.Config) {
			cfg.Addresses = func(string) (string, bool) { return "an old address", moved.Load() && cfg.ID == "n0" }
		})
		defer s.Close()
		moved.Store(true)
		s.cut()
		<-time.After(5 * time.Second)
		s.promote(s.dr)
		s.Network.Heal()
		<-time.After(5 * time.Second)
		if !s.isSealed("n0") {
			t.Error("the old site is not fenced")
		}
	})
}

// The state machine of these tests trusts no key, like a real one that has lost its first entries in a crash. No keyring has a key 0.
func TestPromotionBeforeAnyKeyIsTrusted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSitePair(t, 1, 1, nil)
		defer s.Close()
		s.Kill(s.main[0])
		<-time.After(2 * time.Second)
		if p, err := s.dr[0].Node.ForcePromotion(timeout(time.Minute), signByHash); err != nil || p.Key != 1 {
			t.Errorf("the promotion is signed with key %d: %v", p.Key, err)
		}
	})
}
