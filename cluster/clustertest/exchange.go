package clustertest

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/conclave-secrets/conclave/cluster"
	"github.com/conclave-secrets/conclave/fsm"
)

var errNotAdmitted = fmt.Errorf("simulated network: %w: %w", cluster.ErrRemoved, fsm.ErrNotDone)

// rejectionOf returns the error with which e would reject the node id.
func (e *endpoint) rejectionOf(id string) error {
	if list, ok := e.serving().(interface{ AppliedRemovalOf(string) bool }); ok && list.AppliedRemovalOf(id) {
		return fmt.Errorf("%w: %w", errNotAdmitted, cluster.ErrRemovalApplied)
	}
	return errNotAdmitted
}

// SetAdmission lets two nodes communicate only if each admits the other. As in the real transport, that is checked for each call, but
// for Raft's messages only when their connection is opened. So the nodes' Config.Removed must call CloseRemoved.
func (n *Network) SetAdmission(admits func(at, peer string) bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.admits = admits
}

// CloseRemoved closes the Raft connections that the node at has accepted, and would no longer admit.
func (n *Network) CloseRemoved(at string) {
	n.mu.Lock()
	connections := slices.Collect(maps.Keys(n.open))
	n.mu.Unlock()
	for _, c := range connections {
		if c[1].address == at && !n.admitted(at, c[0].address) {
			n.mu.Lock()
			delete(n.open, c)
			n.mu.Unlock()
		}
	}
}

// connected reports whether message uses a connection that is open already.
func (n *Network) connected(from, to *endpoint, message any) bool {
	_, ofRaft := message.(raft.WithRPCHeader)
	n.mu.Lock()
	defer n.mu.Unlock()
	return ofRaft && n.open[[2]*endpoint{from, to}]
}

// accept reports whether to admits message, and keeps its connection open.
func (n *Network) accept(from, to *endpoint, message any) bool {
	if n.connected(from, to, message) {
		return true
	}
	if !n.admitted(to.address, from.address) {
		return false
	}
	if _, ofRaft := message.(raft.WithRPCHeader); ofRaft {
		n.mu.Lock()
		defer n.mu.Unlock()
		n.open[[2]*endpoint{from, to}] = true
	}
	return true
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
	if e.isDead() || !e.network.connected(e, target, message) && !e.network.admitted(e.address, to) {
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
	response, err := respond(ctx, e, target, message, deliver)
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

// respond has target handle or reject a request of the node from.
func respond[T any](ctx context.Context, from, target *endpoint, message any, deliver delivery[T]) (response T, _ error) {
	if from.network.accept(from, target, message) {
		return deliver(ctx, target)
	}
	if rejection, ok := any(&response).(*cluster.Status); ok { // as in the real transport, it has the newest promotion
		whole, _ := deliver(ctx, target)
		rejection.Promotion = any(whole).(cluster.Status).Promotion
	}
	return response, target.rejectionOf(from.address)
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
