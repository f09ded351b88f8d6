package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/conclave-secrets/conclave/cluster"
	"github.com/conclave-secrets/conclave/cluster/clustertest"
)

// A timedDisk takes as many syncs for each write as storage/raftlog does.
type timedDisk struct {
	*clustertest.Disk
	sync *atomic.Int64 // a duration
}

func (d timedDisk) wait(syncs int64) { <-time.After(time.Duration(syncs * d.sync.Load())) }

func (d timedDisk) StoreLogs(logs []*raft.Log) error {
	d.wait(1)
	return d.Disk.StoreLogs(logs)
}

func (d timedDisk) Set(key, value []byte) error {
	d.wait(2)
	return d.Disk.Set(key, value)
}

func (d timedDisk) SetUint64(key []byte, value uint64) error {
	if string(key) != "LastVoteTerm" { // which is written with its candidate
		d.wait(2)
	}
	return d.Disk.SetUint64(key, value)
}

// A diskCluster is a cluster whose disks can be slow or full.
type diskCluster struct {
	*clustertest.Cluster
	sync map[string]*atomic.Int64
	full map[string]*atomic.Bool
}

func newDiskCluster(t *testing.T, seed uint64, voters int) *diskCluster {
	c := &diskCluster{sync: map[string]*atomic.Int64{}, full: map[string]*atomic.Bool{}}
	c.Cluster = clustertest.New(t, seed, voters, func(cfg *cluster.Config) {
		disk := timedDisk{cfg.Log.(*clustertest.Disk), new(atomic.Int64)}
		full := new(atomic.Bool)
		c.sync[cfg.ID], c.full[cfg.ID] = disk.sync, full
		cfg.Log, cfg.Stable = disk, disk
		cfg.Room = func(_ int64, vital bool) bool { return vital || !full.Load() }
	})
	succeeds(t, writeKey(c.Leader(), "first"))
	<-time.After(time.Second) // for the first probes
	return c
}

func (c *diskCluster) slow(sync time.Duration, replicas ...*clustertest.Replica) {
	for _, r := range replicas {
		c.sync[r.ID].Store(int64(sync))
	}
}

// timeToWrite returns how long it takes until r has acknowledged a write.
func timeToWrite(t *testing.T, r *clustertest.Replica) time.Duration {
	t.Helper()
	began := time.Now()
	if _, err := r.Node.Propose(timeout(time.Minute), put("k", "v")); err != nil {
		t.Fatalf("%s has acknowledged no write for a minute: %v", r.ID, err)
	}
	return time.Since(began)
}

// When all disks pause, no node halts, the leader's jobs stop, and writes resume soon after the pause.
func TestAllDisksPause(t *testing.T) {
	for _, voters := range []int{1, 3, 5} {
		for _, pause := range []time.Duration{8 * time.Second, 2 * time.Minute} {
			t.Run(fmt.Sprint(voters, " voters for ", pause), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) { pauseAllDisks(t, voters, pause) })
			})
		}
	}
}

func pauseAllDisks(t *testing.T, voters int, pause time.Duration) {
	var jobs atomic.Int32
	c := clustertest.New(t, 1, voters, func(cfg *cluster.Config) {
		cfg.Lead = func(ctx context.Context) {
			jobs.Add(1)
			<-ctx.Done()
			jobs.Add(-1)
		}
	})
	defer c.Close()
	leader := c.Leader()
	succeeds(t, writeKey(leader, "before"))
	for _, r := range c.Replicas {
		r.Log.Stall(pause)
	}
	end := time.After(pause)
	if writeKey(leader, "during") == nil {
		t.Error("a write was acknowledged during the pause")
	}
	if leader.Node.IsLeader() || jobs.Load() != 0 {
		t.Errorf("five seconds into the pause, %d nodes run the leader's jobs", jobs.Load())
	}
	<-end
	for _, r := range c.Replicas {
		if took := timeToWrite(t, r); took > 2*time.Second {
			t.Errorf("%s has acknowledged a write %v after the pause", r.ID, took)
		}
	}
	synctest.Wait()
	if jobs.Load() != 1 {
		t.Errorf("after the pause, %d nodes run the leader's jobs", jobs.Load())
	}
}

// L28: with syncs of 250 ms, the first election after the leader's death succeeds.
func TestL28ElectionOnSlowDisks(t *testing.T) {
	for seed := range uint64(20) {
		synctest.Test(t, func(t *testing.T) {
			c := newDiskCluster(t, seed, 3+2*int(seed%2))
			defer c.Close()
			c.slow(250*time.Millisecond, c.Replicas...)
			leader, follower := c.Leader(), c.Follower()
			succeeds(t, writeKey(leader, "before"))
			term := leader.Node.Stats().Term
			c.Kill(leader)
			took := timeToWrite(t, follower)
			if terms := follower.Node.Stats().Term - term; took > 4*time.Second || terms != 1 {
				t.Errorf("seed %d: writes resumed after %v and %d terms", seed, took, terms)
			}
		})
	}
}

