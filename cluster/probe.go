package cluster

import (
	"context"
	"errors"
	"fmt"
)

// Probe checks what a linearizable read needs: that the leader responds, and that this node applies what is committed. Unlike
// ReadIndex, it writes no entry to advance cluster time, so it can run every second in an idle cluster. The error wraps
// ErrNoLeader if the first part fails.
func (n *Node) Probe(ctx context.Context) error {
	l, err := n.leadership.wait(ctx, n.life.stop)
	var index uint64
	if err == nil {
		index, err = n.leaderIndex(ctx, l)
	}
	if err != nil {
		return fmt.Errorf("reaching the leader: %w", errors.Join(ErrNoLeader, err))
	}
	if err := n.applyWait.wait(ctx, n.life.stop, index); err != nil {
		return fmt.Errorf("applying entry %d: %w", index, err)
	}
	return nil
}

// leaderIndex returns an index that l knows to be committed.
func (n *Node) leaderIndex(ctx context.Context, l *leader) (uint64, error) {
	if l.term != nil {
		return n.reads.confirmQuorum(ctx, l.term)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(l.ctx, cancel)() // a former leader may never respond, and the next probe should ask its successor
	s, err := n.cfg.Transport.Status(ctx, n.cfg.reach(l.peer))
	if err == nil && !s.Leader {
		err = ErrNotLeader
	}
	return s.Applied, err
}
