package cluster_test

import (
	"context"
	"errors"
	"fmt"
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
)

// These tests cover clusters other than the usual one of three healthy voters.

// Half of the voters are not a quorum, and non-voters do not count when a leader is reported gone.
func TestHalfOfTheVotersDeposeNobody(t *testing.T) {
	for _, s := range []struct{ voters, others, mistaken int }{{4, 0, 2}, {3, 3, 1}, {5, 2, 2}} {
		synctest.Test(t, func(t *testing.T) {
			c := clustertest.New(t, 50, s.voters, func(cfg *cluster.Config) { cfg.NoPromotion = true })
			defer c.Close()
			l := c.Leader()
			for i := range s.others {
				r := c.Add(fmt.Sprint("other", i), nil)
				if err := l.Node.AddNonvoter(timeout(time.Second), cluster.Peer{ID: r.ID, Address: r.ID}); err != nil {
					t.Fatal(err)
				}
				c.Start(r)
			}
			<-time.After(time.Second)
			term, told := l.Node.Stats().Term, 0
			for _, r := range others(c, l) {
				if votes(l, r.ID) {
					told++
				}
				if told <= s.mistaken || !votes(l, r.ID) {
					cluster.SeeDeparted(r.Node, cluster.Peer{ID: l.ID, Address: l.ID})
				}
			}
			<-time.After(2 * time.Second)
			if now := c.Leader(); now != l || l.Node.Stats().Term != term {
				t.Errorf("%d of %d voters, and %d others: %s leads in term %d, %s led in term %d", s.mistaken, s.voters,
					s.others, now.ID, now.Node.Stats().Term, l.ID, term)
			}
		})
	}
}

// With two of five voters down, reads succeed without waiting for them. With three down, none does.
func TestReadsOfFiveVoters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, 51, 5, nil)
		defer c.Close()
		l := c.Leader()
		rest := others(c, l)
		for away := range 4 {
			if away > 0 {
				c.Network.Isolate(rest[away-1].ID)
			}
			if away == 3 {
				break
			}
			propose(t, l.Node, put("k", fmt.Sprint(away)))
			for _, r := range []*clustertest.Replica{l, rest[3]} {
				slow := 0
				for range 10 {
					began := time.Now()
					if got, err := read(timeout(time.Second), r); err != nil || string(got.Value) != fmt.Sprint(away) {
						t.Fatalf("with %d away, %s reads %q, %v", away, r.ID, got.Value, err)
					}
					if time.Since(began) > 4*time.Millisecond {
						slow++
					}
				}
				if slow > 3 {
					t.Errorf("with %d away, %d of ten reads on %s waited for them", away, slow, r.ID)
				}
			}
		}
		for _, r := range []*clustertest.Replica{l, rest[3]} {
			if _, err := r.Node.ReadIndex(timeout(100 * time.Millisecond)); err == nil {
				t.Errorf("with three away, %s reads", r.ID)
			}
		}
	})
}

// A leader that may have voted for a later leader serves no read, because that leader may already have written.
func TestLeadersThatVotedForOthersAnswerNobody(t *testing.T) {
	for _, voters := range []int{1, 3} {
		synctest.Test(t, func(t *testing.T) {
			c := clustertest.New(t, 52, voters, nil)
			defer c.Close()
			l := c.Leader()
			propose(t, l.Node, put("k", "v"))
			cluster.Promise(l.Node, cluster.Term(l.Node))
			if _, err := l.Node.ReadIndex(timeout(time.Second)); err != nil {
				t.Errorf("in its own term: %v", err)
			}
			cluster.Promise(l.Node, cluster.Term(l.Node)+1)
			if _, err := l.Node.ReadIndex(timeout(100 * time.Millisecond)); err == nil {
				t.Error("it answers")
			}
		})
	}
}

