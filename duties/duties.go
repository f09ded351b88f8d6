// Package duties has the leader's background jobs that every cluster needs: it revokes the external credentials of expired leases,
// rotates keys, re-encrypts old values, and records the leader's version. All their state is replicated, so a new leader continues
// where the last one stopped. The features in core/internal/feature start their own jobs.
//
// That state and its operations are in core/upkeep, core/custody and core/leases. Package internal/leader/jobs runs the jobs. Start at
// Duties.ClusterSteps.
package duties

import (
	"context"
	"log/slog"
	"maps"
	"time"

	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/core/upkeep"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/leader/jobs"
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

func (d *Duties) runner() *jobs.Runner {
	return &jobs.Runner{Cluster: d.cluster, Now: d.now, Logger: d.logger}
}

// A Term is what the jobs of one leader's term need from their node.
type Term struct {
	Version       string
	Gossip, Trust Followers                   // with the revisions of the gossip keys, and of the trusted CAs
	Urgent        func(*txn.Tx) (bool, error) // whether usage must be aggregated without delay
	Undoer        *Undoer
}

// ClusterSteps returns the jobs of this package for one term. After r has run them, wait returns once all that they have started has ended.
func (d *Duties) ClusterSteps(r *jobs.Runner, t Term) (steps jobs.Steps, wait func()) {
	steps, wait = t.Undoer.steps(r)
	maps.Copy(steps, jobs.Steps{
		jobs.DataKey.Name:       jobs.Plain(d.rotateKey),
		jobs.Rewrap.Name:        jobs.Plain(d.RewrapAll),
		jobs.GossipKey.Name:     d.gossipKeyStep(t.Gossip),
		jobs.ClusterCA.Name:     d.authorityStep(t.Trust),
		jobs.Version.Name:       d.versionStep(t.Version),
		jobs.RevokedTokens.Name: jobs.Plain(d.removeRevokedTokens),
	})
	return steps, wait
}

func (d *Duties) removeRevokedTokens(ctx context.Context) error {
	return upkeep.RemoveRevokedTokens(ctx, d.cluster, d.now())
}

// RotateKeys rotates the data key when it is too old. Random 24-byte nonces never run out, but some compliance regimes require
// periodic rotation anyway.
func (d *Duties) RotateKeys(ctx context.Context, pace time.Duration) {
	d.runner().RunOne(ctx, jobs.DataKey.At(pace), jobs.Plain(d.rotateKey))
}

func (d *Duties) rotateKey(ctx context.Context) error {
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
}

// NoteVersion adds the leader's version to the version history, if it is new. It retries until it succeeds.
func (d *Duties) NoteVersion(ctx context.Context, version string) {
	d.runner().RunOne(ctx, jobs.Version, d.versionStep(version))
}

func (d *Duties) versionStep(version string) jobs.Step {
	return func(ctx context.Context) (time.Duration, error) {
		known := false
		err := d.cluster.Look(ctx, func(t *upkeep.Tx) error {
			err := t.AddVersion(version, d.now())
			known = len(t.Batch.Operations) == 0
			return err
		})
		if err == nil && !known {
			err = d.cluster.Step(ctx, "version", "sys/version-history", func(t *upkeep.Tx) error { return t.AddVersion(version, d.now()) })
		}
		return jobs.Done, err
	}
}
