package cluster_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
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

// If any disk call fails during a first start or a restart, the node does not start, and reports why.
func TestNoNodeStartsOnAWornDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, again := range []bool{false, true} {
			for lasts := 0; ; lasts++ {
				var disk *cluster.Worn
				worn := false
				c := clustertest.New(t, 71, 0, func(cfg *cluster.Config) {
					if worn {
						disk = cluster.NewWorn(cfg.Log, cfg.Stable, cfg.Snapshots, lasts)
						cfg.Log, cfg.Stable, cfg.Snapshots = disk, disk, disk
					}
				})
				r := c.Add("n0", []cluster.Peer{{ID: "n0", Address: "n0"}})
				if again {
					c.Start(r)
					propose(t, c.Leader().Node, put("k", "v"))
					c.Kill(r)
				}
				worn = true
				err := c.TryStart(r)
				failed := disk.HasFailed()
				c.Close()
				if !failed {
					if err != nil || lasts < 5 {
						t.Errorf("again %v: on a whole disk it makes %d calls, and starts with %v", again, lasts, err)
					}
					break
				}
				if err == nil || !strings.Contains(err.Error(), cluster.ErrWorn.Error()) { // Raft passes on only the error's text
					t.Errorf("again %v: call %d of the disk fails, and it starts with %v", again, lasts+1, err)
				}
			}
		}
	})
}

// A follower answers every request with "not the leader", and a leader reports an unknown member. An address belongs to one
// member.
func TestWhoIsToldWhat(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, 72, 3, nil)
		defer c.Close()
		l, f := c.Leader(), c.Follower()
		propose(t, l.Node, put("k", "v"))
		ctx := timeout(time.Second)
		lost, err := c.Network.Transport("asks").Change(ctx, cluster.Peer{ID: l.ID, Address: l.ID}, cluster.Change{Kind: cluster.ChangeLearn, ID: "nobody"})
		if err != nil {
			t.Fatal(err)
		}
		for i, s := range []struct{ got, want error }{
			{f.Node.Promote(ctx, l.ID), cluster.ErrNotLeader}, {f.Node.StepDown(ctx), cluster.ErrNotLeader},
			{f.Node.AddNonvoter(ctx, cluster.Peer{ID: "n9", Address: "n9"}), cluster.ErrNotLeader},
			{l.Node.Promote(ctx, "nobody"), cluster.ErrUnknownMember}, {lost.Err(), cluster.ErrUnknownMember},
		} {
			if !errors.Is(s.got, s.want) {
				t.Errorf("question %d: %v, want %v", i+1, s.got, s.want)
			}
		}
		last := l.Node.Stats().Last
		if err := l.Node.Promote(ctx, f.ID); err != nil || l.Node.Stats().Last != last {
			t.Errorf("a voter is to get a vote: %v, and %d entries are written", err, l.Node.Stats().Last-last)
		}
		if err := l.Node.AddNonvoter(ctx, cluster.Peer{ID: "n9", Address: f.ID}); err == nil || errors.Is(err, cluster.ErrMembershipMoved) || has(l, "n9") {
			t.Errorf("a second member at one address: %v", err)
		}
	})
}

// A leader that is being demoted confirms no read: it and one other node are not a quorum of the two remaining voters.
func TestLeadersWithoutAVoteAnswerNobody(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, 73, 3, nil)
		defer c.Close()
		l, f := c.Leader(), c.Follower()
		propose(t, l.Node, put("k", "v"))
		<-time.After(time.Second)
		propose(t, l.Node, put("k", "w"))
		c.Network.SetDrop(func(_, _ string, message any) bool {
			m, ok := message.(*raft.AppendEntriesRequest)
			return ok && len(m.Entries) > 0
		})
		cluster.GiveUpOwnVote(l.Node)
		<-time.After(10 * time.Millisecond)
		if votes(l, l.ID) || !l.Node.IsLeader() {
			t.Fatal("it has its vote, or does not lead: the scene is wrong")
		}
		if index, err := l.Node.ReadIndex(timeout(200 * time.Millisecond)); err == nil {
			t.Errorf("it reads at %d", index)
		}
		if index, ok := cluster.VouchedBy(l.Node, f.ID, cluster.Term(l.Node)); ok {
			t.Errorf("it has a follower read at %d", index)
		}
		c.Network.SetDrop(nil)
	})
}