// A restarted node remembers the newest term in which it may have voted, and reports it before hearing from any peer.
func TestRestartedVotersTellTheirTerm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, 53, 3, nil)
		defer c.Close()
		propose(t, c.Leader().Node, put("k", "v"))
		r := c.Follower()
		term := r.Node.Stats().Term
		for _, r := range c.Replicas {
			c.Kill(r)
		}
		c.Start(r)
		newest, err := c.Network.Transport("asks").NewestTerm(timeout(time.Second), cluster.Peer{ID: r.ID, Address: r.ID})
		if err != nil || newest < term {
			t.Errorf("it tells of term %d, and was in %d: %v", newest, term, err)
		}
	})
}

// An uncommitted entry is never served to a peer, because another leader may replace it.
func TestUncommittedEntriesAreGivenToNobody(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, 54, 3, nil)
		defer c.Close()
		l := c.Leader()
		wrote := propose(t, l.Node, put("k", "1"))
		c.Network.Isolate(l.ID)
		if _, err := l.Node.Propose(timeout(50*time.Millisecond), put("k", "2")); err == nil {
			t.Fatal("it was written without a quorum")
		}
		if last := l.Node.Stats().Last; last != wrote.Index+1 {
			t.Fatalf("its log ends at %d: the scene is wrong", last)
		}
		asks, at := c.Network.Transport("asks"), cluster.Peer{ID: l.ID, Address: l.ID}
		if _, err := asks.FetchEntry(timeout(time.Second), at, wrote.Index); err != nil {
			t.Errorf("what was acknowledged: %v", err)
		}
		if e, err := asks.FetchEntry(timeout(time.Second), at, wrote.Index+1); err == nil {
			t.Errorf("what was not: %+v", e)
		}
	})
}

// A voter may be removed or demoted while a majority of the other voters responds. A non-voter may always be removed.
func TestWhoCanBeSpared(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, 55, 5, func(cfg *cluster.Config) { cfg.NoPromotion = true })
		defer c.Close()
		l := c.Leader()
		rest := others(c, l)
		if err := l.Node.AddNonvoter(timeout(time.Second), cluster.Peer{ID: "ghost", Address: "ghost"}); err != nil {
			t.Fatal(err)
		}
		for _, r := range rest[:2] {
			c.Kill(r)
		}
		<-time.After(2 * time.Second)
		for _, take := range []func(string) error{
			func(id string) error { return l.Node.Remove(timeout(time.Second), id) },
			func(id string) error { return l.Node.Demote(timeout(time.Second), id) },
		} {
			if err := take(rest[2].ID); !errors.Is(err, cluster.ErrUnsafe) {
				t.Errorf("of five voters two are dead, and a third one goes: %v", err)
			}
			if err := take(l.ID); !errors.Is(err, cluster.ErrUnsafe) {
				t.Errorf("the leader goes: %v", err)
			}
		}
		if err := l.Node.Remove(timeout(time.Second), "ghost"); err != nil || has(l, "ghost") {
			t.Errorf("a member without a vote stays: %v", err)
		}
		if err := l.Node.Demote(timeout(time.Second), rest[0].ID); err != nil || votes(l, rest[0].ID) || !has(l, rest[0].ID) {
			t.Errorf("a dead one keeps its vote: %v", err)
		}
		if err := l.Node.Remove(timeout(time.Second), rest[2].ID); err != nil {
			t.Errorf("of four voters one is dead, and another one stays: %v", err)
		}
		if err := l.Node.Remove(timeout(time.Second), rest[3].ID); !errors.Is(err, cluster.ErrUnsafe) {
			t.Errorf("of three voters one is dead, and another one goes: %v", err)
		}
		c.Start(rest[1])
		<-time.After(2 * time.Second)
		if err := l.Node.Remove(timeout(time.Second), rest[3].ID); err != nil {
			t.Errorf("all three voters answer, and one stays: %v", err)
		}
	})
}

