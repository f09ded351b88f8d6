package cluster_test

import (
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/conclave-secrets/conclave/cluster"
	"github.com/conclave-secrets/conclave/cluster/clustertest"
	"github.com/conclave-secrets/conclave/storage/raftlog"
)

// snapshotStoreOf returns r's snapshot store for a process without a transport, which Raft's in-memory store needs.
func snapshotStoreOf(c *clustertest.Cluster, r *clustertest.Replica) raft.SnapshotStore {
	return shelf{r.Snapshots, c.Network.Transport("nobody")}
}

type shelf struct {
	raft.SnapshotStore
	via raft.Transport
}

func (s shelf) Create(v raft.SnapshotVersion, index, term uint64, all raft.Configuration, since uint64, _ raft.Transport) (raft.SnapshotSink, error) {
	return s.SnapshotStore.Create(v, index, term, all, since, s.via)
}

// leadsAlone starts r and checks that it is the only member, accepts writes, and survives a restart.
func leadsAlone(t *testing.T, c *clustertest.Cluster, r *clustertest.Replica, after cluster.Remains) {
	t.Helper()
	restored := r.Ledger.Restores()
	for i := range 2 {
		c.Start(r)
		if r.Ledger.Restores() > restored {
			t.Error("it reads a state again that it has")
		}
		if l := c.Leader(); l != r || len(r.Node.Members()) != 1 {
			t.Fatalf("%s leads, with the members %v", l.ID, r.Node.Members())
		}
		wrote := propose(t, r.Node, put("after", fmt.Sprint(i)))
		if now := r.Node.Stats(); wrote.Index <= after.Index || now.Term < after.Term {
			t.Errorf("it wrote entry %d in term %d, after entry %d of term %d", wrote.Index, now.Term, after.Index, after.Term)
		}
		c.Kill(r)
	}
}

// When the others are permanently lost, one node recovers alone. All entries that it had received are applied, even those not
// known to be committed, and a dry run lists them first.
func TestOneNodeGoesOnAlone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _, holder, lacks, last := acknowledgedByTwo(t)
		defer c.Close()
		c.Kill(lacks)
		has, err := cluster.Survey(holder.Ledger, holder.Log, holder.Snapshots)
		applied, _ := holder.Ledger.Applied()
		if err != nil || has.Index != last || has.Term == 0 || has.Unsettled != last-applied || has.Unsettled == 0 || len(has.Members) != 3 || has.At.IsZero() {
			t.Errorf("it has %+v, %v; want entries up to %d, of which %d are applied", has, err, last, applied)
		}
		if value(holder) != "old" {
			t.Errorf("to look has made the value %q", value(holder))
		}
		// It once lost the tail of its log, and would wait for others that never return.
		if err := holder.Log.SetUint64([]byte("ConclavePromised"), last+100); err != nil {
			t.Fatal(err)
		}
		durable := &flushed{Ledger: holder.Ledger}
		if err := cluster.GoOnAlone(durable, holder.Log, holder.Log, snapshotStoreOf(c, holder), cluster.Peer{ID: holder.ID, Address: holder.ID}); err != nil {
			t.Fatal(err)
		}
		if owes, err := holder.Log.GetUint64([]byte("ConclavePromised")); err != nil || owes != 0 || durable.upTo != last+recoveryGap {
			t.Errorf("it owes entries up to %d, and is durable up to %d, want 0 and %d: %v", owes, durable.upTo, last+recoveryGap, err)
		}
		leadsAlone(t, c, holder, has)
		if value(holder) != "new" {
			t.Errorf("it has %q, want what it had received last", value(holder))
		}
	})
}

// recoveryGap is the number of indexes that a recovery skips.
const recoveryGap = 1_000_000_000

// flushed records the index up to which it was flushed.
type flushed struct {
	*clustertest.Ledger
	upTo uint64
}

func (f *flushed) Flush() error {
	f.upTo, _ = f.Applied()
	return nil
}

// A node that has applied its whole log, and recorded that in a snapshot, has no uncommitted entries. It knows the membership as
// of its last entry.
func TestSettledNodesGoOnAlone(t *testing.T) {
	for _, noted := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			c := clustertest.New(t, 46, 3, func(cfg *cluster.Config) { cfg.NoPromotion = true })
			defer c.Close()
			r := c.Leader()
			propose(t, r.Node, put("k", "v"))
			if err := r.Node.AddNonvoter(timeout(time.Second), cluster.Peer{ID: "last", Address: "last"}); err != nil {
				t.Fatal(err)
			}
			if noted {
				if err := r.Node.Snapshot(timeout(time.Second)); err != nil {
					t.Fatal(err)
				}
			}
			end := r.Node.Stats().Last
			for _, r := range c.Replicas {
				c.Kill(r)
			}
			has, err := cluster.Survey(r.Ledger, r.Log, r.Snapshots)
			if err != nil || has.Index != end || has.Unsettled != 0 || len(has.Members) != 4 || has.At.IsZero() {
				t.Errorf("with a snapshot %v: it has %+v, want entry %d and four members: %v", noted, has, end, err)
			}
			if err := cluster.GoOnAlone(r.Ledger, r.Log, r.Log, snapshotStoreOf(c, r), cluster.Peer{ID: r.ID, Address: r.ID}); err != nil {
				t.Fatal(err)
			}
			leadsAlone(t, c, r, has)
		})
	}
}

