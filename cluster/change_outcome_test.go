package cluster_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conclave-secrets/conclave/cluster"
	"github.com/conclave-secrets/conclave/cluster/clustertest"
	"github.com/conclave-secrets/conclave/fsm"
)

// losingFirstChange loses the first change that a node forwards.
type losingFirstChange struct {
	cluster.Transport
	lost *atomic.Bool
}

func (l losingFirstChange) Change(ctx context.Context, to cluster.Peer, c cluster.Change) (cluster.ChangeAnswer, error) {
	if !l.lost.Swap(true) {
		return cluster.ChangeAnswer{}, context.DeadlineExceeded
	}
	return l.Transport.Change(ctx, to, c)
}

// An attempt without a response may still take effect, so a later attempt's rejection does not make the change "not done".
func TestRejectionAfterALostAttemptIsUnknown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var lost atomic.Bool
		c := clustertest.New(t, 1, 3, func(cfg *cluster.Config) { cfg.Transport = losingFirstChange{cfg.Transport, &lost} })
		defer c.Close()
		followers := followersOf(c, c.Leader())
		c.Kill(followers[1])
		<-time.After(time.Second)
		removal := cluster.Change{Kind: cluster.ChangeRemove, ID: followers[0].ID}
		for _, unknown := range []bool{true, false} {
			err := followers[0].Node.Change(timeout(time.Minute), removal)
			if !errors.Is(err, cluster.ErrUnsafe) || errors.Is(err, fsm.ErrUnknown) != unknown {
				t.Errorf("got %v, want a rejection whose outcome is unknown: %v", err, unknown)
			}
		}
	})
}

// A new node can join at the former address of a member that has moved, which keeps its vote. That also holds if this member has
// moved to the former address of another.
func TestJoinAtAFormerAddress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		addresses := map[string]string{"n1": "n2", "n2": "elsewhere", "new": "n1"}
		var moved atomic.Bool
		var network *clustertest.Network
		c := clustertest.New(t, 1, 3, func(cfg *cluster.Config) {
			cfg.Addresses = func(id string) (string, bool) { return addresses[id], addresses[id] != "" && moved.Load() }
			if moved.Load() {
				cfg.Transport = network.Transport(addresses[cfg.ID])
			}
		})
		network = c.Network
		defer c.Close()
		defer network.Kill("elsewhere")
		succeeds(t, writeKey(c.Leader(), "before"))
		c.Kill(c.Replicas[1])
		c.Kill(c.Replicas[2])
		moved.Store(true)
		c.Start(c.Replicas[2])
		c.Start(c.Replicas[1])
		newcomer := c.Add("new", nil)
		c.Start(newcomer)
		leader := c.Leader()
		succeeds(t, leader.Node.Change(timeout(time.Minute), cluster.Change{Kind: cluster.ChangeAdd, ID: "new", Address: "n1"}))
		succeeds(t, writeKey(newcomer, "after"))
		for _, m := range leader.Node.Members() {
			if m.Voter != (m.ID != "new") {
				t.Errorf("%s is a voter: %v", m.ID, m.Voter)
			}
		}
		if err := leader.Node.Change(timeout(time.Minute), cluster.Change{Kind: cluster.ChangeAdd, ID: "other", Address: "elsewhere"}); err == nil {
			t.Error("a node was added at a member's current address")
		}
	})
}