// A change that was decided on an older membership is rejected, because it may no longer be safe.
func TestChangesOfAnEarlierMembership(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, 56, 5, nil)
		defer c.Close()
		l := c.Leader()
		rest := others(c, l)
		decided := cluster.MembersSince(l.Node)
		if err := cluster.RemoveAt(l.Node, rest[0].ID, decided); err != nil {
			t.Fatal(err)
		}
		if err := cluster.RemoveAt(l.Node, rest[1].ID, decided); !errors.Is(err, cluster.ErrMembershipMoved) || !has(l, rest[1].ID) {
			t.Errorf("%s is a member: %v, %v", rest[1].ID, has(l, rest[1].ID), err)
		}
		if err := cluster.RemoveAt(l.Node, rest[1].ID, cluster.MembersSince(l.Node)); err != nil || has(l, rest[1].ID) {
			t.Errorf("decided anew: %v", err)
		}
	})
}

// A new member must be stable without interruption to be promoted. If it was down or far behind, the wait restarts.
func TestStabilityIsWithoutAGap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, 57, 3, nil)
		defer c.Close()
		l, extra := c.Leader(), c.Add("n3", nil)
		if err := l.Node.AddNonvoter(timeout(time.Second), cluster.Peer{ID: extra.ID, Address: extra.ID}); err != nil {
			t.Fatal(err)
		}
		c.Start(extra)
		for range 3 {
			<-time.After(7 * time.Second)
			c.Network.Isolate(extra.ID)
			<-time.After(3 * time.Second)
			c.Network.Heal()
		}
		<-time.After(8 * time.Second)
		if votes(l, extra.ID) {
			t.Error("it votes, and was never there for ten seconds")
		}
		<-time.After(6 * time.Second)
		if !votes(l, extra.ID) {
			t.Error("it was there for more than ten seconds, and has no vote")
		}
	})
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, 57, 1, func(cfg *cluster.Config) { cfg.PromoteLag = 8 })
		defer c.Close()
		l, extra := c.Leader(), c.Add("n1", nil)
		if err := l.Node.AddNonvoter(timeout(time.Second), cluster.Peer{ID: extra.ID, Address: extra.ID}); err != nil {
			t.Fatal(err)
		}
		c.Start(extra)
		<-time.After(time.Second)
		c.Network.SetDrop(func(_, _ string, message any) bool {
			entries, ok := message.(*raft.AppendEntriesRequest)
			return ok && len(entries.Entries) > 0
		})
		for i := range 20 {
			propose(t, l.Node, put("k", fmt.Sprint(i)))
		}
		<-time.After(20 * time.Second) // it responds the whole time
		c.Network.SetDrop(nil)
		<-time.After(8 * time.Second)
		if votes(l, extra.ID) {
			t.Error("it votes, and was far behind ten seconds ago")
		}
		<-time.After(10 * time.Second)
		if !votes(l, extra.ID) {
			t.Error("it has caught up long ago, and has no vote")
		}
	})
}

