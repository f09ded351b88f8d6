package server

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/conclave-secrets/conclave/audit"
	"github.com/conclave-secrets/conclave/cluster"
	"github.com/conclave-secrets/conclave/internal/network/backoff"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// Liveness and readiness are separate. A node is live while its process responds: a restart would fix nothing, and seal it. It is
// ready when it has everything that a request needs: its keys, a valid certificate, a leader that responds, a replica that keeps
// up, an audit log, and a disk that responds and has space.

const (
	// leaderTimeout is longer than a normal election.
	leaderTimeout = 2 * time.Second
	// readinessInterval is how often the gRPC health status is updated.
	readinessInterval = 500 * time.Millisecond
	// probeInterval is the time between probes, and probeValid is how long a successful probe counts, measured from its start.
	probeInterval = 500 * time.Millisecond
	probeValid    = 3500 * time.Millisecond
)

// A readiness holds the results of the checks that take a round trip, so that a health check never waits for one.
type readiness struct {
	mu        sync.Mutex
	succeeded time.Time // when the last successful probe began
	failure   error     // error of the last probe
	// othersWritable means that this node's disk is nearly full, and an unsealed member has space.
	othersWritable bool
}

// failedFor reports whether the last probe has failed, and none has succeeded for d.
func (r *readiness) failedFor(d time.Duration) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.failure != nil && time.Since(r.succeeded) >= d
}

// probe updates m.readiness until ctx is done.
func (m *member) probe(ctx context.Context) {
	for r := &m.readiness; ctx.Err() == nil; backoff.Sleep(ctx, probeInterval) {
		m.hasSites.Store(len(m.members.sites()) > 1)
		began := time.Now()
		limited, cancel := context.WithTimeout(ctx, leaderTimeout)
		err := m.node.Probe(limited)
		cancel()
		r.mu.Lock()
		if r.failure = err; err == nil {
			r.succeeded = began
		}
		r.mu.Unlock()

		writable := m.readOnly() && slices.ContainsFunc(m.members.statuses(ctx, m.node.Members()), func(s *cluster.Status) bool {
			return s != nil && s.Unsealed && !s.ReadOnly && !s.Full
		})
		r.mu.Lock()
		r.othersWritable = writable
		r.mu.Unlock()
	}
}

// readOnly reports whether this node rejects logins and other requests that add data.
func (m *member) readOnly() bool { return m.auditLog.writable() != nil }

// notReadyReason returns why this node cannot serve although it is unsealed, or was until it learned of its removal.
func (m *member) notReadyReason() conclavev1.Hindrance {
	if m.node.Dismissed() {
		return conclavev1.Hindrance_HINDRANCE_REMOVED
	}
	if m.node.Fenced() {
		return conclavev1.Hindrance_HINDRANCE_FENCED
	}
	if m.node.DiskStalled() { // first, because it also causes each of the following
		return conclavev1.Hindrance_HINDRANCE_DISK_STALLED
	}
	m.readiness.mu.Lock()
	stale, failure, othersWritable := time.Since(m.readiness.succeeded) > probeValid, m.readiness.failure, m.readiness.othersWritable
	m.readiness.mu.Unlock()
	if m.node.Leaderless() >= leaderTimeout || stale && errors.Is(failure, cluster.ErrNoLeader) {
		if m.isRemoved() {
			return conclavev1.Hindrance_HINDRANCE_REMOVED
		}
		return conclavev1.Hindrance_HINDRANCE_NO_LEADER
	}
	if log, ok := m.gate.Recorder().(*audit.Log); ok && !log.Works() {
		return conclavev1.Hindrance_HINDRANCE_AUDIT
	}
	switch {
	// If no member has space, all stay ready while they can read. Otherwise a load balancer would also block reads, and the
	// deletions that free space.
	case m.readOnly() && (othersWritable || stale):
		return conclavev1.Hindrance_HINDRANCE_DISK_FULL
	case stale:
		return conclavev1.Hindrance_HINDRANCE_BEHIND
	case !m.creds.ValidAt(m.wallTime()):
		return conclavev1.Hindrance_HINDRANCE_CERTIFICATE
	}
	return conclavev1.Hindrance_HINDRANCE_UNSPECIFIED
}

// isRemoved reports whether the end of this node's log has its removal.
func (m *member) isRemoved() bool { return len(m.node.Members()) > 0 && !m.has(m.id.NodeID) }

// publishReadiness updates the gRPC health status until the node is closed.
func (n *Node) publishReadiness() {
	tick := time.NewTicker(readinessInterval)
	defer tick.Stop()
	for {
		if _, m := n.current(); m != nil {
			n.api.SetServing(!m.gate.Sealed() && m.notReadyReason() == conclavev1.Hindrance_HINDRANCE_UNSPECIFIED)
		}
		select {
		case <-tick.C:
		case <-n.closed:
			return
		}
	}
}
