package cluster_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/conclave-secrets/conclave/cluster"
	"github.com/conclave-secrets/conclave/cluster/clustertest"
	"github.com/conclave-secrets/conclave/fsm"
)

// A resend sends a snapshot again, after some changes to its request.
type resend func(changes ...func(*raft.InstallSnapshotRequest)) error

// replayingTransport can send the first snapshot again, and lose the response to one message with entries.
type replayingTransport struct {
	cluster.Transport
	again        chan resend
	loseResponse *atomic.Bool
	giveUpEarly  *atomic.Value // the id of a follower: like loseResponse, but before it has handled the message
}

func (r replayingTransport) InstallSnapshot(id raft.ServerID, to raft.ServerAddress, req *raft.InstallSnapshotRequest,
	resp *raft.InstallSnapshotResponse, data io.Reader) error {
	image, err := io.ReadAll(data)
	send := func(resp *raft.InstallSnapshotResponse) error {
		return r.Transport.InstallSnapshot(id, to, req, resp, bytes.NewReader(image))
	}
	if err == nil {
		err = send(resp)
	}
	if err == nil && len(r.again) == 0 {
		r.again <- func(changes ...func(*raft.InstallSnapshotRequest)) error {
			for _, change := range changes {
				change(req)
			}
			var second raft.InstallSnapshotResponse
			if err := send(&second); err != nil || second.Success {
				return err
			}
			return errors.New("the follower has rejected it")
		}
	}
	return err
}

func (r replayingTransport) AppendEntries(id raft.ServerID, to raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	if len(req.Entries) > 0 && r.giveUpEarly.CompareAndSwap(string(id), "") {
		go func() { _ = r.Transport.AppendEntries(id, to, req, &raft.AppendEntriesResponse{}) }() // nobody waits for the response
		<-time.After(10 * time.Millisecond)
		return clustertest.ErrLost
	}
	err := r.Transport.AppendEntries(id, to, req, resp)
	if err == nil && len(req.Entries) > 0 && r.loseResponse.Swap(false) {
		return clustertest.ErrLost
	}
	return err
}

// afterSnapshot returns a cluster whose quorum needs a follower that has just installed a snapshot.
func afterSnapshot(t *testing.T) (c *clustertest.Cluster, follower *clustertest.Replica, replay replayingTransport) {
	replay = replayingTransport{again: make(chan resend, 1), loseResponse: new(atomic.Bool), giveUpEarly: new(atomic.Value)}
	c = clustertest.New(t, 1, 3, func(cfg *cluster.Config) {
		cfg.SnapshotThreshold, cfg.SnapshotRetain, cfg.Transport = 8, 1, replayingTransport{cfg.Transport, replay.again, replay.loseResponse, replay.giveUpEarly}
	})
	leader := c.Leader()
	others := followersOf(c, leader)
	<-time.After(3 * time.Second)
	c.Kill(others[0])
	for range 40 {
		succeeds(t, writeKey(leader, "old"))
	}
	succeeds(t, leader.Node.Snapshot(timeout(time.Minute)))
	c.Start(others[0])
	<-time.After(3 * time.Second)
	c.Kill(others[1])
	return c, others[0], replay
}

// The follower confirms a late snapshot, so that the leader continues with entries, but does not install it.
func TestL25LateSnapshotKeepsTheState(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, follower, replay := afterSnapshot(t)
		defer c.Close()
		succeeds(t, writeKey(c.Leader(), "new"))
		<-time.After(time.Second)
		err := (<-replay.again)()
		if _, kept := follower.Ledger.Get("new"); err != nil || !kept {
			t.Errorf("the late snapshot: %v; the later write is kept: %v", err, kept)
		}
	})
}

