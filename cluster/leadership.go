package cluster

import (
	"context"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// leader is the leader as this node knows it. The value is immutable; its context ends when the leader changes.
type leader struct {
	peer  Peer        // the leader, if it is another node
	term  *leaderTerm // set if this node is the leader and ready to propose
	ctx   context.Context
	over  context.CancelFunc
	since time.Time
}

func (l *leader) known() bool { return l.term != nil || l.peer.ID != "" }

// leadership tracks the current leader, and lets goroutines wait for one.
type leadership struct {
	base  context.Context
	check func(*leader) error // fails if this node cannot reach that leader

	mu      sync.Mutex
	current *leader
	term    *leaderTerm
	peer    Peer
}

func newLeadership(base context.Context) *leadership {
	l := &leadership{base: base, check: func(*leader) error { return nil }}
	l.swap()
	return l
}

func (l *leadership) now() *leader {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.current
}

// leads reports whether this node is the leader and ready to propose.
func (l *leadership) leads() bool { return l.now().term != nil }

// swap publishes term and peer. The caller holds mu, or l is not shared yet.
func (l *leadership) swap() {
	if l.current != nil {
		l.current.over()
	}
	next := &leader{peer: l.peer, term: l.term, since: time.Now()}
	if next.term != nil {
		next.peer = Peer{}
	}
	next.ctx, next.over = context.WithCancel(l.base)
	l.current = next
}

// setPeer records p as the leader, and reports whether that is a change.
func (l *leadership) setPeer(p Peer) (changed bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if changed = l.peer != p; changed {
		l.peer = p
		l.swap()
	}
	return changed
}

// setTerm publishes o, or withdraws it if on is false.
func (l *leadership) setTerm(o *leaderTerm, on bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case on:
		l.term = o
	case l.term == o && o != nil:
		l.term = nil
	default:
		return
	}
	l.swap()
}

// Leaderless returns how long this node has been without a leader, or 0 if it has one.
func (n *Node) Leaderless() time.Duration {
	if l := n.leadership.now(); !l.known() {
		return time.Since(l.since)
	}
	return 0
}

// wait blocks until there is a leader, and returns it. It fails at once if this node has long been unable to reach that leader.
func (l *leadership) wait(ctx context.Context, stop <-chan struct{}) (*leader, error) {
	now, err := l.waitKnown(ctx, stop)
	if err != nil {
		return nil, err
	}
	return now, l.check(now)
}

func (l *leadership) waitKnown(ctx context.Context, stop <-chan struct{}) (*leader, error) {
	for {
		now := l.now()
		select {
		case <-stop:
			return nil, ErrClosed
		default:
		}
		if err := ctx.Err(); err != nil {
			return nil, context.Cause(ctx)
		}
		if now.known() {
			return now, nil
		}
		select {
		case <-now.ctx.Done():
		case <-ctx.Done():
		case <-stop:
		}
	}
}

// pause sleeps for d, or until ctx ends or was is no longer the leader.
func (l *leadership) pause(ctx context.Context, was *leader, d time.Duration) {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
	case <-ctx.Done():
	case <-was.ctx.Done():
	}
}

// followLeader publishes Raft's view of the leader. Raft drops an observation if one is already pending, which is harmless
// because each only triggers a fresh read.
func (n *Node) followLeader(seen <-chan raft.Observation) {
	for {
		var recheck <-chan time.Time
		if n.raft.timerSuspended() { // Raft does not report a silent leader then
			recheck = time.After(n.cfg.HeartbeatTimeout)
		}
		address, id := n.raft.LeaderWithID()
		p := Peer{}
		if id != "" && string(id) != n.cfg.ID {
			p = Peer{ID: string(id), Address: string(address)}
		}
		if n.leadership.setPeer(p) && p.ID != "" {
			n.life.spawn(func() { n.connectToLeader(p) })
		}
		select {
		case <-seen:
		case <-recheck:
		case <-n.life.stop:
			return
		}
	}
}

// connectToLeader opens a connection to a new leader even if this node is idle, so that it notices when the leader's process
// exits (succession.go). It also fetches the cluster time.
func (n *Node) connectToLeader(leader Peer) {
	ctx, cancel := context.WithTimeout(n.life.ctx, n.cfg.RPCTimeout)
	defer cancel()
	s, err := n.cfg.Transport.Status(ctx, n.cfg.reach(leader))
	if err != nil {
		n.cfg.Logger.Debug("the new leader does not respond yet", "leader", leader.ID, "error", err)
		return
	}
	n.clusterTime.syncFromLeader(s)
	n.clusterTime.wall.sample(s)
}

// AwaitLeader blocks until this node knows the leader, which may be itself.
func (n *Node) AwaitLeader(ctx context.Context) error {
	_, err := n.leadership.waitKnown(ctx, n.life.stop)
	return err
}
