package server

import (
	"context"
	"errors"
	"time"

	"github.com/conclave-secrets/conclave/core/incidents"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/core/upkeep"
	"github.com/conclave-secrets/conclave/core/usage"
	"github.com/conclave-secrets/conclave/internal/network/backoff"
	"github.com/conclave-secrets/conclave/seal"
)

// usesPollInterval is how often a node checks whether it has buffered enough usage records to commit them early.
const usesPollInterval = time.Second

// startUses periodically commits this node's usage records until the member closes, and then once more.
func startUses(m *member) {
	m.closeLater(func() error { // runs after the loop has ended
		commitUses(context.Background(), m, finalAnchorTimeout, usage.Leaving)
		return nil
	})
	m.runUntilClosed(func(ctx context.Context) {
		for last := time.Now(); ctx.Err() == nil; backoff.Sleep(ctx, usesPollInterval) {
			if time.Since(last) >= usage.Pace || m.services.Pipeline.UsesCrowded() {
				last = time.Now()
				commitUses(ctx, m, usage.Pace, urgencyOf(ctx, m))
			}
		}
	})
}

// commitUses logs a failure only at debug level. The records are kept for the next attempt, and other components warn about the
// causes.
func commitUses(ctx context.Context, m *member, timeout time.Duration, haste usage.Haste) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	if err := m.services.Pipeline.CommitUses(ctx, m.now(), haste); err != nil && !errors.Is(err, seal.ErrSealed) {
		m.logger.Debug("usage data was not committed", "error", err)
	}
}

// incidentIsOpen reports whether an incident is open, in which case a responder may be waiting to see who has re-read a secret.
func incidentIsOpen(t *txn.Tx) (bool, error) {
	n, err := incidents.CountOpen(t)
	return n > 0, err
}

// urgencyOf returns how soon to commit usage records. If in doubt, it chooses the faster pace.
func urgencyOf(ctx context.Context, m *member) usage.Haste {
	open := false
	err := m.services.Pipeline.Look(ctx, func(t *upkeep.Tx) (err error) {
		open, err = incidentIsOpen(t.Tx)
		return err
	})
	if open || err != nil {
		return usage.Urgent
	}
	return usage.InTurn
}
