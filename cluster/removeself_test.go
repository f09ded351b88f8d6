package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/conclave-secrets/conclave/cluster"
	"github.com/conclave-secrets/conclave/cluster/clustertest"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/compat/levels"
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
		c := startWithAdmission(t, func(cfg *cluster.Config) { cfg.Transport = lostAnswers{cfg.Transport} })
		defer c.Close()
		r := c.Follower()
		if err := r.Node.Change(timeout(15*time.Second), cluster.Change{Kind: cluster.ChangeRemove, ID: r.ID}); err != nil {
			t.Error(err)
		}
		if n := len(c.Leader().Node.Members()); n != 2 {
			t.Errorf("%d members are left, want 2", n)
		}
	})
}

// startWithAdmission starts three voters that reject removed nodes, as the real transport does.
func startWithAdmission(t *testing.T, change func(*cluster.Config)) *clustertest.Cluster {
	return newAdmitting(t, fsm.FeatureLevel, 3, change).Cluster
}

// impatient loses the response to a change that takes longer than 20 ms.
type impatient struct{ cluster.Transport }

func (i impatient) Change(ctx context.Context, to cluster.Peer, c cluster.Change) (cluster.ChangeAnswer, error) {
	ctx, cancel := context.WithTimeout(ctx, 20*time.Millisecond)
	defer cancel()
	return i.Transport.Change(ctx, to, c)
}

// The leader no longer knows a node once it has appended its removal. That proves nothing, because the entry may be overwritten.
func TestUncommittedRemovalIsNotReportedAsDone(t *testing.T) {
	remove := func(ctx context.Context, at *clustertest.Replica, id string) error {
		return at.Node.Change(ctx, cluster.Change{Kind: cluster.ChangeRemove, ID: id})
	}
	for name, request := range map[string]func(ctx context.Context, removed, other *clustertest.Replica) error{
		"at the node": func(ctx context.Context, removed, _ *clustertest.Replica) error {
			return remove(ctx, removed, removed.ID)
		},
		"at another node": func(ctx context.Context, removed, other *clustertest.Replica) error {
			return remove(ctx, other, removed.ID)
		},
		"by leaving": func(ctx context.Context, removed, _ *clustertest.Replica) error { return removed.Node.Leave(ctx) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := startWithAdmission(t, func(cfg *cluster.Config) { cfg.Transport, cfg.MinQuorum = impatient{cfg.Transport}, 2 })
				defer c.Close()
				l := c.Leader()
				removed, other := others(c, l)[0], others(c, l)[1]
				c.Network.SetDrop(func(_, _ string, message any) bool {
					m, ok := message.(*raft.AppendEntriesRequest)
					return ok && len(m.Entries) > 0
				})
				if err := request(timeout(2*time.Second), removed, other); !errors.Is(err, fsm.ErrUnknown) {
					t.Errorf("got %v, want an unknown outcome", err)
				}
				if has(l, removed.ID) || !has(other, removed.ID) {
					t.Error("the removal is not in the leader's log alone, so the test shows nothing")
				}
			})
		})
	}
}

// Without the list of removed nodes, a node that removes itself does not know the outcome until it reaches a majority of voters.
func TestOwnRemovalIsUnknownWithoutAMajority(t *testing.T) {
	for name, want := range map[string]error{"until the deadline": context.DeadlineExceeded, "until the link returns": nil} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newAdmitting(t, levels.Roster-1, 3, func(cfg *cluster.Config) { cfg.Transport = lostAnswers{cfg.Transport} }).Cluster
				defer c.Close()
				l := c.Leader()
				removed, other := others(c, l)[0], others(c, l)[1]
				c.Network.Cut(removed.ID, other.ID)
				if want == nil {
					time.AfterFunc(time.Second, c.Network.Heal)
				}
				err := removed.Node.Change(timeout(3*time.Second), cluster.Change{Kind: cluster.ChangeRemove, ID: removed.ID})
				if !errors.Is(err, want) || want != nil && !errors.Is(err, fsm.ErrUnknown) {
					t.Errorf("got %v, want %v", err, want)
				}
				if has(l, removed.ID) || has(other, removed.ID) {
					t.Error("the removal was not committed, so the test shows nothing")
				}
			})
		})
	}
}

// All voters have appended a removal, which is not committed. They must not confirm it, because a later leader may overwrite it.
func TestAppendedRemovalIsNotConfirmed(t *testing.T) {
	atEachLevel(t, func(t *testing.T, level uint64) {
		c := newAdmitting(t, level, 3, func(cfg *cluster.Config) { cfg.Transport = lostAcknowledgements{impatient{cfg.Transport}} })
		defer c.Close()
		l := c.Leader()
		removed, other := others(c.Cluster, l)[0], others(c.Cluster, l)[1]
		err := removed.Node.Change(timeout(2*time.Second), cluster.Change{Kind: cluster.ChangeRemove, ID: removed.ID})
		if !errors.Is(err, fsm.ErrUnknown) {
			t.Errorf("got %v, want an unknown outcome", err)
		}
		if has(l, removed.ID) || has(other, removed.ID) {
			t.Error("a voter lacks the removal, so the test shows nothing")
		}
	})
}

// lostAcknowledgements loses the response to each message that has a membership change.
type lostAcknowledgements struct{ cluster.Transport }

func (l lostAcknowledgements) AppendEntries(id raft.ServerID, to raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	err := l.Transport.AppendEntries(id, to, req, resp)
	if slices.ContainsFunc(req.Entries, func(e *raft.Log) bool { return e.Type == raft.LogConfiguration && e.Index > 1 }) {
		return clustertest.ErrLost
	}
	return err
}
