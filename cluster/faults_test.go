package cluster_test

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/conclave-secrets/conclave/cluster"
	"github.com/conclave-secrets/conclave/cluster/clustertest"
	"github.com/conclave-secrets/conclave/fsm"
)

// These tests follow the table in DESIGN.md. Each first shows the fault in plain hashicorp/raft, and then its absence here.

type spyTransport struct {
	cluster.Transport
	*spy
}

func (s spyTransport) SetHeartbeatHandler(f func(raft.RPC)) { s.spy.SetHeartbeatHandler(f) }
func (s spyTransport) AppendEntriesPipeline(i raft.ServerID, a raft.ServerAddress) (raft.AppendPipeline, error) {
	return s.spy.AppendEntriesPipeline(i, a)
}
func (s spyTransport) Consumer() <-chan raft.RPC                               { return s.Transport.Consumer() }
func (s spyTransport) LocalAddr() raft.ServerAddress                           { return s.Transport.LocalAddr() }
func (s spyTransport) EncodePeer(i raft.ServerID, a raft.ServerAddress) []byte { return []byte(a) }
func (s spyTransport) DecodePeer(b []byte) raft.ServerAddress                  { return raft.ServerAddress(b) }

// L1, L7: Raft asks its transport for the heartbeat fast path and for pipelining; the node allows neither.
func TestL1L7FastPathAndPipelineStayOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := clustertest.NewNetwork(1)
		members := raft.Configuration{Servers: []raft.Server{{ID: "n0", Address: "n0"}, {ID: "n1", Address: "n1"}}}
		watched := &spy{}
		a := startPlain(t, "n0", newSpyOn(n.Transport("n0"), watched), &members, time.Second/2)
		b := startPlain(t, "n1", newSpyOn(n.Transport("n1"), watched), &members, time.Second/2)
		l := plainLeader([]*plain{a, b}, nil)
		if err := l.raft.Apply([]byte("x"), 0).Error(); err != nil {
			t.Fatal(err)
		}
		if h, p := watched.counts(); h == 0 || p == 0 {
			t.Errorf("bare library: asked for the fast path %d times, for pipelines %d times; the test shows nothing", h, p)
		}
		stopPlain(n, []*plain{a, b})
	})
	synctest.Test(t, func(t *testing.T) {
		watched := &spy{}
		c := clustertest.New(t, 1, 3, func(cfg *cluster.Config) { cfg.Transport = newSpyOn(cfg.Transport, watched) })
		defer c.Close()
		propose(t, c.Leader().Node, put("k", "v"))
		<-time.After(time.Second)
		if h, p := watched.counts(); h != 0 || p != 0 {
			t.Errorf("node: asked for the fast path %d times, for pipelines %d times", h, p)
		}
	})
}

func newSpyOn(t cluster.Transport, s *spy) spyTransport { return spyTransport{t, s} }

// slowReplies delays everything on its way back to id.
func slowReplies(id string, d time.Duration) func(*rand.Rand, string, string, bool) time.Duration {
	return func(_ *rand.Rand, _, to string, reply bool) time.Duration {
		if to == id && reply {
			return d
		}
		return time.Millisecond
	}
}

