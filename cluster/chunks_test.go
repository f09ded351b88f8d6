package cluster_test

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/conclave-secrets/conclave/cluster"
	"github.com/conclave-secrets/conclave/cluster/clustertest"
)

// A large batch is sent and logged in chunks, and is applied whole everywhere: on leader and followers, on replay after a
// restart, and on a new node.
func TestLargeEntriesComeInPieces(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, 41, 3, func(cfg *cluster.Config) { cfg.NoPromotion = true })
		defer c.Close()
		var largest atomic.Int64
		c.Network.SetDrop(func(_, _ string, message any) bool {
			if m, ok := message.(*raft.AppendEntriesRequest); ok {
				for _, l := range m.Entries {
					largest.Store(max(largest.Load(), int64(len(l.Data)))) // one call at a time
				}
			}
			return false
		})
		value := strings.Repeat("v", 5<<20)
		propose(t, c.Leader().Node, put("large", value))
		if got := largest.Load(); got > 1<<20 || got == 0 {
			t.Errorf("the largest entry has %d bytes, want 1 MiB", got)
		}
		holds := func(r *clustertest.Replica) {
			t.Helper()
			if _, err := r.Node.ReadIndex(timeout(10 * time.Second)); err != nil {
				t.Fatalf("%s: %v", r.ID, err)
			}
			if got, _ := r.Ledger.Get("large"); string(got.Value) != value {
				t.Errorf("%s has %d bytes, want %d", r.ID, len(got.Value), len(value))
			}
		}
		for _, r := range c.Replicas {
			holds(r)
		}
		last := c.Replicas[0]
		c.Kill(last)
		last.Ledger = clustertest.NewLedger() // no snapshot was taken: the log has everything
		c.Start(last)
		holds(last)
		extra := c.Add("n3", nil)
		c.Start(extra)
		if err := c.Leader().Node.AddNonvoter(timeout(time.Second), cluster.Peer{ID: "n3", Address: "n3"}); err != nil {
			t.Fatal(err)
		}
		holds(extra)
	})
}

// Leaders that die between an entry's chunks leave nothing harmful behind, and frequent snapshots never split the chunks.
func TestPiecesOfDeadLeaders(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, 42, 3, func(cfg *cluster.Config) {
			cfg.SnapshotThreshold, cfg.SnapshotInterval, cfg.SnapshotRetain = 4, 5*time.Millisecond, 1
		})
		defer c.Close()
		for i := range 30 {
			l := c.Leader()
			value := strings.Repeat(string(rune('a'+i%26)), 5<<20)
			done, leads := make(chan error, 1), l.Node
			go func() {
				_, err := leads.Propose(timeout(10*time.Second), put("large", value))
				done <- err
			}()
			<-time.After(time.Duration(i) * 500 * time.Microsecond)
			c.Kill(l)
			err := <-done
			c.Start(l)
			propose(t, c.Leader().Node, put(fmt.Sprint("small", i), "v"))
			for _, r := range c.Replicas {
				if _, lost := r.Node.ReadIndex(timeout(10 * time.Second)); lost != nil {
					t.Fatalf("round %d: %s: %v, halted %v", i, r.ID, lost, r.Fatal())
				}
				got, _ := r.Ledger.Get("large")
				if whole := len(got.Value) == 5<<20 || len(got.Value) == 0; !whole || err == nil && string(got.Value) != value {
					t.Fatalf("round %d: %s has %d bytes of another value; the write: %v", i, r.ID, len(got.Value), err)
				}
			}
		}
	})
}
