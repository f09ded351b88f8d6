package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conclave-secrets/conclave/cluster"
	"github.com/conclave-secrets/conclave/cluster/clustertest"
)

// inZones puts n0, n1 and n2 in the zones a, b and c, and each later node in the zone that its id starts with.
func inZones(cfg *cluster.Config) {
	cfg.Zone = map[string]string{"n0": "a", "n1": "b", "n2": "c"}[cfg.ID]
	if cfg.Zone == "" {
		cfg.Zone = cfg.ID[:1]
	}
}

// addNodes starts new nodes and adds them concurrently.
func addNodes(t *testing.T, c *clustertest.Cluster, ids ...string) (all []*clustertest.Replica) {
	t.Helper()
	through := c.Follower().Node
	var joining sync.WaitGroup
	for _, id := range ids {
		r := c.Add(id, nil)
		c.Start(r)
		all = append(all, r)
		joining.Go(func() {
			if err := through.Change(timeout(15*time.Second), cluster.Change{Kind: cluster.ChangeAdd, ID: id, Address: id}); err != nil {
				t.Errorf("%s joins: %v", id, err)
			}
		})
	}
	joining.Wait()
	return all
}

// voting returns the sorted ids of the voters.
func voting(c *clustertest.Cluster) string {
	var ids []string
	for _, m := range c.Leader().Node.Members() {
		if m.Voter {
			ids = append(ids, m.ID)
		}
	}
	slices.Sort(ids)
	return strings.Join(ids, " ")
}

// settled expects one of these voter sets after half a minute, and the same one ten seconds later.
func settled(t *testing.T, c *clustertest.Cluster, when string, want ...string) {
	t.Helper()
	<-time.After(30 * time.Second)
	got := voting(c)
	for range 20 {
		<-time.After(500 * time.Millisecond)
		if !slices.Contains(want, got) || voting(c) != got {
			t.Fatalf("%s, %s vote and then %s; want one of %q", when, got, voting(c), want)
		}
	}
}

// Each zone has one voter. A spare replaces a dead voter, and another zone compensates for a zone that is lost entirely.
func TestOneVoterForEachZone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, 5, 3, inZones)
		defer c.Close()
		spares := addNodes(t, c, "a2", "c2")
		settled(t, c, "with two spares", "n0 n1 n2")

		c.Kill(c.Replicas[2])
		<-time.After(8 * time.Second)
		if voting(c) != "n0 n1 n2" {
			t.Errorf("after a short silence %s vote", voting(c))
		}
		settled(t, c, "without the voter of c", "c2 n0 n1")
		c.Kill(spares[1])
		settled(t, c, "without the zone c", "a2 n0 n1")
		c.Start(c.Replicas[2])
		settled(t, c, "when the zone is back", "n0 n1 n2", "a2 n1 n2")
		propose(t, c.Leader().Node, put("k", "1"))

		addNodes(t, c, "d1", "e1")
		settled(t, c, "with five zones", "d1 e1 n0 n1 n2", "a2 d1 e1 n1 n2")
	})
}

// There are three voters however few zones there are, and a dead one keeps its vote while there is no replacement.
func TestFewZones(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, 6, 3, func(cfg *cluster.Config) { cfg.Zone = "a" })
		defer c.Close()
		spare := addNodes(t, c, "a2")[0]
		settled(t, c, "in one zone", "n0 n1 n2")
		c.Kill(spare)
		c.Kill(c.Follower())
		settled(t, c, "with a dead voter and a dead spare", "n0 n1 n2")
	})
}

// The cluster grows from 3 to 30 nodes and shrinks again during writes. Read replicas never vote, and read what was written. They
// are removed immediately if they leave, and after a while if they vanish.
func TestReadersComeAndGo(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, 8, 3, func(cfg *cluster.Config) { cfg.ReaderDeadAfter = time.Minute })
		defer c.Close()
		writer, over := c.Follower().Node, make(chan struct{})
		var writing sync.WaitGroup
		writing.Go(func() {
			for {
				select {
				case <-over:
					return
				case <-time.After(500 * time.Millisecond):
				}
				if _, err := writer.Propose(timeout(time.Second), put("k", "v")); err != nil {
					t.Errorf("a write: %v", err)
				}
			}
		})
		defer writing.Wait()
		defer close(over)
		var ids []string
		for i := range 27 {
			ids = append(ids, fmt.Sprint(cluster.ReaderPrefix, i))
		}
		readers := addNodes(t, c, ids...)
		<-time.After(15 * time.Second)
		l := c.Leader()
		if got := len(l.Node.Members()); got != 30 || voting(c) != "n0 n1 n2" {
			t.Fatalf("of %d members %s vote", got, voting(c))
		}
		if err := l.Node.Promote(timeout(time.Second), ids[0]); !errors.Is(err, cluster.ErrUnsafe) {
			t.Errorf("giving a reader a vote: %v", err)
		}
		var leaving sync.WaitGroup
		for i, r := range readers {
			written, err := r.Node.Propose(timeout(time.Second), put("by", r.ID))
			if index, rerr := readers[(i+1)%len(readers)].Node.ReadIndex(timeout(time.Second)); err != nil || rerr != nil || index < written.Index {
				t.Errorf("%s writes at %d, and the next reads at %d: %v, %v", r.ID, written.Index, index, err, rerr)
			}
		}
		for _, r := range readers[:20] {
			leaving.Go(func() {
				if err := r.Node.Leave(timeout(5 * time.Second)); err != nil {
					t.Errorf("%s leaves: %v", r.ID, err)
				}
			})
		}
		leaving.Wait()
		for _, r := range readers {
			c.Kill(r)
		}
		<-time.After(55 * time.Second)
		if len(l.Node.Members()) != 10 {
			t.Errorf("%d members when 20 have left, want 10", len(l.Node.Members()))
		}
		<-time.After(20 * time.Second)
		if len(l.Node.Members()) != 3 {
			t.Errorf("%d members when the others have been silent, want 3", len(l.Node.Members()))
		}
	})
}

