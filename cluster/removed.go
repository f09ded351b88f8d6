package cluster

import (
	"context"
	"fmt"

	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/network/backoff"
)

// A removed node learns of its removal from the other members: they reject its calls with that reason, and their certificates
// authenticate them. If a majority of voters says so, it is true, because a majority knows a new member before that member is
// told that it has joined. A removed node must not keep serving tokens that may since have been revoked, so it discards its keys.
//
// Members of earlier releases just close the connection. With such members, or if most are unreachable, gossip delivers the
// notice instead (removalnotice.go).

// handleRemoval runs when a majority reports that this node was removed. A node that is still starting exits, and its
// exit message says what to do.
func (rc *statusPoller) handleRemoval() {
	if rc.removed.Swap(true) {
		return
	}
	if rc.starting() {
		rc.life.halt(ErrRemoved)
		return
	}
	rc.cfg.Logger.Error("this node was removed from the cluster, and discards its keys; to add it again, move its data directory aside and rejoin")
	if rc.cfg.Dismissed != nil {
		rc.cfg.Dismissed()
	}
}

// starting reports whether this node has not taken part in the cluster since it started. A node that has just joined can be
// unsealed before it learns the cluster time, and then has keys to erase.
func (rc *statusPoller) starting() bool {
	unsealedAfterJoin := !rc.cfg.Member && rc.cfg.Unsealed()
	return rc.times.Now(rc.cfg.Machine.Time()) == 0 && !unsealedAfterJoin
}

// confirmRemoval waits until a majority of voters rejects this node. One rejection proves nothing, because the leader rejects a node as
// soon as it has appended the removal. It does not seal the node, which has a request to answer.
func (rc *statusPoller) confirmRemoval(ctx context.Context) error {
	for {
		if _, removed := rc.askMembers(ctx, rc.cfg.HeartbeatTimeout); removed || rc.removed.Load() {
			return nil
		}
		err := backoff.Sleep(ctx, changePause)
		if rc.life.ctx.Err() != nil {
			err = ErrClosed
		}
		if err != nil {
			return fmt.Errorf("the leader has begun to remove this node, but no majority of voters has confirmed that: %w: %w", fsm.ErrUnknown, err)
		}
	}
}

// Dismissed reports whether a majority of voters has said that this node was removed. A notice in gossip does not count, because it
// can be forged.
func (n *Node) Dismissed() bool { return n.poller.removed.Load() }