// A leadership transfer that never ends makes Raft reject all entries, in later terms too. Such a node halts after two seconds,
// and another one leads.
func TestL6TransfersThatNeverEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, 74, 3, nil)
		defer c.Close()
		l, f := c.Leader(), c.Follower()
		propose(t, l.Node, put("k", "v"))
		<-time.After(time.Second)
		cluster.LeaveTransfer(f.Node)
		if err := cluster.Stand(f.Node); err != nil {
			t.Fatal(err)
		}
		<-time.After(1900 * time.Millisecond)
		if f.Fatal() != nil || f.Node.IsLeader() {
			t.Errorf("in office it is %v, and halts too early for %v", f.Node.IsLeader(), f.Fatal())
		}
		<-time.After(200 * time.Millisecond)
		if err := f.Fatal(); !errors.Is(err, raft.ErrLeadershipTransferInProgress) {
			t.Errorf("after two seconds it has halted for %v", err)
		}
		propose(t, c.Leader(f).Node, put("k", "w"))
	})
}

// A leader that cannot transfer leadership gives the reason for each voter that it tried. A node that is closed meanwhile says
// so.
func TestHandoversThatFail(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, 75, 3, nil)
		defer c.Close()
		l := c.Leader()
		propose(t, l.Node, put("k", "v"))
		<-time.After(time.Second)
		c.Network.SetDrop(func(_, _ string, message any) bool {
			_, handover := message.(*raft.TimeoutNowRequest)
			return handover
		})
		err := l.Node.StepDown(timeout(10 * time.Second))
		if !errors.Is(err, cluster.ErrNoTarget) {
			t.Errorf("nobody takes over: %v", err)
		}
		for _, r := range others(c, l) {
			if err != nil && !strings.Contains(err.Error(), "to "+r.ID) {
				t.Errorf("it does not tell why %s does not take over: %v", r.ID, err)
			}
		}
		if err := l.Node.Change(timeout(10*time.Second), cluster.Change{Kind: cluster.ChangeRemove, ID: l.ID}); !errors.Is(err, cluster.ErrNoTarget) {
			t.Errorf("it is to be removed, and nobody takes over: %v", err)
		}
		<-time.After(time.Second)
		l = c.Leader()
		ended, leads := make(chan error, 1), l.Node
		go func() { ended <- leads.TransferLeadership(timeout(10*time.Second), others(c, l)[0].ID) }()
		<-time.After(10 * time.Millisecond)
		// It is closed while it is still connected. Otherwise its call to the other node could fail first.
		if err := leads.Close(timeout(time.Minute)); err != nil {
			t.Fatal(err)
		}
		if err := <-ended; !errors.Is(err, cluster.ErrClosed) {
			t.Errorf("it ends while it hands over: %v", err)
		}
	})
}

// A node that hears nothing from the leader is not chosen as successor, even if it answers status calls.
func TestTheDeafDoNotTakeOver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, 88, 3, nil)
		defer c.Close()
		l, f := c.Leader(), c.Follower()
		<-time.After(time.Second)
		c.Network.SetDrop(func(_, to string, message any) bool {
			_, ok := message.(*raft.AppendEntriesRequest)
			return ok && to == f.ID
		})
		<-time.After(time.Second)
		if err := l.Node.TransferLeadership(timeout(10*time.Second), f.ID); !errors.Is(err, cluster.ErrNoTarget) {
			t.Errorf("it goes to one that is deaf: %v", err)
		}
	})
}

// After a full outage, only the clocks of a quorum of voters count: a single voter continues without the non-voters.
func TestVotersAloneKnowTheTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, 76, 1, func(cfg *cluster.Config) { cfg.NoPromotion = true })
		defer c.Close()
		l := c.Leader()
		for _, id := range []string{"n1", "n2"} {
			if err := l.Node.AddNonvoter(timeout(time.Second), cluster.Peer{ID: id, Address: id}); err != nil {
				t.Fatal(err)
			}
		}
		c.Kill(l)
		<-time.After(time.Minute)
		c.Start(l)
		propose(t, c.Leader().Node, put("k", "v"))
	})
}

