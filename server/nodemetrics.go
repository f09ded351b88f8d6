package server

import (
	"context"
	"log/slog"
	"slices"

	"github.com/conclave-secrets/conclave/audit"
	"github.com/conclave-secrets/conclave/cluster"
	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/internal/leader/jobs"
	"github.com/conclave-secrets/conclave/internal/plugin/cleanup"
	"github.com/conclave-secrets/conclave/internal/telemetry/metrics"
	"github.com/conclave-secrets/conclave/policy"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
	"github.com/conclave-secrets/conclave/server/host"
)

// This file collects a node's metrics. Package metrics defines their names and meanings. An unknown value is omitted, never
// reported as 0.

// Numbers implements the Node of transport/http. It works without a quorum, which is when metrics matter most.
func (n *Node) Numbers(ctx context.Context, c core.Caller) (metrics.Samples, error) {
	m, err := n.membership()
	if err != nil {
		return nil, err
	}
	if _, err := m.services.Pipeline.Permit(ctx, c, core.Act{Path: metricsPath, Unmetered: true, Capability: policy.CapabilityRead}); err != nil {
		return nil, err
	}
	return n.metrics(ctx), nil
}

// metrics returns the node's metrics, in any state.
func (n *Node) metrics(ctx context.Context) metrics.Samples {
	_, m := n.identityAndMember()
	all := slices.Concat(metrics.Samples{metrics.BuildInfo.Is(1, Version), metrics.Initialized.Whether(m != nil),
		metrics.AuditEnabled.Whether(!n.cfg.Audit.Disable)},
		host.ProcessNumbers(), host.Limits(), n.disks.Numbers(), n.creds.Numbers(), n.clients.metrics(), n.api.Numbers(),
		n.recent.Numbers(), n.reloads.metrics(), n.traces.metrics())
	if n.listeners.http != nil {
		all = slices.Concat(all, n.listeners.http.api.Numbers(), n.listeners.http.files.Numbers())
	}
	if m == nil {
		return append(all, metrics.Unsealed.Is(0), metrics.CanAnswer.Is(0), metrics.Removed.Is(0))
	}
	return append(all, m.metrics.collect(ctx)...)
}

// memberMetrics collects the metrics of a member's components.
type memberMetrics struct {
	gate         *core.Gate
	keys         *keyKeeper
	node         *cluster.Node
	pipeline     *core.Pipeline
	readiness    *readiness
	members      *memberList
	sites        *siteReporter
	stateMetrics *stateMetrics
	jobs         *jobs.Runner
	scrubber     *storeScrubber
	auditLog     *auditManager
	cleanup      *cleanup.Guard
	logSyncs     *metrics.Histogram
	logger       *slog.Logger
}

// collect returns a member's metrics. A removed member omits those of the cluster, which would be permanently stale.
func (c *memberMetrics) collect(ctx context.Context) metrics.Samples {
	sealed, notReady := c.gate.Sealed(), c.readiness.notReadyReason()
	removed := notReady == conclavev1.Hindrance_HINDRANCE_REMOVED
	all := append(c.pipeline.Numbers(), metrics.Unsealed.Whether(!sealed), metrics.Removed.Whether(removed),
		metrics.CanAnswer.Whether(!sealed && notReady == conclavev1.Hindrance_HINDRANCE_UNSPECIFIED))
	if removed {
		return all
	}
	all = slices.Concat(all, c.members.metrics(), c.stateMetrics.effectMetrics(), c.jobs.Metrics(), c.scrubber.metrics(), c.auditMetrics(),
		cleanupSamples(c.cleanup))
	all = append(all, metrics.SyncDuration.Shows(c.logSyncs), metrics.DiskStalled.Whether(c.node.DiskStalled()))
	counts := []func(context.Context) (metrics.Samples, error){c.stateMetrics.ledgerMetrics, c.sites.siteMetrics}
	if barrier, err := c.gate.Barrier(); err == nil {
		all = append(all, metrics.KeysLocked.Whether(barrier.MemoryWarning() == ""), metrics.UnsealFailing.Is(c.keys.countFailingUnsealMethods()),
			metrics.UnsealProviders.Is(float64(len(c.keys.byProviders.Statuses()))))
		counts = append(counts, c.stateMetrics.rotationMetrics, c.stateMetrics.rotatorMetrics, c.stateMetrics.findingMetrics, c.stateMetrics.backupMetrics)
		counts = append(counts, c.stateMetrics.insightMetrics, c.stateMetrics.incidentMetrics)
		counts = append(counts, c.stateMetrics.partnerMetrics)
		counts = append(counts, c.stateMetrics.alertMetrics)
	}
	for _, count := range counts {
		more, err := count(ctx)
		if err == nil {
			all = append(all, more...)
		} else if ctx.Err() == nil && !c.gate.Sealed() {
			c.logger.With("part", "metrics").
				Warn("some metrics could not be collected; if this persists, run 'conclave operator diagnose'", "error", err)
		}
	}
	return all
}

func (c *memberMetrics) auditMetrics() (all metrics.Samples) {
	log, ok := c.gate.Recorder().(*audit.Log)
	if !ok {
		return nil
	}
	if files := c.auditLog.fileMetrics.Load(); files != nil {
		all = slices.Clone(*files)
	}
	all = append(all, metrics.AuditFaults.Is(float64(log.KnownFaults())))
	for _, s := range log.Status() {
		of := []string{s.Name, s.Strictness}
		all = append(all, metrics.AuditSinkUp.Whether(s.State == audit.StateOK, of...),
			metrics.AuditRecords.Is(float64(s.Records), of...), metrics.AuditBytes.Is(float64(s.Bytes), of...),
			metrics.AuditFailures.Is(float64(s.Failures), of...), metrics.AuditDropped.Is(float64(s.Dropped), of...),
			metrics.AuditWaiting.Is(float64(s.Waiting), of...))
	}
	return all
}
