package server

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/conclave-secrets/conclave/audit"
	"github.com/conclave-secrets/conclave/cluster"
	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/internal/network/backoff"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
	"github.com/conclave-secrets/conclave/server/certs"
)

// Liveness and readiness are separate. A node is live while its process responds: a restart would fix nothing, and seal it. It is
// ready when it has everything that a request needs: its keys, a valid certificate, a leader that responds, a replica that keeps
// up, an audit log, and a disk that responds and has space.

const (
	// leaderTimeout is longer than a normal election.
	leaderTimeout = 2 * time.Second
	// readinessInterval is how often the gRPC health status is updated.
	readinessInterval = 500 * time.Millisecond
	// drainInterval is how often a node that is cut off ends its gRPC connections. Once is not enough, because a load balancer may
	// send the clients back before its health check has failed.
	drainInterval = 3 * time.Second
	// probeInterval is the time between probes, and probeValid is how long a successful probe counts, measured from its start.
	probeInterval = 500 * time.Millisecond
	probeValid    = 3500 * time.Millisecond
)

// A readiness says whether this node can serve. It holds the results of the checks that take a round trip, so that a health check never waits for one.
type readiness struct {
	nodeID   string
	node     *cluster.Node
	members  *memberList
	sites    *siteReporter
	gate     *core.Gate
	auditLog *auditManager
	creds    *certs.Credentials
	clock    *memberClock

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

// probe repeats those checks until ctx is done.
func (r *readiness) probe(ctx context.Context) {
	for ; ctx.Err() == nil; backoff.Sleep(ctx, probeInterval) {
		r.sites.recountSites()
		began := time.Now()
		limited, cancel := context.WithTimeout(ctx, leaderTimeout)
		err := r.node.Probe(limited)
		cancel()
		r.mu.Lock()
		r.failure = err
		if err == nil {
			r.succeeded = began
		}
		r.mu.Unlock()

		writable := r.auditLog.readOnly() && slices.ContainsFunc(r.members.statuses(ctx, r.node.Members()), func(s *cluster.Status) bool {
			return s != nil && s.Unsealed && !s.ReadOnly && !s.Full
		})
		r.mu.Lock()
		r.othersWritable = writable
		r.mu.Unlock()
	}
}

// notReadyReason returns why this node cannot serve although it is unsealed, or was until it learned of its removal.
func (r *readiness) notReadyReason() conclavev1.Hindrance {
	if r.node.Dismissed() {
		return conclavev1.Hindrance_HINDRANCE_REMOVED
	}
	if r.node.Fenced() {
		return conclavev1.Hindrance_HINDRANCE_FENCED
	}
	if r.node.DiskStalled() { // first, because it also causes each of the following
		return conclavev1.Hindrance_HINDRANCE_DISK_STALLED
	}
	r.mu.Lock()
	stale, failure, othersWritable := time.Since(r.succeeded) > probeValid, r.failure, r.othersWritable
	r.mu.Unlock()
	if r.node.Leaderless() >= leaderTimeout || stale && errors.Is(failure, cluster.ErrNoLeader) {
		if r.isRemoved() {
			return conclavev1.Hindrance_HINDRANCE_REMOVED
		}
		return conclavev1.Hindrance_HINDRANCE_NO_LEADER
	}
	if log, ok := r.gate.Recorder().(*audit.Log); ok && !log.Works() {
		return conclavev1.Hindrance_HINDRANCE_AUDIT
	}
	switch {
	// If no member has space, all stay ready while they can read. Otherwise a load balancer would also block reads, and the
	// deletions that free space.
	case r.auditLog.readOnly() && (othersWritable || stale):
		return conclavev1.Hindrance_HINDRANCE_DISK_FULL
	case stale:
		return conclavev1.Hindrance_HINDRANCE_BEHIND
	case !r.creds.ValidAt(r.clock.wallTime()):
		return conclavev1.Hindrance_HINDRANCE_CERTIFICATE
	}
	return conclavev1.Hindrance_HINDRANCE_UNSPECIFIED
}

// isRemoved reports whether the end of this node's log has its removal.
func (r *readiness) isRemoved() bool { return len(r.node.Members()) > 0 && !isMember(r.node, r.nodeID) }

// publishReadiness updates the gRPC health status until the node is closed. It also sends clients away while the node is cut off.
func (n *Node) publishReadiness() {
	tick := time.NewTicker(readinessInterval)
	defer tick.Stop()
	var drained time.Time
	for {
		if _, m := n.identityAndMember(); m != nil {
			reason := m.readiness.notReadyReason()
			n.api.SetServing(!m.gate.Sealed() && reason == conclavev1.Hindrance_HINDRANCE_UNSPECIFIED)
			n.setCutOff(isCutOff(reason))
		}
		if n.clients.cutOff.Load() && time.Since(drained) >= drainInterval {
			n.api.DrainConnections()
			drained = time.Now()
		}
		select {
		case <-tick.C:
		case <-n.closed:
			return
		}
	}
}

// setCutOff records whether the node is cut off. While it is, the HTTP server closes idle connections, and others after their response.
func (n *Node) setCutOff(cutOff bool) {
	was := n.clients.cutOff.Swap(cutOff)
	if was != cutOff && n.listeners.http != nil {
		n.listeners.http.server.SetKeepAlivesEnabled(!cutOff)
	}
}

// isCutOff reports whether a node is not ready because it is no longer in contact with its cluster's leader. A node that is merely slow
// keeps its clients, because their new TLS handshakes would add to the load.
func isCutOff(reason conclavev1.Hindrance) bool {
	switch reason {
	case conclavev1.Hindrance_HINDRANCE_NO_LEADER, conclavev1.Hindrance_HINDRANCE_REMOVED, conclavev1.Hindrance_HINDRANCE_FENCED:
		return true
	}
	return false
}
