package cluster

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/consensus/quorum"
)

// The memberManager executes the leader's membership changes: it adds, removes, promotes and demotes members, and transfers
// leadership. The autopilot (autopilot.go) and dead server cleanup (deadserver.go) act through it.
type memberManager struct {
	cfg        *Config
	life       *lifecycle
	raft       *raftHandle
	transport  *trackedTransport
	applyWait  *applyWait
	committed  *committedConfig
	leadership *leadership
	disk       *disk
	space      *diskSpace
	members    *membership
	poller     *statusPoller

	status func() Status // this node's status

	transfer chan struct{} // capacity 1: a lock held during a leadership transfer
	// failed has the end of the log when the last transfer to each member failed. The lock transfer guards it.
	failed     map[string]logPosition
	votersLock chan struct{} // capacity 1: a lock held while promoting or demoting
	demoting   sync.Map      // set of raft.ServerID: members being demoted by demoteTruncated
}

// AddNonvoter adds p as a non-voter, or changes a member's address. The leader promotes it once it has caught up and is stable
// (L13). On return, the change is committed. On a follower it returns ErrNotLeader.
func (n *Node) AddNonvoter(ctx context.Context, p Peer) error {
	return n.manager.addNonvoter(ctx, p)
}

func (sw *memberManager) addNonvoter(ctx context.Context, p Peer) error {
	prev := sw.committed.at()
	if rosterOf(sw.cfg.Machine).Lists(p.ID) {
		return fmt.Errorf("adding %s: a node that was removed can only join again with a new id", p.ID)
	}
	address := sw.members.configuredAddress(p)
	return sw.change(ctx, "adding "+p.ID, prev, func(prev uint64) raft.IndexFuture {
		return sw.raft.AddNonvoter(raft.ServerID(p.ID), address, prev, sw.cfg.RPCTimeout)
	})
}

// Promote makes a non-voter a voter now, when it is live and within
// Config.PromoteLag; otherwise ErrUnsafe.
func (n *Node) Promote(ctx context.Context, id string) error {
	return n.manager.promote(ctx, id)
}

func (sw *memberManager) promote(ctx context.Context, id string) error {
	prev := sw.committed.at()
	m, ok := sw.members.member(id)
	switch {
	case !sw.leadership.leads():
		return fmt.Errorf("promoting %s: %w", id, ErrNotLeader)
	case !ok:
		return fmt.Errorf("promoting %s: %w", id, ErrUnknownMember)
	case m.Voter:
		return nil
	case IsReader(id):
		return fmt.Errorf("promoting %s, which is a read replica: %w", id, ErrUnsafe)
	case !sw.members.caughtUp(m):
		return fmt.Errorf("promoting %s, which lags or does not respond: %w", id, ErrUnsafe)
	}
	// It responded a moment ago, but if it has died since, promoting it could cost the quorum.
	callCtx, cancel := context.WithTimeout(ctx, sw.cfg.HeartbeatTimeout+m.slack)
	defer cancel()
	s, err := sw.cfg.Transport.Status(callCtx, Peer{ID: id, Address: m.Address})
	if err != nil {
		return fmt.Errorf("promoting %s, which does not respond (%w): %w", id, err, ErrUnsafe)
	}
	if obstacle := s.Obstacle(); obstacle != "" {
		return fmt.Errorf("promoting %s, which cannot commit (%s): %w", id, obstacle, ErrUnsafe)
	}
	address := sw.members.configuredAddress(m.Peer)
	return sw.change(ctx, "promoting "+id, prev, func(prev uint64) raft.IndexFuture {
		return sw.raft.AddVoter(raft.ServerID(id), address, prev, sw.cfg.RPCTimeout)
	})
}

// Remove removes a member. It returns ErrUnsafe if the remaining voters would have no live quorum, or if id is the leader, which
// must StepDown first.
func (n *Node) Remove(ctx context.Context, id string) error {
	return n.manager.remove(ctx, id)
}

func (sw *memberManager) remove(ctx context.Context, id string) error {
	return sw.removeAt(ctx, id, sw.committed.at())
}

// removeAt is Remove for a caller whose decision is based on the configuration at index prev.
func (sw *memberManager) removeAt(ctx context.Context, id string, prev uint64) error {
	if err := sw.checkQuorumWithout(id); err != nil {
		return fmt.Errorf("removing %s: %w", id, err)
	}
	return sw.change(ctx, "removing "+id, prev, func(prev uint64) raft.IndexFuture {
		return sw.raft.RemoveServer(raft.ServerID(id), prev, sw.cfg.RPCTimeout)
	})
}