// L2: acknowledgements that were in flight before a full partition satisfy VerifyLeader after it; they never satisfy ReadIndex.
func TestL2AcknowledgementsFromBeforeDoNotCount(t *testing.T) {
	const tries = 10
	synctest.Test(t, func(t *testing.T) {
		n := clustertest.NewNetwork(1)
		all := plainCluster(t, n, 3, 0, time.Second/2)
		verified := 0
		for range tries {
			l := plainLeader(all, nil)
			n.SetDelay(slowReplies(l.id, 300*time.Millisecond))
			<-time.After(5 * time.Second)
			l = plainLeader(all, nil)
			n.Isolate(l.id)
			<-time.After(5 * time.Millisecond)
			if l.raft.VerifyLeader().Error() == nil {
				verified++
			}
			n.Heal()
			<-time.After(10 * time.Second)
		}
		if verified == 0 {
			t.Error("bare library: VerifyLeader never erred; the test shows nothing")
		}
		stopPlain(n, all)
	})
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, 1, 3, nil)
		defer c.Close()
		for range tries {
			l := c.Leader()
			c.Network.SetDelay(slowReplies(l.ID, 90*time.Millisecond))
			<-time.After(5 * time.Second)
			l = c.Leader()
			if _, err := l.Node.ReadIndex(timeout(time.Second)); err != nil {
				t.Errorf("before the cut: %v", err)
			}
			c.Network.Isolate(l.ID)
			<-time.After(5 * time.Millisecond)
			if _, err := l.Node.ReadIndex(timeout(2 * time.Second)); err == nil {
				t.Error("a read was confirmed although nobody could hear of it")
			}
			c.Network.Heal()
			<-time.After(10 * time.Second)
		}
	})
}

// L2: under delayed replies, a partition and a slow disk, no read returns the old value after the new one was acknowledged.
func TestL2NoStaleReads(t *testing.T) {
	const seeds = 120
	stale, tried := false, uint64(0)
	for ; !stale && tried < 8*seeds; tried++ { // about 1 run in 20 is stale; Raft's timers are not seeded
		synctest.Test(t, func(t *testing.T) { stale = plainStale(t, tried) })
	}
	if !stale {
		t.Error("bare library: no stale read; the test shows nothing")
	}
	served := 0
	for seed := range uint64(seeds) {
		synctest.Test(t, func(t *testing.T) { served += staleHunt(t, seed) })
	}
	t.Logf("VerifyLeader: stale after %d seeds; ReadIndex: not in %d seeds, %d reads served by old leaders", tried, seeds, served)
	if served == 0 {
		t.Error("the old leaders served no read; the test shows nothing")
	}
}

// plainStale reports whether a read after VerifyLeader was stale (with a lease equal to the heartbeat timeout, which Raft
// accepts).
func plainStale(t *testing.T, seed uint64) (stale bool) {
	n := clustertest.NewNetwork(seed)
	all := plainCluster(t, n, 3, 0, time.Second)
	l := plainLeader(all, nil)
	if err := l.raft.Apply([]byte("old"), 0).Error(); err != nil {
		t.Fatal(err)
	}
	<-time.After(2*time.Second + n.Jitter(time.Second/2))
	n.SetDelay(func(rng *rand.Rand, _, to string, reply bool) time.Duration {
		if to == l.id && reply {
			return time.Duration(rng.Int64N(int64(3 * time.Second)))
		}
		return time.Millisecond
	})
	<-time.After(100*time.Millisecond + n.Jitter(300*time.Millisecond))
	n.Isolate(l.id)
	var acknowledged time.Time
	for end := time.Now().Add(6 * time.Second); time.Now().Before(end); <-time.After(4 * time.Millisecond) {
		if acknowledged.IsZero() {
			for _, p := range all {
				if p != l && p.raft.State() == raft.Leader && p.raft.Apply([]byte("new"), time.Second).Error() == nil {
					acknowledged = time.Now()
				}
			}
			continue
		}
		if l.raft.State() == raft.Leader && l.raft.VerifyLeader().Error() == nil && l.reg.get() == "old" {
			stale = true
			break
		}
	}
	stopPlain(n, all)
	return stale
}

