package duties

import (
	"context"
	"maps"
	"time"

	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/core/upkeep"
	"github.com/conclave-secrets/conclave/internal/leader/alertjobs"
	"github.com/conclave-secrets/conclave/internal/leader/jobs"
	"github.com/conclave-secrets/conclave/internal/leader/usagejob"
)

// This file exports the jobs for alerts and usage to other programs. A node starts them through their features.

type (
	// A Lookout is the anomaly detector. It raises alerts for unusual activity and for reads of honeytokens.
	Lookout = alertjobs.Detector
	// A Courier sends alerts through their channels.
	Courier = alertjobs.Notifier
	// A Witness sees each chunk of the usage journal at least once, before it is aggregated.
	Witness = usagejob.Observer
)

// Lookout returns an anomaly detector for one leader term.
func (d *Duties) Lookout() *Lookout { return alertjobs.NewDetector(d.cluster, d.now, d.logger) }

// Courier returns a notifier for one leader term.
func (d *Duties) Courier() *Courier { return alertjobs.NewNotifier(d.cluster, d.now, d.logger) }

// Freeze suspends the identities that the freeze rule of alerts has selected.
func (d *Duties) Freeze(ctx context.Context) error { return alertjobs.Freeze(ctx, d.cluster, d.now) }

// FreezeByRule calls Freeze at the interval pace until ctx ends.
func (d *Duties) FreezeByRule(ctx context.Context, pace time.Duration) {
	d.runner().RunOne(ctx, jobs.Freeze.At(pace), jobs.Plain(d.Freeze))
}

// FoldUses aggregates the usage journal into its tables, until ctx ends. Repeated requests are normally aggregated later than first
// ones, but not while urgent returns true.
func (d *Duties) FoldUses(ctx context.Context, pace time.Duration, urgent func(*txn.Tx) (bool, error), witnesses ...Witness) {
	d.runner().RunOne(ctx, jobs.Usage.At(pace), d.usageStep(urgent, witnesses...))
}

func (d *Duties) usageStep(urgent func(*txn.Tx) (bool, error), witnesses ...Witness) jobs.Step {
	a := &usagejob.Aggregator{Cluster: d.cluster, Now: d.now, Urgent: urgent, Observers: witnesses}
	return jobs.Plain(a.Step)
}

// Unbale adds repeated requests, which nodes record in batches, to the usage journal. It reports whether any batch was due.
func Unbale(ctx context.Context, c upkeep.Cluster, now time.Time, urgent func(*txn.Tx) (bool, error)) (found bool, err error) {
	return usagejob.ExpandRepeats(ctx, c, now, urgent)
}

// Fold aggregates chunks until the journal is empty.
func Fold(ctx context.Context, c upkeep.Cluster, witnesses ...Witness) error {
	return usagejob.Fold(ctx, c, witnesses...)
}

// Steps is ClusterSteps with the jobs for alerts and usage.
//
// Deprecated: Use sys.RunJobs, which runs the jobs of all features.
func (d *Duties) Steps(r *jobs.Runner, t Term) (steps jobs.Steps, wait func()) {
	steps, waitForCluster := d.ClusterSteps(r, t)
	detector, notifier := d.Lookout(), d.Courier()
	maps.Copy(steps, alertjobs.Steps(detector, notifier))
	steps[jobs.Usage.Name] = d.usageStep(t.Urgent, detector.See)
	return steps, func() {
		waitForCluster()
		notifier.Wait()
	}
}
