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
