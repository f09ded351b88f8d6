package server

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/incidents"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/core/upkeep"
	"github.com/conclave-secrets/conclave/core/usage"
	"github.com/conclave-secrets/conclave/internal/network/backoff"
	"github.com/conclave-secrets/conclave/seal"
)

// usesPollInterval is how often a node checks whether it has buffered enough usage records to commit them early.
const usesPollInterval = time.Second

// A usageRecorder commits this node's records of who has used which secret.
type usageRecorder struct {
	pipeline *core.Pipeline
	clock    *memberClock
	logger   *slog.Logger
}

// run commits the records periodically, until ctx is done.
func (u *usageRecorder) run(ctx context.Context) {
	for last := time.Now(); ctx.Err() == nil; backoff.Sleep(ctx, usesPollInterval) {
		if time.Since(last) >= usage.Pace || u.pipeline.UsesCrowded() {
			last = time.Now()
			u.commit(ctx, usage.Pace, u.urgency(ctx))
		}
	}
}

// flush commits the remaining records of a node that is about to lose its keys.
func (u *usageRecorder) flush(ctx context.Context) { u.commit(ctx, finalAnchorTimeout, usage.Leaving) }

// commit logs a failure only at debug level. The records are kept for the next attempt, and other components warn about the
// causes.
func (u *usageRecorder) commit(ctx context.Context, timeout time.Duration, haste usage.Haste) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	if err := u.pipeline.CommitUses(ctx, u.clock.now(), haste); err != nil && !errors.Is(err, seal.ErrSealed) {
		u.logger.Debug("usage data was not committed", "error", err)
	}
}

// incidentIsOpen reports whether an incident is open, in which case a responder may be waiting to see who has re-read a secret.
func incidentIsOpen(t *txn.Tx) (bool, error) {
	n, err := incidents.CountOpen(t)
	return n > 0, err
}

// urgency returns how soon to commit usage records. If in doubt, it chooses the faster pace.
func (u *usageRecorder) urgency(ctx context.Context) usage.Haste {
	open := false
	err := u.pipeline.Look(ctx, func(t *upkeep.Tx) (err error) {
		open, err = incidentIsOpen(t.Tx)
		return err
	})
	if open || err != nil {
		return usage.Urgent
	}
	return usage.InTurn
}