// A node whose state is gone rebuilds it from a complete log, however long.
func TestLongLogsAreReplayedAlone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, 43, 3, nil)
		defer c.Close()
		for i := range 200 {
			propose(t, c.Leader().Node, put(fmt.Sprint("k", i), "v"))
		}
		r := c.Leader()
		for _, r := range c.Replicas {
			c.Kill(r)
		}
		effects := r.Ledger.Effects()
		r.Ledger = clustertest.NewLedger()
		has, err := cluster.Survey(r.Ledger, r.Log, r.Snapshots)
		if err != nil || has.Unsettled != has.Index {
			t.Errorf("%+v, %v", has, err)
		}
		if err := cluster.GoOnAlone(r.Ledger, r.Log, r.Log, snapshotStoreOf(c, r), cluster.Peer{ID: r.ID, Address: r.ID}); err != nil {
			t.Fatal(err)
		}
		if index, _ := r.Ledger.Applied(); index != has.Index+recoveryGap || r.Ledger.Effects() != effects {
			t.Errorf("it has %d writes up to %d, want %d up to %d", r.Ledger.Effects(), index, effects, has.Index+recoveryGap)
		}
		leadsAlone(t, c, r, has)
	})
}

// Recovery includes a leader's snapshot that the node had not applied yet. A state that is older than what was flushed is
// corrupt, and recovery fails.
func TestSnapshotsCountAlone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, 44, 1, nil)
		defer c.Close()
		r := c.Leader()
		propose(t, r.Node, put("k", "v"))
		c.Kill(r)
		index, term := r.Ledger.Applied()
		voters := raft.Configuration{Servers: []raft.Server{{ID: "n0", Address: "n0"}, {ID: "n1", Address: "n1"}}}
		for _, contents := range []bool{true, false} {
			extra := c.Add(fmt.Sprint("extra", contents), nil)
			sink, err := snapshotStoreOf(c, extra).Create(raft.SnapshotVersionMax, index, term, voters, 1, nil)
			if err != nil {
				t.Fatal(err)
			}
			view, err := r.Ledger.Snapshot()
			if contents && err == nil {
				_, err = view.WriteTo(sink)
			}
			if err := errors.Join(err, sink.Close()); err != nil {
				t.Fatal(err)
			}
			has, err := cluster.Survey(extra.Ledger, extra.Log, extra.Snapshots)
			self := cluster.Peer{ID: extra.ID, Address: extra.ID}
			if !contents {
				if again := cluster.GoOnAlone(extra.Ledger, extra.Log, extra.Log, snapshotStoreOf(c, extra), self); !errors.Is(err,
					cluster.ErrStateLost) || !errors.Is(again, cluster.ErrStateLost) {
					t.Errorf("the state is gone: %v, %v", err, again)
				}
				continue
			}
			if err != nil || has.Index != index || has.Term != term || has.Unsettled != 0 || len(has.Members) != 2 {
				t.Errorf("it has %+v, %v; want entry %d of term %d", has, err, index, term)
			}
			if err := cluster.GoOnAlone(extra.Ledger, extra.Log, extra.Log, snapshotStoreOf(c, extra), self); err != nil {
				t.Fatal(err)
			}
			if value(extra) != "v" {
				t.Errorf("it has %q", value(extra))
			}
			leadsAlone(t, c, extra, has)
		}
	})
}

// Recovery never lowers the term: not below the state's, and not below one in which the node may have voted since.
func TestTermsGoOnAlone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, 45, 1, nil)
		defer c.Close()
		r := c.Leader()
		propose(t, r.Node, put("k", "v"))
		c.Kill(r)
		_, term := r.Ledger.Applied()
		for known, want := range map[uint64]uint64{0: term, term - 1: term, term + 7: term + 7} {
			disk := clustertest.NewDisk()
			if known > 0 {
				if err := disk.SetUint64([]byte("CurrentTerm"), known); err != nil {
					t.Fatal(err)
				}
			}
			if err := cluster.BeginAlone(r.Ledger, stableOf{disk, known > 0}, snapshotStoreOf(c, r), cluster.Peer{ID: "n0", Address: "n0"}); err != nil {
				t.Fatal(err)
			}
			if got, err := disk.GetUint64([]byte("CurrentTerm")); err != nil || got != want {
				t.Errorf("from term %d, with a state of term %d, it goes on in %d, want %d: %v", known, term, got, want, err)
			}
		}
	})
}

// stableOf reports a missing key as storage/raftlog does.
type stableOf struct {
	*clustertest.Disk
	known bool
}

func (s stableOf) GetUint64(key []byte) (uint64, error) {
	if !s.known {
		return 0, raftlog.ErrKeyNotFound
	}
	return s.Disk.GetUint64(key)
}