// A leader that steps down prefers an unsealed voter, and among those one that is caught up. It never transfers to a node that
// cannot lead.
func TestTheFittestTakesOver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var open sync.Map
		c := clustertest.New(t, 58, 5, func(cfg *cluster.Config) {
			id := cfg.ID
			cfg.NoPromotion, cfg.PromoteLag, cfg.DutyInterval = true, 20, time.Hour
			cfg.Unsealed = func() bool { _, yes := open.Load(id); return yes }
		})
		defer c.Close()
		l := c.Leader()
		rest := others(c, l)
		slices.Reverse(rest)
		open.Store(rest[0].ID, true)
		open.Store(rest[1].ID, true)
		c.Network.SetDrop(func(_, to string, message any) bool {
			entries, ok := message.(*raft.AppendEntriesRequest)
			return ok && len(entries.Entries) > 0 && (to == rest[1].ID || to == rest[2].ID)
		})
		for i := range 30 {
			propose(t, l.Node, put("k", fmt.Sprint(i)))
			if i == 20 {
				c.Network.SetDrop(func(_, to string, message any) bool {
					entries, ok := message.(*raft.AppendEntriesRequest)
					return ok && len(entries.Entries) > 0 && to == rest[2].ID
				})
				<-time.After(3 * time.Second)
			}
		}
		if err := l.Node.TransferLeadership(timeout(time.Second), rest[2].ID); !errors.Is(err, cluster.ErrNoTarget) {
			t.Errorf("it goes to one that is far behind: %v", err)
		}
		if err := l.Node.TransferLeadership(timeout(time.Second), "nobody"); !errors.Is(err, cluster.ErrUnknownMember) {
			t.Errorf("it goes to a stranger: %v", err)
		}
		if err := l.Node.TransferLeadership(timeout(time.Second), l.ID); !errors.Is(err, cluster.ErrNoTarget) {
			t.Errorf("it goes to itself: %v", err)
		}
		if err := rest[0].Node.TransferLeadership(timeout(time.Second), rest[1].ID); !errors.Is(err, cluster.ErrNotLeader) {
			t.Errorf("a follower hands over: %v", err)
		}
		for range 4 {
			old := c.Leader()
			if err := old.Node.StepDown(timeout(5 * time.Second)); err != nil {
				t.Fatal(err)
			}
			next := c.Leader(old)
			if _, yes := open.Load(next.ID); !yes {
				t.Errorf("%s took over, which is sealed", next.ID)
			}
			<-time.After(time.Second)
		}
	})
}

// A node that lost its disk does not vote until it has recovered everything it may have acknowledged, even across a restart.
func TestLostDisksAreRememberedOverRestarts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, leader, holder, lacks, last := acknowledgedByTwo(t)
		defer c.Close()
		loseDisk(holder)
		holder.Config.Member = true
		c.Network.SetDrop(func(_, to string, message any) bool { // it is demoted, and gets no entries
			entries, ok := message.(*raft.AppendEntriesRequest)
			return ok && len(entries.Entries) > 0 && to == holder.ID
		})
		c.Start(holder)
		c.Kill(lacks)
		c.Start(lacks)
		c.Start(leader)
		c.Leader()
		<-time.After(10 * time.Second)
		if owes, err := holder.Log.GetUint64([]byte("ConclavePromised")); err != nil || owes < last || owes > 1<<40 {
			t.Errorf("it has noted that it owes up to %d, want %d at least: %v", owes, last, err)
		}
		c.Kill(leader)
		c.Kill(holder)
		c.Start(holder)
		<-time.After(20 * time.Second)
		if holder.Node.IsLeader() {
			t.Error("it leads")
		}
		c.Network.SetDrop(nil)
		c.Start(leader)
		for _, r := range c.Replicas {
			if _, err := r.Node.ReadIndex(timeout(30 * time.Second)); err != nil || value(r) != "new" {
				t.Errorf("%s has %q, %v; want the acknowledged value", r.ID, value(r), err)
			}
		}
	})
}

// A write's response is lost, and then its session expires. Its outcome is unknown, so it is not applied a second time.
func TestForgottenSessionsWriteNothingTwice(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var c *clustertest.Cluster
		asked := map[string]*atomic.Int64{} // by caller
		c = clustertest.New(t, 60, 3, func(cfg *cluster.Config) {
			times := new(atomic.Int64)
			asked[cfg.ID] = times
			cfg.Transport = lossyOnce{cfg.Transport, func() bool {
				if times.Add(1) != 3 { // the session was opened first, and one write made
					return false
				}
				<-time.After(time.Second) // all have applied it
				for _, r := range c.Replicas {
					r.Ledger.ForgetSessions()
				}
				return true
			}}
		})
		defer c.Close()
		f := c.Follower()
		propose(t, f.Node, put("k", "1"))
		before := c.Leader().Ledger.Effects()
		if r, err := f.Node.Propose(timeout(10*time.Second), put("k", "2")); !errors.Is(err, fsm.ErrUnknown) || asked[f.ID].Load() < 4 {
			t.Errorf("sent %d times, it ends with %+v, %v; want that it is unknown", asked[f.ID].Load(), r, err)
		}
		if effects := c.Leader().Ledger.Effects(); effects != before+1 {
			t.Errorf("it took effect %d times", effects-before)
		}
	})
}

