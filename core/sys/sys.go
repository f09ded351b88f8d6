// Package sys has the routes that administer a cluster: mounts, policies, capabilities, leases, wrapping and so on. Each file is
// a small table of routes. Their handlers take a core.Call, through which they reach core's subpackages.
//
// Node-level operations (health, unsealing, leadership) have no route here: transports call the node directly. Start at features.
package sys

import (
	"context"
	"maps"
	"sync"

	"github.com/conclave-secrets/conclave/backup/keeper"
	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/feature"
	"github.com/conclave-secrets/conclave/core/internal/feature/alerts"
	"github.com/conclave-secrets/conclave/core/internal/feature/approvals"
	"github.com/conclave-secrets/conclave/core/internal/feature/backups"
	"github.com/conclave-secrets/conclave/core/internal/feature/connections"
	"github.com/conclave-secrets/conclave/core/internal/feature/devicelogins"
	"github.com/conclave-secrets/conclave/core/internal/feature/environments"
	"github.com/conclave-secrets/conclave/core/internal/feature/incidents"
	"github.com/conclave-secrets/conclave/core/internal/feature/insight"
	"github.com/conclave-secrets/conclave/core/internal/feature/insight/reports"
	"github.com/conclave-secrets/conclave/core/internal/feature/partners"
	"github.com/conclave-secrets/conclave/core/internal/feature/projects"
	"github.com/conclave-secrets/conclave/core/internal/feature/quotas"
	"github.com/conclave-secrets/conclave/core/internal/feature/reviews"
	"github.com/conclave-secrets/conclave/core/internal/feature/rules"
	"github.com/conclave-secrets/conclave/core/internal/feature/security"
	"github.com/conclave-secrets/conclave/core/internal/feature/sharelinks"
	"github.com/conclave-secrets/conclave/core/internal/feature/syncs"
	"github.com/conclave-secrets/conclave/duties"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/issued"
	"github.com/conclave-secrets/conclave/internal/leader/jobs"
	"github.com/conclave-secrets/conclave/internal/leader/usagejob"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
)

// features lists all features of sys/. Those that consist of Vault's system routes are in this package, in the files feature_*.go.
// Add a new one at the end: the order is that of the default policy's rules, and of the warnings of a move.
func features() []feature.Feature {
	return []feature.Feature{
		mountFeature(),
		policyFeature(),
		projects.Feature(),
		rules.Feature(),
		quotas.Feature(),
		partners.Feature(),
		alerts.Feature(),
		sharelinks.Feature(),
		tokenFeature(),
		clusterFeature(),
		backups.Feature(),
		identityFeature(),
		auditFeature(),
		insight.Feature(),
		incidents.Feature(),
		approvals.Feature(),
		connections.Feature(),
		devicelogins.Feature(),
		syncs.Feature(),
		reviews.Feature(),
		environments.Feature(),
		security.Feature(),
	}
}

// sharedFeatures is features for frequent callers, which must not modify it.
var sharedFeatures = sync.OnceValue(features)

// Backend is the type "system".
type Backend struct{}

func (Backend) Type() string { return "system" }

func (Backend) Summary() string { return "the system backend, which administers the cluster" }

func (Backend) Routes(map[string]string) (all []engine.Route, _ error) {
	for _, f := range features() {
		for _, table := range f.Routes {
			all = append(all, table()...)
		}
	}
	return all, nil
}

// Manifest implements manifest.Declarer.
func (Backend) Manifest(map[string]string) manifest.Manifest {
	var parts []manifest.Manifest
	for _, f := range features() {
		parts = append(parts, f.Manifest)
	}
	return manifest.Join(parts...)
}

// Outward implements engine.Outward.
func (b Backend) Outward() []engine.Staying { return manifest.Outward(b) }

// EachIssued implements issued.Lister.
func (Backend) EachIssued(c *engine.Call, visit func(issued.Credential) error) error {
	for _, f := range sharedFeatures() {
		if f.Issued == nil {
			continue
		}
		if err := f.Issued(c, visit); err != nil {
			return err
		}
	}
	return nil
}

// wakerOf returns the Waker of the feature whose job matches a reason best.
func wakerOf(reason string) (w engine.Waker) {
	longest := -1
	for _, f := range sharedFeatures() {
		if job := f.Manifest.JobOf(reason); job.Name != "" && len(job.Reason) > longest {
			w, longest = f.Waker, len(job.Reason)
		}
	}
	return w
}

// Wake implements engine.Waker.
func (Backend) Wake(c *engine.Call, reason string) error { return wakerOf(reason).Wake(c, reason) }

// WakeFailed implements engine.Waker.
func (Backend) WakeFailed(c *engine.Call, reason, why string) error {
	return wakerOf(reason).WakeFailed(c, reason, why)
}

// RunJobs runs the polled jobs of all features until ctx ends, which it must when the node stops leading.
func RunJobs(ctx context.Context, p *core.Pipeline, r *jobs.Runner, term duties.Term, surveys reports.Keeper, snapshots *keeper.Keeper) {
	steps, wait := duties.New(p, r.Now, r.Logger).ClusterSteps(r, term)
	waits := []func(){wait}
	defer func() {
		for _, wait := range waits {
			wait()
		}
	}()
	leader := feature.Leader{
		Pipeline: p,
		Now:      r.Now,
		Logger:   r.Logger,
		Usage:    &usagejob.Aggregator{Cluster: p, Now: r.Now, Urgent: term.Urgent},
		Surveys:  surveys,
		Backups:  snapshots,
		AtEnd:    func(wait func()) { waits = append(waits, wait) },
	}
	for _, f := range features() {
		if f.Steps != nil {
			maps.Copy(steps, f.Steps(leader))
		}
	}
	r.Run(ctx, steps, Backend{}.Manifest(nil).Jobs...)
}

// atTop makes a route repeat its data at the top level of the response, as older clients expect.
func atTop(r *engine.Route) { r.Form = engine.AtTop }

// none is an empty response.
type none struct{}