// With five voters, the others could elect a second candidate while the best one is silent, because it writes its term and vote.
func TestL28VotersWaitForTheBestCandidate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newDiskCluster(t, 1, 5)
		defer c.Close()
		c.slow(450*time.Millisecond, c.Replicas...)
		leader, follower := c.Leader(), c.Follower()
		succeeds(t, writeKey(leader, "before"))
		var preVotes atomic.Int32
		c.Network.SetDrop(func(_, _ string, message any) bool {
			if _, is := message.(*raft.RequestPreVoteRequest); is {
				preVotes.Add(1)
			}
			return false
		})
		c.Kill(leader)
		timeToWrite(t, follower)
		if preVotes.Load() > 0 {
			t.Errorf("%d pre-votes were requested", preVotes.Load())
		}
	})
}

// With syncs of 800 ms, a voter needs longer for its vote than a call may take.
func TestVoteMayOutlastItsCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newDiskCluster(t, 1, 3)
		defer c.Close()
		c.Network.SetTimeout(2 * time.Second)
		c.slow(800*time.Millisecond, c.Replicas...)
		leader, follower := c.Leader(), c.Follower()
		succeeds(t, writeKey(leader, "before"))
		c.Kill(leader)
		if took := timeToWrite(t, follower); took > 12*time.Second {
			t.Errorf("writes resumed after %v", took)
		}
	})
}

// If the disks became slow after the last write, the first election may fail. The next one then waits for long enough.
func TestElectionTimeoutGrows(t *testing.T) {
	for seed := range uint64(10) {
		synctest.Test(t, func(t *testing.T) {
			c := newDiskCluster(t, seed, 3)
			defer c.Close()
			leader, follower := c.Leader(), c.Follower()
			term := leader.Node.Stats().Term
			c.slow(400*time.Millisecond, c.Replicas...)
			c.Kill(leader)
			took := timeToWrite(t, follower)
			if terms := follower.Node.Stats().Term - term; terms > 3 {
				t.Errorf("seed %d: writes resumed after %v and %d terms", seed, took, terms)
			}
		})
	}
}

// L27: appends that take longer than the leader's lease cause no election, even while reads on the followers make the
// leader send them further messages.
func TestL27SlowAppendsDeposeNoLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newDiskCluster(t, 1, 3)
		defer c.Close()
		leader := c.Leader()
		term := leader.Node.Stats().Term
		c.slow(1500*time.Millisecond, c.Replicas...)
		ctx, stop := context.WithCancel(t.Context())
		var readers sync.WaitGroup
		for _, r := range followersOf(c.Cluster, leader) {
			readers.Go(func() {
				for ctx.Err() == nil {
					if _, err := r.Node.ReadIndex(ctx); err != nil && ctx.Err() == nil {
						t.Errorf("reading on %s: %v", r.ID, err)
					}
					<-time.After(50 * time.Millisecond)
				}
			})
		}
		for range 20 {
			timeToWrite(t, leader)
		}
		stop()
		readers.Wait()
		if now := leader.Node.Stats().Term; now != term {
			t.Errorf("the term has moved from %d to %d", term, now)
		}
	})
}

// A follower waits for the leader's response for as long as slow disks need, even if that exceeds the timeout of a call.
func TestForwardedWritesWaitForSlowDisks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newDiskCluster(t, 1, 3)
		defer c.Close()
		leader, follower := c.Leader(), c.Follower()
		c.slow(1500*time.Millisecond, c.Replicas...)
		ctx, stop := context.WithCancel(t.Context())
		var writer sync.WaitGroup
		writer.Go(func() {
			for ctx.Err() == nil {
				if err := writeKey(leader, "load"); err != nil {
					t.Error(err)
				}
			}
		})
		timeToWrite(t, follower) // which also opens its session
		for range 5 {
			if took := timeToWrite(t, follower); took > 3100*time.Millisecond {
				t.Errorf("a write took %v, which is more than two entries do", took)
			}
		}
		stop()
		writer.Wait()
	})
}