// lossyOnce is a transport that drops the responses that lose selects.
type lossyOnce struct {
	cluster.Transport
	lose func() bool
}

func (l lossyOnce) Propose(ctx context.Context, to cluster.Peer, batches []cluster.RawBatch) ([]cluster.Reply, error) {
	replies, err := l.Transport.Propose(ctx, to, batches)
	if l.lose() {
		return nil, errors.New("the line was cut")
	}
	return replies, err
}

// A leader with a full disk makes no membership change, and does not transfer to a node whose disk is full too. No leader
// transfers to it.
func TestFullDisksAndTheOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disks := &fullDisks{}
		c := clustertest.New(t, 61, 3, func(cfg *cluster.Config) {
			id := cfg.ID
			cfg.NoPromotion = true
			cfg.Room = func(_ int64, vital bool) bool { _, full := disks.names.Load(id); return vital || !full } // so that elections still work
		})
		defer c.Close()
		l := c.Leader()
		rest := others(c, l)
		propose(t, l.Node, put("k", "v"))
		if err := l.Node.AddNonvoter(timeout(time.Second), cluster.Peer{ID: "n3", Address: "n3"}); err != nil {
			t.Fatal(err)
		}
		c.Start(c.Add("n3", nil))
		<-time.After(time.Second)
		if err := l.Node.TransferLeadership(timeout(time.Second), "n3"); !errors.Is(err, cluster.ErrNoTarget) {
			t.Errorf("it hands over to one without a vote: %v", err)
		}
		disks.fill(rest[0].ID)
		if err := l.Node.TransferLeadership(timeout(time.Second), rest[0].ID); !errors.Is(err, cluster.ErrNoTarget) {
			t.Errorf("it hands over to a full disk: %v", err)
		}
		disks.fill(l.ID, rest[1].ID)
		term := l.Node.Stats().Term
		<-time.After(20 * time.Second)
		if !l.Node.IsLeader() || l.Node.Stats().Term != term {
			t.Error("it handed over, and nobody has more room")
		}
		if err := l.Node.Remove(timeout(time.Second), "n3"); !errors.Is(err, cluster.ErrNoRoom) || l.Fatal() != nil {
			t.Errorf("it changes the membership without room: %v; it has ended: %v", err, l.Fatal())
		}
	})
}

// A node without a leader advances its own estimate of the time, so that it serves nothing that has expired.
func TestPresentOfWhoIsCutOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, 62, 3, nil)
		defer c.Close()
		r := c.Follower()
		wrote := propose(t, c.Leader().Node, put("k", "v"))
		<-time.After(100 * time.Millisecond)
		if r.Node.Present() != 0 {
			t.Error("it hears its leader, and counts by itself")
		}
		c.Network.Isolate(r.ID)
		for _, s := range []struct{ passed, want time.Duration }{{2 * time.Second, 0}, {2 * time.Second, 4 * time.Second}, {time.Minute, 64 * time.Second}} {
			<-time.After(s.passed)
			ahead := time.Duration(0)
			if now := r.Node.Present(); now != 0 {
				ahead = time.Duration(now - wrote.Time)
			}
			if (ahead - s.want).Abs() > time.Second/2 {
				t.Errorf("%v later it counts from %v after the last write, want %v", s.passed, ahead, s.want)
			}
		}
	})
}