// A follower must not confirm an old snapshot whose last entry it never had, or the leader would take its log for matching.
func TestOldSnapshotOfAnotherHistoryIsRejected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, follower, replay := afterSnapshot(t)
		defer c.Close()
		succeeds(t, writeKey(c.Leader(), "new"))
		<-time.After(time.Second)
		err := (<-replay.again)(func(req *raft.InstallSnapshotRequest) { req.LastLogTerm += 100 })
		if err == nil || !strings.Contains(err.Error(), "another history") {
			t.Errorf("got %v, want a rejection that names another history", err)
		}
		if _, kept := follower.Ledger.Get("new"); !kept {
			t.Error("the follower has lost the later write")
		}
	})
}

func TestL25LateSnapshotKeepsTheConfiguration(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, follower, replay := afterSnapshot(t)
		defer c.Close()
		succeeds(t, c.Leader().Node.AddNonvoter(timeout(time.Minute), cluster.Peer{ID: "new", Address: "new"}))
		if err := (<-replay.again)(); err != nil || len(follower.Node.Members()) != 4 {
			t.Errorf("the late snapshot: %v; then the members are %v", err, follower.Node.Members())
		}
	})
}

func TestL26LostResponseAfterASnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _, replay := afterSnapshot(t)
		defer c.Close()
		replay.loseResponse.Store(true)
		succeeds(t, writeKey(c.Leader(), "new"))
	})
}

// On a slow disk, the repetition arrives while the first message is still being stored.
func TestL26RepetitionDuringTheFirstAppend(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, follower, replay := afterSnapshot(t)
		defer c.Close()
		follower.Log.Stall(time.Second)
		replay.giveUpEarly.Store(follower.ID)
		succeeds(t, writeKey(c.Leader(), "new"))
		if n := follower.Ledger.Restores(); n != 1 {
			t.Errorf("the follower has needed %d snapshots", n)
		}
	})
}

// rolledBack returns a stopped sole voter whose disk lacks the key "lost", which its standbys have applied.
func rolledBack(t *testing.T) (*sitePair, *clustertest.Replica) {
	s := newSitePair(t, 1, 1, nil)
	voter := s.Leader()
	kept := voter.Node.Stats().Last
	s.must(writeKey(voter, "lost"))
	<-time.After(time.Second)
	last := voter.Node.Stats().Last
	s.Kill(voter)
	s.must(voter.Log.DeleteRange(kept+1, last))
	voter.Ledger = clustertest.NewLedger()
	return s, voter
}

func TestRolledBackSoleVoterHalts(t *testing.T) {
	for _, isolated := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			s, voter := rolledBack(t)
			defer s.Close()
			if isolated {
				s.cut()
			}
			s.Start(voter)
			if err := writeKey(voter, "stale"); (err == nil) != isolated {
				t.Errorf("isolated: %v; a write: %v", isolated, err)
			}
			s.Network.Heal()
			<-time.After(10 * time.Second)
			s.Kill(voter)
			for _, err := range []error{voter.Fatal(), s.TryStart(voter)} {
				if !strings.Contains(fmt.Sprint(err), "older than another member's") {
					t.Fatalf("the voter halts, or starts again, with %v", err)
				}
			}
			promoted, _ := s.promote(s.dr)
			if _, kept := promoted.Ledger.Get("lost"); !kept {
				t.Error("the standby has lost a write")
			}
			s.cut()
			s.must(cluster.GoOnAlone(voter.Ledger, voter.Log, voter.Log, snapshotStoreOf(s.Cluster, voter), cluster.Peer{ID: voter.ID, Address: voter.ID}))
			s.Start(voter)
		})
	}
}

// After two starts without contact, the voter's log is long enough to pass its own check.
func TestFollowerHaltsBeforeItLosesAppliedEntries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, voter := rolledBack(t)
		defer s.Close()
		s.cut()
		s.Start(voter)
		s.must(writeKey(voter, "stale"))
		s.Kill(voter)
		s.Network.Heal()
		s.Start(voter)
		<-time.After(10 * time.Second)
		for _, r := range s.dr {
			if _, stale := r.Ledger.Get("stale"); stale || !strings.Contains(fmt.Sprint(r.Fatal()), "two histories") {
				t.Errorf("%s has the other history's write: %v; it halts with %v", r.ID, stale, r.Fatal())
			}
		}
	})
}

