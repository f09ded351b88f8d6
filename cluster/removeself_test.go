package cluster_test

import (
	"context"
	"fmt"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conclave-secrets/conclave/cluster"
	"github.com/conclave-secrets/conclave/cluster/clustertest"
	"github.com/conclave-secrets/conclave/fsm"
)

// lostAnswers delivers each change, and loses the response to one that succeeds.
type lostAnswers struct{ cluster.Transport }

func (l lostAnswers) Change(ctx context.Context, to cluster.Peer, c cluster.Change) (cluster.ChangeAnswer, error) {
	answer, err := l.Transport.Change(ctx, to, c)
	if err == nil && answer.Err() == nil {
		return answer, io.ErrUnexpectedEOF
	}
	return answer, fmt.Errorf("%w: %w", fsm.ErrNotDone, cluster.ErrRemoved)
}

func TestOwnRemovalSucceedsWithoutItsResponse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, 1, 3, func(cfg *cluster.Config) { cfg.Transport = lostAnswers{cfg.Transport} })
		defer c.Close()
		<-time.After(5 * time.Second)
		r := c.Follower()
		if err := r.Node.Change(timeout(15*time.Second), cluster.Change{Kind: cluster.ChangeRemove, ID: r.ID}); err != nil {
			t.Error(err)
		}
		if n := len(c.Leader().Node.Members()); n != 2 {
			t.Errorf("%d members are left, want 2", n)
		}
	})
}