// staleHunt fails the test on a stale read and returns how many reads the old
// leader served.
func staleHunt(t *testing.T, seed uint64) (served int) {
	c := clustertest.New(t, seed, 3, nil)
	defer c.Close()
	l := c.Leader()
	propose(t, l.Node, put("k", "old"))
	<-time.After(time.Second + c.Network.Jitter(time.Second/2))
	c.Network.SetDelay(func(rng *rand.Rand, _, to string, reply bool) time.Duration {
		if to == l.ID && reply {
			return time.Duration(rng.Int64N(int64(900 * time.Millisecond)))
		}
		return time.Millisecond
	})
	ctx, cancel := context.WithCancel(context.Background())
	read := make(chan int)
	var acknowledged atomicTime
	go func() {
		n := 0
		for ctx.Err() == nil {
			began := time.Now()
			bound, end := context.WithTimeout(ctx, 500*time.Millisecond)
			_, err := l.Node.ReadIndex(bound)
			end()
			got, _ := l.Ledger.Get("k")
			if err == nil {
				n++
				if at := acknowledged.get(); !at.IsZero() && began.After(at) && string(got.Value) == "old" {
					t.Errorf("seed %d: read %q, begun %v after the new value was acknowledged", seed, got.Value, began.Sub(at))
				}
			}
			<-time.After(3 * time.Millisecond)
		}
		read <- n
	}()
	<-time.After(100*time.Millisecond + c.Network.Jitter(300*time.Millisecond))
	c.Network.Isolate(l.ID)
	l.Log.Stall(c.Network.Jitter(1500 * time.Millisecond))
	propose(t, c.Leader(l).Node, put("k", "new"))
	acknowledged.set(time.Now())
	<-time.After(2 * time.Second)
	c.Network.Heal()
	<-time.After(3 * time.Second)
	cancel()
	return <-read
}

// L15: a transfer that is queued behind a hung write never completes if the node closes. synctest fails if a goroutine still waits for it.
func TestL15QueuedTransferLeaksNothing(t *testing.T) {
	for seed := range uint64(20) { // after the write, the library chooses at random between the transfer and its shutdown
		synctest.Test(t, func(t *testing.T) {
			c := clustertest.New(t, seed, 3, nil)
			defer c.Close()
			l := c.Leader()
			propose(t, l.Node, put("k", "1"))
			<-time.After(time.Second)
			l.Log.Stall(3 * time.Second)
			if _, err := l.Node.Propose(timeout(10*time.Millisecond), put("k", "2")); err == nil {
				t.Fatal("the write did not hang")
			}
			// That write is asynchronous. The next one waits for it in the library's main loop.
			if err := l.Node.AddNonvoter(timeout(10*time.Millisecond), cluster.Peer{ID: "n3", Address: "n3"}); !errors.Is(err, fsm.ErrUnknown) {
				t.Fatalf("got %v, want a change that hangs", err)
			}
			if err := l.Node.TransferLeadership(timeout(50*time.Millisecond), c.Follower().ID); !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("got %v, want a transfer that waits", err)
			}
		})
	}
}

// L3: a non-voter's response satisfies VerifyLeader; ReadIndex counts voters.
func TestL3NonVotersConfirmNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := clustertest.NewNetwork(3)
		all := plainCluster(t, n, 3, 1, time.Second/2)
		l := plainLeader(all, nil)
		<-time.After(2 * time.Second)
		for _, p := range all[:3] {
			if p != l {
				n.Cut(l.id, p.id)
			}
		}
		<-time.After(20 * time.Millisecond)
		if err := l.raft.VerifyLeader().Error(); err != nil {
			t.Errorf("bare library: %v; the test shows nothing", err)
		}
		stopPlain(n, all)
	})
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, 3, 3, func(cfg *cluster.Config) { cfg.NoPromotion = true })
		defer c.Close()
		l := c.Leader()
		extra := c.Add("n3", nil)
		c.Start(extra)
		if err := l.Node.AddNonvoter(timeout(time.Second), cluster.Peer{ID: "n3", Address: "n3"}); err != nil {
			t.Fatal(err)
		}
		<-time.After(2 * time.Second)
		for _, r := range c.Replicas[:3] {
			if r != l {
				c.Network.Cut(l.ID, r.ID)
			}
		}
		<-time.After(20 * time.Millisecond)
		if _, err := l.Node.ReadIndex(timeout(2 * time.Second)); err == nil {
			t.Error("a read was confirmed by a non-voter")
		}
	})
}

