// Package duties has the leader's background jobs: it revokes the external credentials of expired leases, rotates keys,
// re-encrypts old values, records the leader's version, aggregates usage, and raises and sends alerts. All their state is
// replicated, so a new leader continues where the last one stopped.
//
// That state and its operations are in core/upkeep, core/custody, core/leases, core/usage and core/alerts. Start at Duties and
// Undoer.
package duties

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/conclave-secrets/conclave/core/upkeep"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/network/backoff"
	"github.com/conclave-secrets/conclave/internal/panics"
	"github.com/conclave-secrets/conclave/seal"
)

// Duties are the background jobs of one cluster's leader. Each runs until its context ends.
type Duties struct {
	cluster upkeep.Cluster
	now     func() time.Time // the current cluster time; a view's time stands still while there are no writes
	logger  *slog.Logger
}

// New returns the background jobs of a cluster. now returns the current cluster time.
func New(c upkeep.Cluster, now func() time.Time, logger *slog.Logger) *Duties {
	return &Duties{c, now, logger}
}

// All members share the gossip key and the CA, so those are rotated in steps: every member accepts the new one before any uses
// it, and the old one until none does.

// Followers are the members of the cluster, which must adopt each step of a rotation.
type Followers interface {
	// Members returns the ids of all members. It returns none while they are not known.
	Members() []string
	// Revisions returns, for each member that responds, the revision of the record that it has adopted.
	Revisions(ctx context.Context) map[string]fsm.Revision
}

// runEvery calls step at the interval pace until ctx ends. failure is the log message when a step fails, unless the node is
// sealed.
func (d *Duties) runEvery(ctx context.Context, pace time.Duration, failure string, step func() error) {
	for ctx.Err() == nil {
		backoff.Sleep(ctx, pace)
		if err := panics.Catch(step); err != nil && ctx.Err() == nil && !errors.Is(err, seal.ErrSealed) {
			d.logger.Warn(failure+"; retrying; if this persists, run 'conclave operator diagnose'", "error", err)
			backoff.Sleep(ctx, min(30*pace, 30*time.Second))
		}
	}
}

// RotateKeys rotates the data key when it is too old. Random 24-byte nonces never run out, but some compliance regimes require
// periodic rotation anyway.
func (d *Duties) RotateKeys(ctx context.Context, pace time.Duration) {
	d.runEvery(ctx, pace, "automatic rotation of the data key failed", func() error {
		due := false
		err := d.cluster.Look(ctx, func(t *upkeep.Tx) (err error) {
			due, err = t.RotationDue(d.now())
			return err
		})
		if err != nil || !due {
			return err
		}
		return d.cluster.Step(ctx, "rotate", "sys/rotate", func(t *upkeep.Tx) error {
			due, err := t.RotationDue(d.now()) // another leader may have rotated it
			if err != nil || !due {
				return err
			}
			return t.Custody.RotateKey()
		})
	})
}

// NoteVersion adds the leader's version to the version history, if it is new. It retries until it succeeds.
func (d *Duties) NoteVersion(ctx context.Context, version string) {
	for ; ctx.Err() == nil; backoff.Sleep(ctx, time.Second) {
		known := false
		err := d.cluster.Look(ctx, func(t *upkeep.Tx) error {
			err := t.AddVersion(version, d.now())
			known = len(t.Batch.Operations) == 0
			return err
		})
		if err == nil && !known {
			err = d.cluster.Step(ctx, "version", "sys/version-history", func(t *upkeep.Tx) error { return t.AddVersion(version, d.now()) })
		}
		if err == nil {
			return
		}
		if ctx.Err() == nil && !errors.Is(err, seal.ErrSealed) {
			d.logger.Warn("the leader's version could not be recorded; retrying; if this persists, run 'conclave operator diagnose'",
				"error", err)
		}
	}
}