// Members that restart with their data vote immediately.
func TestRestartedMembersVote(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, 63, 3, nil)
		defer c.Close()
		propose(t, c.Leader().Node, put("k", "v"))
		for _, r := range c.Replicas {
			c.Kill(r)
			r.Config.Member = true
		}
		for _, r := range c.Replicas {
			c.Start(r)
		}
		began := time.Now()
		propose(t, c.Leader().Node, put("k", "w"))
		if time.Since(began) > 10*time.Second {
			t.Errorf("they elect somebody after %v", time.Since(began))
		}
	})
}

// Only a voter can speak for itself, and a non-voter's report about a leader is ignored.
func TestNobodySpeaksForVoters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, 64, 3, nil)
		defer c.Close()
		l := c.Leader()
		<-time.After(time.Second)
		term := l.Node.Stats().Term
		cluster.SeeDeparted(others(c, l)[0].Node, cluster.Peer{ID: l.ID, Address: l.ID}) // one voter is mistaken
		for _, at := range others(c, l) {
			for _, who := range append(others(c, l), &clustertest.Replica{ID: "asks"}, &clustertest.Replica{ID: "else"}) {
				d := cluster.Departure{Voter: who.ID, Leader: l.ID, Term: term, LastTerm: term, LastIndex: 1}
				err := c.Network.Transport(who.ID+"'s double").Departure(timeout(time.Second), cluster.Peer{ID: at.ID, Address: at.ID}, d)
				if !errors.Is(err, cluster.ErrMandate) {
					t.Errorf("somebody speaks for %s: %v", who.ID, err)
				}
				d.Voter += "'s double"
				if err := c.Network.Transport(d.Voter).Departure(timeout(time.Second), cluster.Peer{ID: at.ID, Address: at.ID}, d); err != nil {
					t.Errorf("%s speaks for itself: %v", d.Voter, err)
				}
			}
		}
		<-time.After(time.Second)
		if !l.Node.IsLeader() || l.Node.Stats().Term != term {
			t.Error("the leader was deposed")
		}
	})
}

// Below the level at which voters are asked for their term, a read's heartbeat tells a follower the commit index. That index
// never exceeds what the follower is known to hold, since it may have another leader's entry there.
func TestQuestionsNameWhatIsHeld(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, 65, 3, func(cfg *cluster.Config) {
			cfg.FeatureLevel = fsm.LevelVouch - 1
			cfg.Machine.(*clustertest.Ledger).FoundAt(fsm.LevelVouch - 1)
		})
		defer c.Close()
		l, f := c.Leader(), c.Follower()
		propose(t, l.Node, put("k", "0"))
		<-time.After(time.Second)
		holds, asked := f.Node.Stats().Last, 0
		c.Network.SetDrop(func(_, to string, message any) bool {
			m, ok := message.(*raft.AppendEntriesRequest)
			if ok && to == f.ID && m.PrevLogEntry == 0 && m.LeaderCommitIndex > 0 {
				asked++
				if m.LeaderCommitIndex > holds {
					t.Errorf("it is told that %d is committed, and holds %d", m.LeaderCommitIndex, holds)
				}
			}
			return ok && to == f.ID && len(m.Entries) > 0
		})
		for i := range 5 {
			propose(t, l.Node, put("k", fmt.Sprint(i+1)))
			if _, err := l.Node.ReadIndex(timeout(time.Second)); err != nil {
				t.Fatal(err)
			}
		}
		c.Network.SetDrop(nil)
		if asked == 0 {
			t.Error("it was never asked, so nothing is tried")
		}
	})
}

