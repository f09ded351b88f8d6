package server

import (
	"context"
	"time"

	"github.com/conclave-secrets/conclave/audit"
	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/duties"
	"github.com/conclave-secrets/conclave/internal/network/backoff"
)

const (
	// anchorInterval is how often the head of the audit log is anchored in the replicated ledger, if there are new records. An
	// attacker with access to the file can rewrite only records younger than this, and one small entry per node per interval is
	// cheap.
	anchorInterval = 10 * time.Second
	// anchorTimeout bounds one attempt. finalAnchorTimeout bounds the attempt before sealing or shutdown, which fails without a
	// quorum and must not delay them for long.
	anchorTimeout      = 5 * time.Second
	finalAnchorTimeout = time.Second
)

// auditAnchorer periodically records the head of the audit log in the ledger.
type auditAnchorer struct {
	turn     chan struct{} // semaphore that guards anchors
	anchors  *duties.Anchors
	gate     *core.Gate
	auditing *auditManager
}

// now anchors the head immediately.
func (a *auditAnchorer) now(ctx context.Context, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	select {
	case a.turn <- struct{}{}:
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	defer func() { <-a.turn }()
	return a.anchors.Note(ctx)
}

func newAuditAnchorer(nodeID string, gate *core.Gate, p *core.Pipeline, auditing *auditManager) *auditAnchorer {
	anchors := &duties.Anchors{Cluster: p, Node: nodeID, Head: gate.AuditHead, Now: time.Now}
	return &auditAnchorer{turn: make(chan struct{}, 1), anchors: anchors, gate: gate, auditing: auditing}
}

// run anchors the audit log until ctx is done.
func (a *auditAnchorer) run(ctx context.Context) {
	for backoff.Sleep(ctx, anchorInterval) == nil {
		a.repairAudit(ctx)
		a.anchor(ctx, anchorTimeout)
	}
}

// repairAudit lets the audit log recover from a failure even while the node gets no requests. The log reports its own failures.
func (a *auditAnchorer) repairAudit(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, anchorTimeout)
	defer cancel()
	if log, ok := a.gate.Recorder().(*audit.Log); ok {
		if d := a.auditing.disk.Load(); d != nil {
			d.Expect(log.Status()[0].Bytes)
		}
		if err := log.LookAfter(ctx); err != nil && ctx.Err() == nil {
			a.auditing.logger.Debug("audit log maintenance failed", "error", err)
		}
	}
}

// anchor records the head of the audit log. A failure is only logged, because the next attempt covers the same records.
func (a *auditAnchorer) anchor(ctx context.Context, timeout time.Duration) {
	if err := a.now(ctx, timeout); err != nil && ctx.Err() == nil {
		a.auditing.logger.Warn("the audit log could not be anchored, so tampering with its newest records would go undetected; "+
			"the node retries, which needs a leader: see 'conclave operator diagnose'", "error", err)
	}
}
