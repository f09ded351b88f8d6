package cluster

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/conclave-secrets/conclave/fsm"
)

// A Change is a membership or leadership change. Only the leader can make it, but any node can forward it to the leader.
type Change struct {
	//lint:ignore U1000 read by the codec
	_struct struct{} `codec:",toarray"`

	Kind    ChangeKind
	ID      string // the member; with ChangeLeader, empty means the best candidate
	Address string // ChangeAdd: the member's peer address

	Mandate Mandate // the requesting node's signature, which authorizes the change
}

// ChangeKind is the type of a Change. Values are never reused.
type ChangeKind uint8

const (
	ChangeAdd    ChangeKind = 1 // AddNonvoter
	ChangeRemove ChangeKind = 2 // Remove; the leader steps down first to remove itself
	ChangeLeader ChangeKind = 3 // TransferLeadership, or StepDown
	ChangeLearn  ChangeKind = 4 // the member has lost its data, and is demoted until it has caught up
	ChangeLeave  ChangeKind = 5 // the member leaves gracefully; see Node.Leave
	ChangeSite   ChangeKind = 6 // the site that ID names becomes the active one; see sites.go
)

// ChangeCode is the result of a Change. Values are never reused.
type ChangeCode uint8

const (
	changeDone         ChangeCode = 1
	changeNotLeader    ChangeCode = 2
	changeUnsafe       ChangeCode = 3
	changeNoMember     ChangeCode = 4
	changeMoved        ChangeCode = 5
	changeNoTarget     ChangeCode = 6
	changeRunning      ChangeCode = 7
	changeFailed       ChangeCode = 8
	changeUnknown      ChangeCode = 9 // the change may or may not have been made
	changeBadSignature ChangeCode = 10
	changeNeeded       ChangeCode = 11
	changeSiteNotReady ChangeCode = 12
)

// ChangeAnswer is the leader's response to a forwarded Change.
type ChangeAnswer struct {
	//lint:ignore U1000 read by the codec
	_struct struct{} `codec:",toarray"`

	Code ChangeCode
	Text string // human-readable
}

// changeErrors pairs the errors that callers branch on with their codes.
var changeErrors = []struct {
	code ChangeCode
	err  error
}{
	{changeNotLeader, ErrNotLeader},
	{changeUnsafe, ErrUnsafe},
	{changeNoMember, ErrUnknownMember},
	{changeMoved, ErrMembershipMoved},
	{changeNoTarget, ErrNoTarget},
	{changeRunning, ErrTransferRunning},
	{changeUnknown, fsm.ErrUnknown},
	{changeBadSignature, ErrMandate},
	{changeNeeded, ErrNeeded},
	{changeSiteNotReady, ErrSiteNotReady},
}

func changeResponse(err error) ChangeAnswer {
	if err == nil {
		return ChangeAnswer{Code: changeDone}
	}
	for _, e := range changeErrors {
		if errors.Is(err, e.err) {
			return ChangeAnswer{Code: e.code, Text: err.Error()}
		}
	}
	return ChangeAnswer{Code: changeFailed, Text: err.Error()}
}

// Err returns the leader's error, or nil if the change was made.
func (a ChangeAnswer) Err() error {
	if a.Code == changeDone {
		return nil
	}
	for _, e := range changeErrors {
		if a.Code == e.code {
			return fmt.Errorf("%s: %w", a.Text, e.err)
		}
	}
	return errors.New(a.Text)
}

const (
	// changePause is the time between two attempts at a change.
	changePause = 50 * time.Millisecond
	// changeSettle is how long a transient rejection is retried; see isTransient.
	changeSettle = 2 * time.Second
)

// Change makes the leader execute c, forwarding it if necessary. Until ctx ends, it retries if there is no leader, a concurrent
// change came first, or the outcome is unknown. That is safe because every change is idempotent. Once an attempt's
// outcome is unknown, any error matches fsm.ErrUnknown, because that attempt may still take effect.
func (n *Node) Change(ctx context.Context, c Change) error {
	why := ErrNoLeader // no response yet
	began := n.cfg.Clock.Monotonic()
	removesSelf := c.Kind == ChangeRemove && c.ID == n.cfg.ID // the leader may then close the connection before it responds
	for {
		unclear := errors.Is(why, fsm.ErrUnknown) // an earlier attempt may have succeeded
		l, err := n.leadership.wait(ctx, n.life.stop)
		if unclear && removesSelf && n.Dismissed() {
			return nil
		} else if err != nil {
			return fmt.Errorf("changing the cluster: %w: %w", why, err)
		}
		if l.term != nil {
			err = n.manager.execute(ctx, c)
		} else {
			err = n.forwardChange(ctx, l, c)
		}
		if unclear && c.Kind == ChangeRemove && errors.Is(err, ErrUnknownMember) {
			return nil // the earlier attempt removed it
		}
		if (unclear && removesSelf || c.Kind == ChangeLeave) && errors.Is(err, ErrRemoved) {
			return n.poller.confirmRemoval(ctx)
		}
		again := errors.Is(err, ErrNotLeader) || errors.Is(err, errLeaderUnreached) || errors.Is(err, ErrMembershipMoved) || errors.Is(err, fsm.ErrUnknown)
		if !again && !(isTransient(err) && n.cfg.Clock.Monotonic()-began < changeSettle) {
			if unclear && err != nil {
				return fmt.Errorf("%w; a later attempt was rejected: %w", why, err)
			}
			return err
		}
		if !unclear {
			why = err
		}
		n.leadership.pause(ctx, l, changePause)
	}
}