// A follower answers from memory only in its current term, and only until its disk has stalled.
func TestL27OnlyCurrentHeartbeatsAreAnswered(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newDiskCluster(t, 1, 3)
		defer c.Close()
		leader, follower := c.Leader(), c.Follower()
		term := leader.Node.Stats().Term
		sender := c.Network.Transport("sender")
		defer c.Network.Kill("sender")
		accepted := func(term uint64) bool {
			request := &raft.AppendEntriesRequest{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(leader.ID), Term: term}
			var response raft.AppendEntriesResponse
			err := sender.AppendEntries(raft.ServerID(follower.ID), raft.ServerAddress(follower.ID), request, &response)
			return err == nil && response.Success
		}
		follower.Log.Stall(10 * time.Second)
		succeeds(t, writeKey(leader, "k"))
		<-time.After(time.Second)
		if !accepted(term) {
			t.Error("the leader's heartbeat was not answered during an append")
		}
		<-time.After(2 * time.Second)
		if accepted(term) {
			t.Error("a heartbeat was answered although the disk is stalled")
		}
		<-time.After(20 * time.Second)
		follower.Log.Stall(time.Second)
		succeeds(t, writeKey(leader, "k"))
		<-time.After(100 * time.Millisecond)
		if accepted(term - 1) {
			t.Error("a heartbeat of an earlier term was accepted")
		}
	})
}

// A sole voter stays Raft's leader during a pause. Its non-voter gets entries again at once, not after Raft's backoff.
func TestReplicationResumesAfterAPause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, 1, 1, func(cfg *cluster.Config) { cfg.NoPromotion = true })
		defer c.Close()
		leader, standby := c.Leader(), c.Add("standby", nil)
		c.Start(standby)
		succeeds(t, leader.Node.AddNonvoter(timeout(time.Minute), cluster.Peer{ID: standby.ID, Address: standby.ID}))
		leader.Log.Stall(time.Minute)
		end := time.After(time.Minute)
		if writeKey(leader, "during") == nil {
			t.Error("a write was acknowledged during the pause")
		}
		<-end
		timeToWrite(t, leader)
		<-time.After(500 * time.Millisecond)
		if own, copied := leader.Node.Stats().Last, standby.Node.Stats().Last; copied != own {
			t.Errorf("the non-voter's log ends at %d, and the leader's at %d", copied, own)
		}
	})
}

// A leader hands over if its disk is both slow and much slower than another voter's, and leadership then stays where it is.
func TestSlowLeaderHandsOver(t *testing.T) {
	const ms = time.Millisecond
	for _, x := range []struct {
		leader, followers time.Duration
		terms             uint64
	}{
		{1500 * ms, ms, 1},
		{100 * ms, 25 * ms, 1},
		{100 * ms, 26 * ms, 0},
		{99 * ms, ms, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			c := newDiskCluster(t, 1, 3)
			defer c.Close()
			first := c.Leader()
			term := first.Node.Stats().Term
			c.slow(x.followers, c.Replicas...)
			c.slow(x.leader, first)
			for range 100 {
				timeToWrite(t, c.Leader())
			}
			now := c.Leader()
			if terms := now.Node.Stats().Term - term; terms != x.terms || (now == first) != (x.terms == 0) {
				t.Errorf("syncs of %v and %v: %s leads after %s and %d terms, want %d", x.leader, x.followers, now.ID, first.ID, terms, x.terms)
			}
		})
	}
}

// A voter with a full disk answers heartbeats, but no decision counts on it.
func TestFullVoterIsNotCounted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newDiskCluster(t, 1, 3)
		defer c.Close()
		leader := c.Leader()
		followers := followersOf(c.Cluster, leader)
		full, healthy := followers[0], followers[1]
		c.full[full.ID].Store(true)
		<-time.After(time.Second)
		for _, m := range healthy.Node.Members() {
			if (m.Obstacle == "disk_full") != (m.ID == full.ID) {
				t.Errorf("%s has the obstacle %q", m.ID, m.Obstacle)
			}
		}
		for _, id := range []string{healthy.ID, leader.ID} {
			err := leader.Node.Change(timeout(time.Minute), cluster.Change{Kind: cluster.ChangeRemove, ID: id})
			if !errors.Is(err, cluster.ErrUnsafe) {
				t.Errorf("removing %s: %v", id, err)
			}
		}
		succeeds(t, leader.Node.Remove(timeout(time.Minute), full.ID))
		succeeds(t, writeKey(healthy, "k"))
	})
}

// A non-voter with a full disk gets no vote, and does not replace a voter that leaves.
func TestFullNonVoterIsNotPromoted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newDiskCluster(t, 1, 3)
		defer c.Close()
		leader, leaving := c.Leader(), c.Follower()
		c.Start(c.Add("new", nil))
		succeeds(t, leader.Node.AddNonvoter(timeout(time.Minute), cluster.Peer{ID: "new", Address: "new"}))
		<-time.After(time.Second)
		c.full["new"].Store(true)
		<-time.After(time.Minute)
		if err := leader.Node.Promote(timeout(time.Minute), "new"); !errors.Is(err, cluster.ErrUnsafe) {
			t.Errorf("promoting it: %v", err)
		}
		if err := leaving.Node.Leave(timeout(time.Minute)); !errors.Is(err, cluster.ErrNeeded) {
			t.Errorf("leaving: %v", err)
		}
		c.full["new"].Store(false)
		succeeds(t, leaving.Node.Leave(timeout(time.Minute)))
	})
}
