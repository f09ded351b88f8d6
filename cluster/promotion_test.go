package cluster_test

import (
	"bytes"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/conclave-secrets/conclave/cluster"
	"github.com/conclave-secrets/conclave/cluster/clustertest"
)

// trustsOne is a state machine that trusts only the key of one number.
type trustsOne struct {
	*clustertest.Ledger
	key *atomic.Uint64
}

func signByNumber(key uint64, message []byte) ([]byte, error) {
	return fmt.Append(nil, key, message), nil
}

func (l trustsOne) TrustedKey() uint64 { return l.key.Load() }

func (l trustsOne) Proven(key uint64, message, signature []byte) bool {
	want, _ := signByNumber(key, message)
	return key == l.key.Load() && bytes.Equal(signature, want)
}

// A member that has missed the last key rotations still follows a promotion.
func TestPromotionAfterAKeyRotation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		keys := map[string]*atomic.Uint64{}
		s := newSitePair(t, 9, 1, func(cfg *cluster.Config) {
			keys[cfg.ID] = new(atomic.Uint64)
			cfg.Machine = trustsOne{cfg.Machine.(*clustertest.Ledger), keys[cfg.ID]}
		})
		defer s.Close()
		s.Kill(s.main[0])
		<-time.After(2 * time.Second)
		for i, r := range s.dr {
			keys[r.ID].Store(uint64(7 - i))
		}
		_, err := s.dr[0].Node.ForcePromotion(timeout(time.Minute), signByNumber)
		s.must(err)
		<-time.After(3 * time.Second)
		for _, r := range s.dr {
			if got := r.Node.LastPromotion().Epoch(); got != 1 || r.Node.Fenced() {
				t.Errorf("%s knows of epoch %d, and is fenced: %v", r.ID, got, r.Node.Fenced())
			}
		}
	})
}

// If the new site is lost before the old one has its state, promoting the old one loses all writes of the new one, and says so.
func TestPromotionOfAFencedNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSitePair(t, 10, 1, nil)
		defer s.Close()
		s.cut()
		<-time.After(2 * time.Second)
		promoted, _ := s.promote(s.dr)
		s.must(writeKey(promoted, "new"))
		written := promoted.Ledger.Time()
		<-time.After(time.Second)
		s.must(writeKey(s.main[0], "isolated"))
		s.Network.SetDrop(func(_, to string, message any) bool {
			_, snapshot := message.(*raft.InstallSnapshotRequest)
			return snapshot && to == "n0"
		})
		s.Network.Heal()
		<-time.After(5 * time.Second)
		s.cut()
		<-time.After(2 * time.Second)
		if _, p := s.promote(s.main); p.Epoch() != 2 || p.Replicated > written {
			t.Fatalf("the promotion %+v claims to have the write at %d", p, written)
		}
	})
}