// L5: in plain Raft, a leader whose disk hangs blocks the cluster for as long as it hangs. Here another node leads within
// seconds, and the node follows it once its disk is back.
func TestL5HungDiskLosesLeadership(t *testing.T) {
	const hang = time.Minute
	synctest.Test(t, func(t *testing.T) {
		n := clustertest.NewNetwork(5)
		all := plainCluster(t, n, 3, 0, time.Second/2)
		l := plainLeader(all, nil)
		<-time.After(2 * time.Second)
		l.disk.Stall(hang)
		f := l.raft.Apply([]byte("x"), 0)
		<-time.After(hang - time.Second)
		for _, p := range all {
			if p != l && p.raft.State() == raft.Leader {
				t.Error("bare library: another took over; the test shows nothing")
			}
		}
		_ = f.Error() // the result does not matter
		stopPlain(n, all)
	})
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, 5, 3, nil)
		defer c.Close()
		l := c.Leader()
		propose(t, l.Node, put("k", "1"))
		l.Log.Stall(hang)
		began := time.Now()
		if _, err := l.Node.Propose(timeout(8*time.Second), put("k", "2")); !errors.Is(err, fsm.ErrUnknown) {
			t.Errorf("write on the hung disk: %v, want unknown", err)
		}
		next := c.Leader(l)
		propose(t, next.Node, put("k", "3"))
		if took := time.Since(began); took > 10*time.Second {
			t.Errorf("another leader wrote after %v", took)
		}
		if l.Node.IsLeader() || !l.Node.DiskStalled() {
			t.Error("the node with the hung disk still leads, or reports no stall")
		}
		<-time.After(hang)
		propose(t, l.Node, put("k", "4"))
	})
}

// L6: in plain Raft, a target that never receives TimeoutNow freezes writes until the RPC times out. Here they resume after at
// most transferBound and an election timeout.
func TestL6FailedTransferFreezesNothing(t *testing.T) {
	lose := func(_, _ string, message any) bool {
		_, ok := message.(*raft.TimeoutNowRequest)
		return ok
	}
	synctest.Test(t, func(t *testing.T) {
		n := clustertest.NewNetwork(6)
		n.SetTimeout(10 * time.Second)
		all := plainCluster(t, n, 3, 0, time.Second/2)
		l := plainLeader(all, nil)
		<-time.After(2 * time.Second)
		n.SetDrop(lose)
		began := time.Now()
		f := l.raft.LeadershipTransfer()
		<-time.After(10 * time.Millisecond)
		for l.raft.Apply([]byte("w"), 0).Error() != nil {
			<-time.After(10 * time.Millisecond)
		}
		if took := time.Since(began); took < 5*time.Second || f.Error() == nil {
			t.Errorf("bare library: writes refused for %v; the test shows nothing", took)
		}
		stopPlain(n, all)
	})
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, 6, 3, nil)
		defer c.Close()
		c.Network.SetTimeout(10 * time.Second)
		l := c.Leader()
		f := c.Follower()
		propose(t, l.Node, put("k", "1"))
		<-time.After(time.Second)
		c.Network.SetDrop(lose)
		began := time.Now()
		failed := make(chan error, 1)
		go func() { failed <- l.Node.TransferLeadership(timeout(time.Minute), f.ID) }()
		<-time.After(10 * time.Millisecond)
		if err := l.Node.TransferLeadership(timeout(time.Second), f.ID); !errors.Is(err, cluster.ErrTransferRunning) {
			t.Errorf("second transfer: %v", err)
		}
		propose(t, l.Node, put("k", "2"))
		if took := time.Since(began); took > time.Second {
			t.Errorf("writes refused for %v", took)
		}
		if err := <-failed; err == nil {
			t.Error("a transfer that nobody heard of succeeded")
		}
	})
}