// isTransient reports whether a rejection may clear in a moment: a new leader has not heard from all members yet, or this node
// does not yet have the signing key that the leader expects.
func isTransient(err error) bool { return errors.Is(err, ErrUnsafe) || errors.Is(err, ErrMandate) }

var errLeaderUnreached = fmt.Errorf("contacting the leader: %w", ErrNoLeader)

// forwardChange sends c to the leader l.
func (n *Node) forwardChange(ctx context.Context, l *leader, c Change) error {
	c, err := n.sign(c)
	if err != nil {
		return err
	}
	answer, err := n.cfg.Transport.Change(ctx, n.cfg.reach(l.peer), c)
	if errors.Is(err, fsm.ErrNotDone) { // the request never reached the leader, which may have died unnoticed
		return fmt.Errorf("%w: %w", errLeaderUnreached, err)
	} else if err != nil {
		return fmt.Errorf("contacting the leader: %w: %w", fsm.ErrUnknown, err)
	}
	return answer.Err()
}

// execute makes a change at the leader. A node that has just lost leadership sees no member as live, so its refusal does not count.
func (sw *memberManager) execute(ctx context.Context, c Change) error {
	err := sw.dispatch(ctx, c)
	if err != nil && !errors.Is(err, fsm.ErrUnknown) && sw.raft.State() != raft.Leader {
		return fmt.Errorf("%s: %w", err.Error(), ErrNotLeader)
	}
	return err
}

func (sw *memberManager) dispatch(ctx context.Context, c Change) error {
	switch {
	case c.Kind == ChangeAdd:
		if home, ok := sw.members.addressOf(c.ID); ok && home != c.Address {
			return fmt.Errorf("node %s is already a member, at %s: a second node with the same identity cannot join", c.ID, home)
		}
		return sw.addNonvoter(ctx, Peer{c.ID, c.Address})
	case c.Kind == ChangeRemove && c.ID == sw.cfg.ID:
		return sw.yieldLeadership(ctx)
	case c.Kind == ChangeLeave:
		return sw.removeLeaving(ctx, c.ID)
	case c.Kind == ChangeRemove:
		return sw.remove(ctx, c.ID)
	case c.Kind == ChangeSite:
		return sw.switchSite(ctx, c.ID)
	case c.Kind == ChangeLearn:
		return sw.demoteEmpty(ctx, c.ID)
	case c.Kind == ChangeLeader && c.ID == "":
		return sw.stepDown(ctx)
	case c.Kind == ChangeLeader && c.ID == sw.cfg.ID:
		return nil // it is already the leader
	case c.Kind == ChangeLeader:
		return sw.transferLeadership(ctx, c.ID)
	}
	return fmt.Errorf("change kind %d is unknown to this version", c.Kind)
}

// yieldLeadership transfers leadership so that the next leader can remove this node, and then returns ErrNotLeader.
func (sw *memberManager) yieldLeadership(ctx context.Context) error {
	if err := sw.checkLiveQuorum(sw.cfg.ID); err != nil { // the next leader would refuse
		return fmt.Errorf("removing %s: %w", sw.cfg.ID, err)
	}
	if err := sw.stepDown(ctx); err != nil {
		return err
	}
	return fmt.Errorf("removing %s, which was the leader until now: %w", sw.cfg.ID, ErrNotLeader)
}

// HandleChange implements Handler.
func (h handler) HandleChange(ctx context.Context, from string, c Change) (ChangeAnswer, error) {
	if !h.n.IsLeader() {
		return changeResponse(ErrNotLeader), nil
	}
	if err := h.n.authorizeChange(from, c); err != nil {
		h.n.cfg.Logger.Warn("rejected a membership change; check the clock of the requesting member, "+
			"and remove that member if no operator requested the change",
			"asked by", from, "error", err)
		return changeResponse(err), nil
	}
	return changeResponse(h.n.manager.execute(ctx, c)), nil
}