// A node that is elected after a full outage, and deposed before it learns the time, does not know the time afterwards either.
func TestOfficesThatEndBeforeTheyBegin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, 77, 3, nil)
		defer c.Close()
		propose(t, c.Leader().Node, put("k", "v"))
		for _, r := range c.Replicas {
			c.Kill(r)
		}
		<-time.After(10 * time.Minute)
		c.Network.SetDrop(func(_, _ string, message any) bool { return message == nil }) // time queries, among other calls
		for _, r := range c.Replicas {
			c.Start(r)
		}
		<-time.After(5 * time.Second)
		var first *clustertest.Replica
		for _, r := range c.Replicas {
			if r.Node.Stats().State == "Leader" {
				first = r
			}
		}
		if first == nil {
			t.Fatal("nobody was elected: the scene is wrong")
		}
		c.Network.Isolate(first.ID)
		<-time.After(3 * time.Second)
		if now := first.Node.Now(); now != 0 || first.Node.Stats().State == "Leader" {
			t.Errorf("it takes the time to be %v, and is a %s", now.Time(), first.Node.Stats().State)
		}
		c.Network.SetDrop(nil)
		c.Network.Heal()
		propose(t, c.Leader().Node, put("k", "w"))
	})
}

// A node that is closed during a state comparison does not wait for responses.
func TestComparisonsEndWithTheNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, 78, 3, nil)
		defer c.Close()
		l := c.Leader()
		at, n := propose(t, l.Node, put("k", "v")).Index, l.Node
		c.Kill(l)
		cluster.CompareAt(n, at)
	})
}

// A member's loss of acknowledged entries is logged once, not for each response. If it cannot be demoted, the leader retries
// after a second.
func TestLostAcknowledgementsAreToldOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log bytes.Buffer
		c := clustertest.New(t, 79, 1, func(cfg *cluster.Config) { cfg.Logger = slog.New(slog.NewTextHandler(&log, nil)) })
		defer c.Close()
		l := c.Leader()
		for range 250 {
			cluster.Expose(l.Node, "nobody")
			<-time.After(10 * time.Millisecond)
		}
		c.Close()
		if told := strings.Count(log.String(), "has lost entries"); told != 3 {
			t.Errorf("told %d times in 2.5 seconds, want 3", told)
		}
	})
}

// A node uses the newest membership that it knows, from its log or from a snapshot that it is receiving.
func TestWhoBelongs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, 80, 3, nil)
		defer c.Close()
		f := c.Follower()
		<-time.After(time.Second)
		if !cluster.Belongs(f.Node, "n2", 1, "n0") || cluster.Belongs(f.Node, "n9", 1, "n9") {
			t.Error("an older membership counts")
		}
		if cluster.Belongs(f.Node, "n2", 1000, "n0", "n9") || !cluster.Belongs(f.Node, "n9", 1000) {
			t.Error("a newer membership does not count")
		}
	})
}

// slowFlushMachine is a state machine whose flush takes a second.
type slowFlushMachine struct{ *clustertest.Ledger }

func (s slowFlushMachine) Flush() error {
	<-time.After(time.Second)
	return s.Ledger.Flush()
}

// Having nothing to snapshot is not an error. A caller gets its context's error, even while it waits for a node to stop.
func TestWhoDoesNotWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, 83, 1, func(cfg *cluster.Config) { cfg.Machine = slowFlushMachine{cfg.Machine.(*clustertest.Ledger)} })
		defer c.Close()
		empty := c.Add("n9", nil)
		c.Start(empty)
		if err := empty.Node.Snapshot(timeout(time.Minute)); err != nil {
			t.Errorf("of an empty node: %v", err)
		}
		l := c.Leader()
		propose(t, l.Node, put("k", "v"))
		if err := l.Node.Snapshot(timeout(100 * time.Millisecond)); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("of a slow machine: %v", err)
		}
		<-time.After(time.Second)
		l.Log.Stall(3 * time.Second)
		written, n := make(chan error, 1), l.Node
		go func() {
			_, err := n.Propose(timeout(time.Minute), put("k", "w"))
			written <- err
		}()
		<-time.After(10 * time.Millisecond)
		if err := l.Node.Close(timeout(100 * time.Millisecond)); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("a node with a slow disk is closed: %v", err)
		}
		if err := <-written; !errors.Is(err, fsm.ErrUnknown) {
			t.Errorf("the write that was under way: %v", err)
		}
	})
}

// A compacted entry is reported as missing, not as empty.
func TestForgottenEntriesAreGivenToNobody(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, 84, 1, nil)
		defer c.Close()
		l := c.Leader()
		propose(t, l.Node, put("k", "v"))
		if err := l.Log.DeleteRange(1, 1); err != nil {
			t.Fatal(err)
		}
		if got, err := c.Network.Transport("asks").FetchEntry(timeout(time.Second), cluster.Peer{ID: l.ID, Address: l.ID},
			1); !errors.Is(err, cluster.ErrEntryUnknown) {
			t.Errorf("it is %+v, %v", got, err)
		}
	})
}