// L6: a second transfer to a member that gets no entries would block a goroutine of the library for ever, which the bubble reports.
func TestL6NoSecondTransferToAStuckTarget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, 6, 3, nil)
		defer c.Close()
		c.Network.SetTimeout(10 * time.Second)
		l, f := c.Leader(), c.Follower()
		<-time.After(time.Second)
		c.Network.SetDrop(func(_, to string, message any) bool {
			m, ok := message.(*raft.AppendEntriesRequest)
			return ok && to == f.ID && len(m.Entries) > 0
		})
		propose(t, l.Node, put("k", "1"))
		if err := l.Node.TransferLeadership(timeout(time.Minute), f.ID); err == nil || errors.Is(err, cluster.ErrNoTarget) {
			t.Fatalf("first transfer: %v", err)
		}
		if err := l.Node.TransferLeadership(timeout(time.Minute), f.ID); !errors.Is(err, cluster.ErrNoTarget) {
			t.Errorf("second transfer: %v", err)
		}
		c.Network.SetDrop(nil)
		<-time.After(30 * time.Second)
		if err := l.Node.TransferLeadership(timeout(time.Minute), f.ID); err != nil {
			t.Errorf("once it has caught up: %v", err)
		}
	})
}

// L8: plain Raft continues after a failed write. Here the replica halts, the write's outcome is unknown, and the others continue.
func TestL8FailedWriteStopsTheReplica(t *testing.T) {
	broken := errors.New("input/output error")
	synctest.Test(t, func(t *testing.T) {
		n := clustertest.NewNetwork(8)
		all := plainCluster(t, n, 3, 0, time.Second/2)
		l := plainLeader(all, nil)
		l.disk.FailWith(broken)
		if err := l.raft.Apply([]byte("x"), 0).Error(); !errors.Is(err, broken) {
			t.Errorf("bare library: %v", err)
		}
		l.disk.FailWith(nil)
		<-time.After(5 * time.Second)
		if l.raft.State() == raft.Shutdown {
			t.Error("bare library: it stopped; the test shows nothing")
		}
		stopPlain(n, all)
	})
	for _, leads := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			c := clustertest.New(t, 8, 3, nil)
			defer c.Close()
			l := c.Leader()
			propose(t, l.Node, put("k", "1"))
			victim := l
			if !leads {
				victim = c.Follower()
			}
			victim.Log.FailWith(broken)
			_, err := l.Node.Propose(timeout(3*time.Second), put("k", "2"))
			if leads && !errors.Is(err, fsm.ErrUnknown) {
				t.Errorf("write on the failing disk: %v, want unknown", err)
			}
			if !leads && err != nil {
				t.Errorf("write with a quorum of healthy disks: %v", err)
			}
			<-time.After(time.Second)
			victim.Log.FailWith(nil)
			<-time.After(5 * time.Second)
			if !errors.Is(victim.Node.Halted(), broken) || !errors.Is(victim.Fatal(), broken) {
				t.Errorf("halted for %v", victim.Node.Halted())
			}
			if s := victim.Node.Stats().State; s != "Shutdown" {
				t.Errorf("the replica that halted is %s", s)
			}
			if _, err := victim.Node.Propose(timeout(time.Second), put("k", "3")); err == nil {
				t.Error("a halted replica acknowledged a write")
			}
			if _, err := victim.Node.ReadIndex(timeout(time.Second)); !errors.Is(err, cluster.ErrClosed) {
				t.Errorf("read on a halted replica: %v", err)
			}
			propose(t, c.Leader(victim).Node, put("k", "4"))
		})
	}
}