// Demote makes a member a non-voter, under the same conditions as Remove. The autopilot promotes it again when it is stable,
// unless Config.NoPromotion is set.
func (n *Node) Demote(ctx context.Context, id string) error {
	return n.manager.demote(ctx, id)
}

func (sw *memberManager) demote(ctx context.Context, id string) error {
	prev := sw.committed.at()
	if err := sw.checkQuorumWithout(id); err != nil {
		return fmt.Errorf("demoting %s: %w", id, err)
	}
	return sw.change(ctx, "demoting "+id, prev, func(prev uint64) raft.IndexFuture {
		return sw.raft.DemoteVoter(raft.ServerID(id), prev, sw.cfg.RPCTimeout)
	})
}

// checkQuorumWithout checks that the leader can remove or demote the member id.
func (sw *memberManager) checkQuorumWithout(id string) error {
	gone, ok := sw.members.member(id)
	switch {
	case !sw.leadership.leads():
		return ErrNotLeader
	case !ok:
		return sw.errNoMember(id)
	case id == sw.cfg.ID:
		return fmt.Errorf("it is the leader: %w", ErrUnsafe)
	case !gone.Voter:
		return nil
	}
	return sw.checkLiveQuorum(id)
}

// errNoMember is the error for a node that the latest configuration lacks. Callers take ErrUnknownMember as proof of an earlier
// removal, so they must retry while that is not committed.
func (sw *memberManager) errNoMember(id string) error {
	if sw.committed.has(id) {
		return ErrMembershipMoved
	}
	return ErrUnknownMember
}

// checkLiveQuorum checks that the voters other than id, if there are any, have a quorum that can commit.
func (sw *memberManager) checkLiveQuorum(id string) error {
	voters, live := 0, 0
	for _, m := range sw.members.all() {
		if !m.Voter || m.ID == id {
			continue
		}
		voters++
		if sw.members.canCommit(m) {
			live++
		}
	}
	if voters > 0 && quorum.Tolerance(voters, live) < 0 {
		return fmt.Errorf("%d of %d remaining voters can commit: %w", live, voters, ErrUnsafe)
	}
	return nil
}

// change makes one membership change on top of the committed configuration at index prev, which the caller read before it
// inspected the members. It does not retry, because the caller's view may be out of date.
func (sw *memberManager) change(ctx context.Context, what string, prev uint64, do func(prev uint64) raft.IndexFuture) error {
	if sw.leadership.now().term == nil {
		return fmt.Errorf("%s: %w", what, ErrNotLeader)
	}
	if sw.space.full() {
		return fmt.Errorf("%s: %w", what, ErrNoRoom)
	}
	done := make(chan error, 1)
	sw.life.awaitFuture(func() { done <- do(prev).Error() })
	var err error
	select {
	case err = <-done:
	case <-ctx.Done():
		return fmt.Errorf("%s: %w: %w", what, fsm.ErrUnknown, context.Cause(ctx))
	case <-sw.life.stop:
		return fmt.Errorf("%s: %w: %w", what, fsm.ErrUnknown, ErrClosed)
	}
	switch {
	case err == nil:
		return nil
	case codeOf(err) == ReplyNotLeader:
		return fmt.Errorf("%s: %w: %w", what, ErrNotLeader, err)
	case errors.Is(err, raft.ErrLeadershipLost), errors.Is(err, raft.ErrRaftShutdown):
		return fmt.Errorf("%s: %w: %w", what, fsm.ErrUnknown, err)
	case sw.moved(ctx, prev):
		return fmt.Errorf("%s: %w", what, ErrMembershipMoved)
	}
	return fmt.Errorf("%s: %w", what, err)
}

// moved reports whether the configuration has changed since index prev. Raft rejects a change based on its latest configuration,
// without a distinct error, and committedConfig learns of that configuration only when its entry is applied.
func (sw *memberManager) moved(ctx context.Context, prev uint64) bool {
	ctx, cancel := context.WithTimeout(ctx, enqueueTimeout)
	defer cancel()
	// Ignore the error. If the log ends in a no-op, which never reaches the state machine, the wait times out, and committedConfig
	// is already up to date.
	_ = sw.applyWait.wait(ctx, sw.life.stop, sw.raft.LastIndex())
	return sw.committed.at() != prev
}
