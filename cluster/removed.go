package cluster

import (
	"context"
	"errors"
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/network/backoff"
	"github.com/conclave-secrets/conclave/storage/raftlog"
)

// A removed node must not keep serving tokens that may since have been revoked, so it discards its keys, and stores that it was
// removed. It learns that from its own log, or from the other members, which reject its calls with that reason.

// keyRemoved is the stable store's key for this node's own removal. Absent or 0: it knows of none.
var keyRemoved = []byte("conclave/removed")

func storedRemoval(stable raft.StableStore) (bool, error) {
	stored, err := stable.GetUint64(keyRemoved)
	if err != nil && !errors.Is(err, raftlog.ErrKeyNotFound) {
		return false, fmt.Errorf("reading the record of a removal: %w", err)
	}
	return stored != 0, nil
}

// voterResponses counts how the other voters have responded to this node's calls.
type voterResponses struct {
	voters   int
	accepted int
	rejected int
	applied  int // the rejections with ErrRemovalApplied
}

func (r *voterResponses) add(err error) {
	r.voters++
	if err == nil {
		r.accepted++
	}
	if errors.Is(err, ErrRemoved) {
		r.rejected++
	}
	if errors.Is(err, ErrRemovalApplied) {
		r.applied++
	}
}

// proveRemoval reports whether this node was removed. One ErrRemovalApplied would prove that, but one voter must not be able to stop
// nodes that the others accept. Other rejections need a majority, because their senders may not know this node yet.
func (r *voterResponses) proveRemoval() bool {
	return r.applied > r.accepted || r.rejected > r.voters/2
}

// handleRemoval runs when this node learns that it was removed. A node that is still starting exits, and its exit message says what
// to do.
func (rc *statusPoller) handleRemoval() {
	if rc.removed.Swap(true) {
		return
	}
	if rc.starting() {
		rc.storeRemoval()
		rc.life.halt(ErrRemoved)
		return
	}
	rc.cfg.Logger.Error("this node was removed from the cluster, and discards its keys; to add it again, move its data directory aside and rejoin")
	if rc.cfg.Dismissed != nil {
		rc.cfg.Dismissed()
	}
	rc.storeRemoval() // last, because erasing the keys must not wait for a slow disk
}

func (rc *statusPoller) storeRemoval() {
	if err := rc.cfg.Stable.SetUint64(keyRemoved, 1); err != nil {
		rc.cfg.Logger.Warn("this node could not store its removal; move its data directory aside before you start it again", "error", err)
	}
}

// starting reports whether this node has not taken part in the cluster since it started. A node that has just joined can be
// unsealed before it learns the cluster time, and then has keys to erase.
func (rc *statusPoller) starting() bool {
	unsealedAfterJoin := !rc.cfg.Member && rc.cfg.Unsealed()
	return rc.times.Now(rc.cfg.Machine.Time()) == 0 && !unsealedAfterJoin
}

// confirmRemoval waits until the voters have confirmed this node's removal. It does not seal the node, which has a request to answer.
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
			return fmt.Errorf("the leader has begun to remove this node, but the voters have not confirmed that: %w: %w", fsm.ErrUnknown, err)
		}
	}
}

// Dismissed reports whether this node knows that it was removed.
func (n *Node) Dismissed() bool { return n.poller.removed.Load() }