// L8, above the disk: a state machine that cannot apply halts its replica, and the batch's outcome is unknown there.
func TestMachineErrorStopsTheReplica(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, 9, 3, nil)
		defer c.Close()
		l := c.Leader()
		propose(t, l.Node, put("k", "1"))
		broken := errors.New("unknown operation")
		l.Ledger.FailWith(broken)
		if _, err := l.Node.Propose(timeout(3*time.Second), put("k", "2")); !errors.Is(err, fsm.ErrUnknown) {
			t.Errorf("got %v, want unknown", err)
		}
		if !errors.Is(l.Node.Halted(), broken) {
			t.Errorf("halted for %v", l.Node.Halted())
		}
		propose(t, c.Leader(l).Node, put("k", "3"))
	})
}

// L10: a node whose log ends before its state refuses to start.
func TestL10LostLogIsNoticed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, 10, 3, nil)
		defer c.Close()
		propose(t, c.Leader().Node, put("k", "1"))
		r := c.Follower()
		if _, err := r.Node.ReadIndex(timeout(time.Second)); err != nil {
			t.Fatal(err)
		}
		c.Kill(r)
		lost := clustertest.NewDisk()
		_, err := cluster.Start(timeout(time.Second), cluster.Config{
			ID: r.ID, Machine: r.Ledger, Log: lost, Stable: lost, Snapshots: raft.NewInmemSnapshotStore(),
			Transport: c.Network.Transport(r.ID),
		})
		if !errors.Is(err, cluster.ErrAmnesia) {
			t.Errorf("started with a lost log: %v", err)
		}
	})
}

// A node that was down for long gets its entries as soon as it returns, so that the cluster survives losing the leader next.
func TestL16ReturnedNodeIsFedAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, 16, 3, nil)
		defer c.Close()
		l, away := c.Leader(), c.Follower()
		for range 3 {
			c.Kill(away)
			for range 30 {
				propose(t, l.Node, put("k", "1"))
				<-time.After(time.Second)
			}
			c.Start(away)
			began := time.Now()
			if _, err := away.Node.ReadIndex(timeout(20 * time.Second)); err != nil {
				t.Fatal(err)
			}
			if took := time.Since(began); took > time.Second {
				t.Errorf("it could read %v after it was back", took)
			}
		}
	})
}

// A node that campaigned while partitioned has a later term, and rejects its leader's messages. The leader must learn that and
// step down, so that the next one leads all nodes.
func TestL16LaterTermsAreHeard(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, 16, 3, nil)
		defer c.Close()
		l, away := c.Leader(), c.Follower()
		c.Network.Isolate(away.ID)
		if err := cluster.Stand(away.Node); err != nil {
			t.Fatal(err)
		}
		propose(t, l.Node, put("k", "1"))
		<-time.After(5 * time.Second) // the leader's message to it has failed by now
		c.Network.Heal()
		if _, err := away.Node.ReadIndex(timeout(20 * time.Second)); err != nil {
			t.Fatal(err)
		}
		if got := value(away); got != "1" {
			t.Errorf("it reads %q", got)
		}
	})
}

// A node whose disk hangs answers read confirmations from memory, but accepts no entries. Those responses must not trigger
// resending entries, or Raft's backoff would double each time.
func TestL16AnswersToReadersEndNoAbsence(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, 16, 3, nil)
		defer c.Close()
		l, stuck := c.Leader(), c.Follower()
		sent := 0 // guarded by the network's lock
		c.Network.SetDrop(func(_, to string, message any) bool {
			entries, ok := message.(*raft.AppendEntriesRequest)
			if to != stuck.ID {
				return message == nil // so that the leader's reads need confirmation from the stuck node
			}
			if ok && entries.PrevLogEntry > 0 { // not a heartbeat
				sent++
			}
			return ok
		})
		for range 600 {
			propose(t, l.Node, put("k", "1"))
			if _, err := l.Node.ReadIndex(timeout(time.Second)); err != nil {
				t.Fatal(err)
			}
			<-time.After(50 * time.Millisecond)
		}
		c.Network.SetDrop(nil)
		if sent > 2 {
			t.Errorf("it was sent entries %d times while it took none", sent)
		}
	})
}