// All machines are replaced at once, with and without zones. None leaves before its replacement is unsealed, and there are always
// three voters.
func TestGenerationIsReplaced(t *testing.T) {
	for seed := range uint64(6) {
		synctest.Test(t, func(t *testing.T) {
			var sealed sync.Map
			c := clustertest.New(t, seed, 3, func(cfg *cluster.Config) {
				if seed%2 == 0 {
					inZones(cfg)
				}
				id := cfg.ID
				cfg.Unsealed = func() bool { _, is := sealed.Load(id); return !is }
			})
			defer c.Close()
			old := slices.Clone(c.Replicas)
			stay := func(when string) {
				t.Helper()
				for _, r := range old {
					if err := r.Node.Leave(timeout(5 * time.Second)); !errors.Is(err, cluster.ErrNeeded) {
						t.Fatalf("%s leaves %s: %v", r.ID, when, err)
					}
				}
			}
			addNodes(t, c, cluster.ReaderPrefix+"1")
			stay("with only a reader to take its place")
			for _, id := range []string{"a2", "b2", "c2"} {
				sealed.Store(id, true)
			}
			addNodes(t, c, "a2", "b2", "c2")
			<-time.After(time.Duration(seed) * 3 * time.Second)
			stay("while its successor is sealed")
			sealed.Clear()
			var leaving sync.WaitGroup
			for _, r := range old {
				leaving.Go(func() {
					if err := r.Node.Leave(timeout(15 * time.Second)); err != nil {
						t.Errorf("seed %d: %s leaves: %v", seed, r.ID, err)
					}
					if voters := voting(c); len(strings.Fields(voters)) < 3 || strings.Contains(voters, r.ID) {
						t.Errorf("seed %d: %s has left, and %s vote", seed, r.ID, voters)
					}
				})
			}
			leaving.Wait()
			for _, r := range old {
				c.Kill(r)
			}
			settled(t, c, "in the end", "a2 b2 c2")
			propose(t, c.Leader().Node, put("k", "1"))
		})
	}
}

// A refusing transport makes some members answer every status call with an error.
type refusing struct {
	cluster.Transport
	answers *sync.Map // id to error
}

func (r refusing) Status(ctx context.Context, to cluster.Peer) (cluster.Status, error) {
	if err, ok := r.answers.Load(to.ID); ok {
		return cluster.Status{}, err.(error)
	}
	return r.Transport.Status(ctx, to)
}

// Read replicas, however many, cannot convince a node that it was removed or is a duplicate.
func TestReadersDismissNobody(t *testing.T) {
	for _, refusal := range []error{cluster.ErrRemoved, cluster.ErrTwin} {
		synctest.Test(t, func(t *testing.T) {
			var answers sync.Map
			c := clustertest.New(t, 9, 3, func(cfg *cluster.Config) {
				if cfg.ID == "reader-0" {
					cfg.Transport = refusing{cfg.Transport, &answers}
				}
			})
			defer c.Close()
			readers := addNodes(t, c, "reader-0", "reader-1", "reader-2", "reader-3", "reader-4", "reader-5")
			ended := func() bool {
				<-time.After(15 * time.Second)
				return readers[0].Node.Dismissed() || readers[0].Fatal() != nil
			}
			for _, r := range append(readers[1:], c.Replicas[0]) {
				answers.Store(r.ID, refusal)
			}
			if ended() {
				t.Errorf("five readers and a voter say %q, and the node believes it", refusal)
			}
			for _, r := range readers[1:] {
				c.Kill(r)
				answers.Delete(r.ID)
			}
			answers.Store("n1", refusal)
			if !ended() {
				t.Errorf("two of three voters say %q, and the node goes on", refusal)
			}
		})
	}
}