// A change that is temporarily impossible is retried briefly, and then rejected.
func TestRefusalsThatSettle(t *testing.T) {
	for back, want := range map[time.Duration]error{time.Second: nil, time.Minute: cluster.ErrUnsafe} {
		synctest.Test(t, func(t *testing.T) {
			c := clustertest.New(t, 66, 5, nil)
			defer c.Close()
			l := c.Leader()
			rest := others(c, l)
			<-time.After(time.Second)
			c.Network.Isolate(rest[0].ID)
			c.Network.Isolate(rest[1].ID)
			<-time.After(time.Second)
			time.AfterFunc(back, c.Network.Heal)
			began := time.Now()
			err := l.Node.Change(timeout(30*time.Second), cluster.Change{Kind: cluster.ChangeRemove, ID: rest[2].ID})
			if took := time.Since(began); !errors.Is(err, want) || took > 5*time.Second {
				t.Errorf("two others are back after %v: after %v it ends with %v", back, took, err)
			}
			<-time.After(back)
		})
	}
}

// A leader keeps sending only in its own term, and only to members.
func TestWhomALeaderFeeds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, 67, 3, nil)
		defer c.Close()
		l, f := c.Leader(), c.Follower()
		term := cluster.Term(l.Node)
		if !cluster.Feeds(l.Node, f.ID, term) || cluster.Feeds(l.Node, f.ID, term-1) || cluster.Feeds(l.Node, f.ID, term+1) ||
			cluster.Feeds(l.Node, "nobody", term) || cluster.Feeds(f.Node, l.ID, term) {
			t.Error("it feeds the wrong ones")
		}
	})
}

// extraResultMachine is a state machine that can be told to return one result too many.
type extraResultMachine struct {
	*clustertest.Ledger
	more *atomic.Bool
}

func (g extraResultMachine) Apply(entries []fsm.LogEntry) ([][]fsm.Result, error) {
	results, err := g.Ledger.Apply(entries)
	for i := range results {
		if g.more.Load() && len(results[i]) > 0 {
			results[i] = append(results[i], fsm.Result{Code: fsm.Applied})
		}
	}
	return results, err
}

// If the state machine's results do not match an entry's batches, no caller gets one that may be another's, and the leader halts.
func TestAnswersThatFitNobody(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var more atomic.Bool
		c := clustertest.New(t, 68, 3, func(cfg *cluster.Config) { cfg.Machine = extraResultMachine{cfg.Machine.(*clustertest.Ledger), &more} })
		defer c.Close()
		l := c.Leader()
		propose(t, l.Node, put("k", "1"))
		more.Store(true)
		if r, err := l.Node.Propose(timeout(time.Second), put("k", "2")); !errors.Is(err, fsm.ErrUnknown) || l.Node.Halted() == nil {
			t.Errorf("it is answered by %+v, %v, and the leader halts for %v", r, err, l.Node.Halted())
		}
		more.Store(false)
	})
}

// A node that has never known a leader measures its time without one from its start.
func TestSilenceSinceTheStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, 69, 3, nil)
		defer c.Close()
		propose(t, c.Leader().Node, put("k", "v"))
		if silent := c.Leader().Node.Silence(); silent != 0 {
			t.Errorf("a leader has not heard itself for %v", silent)
		}
		for _, r := range c.Replicas {
			c.Kill(r)
		}
		r := c.Replicas[0]
		c.Start(r)
		<-time.After(time.Minute)
		if silent := r.Node.Silence(); silent != time.Minute || r.Node.Leaderless() != time.Minute {
			t.Errorf("it has heard nobody for %v, and known no leader for %v, want a minute", silent, r.Node.Leaderless())
		}
	})
}

// A member without gossip keys hands out none.
func TestWhoHasNoKeysGivesNone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		keys := cluster.GossipKeys{}
		calls := map[string]cluster.Caller{}
		c := clustertest.New(t, 70, 3, func(cfg *cluster.Config) {
			cfg.GossipKeys = func() cluster.GossipKeys { return keys }
			calls[cfg.ID] = cfg.Transport
		})
		defer c.Close()
		l, f := c.Leader(), c.Follower()
		if got, err := calls[f.ID].GossipKeys(timeout(time.Second), cluster.Peer{ID: l.ID, Address: l.ID}); !errors.Is(err, fsm.ErrNotDone) {
			t.Errorf("got %v, %v", got, err)
		}
	})
}
