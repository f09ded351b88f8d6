package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"

	"github.com/hashicorp/raft"
)

// TransferLeadership transfers leadership to the voter id, which must be live, caught up and responsive. Only one transfer runs
// at a time. Writes wait meanwhile, for at most transferTimeout plus an election (L6).
func (n *Node) TransferLeadership(ctx context.Context, id string) error {
	return n.manager.transferLeadership(ctx, id)
}

func (sw *memberManager) transferLeadership(ctx context.Context, id string) error {
	o := sw.leadership.now().term
	if o == nil {
		return fmt.Errorf("transferring leadership: %w", ErrNotLeader)
	}
	select {
	case sw.transfer <- struct{}{}:
		defer func() { <-sw.transfer }()
	default:
		return ErrTransferRunning
	}
	m, ok := sw.members.member(id)
	if !ok {
		return fmt.Errorf("transferring leadership to %s: %w", id, ErrUnknownMember)
	}
	if _, err := sw.checkCanLead(ctx, m); err != nil {
		return fmt.Errorf("transferring leadership to %s: %w", id, err)
	}
	if at := sw.failed[id]; at.term == o.number && !sw.transport.continuedAfter(raft.ServerID(id), at) {
		return fmt.Errorf("transferring leadership to %s: it has not caught up since the last attempt: %w", id, ErrNoTarget)
	}
	ctx, cancel := context.WithTimeout(ctx, transferStuck)
	defer cancel()
	done, returned := make(chan error, 1), make(chan struct{})
	defer close(returned)
	sw.life.awaitFuture(func() {
		done <- waitUntil(returned, sw.raft.LeadershipTransferToServer(raft.ServerID(id), raft.ServerAddress(m.Address)))
	})
	select {
	case err := <-done:
		if err != nil {
			sw.noteFailure(id, o.number)
			return fmt.Errorf("transferring leadership to %s: %w", id, err)
		}
		return nil
	case <-ctx.Done():
		sw.noteFailure(id, o.number)
		return fmt.Errorf("transferring leadership to %s: %w", id, context.Cause(ctx))
	case <-sw.life.stop:
		return ErrClosed
	}
}

// waitUntil waits for a future, but not after stop is closed. A transfer that is queued at shutdown never completes (L15). The library's
// futures have an exported field that ends the wait, but their types are private, and it does not set that field for a transfer.
func waitUntil(stop chan struct{}, f raft.Future) error {
	if v := reflect.ValueOf(f); v.Kind() == reflect.Pointer { // otherwise it has failed already
		if field := v.Elem().FieldByName("ShutdownCh"); field.CanSet() {
			field.Set(reflect.ValueOf(stop))
		}
	}
	return f.Error()
}

type logPosition struct{ term, index uint64 }

// compare returns a positive number if a log that ends at p is more up to date than one that ends at other.
func (p logPosition) compare(other logPosition) int {
	return cmp.Or(cmp.Compare(p.term, other.term), cmp.Compare(p.index, other.index))
}

// noteFailure records that a transfer may have left a message for the member's replicator. Behind that, the library's next transfer would
// wait for ever if the replicator ended. So there is none until the replicator has begun another round (L6).
func (sw *memberManager) noteFailure(id string, term uint64) {
	if sw.failed == nil {
		sw.failed = map[string]logPosition{}
	}
	sw.failed[id] = logPosition{term, sw.raft.LastIndex()}
}

// checkCanLead asks a member whether it can take over. Raft itself would reject writes while it waits for an unresponsive target.
func (sw *memberManager) checkCanLead(ctx context.Context, m Member) (Status, error) {
	if m.ID == sw.cfg.ID || !m.Voter || !sw.members.caughtUp(m) {
		return Status{}, fmt.Errorf("it is not a live, caught-up voter: %w", ErrNoTarget)
	}
	ctx, cancel := context.WithTimeout(ctx, transferTimeout+m.slack)
	defer cancel()
	s, err := sw.cfg.Transport.Status(ctx, m.Peer)
	if err != nil {
		return Status{}, errors.Join(ErrNoTarget, err)
	}
	if s.Stalled {
		return Status{}, fmt.Errorf("its disk does not respond: %w", ErrNoTarget)
	}
	if s.Full && !sw.space.full() {
		return Status{}, fmt.Errorf("its disk is full: %w", ErrNoTarget)
	}
	return s, nil
}

// StepDown transfers leadership to the best voter: unsealed before sealed, nearby before distant, then the one that lags least.
// If there is none, it returns ErrNoTarget and this node stays leader.
func (n *Node) StepDown(ctx context.Context) error {
	return n.manager.stepDown(ctx)
}

func (sw *memberManager) stepDown(ctx context.Context) error {
	if !sw.leadership.leads() {
		return fmt.Errorf("stepping down: %w", ErrNotLeader)
	}
	failed := fmt.Errorf("stepping down: %w", ErrNoTarget)
	for _, m := range sw.successors(ctx) {
		err := sw.transferLeadership(ctx, m.ID)
		if err == nil {
			return nil
		}
		failed = errors.Join(failed, err)
	}
	return failed
}

// successors returns the voters that can take over, the best first.
func (sw *memberManager) successors(ctx context.Context) (members []Member) {
	type candidate struct {
		Member
		sealed bool
	}
	var all []candidate
	for _, m := range sw.members.all() {
		if s, err := sw.checkCanLead(ctx, m); err == nil {
			all = append(all, candidate{m, !s.Unsealed})
		}
	}
	slices.SortStableFunc(all, func(a, b candidate) int {
		if a.sealed != b.sealed {
			if b.sealed {
				return -1
			}
			return 1
		}
		return cmp.Or(cmp.Compare(min(a.slack, 1), min(b.slack, 1)), cmp.Compare(a.Lag, b.Lag))
	})
	for _, c := range all {
		members = append(members, c.Member)
	}
	return members
}