// L17: a receiver commits whatever its log has up to a message's commit index. So that index must not exceed the message's last
// entry, up to which the logs are compared.
func TestL17MessagesCommitOnlyWhatTheyVouchFor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := clustertest.NewNetwork(17)
		all := plainCluster(t, n, 3, 0, time.Second/2)
		l := plainLeader(all, nil)
		others := slices.DeleteFunc(slices.Clone(all), func(p *plain) bool { return p == l })
		back, beyond := behind(n, others[0].id)
		write := func(p *plain) {
			for range 100 {
				if err := p.raft.Apply([]byte("x"), 0).Error(); err != nil {
					t.Fatal(err)
				}
			}
		}
		write(l)
		next := others[1]
		if err := l.raft.LeadershipTransferToServer(raft.ServerID(next.id), raft.ServerAddress(next.id)).Error(); err != nil {
			t.Fatal(err)
		}
		back()
		write(plainLeader(all, l))
		if beyond.Load() == 0 {
			t.Error("bare library: no message names more than it brings; the test shows nothing")
		}
		stopPlain(n, all)
	})
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, 17, 3, nil)
		defer c.Close()
		l := c.Leader()
		others := slices.DeleteFunc(slices.Clone(c.Replicas), func(r *clustertest.Replica) bool { return r == l })
		back, beyond := behind(c.Network, others[0].ID)
		write := func(r *clustertest.Replica) {
			for range 100 {
				propose(t, r.Node, put("k", "1"))
			}
		}
		write(l)
		if err := l.Node.TransferLeadership(timeout(5*time.Second), others[1].ID); err != nil {
			t.Fatal(err)
		}
		back()
		write(c.Leader(l))
		if n := beyond.Load(); n > 0 {
			t.Errorf("%d messages name more than they bring", n)
		}
	})
}

// behind partitions a node until back is called, and then delays its messages, so that a new leader probes step by step for the
// end of its log while the others commit. beyond counts the messages whose commit index exceeds their last entry.
func behind(n *clustertest.Network, id string) (back func(), beyond *atomic.Int64) {
	var returned atomic.Bool
	beyond = new(atomic.Int64)
	n.SetDrop(func(from, to string, message any) bool {
		if m, ok := message.(*raft.AppendEntriesRequest); ok {
			if end := m.PrevLogEntry + uint64(len(m.Entries)); end > 0 && m.LeaderCommitIndex > end {
				beyond.Add(1)
			}
		}
		return !returned.Load() && (from == id || to == id)
	})
	return func() {
		n.SetDelay(func(_ *rand.Rand, from, to string, _ bool) time.Duration {
			if from == id || to == id {
				return 20 * time.Millisecond
			}
			return time.Millisecond
		})
		returned.Store(true)
	}, beyond
}

// L18: a deposed leader briefly keeps sending from its log, which a new leader is already writing. None of that may arrive.
func TestL18DeposedLeadersSendNoLaterEntries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, 39, 3, nil)
		defer c.Close()
		l, f := c.Leader(), c.Follower()
		mixed := &raft.AppendEntriesRequest{Term: 1, PrevLogEntry: 5, PrevLogTerm: 1, Entries: []*raft.Log{{Index: 6, Term: 1}, {Index: 7, Term: 2}}}
		c.Network.SetDrop(func(_, _ string, message any) bool {
			m, ok := message.(*raft.AppendEntriesRequest)
			if ok && len(m.Entries) > 0 && m.Entries[len(m.Entries)-1].Term > m.Term {
				t.Errorf("sent in term %d: an entry of term %d", m.Term, m.Entries[len(m.Entries)-1].Term)
			}
			return false
		})
		if err := cluster.Append(l.Node, raft.ServerID(f.ID), mixed); err == nil {
			t.Error("no error")
		}
	})
}
