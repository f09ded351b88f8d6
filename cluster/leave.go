package cluster

import (
	"context"
	"errors"
	"fmt"
)

// ErrNeeded: too few voters would remain without the member, and no spare non-voter can replace it.
var ErrNeeded = errors.New("the cluster needs this voter")

// Leave removes this node from the cluster gracefully. A voter may leave only if MinQuorum other voters remain that can commit and
// are unsealed; otherwise the error is ErrNeeded. A spare non-voter is promoted first. A read replica may leave while it is
// sealed.
func (n *Node) Leave(ctx context.Context) error {
	err := n.Change(ctx, Change{Kind: ChangeLeave, ID: n.cfg.ID})
	if errors.Is(err, ErrUnknownMember) || n.Dismissed() {
		return nil // an earlier attempt succeeded, and its response was lost
	}
	return err
}

// removeLeaving is the leader's side of Leave.
func (sw *memberManager) removeLeaving(ctx context.Context, id string) error {
	leave, err := sw.lockVoters(ctx)
	if err != nil {
		return err
	}
	defer leave()
	m, ok := sw.members.member(id)
	if !ok {
		return fmt.Errorf("letting %s go: %w", id, sw.errNoMember(id))
	}
	var successor string
	if m.Voter {
		if successor, err = sw.replacementFor(ctx, id); err != nil {
			return err
		}
	}
	if id == sw.cfg.ID {
		return sw.yieldLeadership(ctx)
	}
	if successor != "" {
		if err := sw.promote(ctx, successor); err != nil {
			return err
		}
	}
	return sw.remove(ctx, id)
}

// replacementFor returns the spare to promote in place of a leaving member: one from its zone, or any if too few voters would
// remain. It returns "" if none is needed. Sealed members do not count, or replacing all machines could leave a cluster that is
// entirely sealed.
func (sw *memberManager) replacementFor(ctx context.Context, id string) (successor string, err error) {
	// Poll the members, because a new leader has not heard from all of them yet.
	committed := sw.raft.CommitIndex()
	reported := map[string]Status{sw.cfg.ID: sw.status()}
	for _, s := range sw.poller.pollMembers(ctx, sw.cfg.RPCTimeout) {
		reported[s.ID] = s
	}
	var anySpare string
	staying := 0
	for _, m := range sw.members.all() {
		switch s := reported[m.ID]; {
		case m.ID == id || IsReader(m.ID) || sw.cfg.isRemote(m.ID) || !s.Unsealed:
		case s.Obstacle() != "" || s.Last+sw.cfg.PromoteLag < committed:
		case m.Voter:
			staying++
		case s.Zone != "" && s.Zone == reported[id].Zone:
			successor = m.ID
		default:
			anySpare = m.ID
		}
	}
	if successor == "" && staying < sw.cfg.MinQuorum {
		successor = anySpare
	}
	if successor != "" {
		staying++
	}
	if staying < sw.cfg.MinQuorum {
		return "", fmt.Errorf("%d unsealed voters would remain, and %d are required: %w", staying, sw.cfg.MinQuorum, ErrNeeded)
	}
	return successor, nil
}