// The follower may apply the first entries after a snapshot before they are repeated. If it also has an uncommitted configuration, it
// accepts no further snapshot (L25), so it must accept the repetition.
func TestL26RepetitionOfAppliedEntries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var holding, loseResponse atomic.Bool
		snapshots := make(chan resend, 1)
		c := clustertest.New(t, 1, 3, func(cfg *cluster.Config) {
			cfg.SnapshotThreshold, cfg.SnapshotRetain = 8, 1
			cfg.Transport = replayingTransport{cfg.Transport, snapshots, &loseResponse, new(atomic.Value)}
		})
		defer c.Close()
		leader := c.Leader()
		others := followersOf(c, leader)
		returning := others[0]
		c.Kill(returning)
		for range 40 {
			succeeds(t, writeKey(leader, "old"))
		}
		succeeds(t, leader.Node.Snapshot(timeout(time.Minute)))
		holding.Store(true)
		c.Network.SetDrop(func(_, to string, message any) bool {
			m, ok := message.(*raft.AppendEntriesRequest)
			return ok && to == returning.ID && m.PrevLogEntry > 0 && len(snapshots) > 0 && holding.Load()
		})
		c.Start(returning)
		<-time.After(5 * time.Second)
		if len(snapshots) == 0 {
			t.Fatal("no snapshot was sent")
		}
		succeeds(t, writeKey(leader, "committed"))
		c.Kill(others[1])
		if err := leader.Node.AddNonvoter(timeout(time.Second), cluster.Peer{ID: "new", Address: "new"}); !errors.Is(err, fsm.ErrUnknown) {
			t.Fatalf("adding a member without a quorum: %v", err)
		}
		loseResponse.Store(true)
		holding.Store(false)
		succeeds(t, writeKey(leader, "new"))
		if loseResponse.Load() {
			t.Error("no response was lost, so the test shows nothing")
		}
	})
}

// repeatingTransport can repeat the first message with entries that is sent to a node after its id was stored in to.
type repeatingTransport struct {
	cluster.Transport
	to     *atomic.Value
	repeat chan func(*raft.AppendEntriesResponse) error
}

func (r repeatingTransport) AppendEntries(id raft.ServerID, to raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	if len(req.Entries) > 0 && r.to.CompareAndSwap(string(id), "") {
		kept := *req
		r.repeat <- func(resp *raft.AppendEntriesResponse) error { return r.Transport.AppendEntries(id, to, &kept, resp) }
	}
	return r.Transport.AppendEntries(id, to, req, resp)
}

// The follower may even have compacted its log before the entries are repeated.
func TestL26RepetitionOfCompactedEntries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		to, repeat := new(atomic.Value), make(chan func(*raft.AppendEntriesResponse) error, 1)
		c := clustertest.New(t, 1, 3, func(cfg *cluster.Config) {
			cfg.SnapshotThreshold, cfg.SnapshotRetain = 8, 1
			cfg.Transport = repeatingTransport{cfg.Transport, to, repeat}
		})
		defer c.Close()
		leader, follower := c.Leader(), c.Follower()
		succeeds(t, writeKey(leader, "first"))
		repeated := leader.Node.Stats().Last + 1
		to.Store(follower.ID)
		for range 40 {
			succeeds(t, writeKey(leader, "later"))
		}
		<-time.After(time.Second)
		succeeds(t, follower.Node.Snapshot(timeout(time.Minute)))
		if first, err := follower.Log.FirstIndex(); err != nil || first != 0 && first <= repeated {
			t.Fatalf("the follower still has entry %d, so the test shows nothing: %v", repeated, err)
		}
		var response raft.AppendEntriesResponse
		if err := (<-repeat)(&response); err != nil || !response.Success {
			t.Errorf("the repetition is rejected: %v", err)
		}
	})
}