// A member that lags by exactly the maximum is promoted.
func TestHowFarAMemberMayLag(t *testing.T) {
	for lag, want := range map[int]bool{8: true, 9: false} {
		synctest.Test(t, func(t *testing.T) {
			c := clustertest.New(t, 85, 1, func(cfg *cluster.Config) { cfg.PromoteLag = 8 })
			defer c.Close()
			l := c.Leader()
			if err := l.Node.AddNonvoter(timeout(time.Second), cluster.Peer{ID: "n1", Address: "n1"}); err != nil {
				t.Fatal(err)
			}
			c.Start(c.Add("n1", nil))
			propose(t, l.Node, put("k", "v"))
			<-time.After(2 * time.Second)
			c.Network.SetDrop(func(_, _ string, message any) bool {
				m, ok := message.(*raft.AppendEntriesRequest)
				return ok && len(m.Entries) > 0
			})
			for i := range lag {
				propose(t, l.Node, put("k", fmt.Sprint(i)))
			}
			if m := l.Node.Members()[1]; m.Lag != uint64(lag) {
				t.Fatalf("it lags by %d: the scene is wrong", m.Lag)
			}
			<-time.After(20 * time.Second)
			if votes(l, "n1") != want {
				t.Errorf("%d entries behind, it has a vote: %v", lag, !want)
			}
			c.Network.SetDrop(nil)
		})
	}
}

// When the leader is gone, no other node is asked in its place.
func TestNobodyIsAskedWithoutALeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, 86, 3, nil)
		defer c.Close()
		l := c.Leader()
		<-time.After(time.Second)
		c.Network.SetDrop(func(from, to string, message any) bool {
			if to == "" {
				t.Errorf("%s sends %T to nobody", from, message)
			}
			return false
		})
		c.Kill(l)
		c.Leader(l)
		<-time.After(time.Second)
	})
}

// Once all members support it, a read asks voters for their newest term instead of sending them a Raft message.
func TestReadsAskForTermsAtTheLevel(t *testing.T) {
	for level, asks := range map[uint64]bool{fsm.LevelVouch - 1: false, fsm.LevelVouch: true} {
		synctest.Test(t, func(t *testing.T) {
			c := clustertest.New(t, 87, 3, func(cfg *cluster.Config) {
				cfg.FeatureLevel = level
				cfg.Machine.(*clustertest.Ledger).FoundAt(level)
			})
			defer c.Close()
			l := c.Leader()
			propose(t, l.Node, put("k", "v"))
			<-time.After(time.Second)
			propose(t, l.Node, put("k", "w"))
			questions := 0
			c.Network.SetDrop(func(from, _ string, message any) bool {
				if from == l.ID && message == nil {
					questions++
				}
				return false
			})
			for range 5 {
				if _, err := l.Node.ReadIndex(timeout(time.Second)); err != nil {
					t.Fatal(err)
				}
			}
			c.Network.SetDrop(nil)
			if (questions >= 5) != asks {
				t.Errorf("at level %d, five reads ask %d questions", level, questions)
			}
		})
	}
}

// A leader that is sealed, or whose disk is full, transfers to the next best voter when the best cannot take over.
func TestTheNextBestTakesOver(t *testing.T) {
	for _, trouble := range []string{"sealed", "full"} {
		synctest.Test(t, func(t *testing.T) {
			var troubled atomic.Value // the id of that leader
			troubled.Store("")
			c := clustertest.New(t, 89, 3, func(cfg *cluster.Config) {
				id := cfg.ID
				cfg.Unsealed = func() bool { return trouble != "sealed" || troubled.Load() != id }
				cfg.Room = func(_ int64, vital bool) bool { return vital || trouble != "full" || troubled.Load() != id }
			})
			defer c.Close()
			l := c.Leader()
			rest := others(c, l)
			<-time.After(time.Second)
			c.Network.SetDrop(func(_, to string, message any) bool {
				_, handover := message.(*raft.TimeoutNowRequest)
				return handover && to == rest[0].ID
			})
			troubled.Store(l.ID)
			<-time.After(5 * time.Second)
			if !rest[1].Node.IsLeader() {
				t.Errorf("%s is %s, %s cannot take over, and %s does not lead", l.ID, trouble, rest[0].ID, rest[1].ID)
			}
		})
	}
}
