package cluster_test

import (
	"bytes"
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/conclave-secrets/conclave/cluster"
	"github.com/conclave-secrets/conclave/cluster/clustertest"
	"github.com/conclave-secrets/conclave/fsm"
)

// takeImage restarts some nodes, and returns a function that starts them again with the disks that they had then.
func (c *admitting) takeImage(t *testing.T, nodes ...*clustertest.Replica) (revert func()) {
	var copies []*clustertest.Replica
	for _, r := range nodes {
		c.Kill(r)
		copies = append(copies, copyDisk(t, r))
	}
	for _, r := range nodes {
		c.start(r)
	}
	return func() {
		for i, r := range nodes {
			c.Kill(r)
			r.Ledger, r.Log, r.Snapshots = copies[i].Ledger, copies[i].Log, copies[i].Snapshots
		}
		<-time.After(3 * time.Second)
		for _, r := range nodes {
			c.start(r)
		}
	}
}

// copyDisk copies the state, the log and the term of a stopped node that has no snapshot.
func copyDisk(t *testing.T, r *clustertest.Replica) *clustertest.Replica {
	image := &clustertest.Replica{Ledger: clustertest.NewLedger(), Log: clustertest.NewDisk(), Snapshots: raft.NewInmemSnapshotStore()}
	state, err := r.Ledger.Snapshot()
	succeeds(t, err)
	var encoded bytes.Buffer
	_, err = state.WriteTo(&encoded)
	succeeds(t, err)
	succeeds(t, image.Ledger.Restore(&encoded))
	for index, entry := uint64(1), new(raft.Log); r.Log.GetLog(index, entry) == nil; index, entry = index+1, new(raft.Log) {
		succeeds(t, image.Log.StoreLog(entry))
	}
	term, err := r.Log.GetUint64([]byte("CurrentTerm"))
	succeeds(t, err)
	succeeds(t, image.Log.SetUint64([]byte("CurrentTerm"), term))
	return image
}

func checkHalted(t *testing.T, r *clustertest.Replica, why, keptKey string) {
	t.Helper()
	if err := r.Node.Halted(); err == nil || !strings.Contains(err.Error(), why) {
		t.Errorf("%s halts for %v, want %q", r.ID, err, why)
	}
	if _, kept := r.Ledger.Get(keptKey); !kept {
		t.Errorf("%s has lost its key %q", r.ID, keptKey)
	}
}

// The first node starts from an image that was taken before the others joined, and leads beside their leader.
func TestRevertedFirstNodeHalts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newAdmitting(t, fsm.FeatureLevel, 1, nil)
		defer c.Close()
		first := c.Leader()
		revert := c.takeImage(t, first)
		second := c.join("second")
		c.join("third")
		c.Network.Isolate(first.ID)
		revert()
		for range 20 { // its log becomes the longest
			succeeds(t, writeKey(first, "own"))
		}
		c.Network.Heal()
		<-time.After(3 * time.Second)
		checkHalted(t, first, "older than another member's", "own")
		succeeds(t, writeKey(second, "later"))
		c.Kill(first)
		if c.TryStart(first) == nil {
			t.Error("it starts again")
		}
	})
}

// A sole voter starts from an image that was taken before its standby joined.
func TestRevertedVoterDoesNotDismissItsStandby(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newAdmitting(t, fsm.FeatureLevel, 1, nil)
		defer c.Close()
		voter := c.Leader()
		revert := c.takeImage(t, voter)
		standby := c.join(cluster.InSite("s", "dr"))
		succeeds(t, writeKey(standby, "newer"))
		<-time.After(time.Second)
		c.Network.Isolate(voter.ID)
		revert()
		for range 20 {
			succeeds(t, writeKey(voter, "own"))
		}
		c.Network.Heal()
		<-time.After(time.Minute)
		checkHalted(t, voter, "older than another member's", "own")
		if _, kept := standby.Ledger.Get("newer"); !kept || standby.Node.Dismissed() || standby.Node.Halted() != nil {
			t.Errorf("the standby has its data: %v; is dismissed: %v; halts for %v", kept, standby.Node.Dismissed(), standby.Node.Halted())
		}
	})
}

// Three voters start from their images, and use the same term and indexes again.
func TestStandbyOfARevertedSiteHalts(t *testing.T) {
	for name, writes := range map[string]int{"the site has written less": 1, "the site has written more": 30, "the site has compacted its log": 100} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newAdmitting(t, fsm.FeatureLevel, 3, func(cfg *cluster.Config) {
					cfg.SnapshotThreshold, cfg.SnapshotRetain, cfg.SnapshotInterval = 50, 1, time.Second
				})
				defer c.Close()
				standby := c.join(cluster.InSite("s", "dr"))
				revert := c.takeImage(t, c.Replicas[:3]...)
				for range 10 {
					succeeds(t, writeKey(standby, "abandoned"))
				}
				<-time.After(time.Second)
				c.Network.Isolate(standby.ID)
				revert()
				for range writes {
					succeeds(t, writeKey(c.Leader(), "new"))
				}
				<-time.After(5 * time.Second)
				c.Network.Heal()
				<-time.After(3 * time.Second)
				checkHalted(t, standby, "two histories", "abandoned")
				succeeds(t, writeKey(c.Leader(), "later"))
			})
		})
	}
}

// lowReadIndex makes a leader look as if it had committed only the first entry.
type lowReadIndex struct{ cluster.Transport }

func (lowReadIndex) ReadIndex(context.Context, cluster.Peer, uint64) (uint64, error) { return 1, nil }

// A read can reach a leader with another history before that leader's lineage reaches the follower.
func TestReadIndexBelowTheAppliedOneIsRejected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newAdmitting(t, fsm.FeatureLevel, 3, func(cfg *cluster.Config) { cfg.Transport = lowReadIndex{cfg.Transport} })
		defer c.Close()
		if _, err := c.Follower().Node.ReadIndex(timeout(time.Second)); err == nil {
			t.Error("the read is confirmed")
		}
	})
}

// After a crash, the third voter's state is from before the others' images. Only its log has the newer writes.
func TestCrashedVoterKeepsItsHistory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newAdmitting(t, fsm.FeatureLevel, 3, nil)
		defer c.Close()
		intact := c.Replicas[2]
		c.Kill(intact)
		flushed := copyDisk(t, intact).Ledger
		c.start(intact)
		revert := c.takeImage(t, c.Replicas[:2]...)
		succeeds(t, writeKey(intact, "newer"))
		succeeds(t, writeKey(intact, "last"))
		<-time.After(time.Second)
		c.Kill(intact)
		intact.Ledger = flushed
		revert()
		succeeds(t, writeKey(c.Leader(), "other"))
		c.start(intact)
		<-time.After(3 * time.Second)
		checkHalted(t, intact, "two histories", "newer")
	})
}
