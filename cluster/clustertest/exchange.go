package clustertest

import (
	"context"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/conclave-secrets/conclave/cluster"
	"github.com/conclave-secrets/conclave/fsm"
)

var errNotAdmitted = fmt.Errorf("simulated network: %w: %w", cluster.ErrRemoved, fsm.ErrNotDone)

// SetAdmission lets two nodes communicate only if each admits the other, as the real transport does.
func (n *Network) SetAdmission(admits func(at, peer string) bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.admits = admits
}

// SetLate has f decide by how much each request is late. The sender of a late request times out, and the request arrives anyway.
// With twice, a Raft request also arrives on time; the real transport repeats no others. f is called under the network's lock.
func (n *Network) SetLate(f func(from, to string, message any) (by time.Duration, twice bool)) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.late = f
}

func (n *Network) admitted(at, peer string) bool {
	n.mu.Lock()
	admits := n.admits
	n.mu.Unlock()
	return admits == nil || at == peer || admits(at, peer)
}

func (n *Network) lateness(from, to string, message any) (by time.Duration, twice bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.late == nil || from == to {
		return 0, false
	}
	by, twice = n.late(from, to, message)
	_, ofRaft := message.(raft.WithRPCHeader)
	return by, twice && ofRaft
}

// A delivery handles a request at its target, and returns the response.
type delivery[T any] func(context.Context, *endpoint) (T, error)

// exchange sends message and has deliver handle it at the target.
func exchange[T any](ctx context.Context, e *endpoint, to string, message any, deliver delivery[T]) (none T, _ error) {
	takes, target, lost := e.network.way(e.address, to, message, false)
	if e.isDead() || !e.network.admitted(e.address, to) {
		return none, ErrRefused
	}
	if by, twice := e.network.lateness(e.address, to, message); by > 0 && !lost && target != nil {
		go deliverLate(e, target, by, deliver)
		lost = !twice
	}
	if lost {
		return none, e.vanish(ctx)
	}
	if !e.sleep(ctx, takes) {
		return none, ErrLost
	}
	_, target, _ = e.network.way(e.address, to, message, true)
	switch {
	case target == nil || target.isDead() && !target.silent.Load():
		return none, ErrRefused
	case target.isDead():
		return none, e.vanish(ctx)
	}
	response, err := none, errNotAdmitted
	if e.network.admitted(to, e.address) {
		response, err = deliver(ctx, target)
	} else if rejection, ok := any(&response).(*cluster.Status); ok { // as in the real transport, it has the newest promotion
		whole, _ := deliver(ctx, target)
		rejection.Promotion = any(whole).(cluster.Status).Promotion
	}
	if target.isDead() {
		return none, ErrLost
	}
	takes, _, lost = e.network.way(to, e.address, message, true)
	if lost {
		return none, e.vanish(ctx)
	}
	if !e.sleep(ctx, takes) {
		return none, ErrLost
	}
	return response, err
}

// deliverLate delivers a request after a delay, unless the target's process has ended or the link is cut by then.
func deliverLate[T any](from, target *endpoint, by time.Duration, deliver delivery[T]) {
	n := from.network
	if !target.sleep(context.Background(), by) {
		return
	}
	if _, _, lost := n.way(from.address, target.address, nil, false); lost || !n.admitted(target.address, from.address) {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), n.bound())
	defer cancel()
	_, _ = deliver(ctx, target) // the sender no longer waits for this response
}
