package cluster_test

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conclave-secrets/conclave/cluster"
	"github.com/conclave-secrets/conclave/cluster/clustertest"
	"github.com/conclave-secrets/conclave/fsm"
)

// The feature level rises only when the last member supports it; until then a node can be downgraded.
func TestLevelRisesWithTheLastMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		old := map[string]bool{"n0": true, "n1": true, "n2": true}
		c := clustertest.New(t, 1, 3, func(cfg *cluster.Config) {
			if old[cfg.ID] {
				cfg.FeatureLevel = fsm.LevelFirst
			}
		})
		defer c.Close()
		for _, r := range c.Replicas {
			r.Ledger.FoundAt(fsm.LevelFirst)
		}
		level := func(want uint64, when string) {
			t.Helper()
			<-time.After(time.Minute)
			propose(t, c.Leader().Node, put("k", when))
			for _, r := range c.Replicas {
				if r.Node == nil {
					continue
				}
				if _, err := read(within(t, time.Minute), r); err != nil {
					t.Fatal(err)
				}
				if got := r.Ledger.FeatureLevel(); got != want {
					t.Errorf("%s: %s is at level %d, want %d", when, r.ID, got, want)
				}
			}
		}
		upgrade := func(id string, to bool) {
			for _, r := range c.Replicas {
				if r.ID == id {
					c.Kill(r)
					old[id] = !to
					c.Start(r)
				}
			}
		}
		level(fsm.LevelFirst, "before the upgrade")
		upgrade("n0", true)
		upgrade("n1", true)
		level(fsm.LevelFirst, "with one old node left")
		upgrade("n1", false)
		level(fsm.LevelFirst, "after one step back")
		upgrade("n1", true)
		c.Kill(c.Replicas[2])
		level(fsm.LevelFirst, "with the old node away")
		old["n2"] = false
		c.Start(c.Replicas[2])
		level(fsm.FeatureLevel, "with all nodes upgraded")
	})
}

// A batch that a member of the first release could not accept is rejected immediately with that reason, on a follower too. It is
// accepted once all are upgraded.
func TestLargeBatchesNeedTheLevel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, 2, 3, func(cfg *cluster.Config) { cfg.FeatureLevel = fsm.LevelFirst })
		defer c.Close()
		for _, r := range c.Replicas {
			r.Ledger.FoundAt(fsm.LevelFirst)
		}
		large := put("k", string(make([]byte, 5<<20)))
		for _, r := range []*clustertest.Replica{c.Leader(), c.Follower()} {
			began := time.Now()
			_, err := r.Node.Propose(within(t, time.Minute), large)
			var size *fsm.TooLargeError
			if !errors.As(err, &size) || !errors.Is(err, fsm.ErrNotDone) || time.Since(began) > 0 {
				t.Errorf("5 MiB at %s: %v after %v", r.ID, err, time.Since(began))
			}
		}
		<-time.After(time.Second) // so that the level rises at the same index on all nodes
		for _, r := range c.Replicas {
			r.Ledger.FoundAt(fsm.FeatureLevel)
		}
		for _, r := range []*clustertest.Replica{c.Leader(), c.Follower()} {
			propose(t, r.Node, large)
		}
	})
}

// A node may learn of a higher level before the leader does, which then makes it resend its proposals. A batch that no release
// can read is rejected permanently.
func TestOrdersAheadOfTheLevel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, 4, 1, func(cfg *cluster.Config) { cfg.FeatureLevel = fsm.LevelFirst })
		defer c.Close()
		l := c.Leader()
		l.Ledger.FoundAt(fsm.LevelFirst)
		signed := fsm.EncodeBundle(&fsm.Bundle{Key: 1, Signature: make([]byte, 64), Batches: [][]byte{fsm.EncodeBatch(put("k", "v"))}})
		replies, err := c.Network.Transport("ahead").Propose(within(t, time.Minute), cluster.Peer{ID: l.ID, Address: l.ID},
			[]cluster.RawBatch{signed, []byte("noise")})
		if err != nil || len(replies) != 2 || replies[0].Code != cluster.ReplyNotLeader || replies[1].Code != cluster.ReplyMalformed {
			t.Errorf("got %+v, %v", replies, err)
		}
	})
}

// While a node may be downgraded to the first release, its snapshots have the contents that this release needs. Once the level
// has risen they are empty.
func TestSnapshotsHaveContentsBelowTheLevel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		old := true
		c := clustertest.New(t, 3, 3, func(cfg *cluster.Config) {
			if old {
				cfg.FeatureLevel = fsm.LevelFirst
			}
		})
		defer c.Close()
		for _, r := range c.Replicas {
			r.Ledger.FoundAt(fsm.LevelFirst)
		}
		propose(t, c.Leader().Node, put("k", "v"))
		size := func(r *clustertest.Replica) int64 {
			t.Helper()
			list, err := r.Snapshots.List()
			if err != nil || len(list) != 1 {
				t.Fatalf("snapshots of %s: %v %v", r.ID, list, err)
			}
			return list[0].Size
		}
		for _, r := range c.Replicas {
			if err := r.Node.Snapshot(within(t, time.Minute)); err != nil {
				t.Fatal(err)
			}
			if size(r) == 0 {
				t.Errorf("%s took an empty snapshot at the first level", r.ID)
			}
		}
		old = false
		for _, r := range c.Replicas {
			c.Kill(r)
			c.Start(r)
		}
		<-time.After(5 * time.Minute)
		for _, r := range c.Replicas {
			if level := r.Ledger.FeatureLevel(); level < fsm.LevelNotes || size(r) != 0 {
				t.Errorf("%s is at level %d and has a snapshot of %d bytes", r.ID, level, size(r))
			}
		}
	})
}
