package server

import (
	"context"
	"slices"

	"github.com/conclave-secrets/conclave/audit"
	"github.com/conclave-secrets/conclave/cluster"
	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/fsm"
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
	_, m := n.current()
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
	return append(all, m.metrics(ctx)...)
}

// metrics returns a member's metrics. A removed member omits those of the cluster, which would be permanently stale.
func (m *member) metrics(ctx context.Context) metrics.Samples {
	sealed, notReady := m.gate.Sealed(), m.notReadyReason()
	removed := notReady == conclavev1.Hindrance_HINDRANCE_REMOVED
	all := append(m.services.Pipeline.Numbers(), metrics.Unsealed.Whether(!sealed), metrics.Removed.Whether(removed),
		metrics.CanAnswer.Whether(!sealed && notReady == conclavev1.Hindrance_HINDRANCE_UNSPECIFIED))
	if removed {
		return all
	}
	all = slices.Concat(all, m.members.metrics(), m.stateMetrics.effectMetrics(), m.jobs.Metrics(), m.scrubber.metrics(), m.auditMetrics(),
		cleanupSamples(m.cleanup))
	all = append(all, metrics.SyncDuration.Shows(&m.logSyncs), metrics.DiskStalled.Whether(m.node.DiskStalled()))
	counts := []func(context.Context) (metrics.Samples, error){m.stateMetrics.ledgerMetrics, m.siteMetrics}
	if barrier, err := m.gate.Barrier(); err == nil {
		all = append(all, metrics.KeysLocked.Whether(barrier.MemoryWarning() == ""), metrics.UnsealFailing.Is(m.failingUnseals()),
			metrics.UnsealProviders.Is(float64(len(m.opener.providers()))))
		counts = append(counts, m.stateMetrics.rotationMetrics, m.stateMetrics.rotatorMetrics, m.stateMetrics.findingMetrics, m.stateMetrics.backupMetrics)
		counts = append(counts, m.stateMetrics.insightMetrics, m.stateMetrics.incidentMetrics)
		counts = append(counts, m.stateMetrics.partnerMetrics)
		counts = append(counts, m.stateMetrics.alertMetrics)
	}
	for _, count := range counts {
		more, err := count(ctx)
		if err == nil {
			all = append(all, more...)
		} else if ctx.Err() == nil && !m.gate.Sealed() {
			m.logger.With("part", "metrics").
				Warn("some metrics could not be collected; if this persists, run 'conclave operator diagnose'", "error", err)
		}
	}
	return all
}

// siteMetrics returns what the status says about sites, which a sealed node knows too.
func (m *member) siteMetrics(context.Context) (metrics.Samples, error) {
	cfg, _, err := m.sealConfig()
	if err != nil {
		return nil, err
	}
	s := &conclavev1.GetStatusResponse{ShareGeneration: cfg.Generation}
	if err := readApplied(m.machine, func(v *fsm.View) error { return m.addSiteStatus(s, v) }); err != nil {
		return nil, err
	}
	standby := !cluster.IsReader(m.id.NodeID) && m.members.isStandby(m.id.NodeID)
	all := metrics.Samples{metrics.Standby.Whether(standby), metrics.Epoch.Is(float64(s.Epoch)), metrics.Fenced.Whether(m.node.Fenced())}
	for _, site := range s.Sites {
		if !site.Active {
			all = append(all, metrics.StandbyLag.Is(site.Lag.AsDuration().Seconds(), site.Name), metrics.StandbyMembers.Is(float64(site.Members), site.Name),
				metrics.StandbyResponding.Is(float64(site.Responding), site.Name), metrics.StandbyDrilled.Is(float64(site.DrilledAt.GetSeconds()), site.Name))
		}
	}
	return all, nil
}

func (m *member) auditMetrics() (all metrics.Samples) {
	log, ok := m.gate.Recorder().(*audit.Log)
	if !ok {
		return nil
	}
	if files := m.auditLog.fileMetrics.Load(); files != nil {
		all = slices.Clone(*files)
	}
	for _, s := range log.Status() {
		of := []string{s.Name, s.Strictness}
		all = append(all, metrics.AuditSinkUp.Whether(s.State == audit.StateOK, of...),
			metrics.AuditRecords.Is(float64(s.Records), of...), metrics.AuditBytes.Is(float64(s.Bytes), of...),
			metrics.AuditFailures.Is(float64(s.Failures), of...), metrics.AuditDropped.Is(float64(s.Dropped), of...),
			metrics.AuditWaiting.Is(float64(s.Waiting), of...))
	}
	return all
}
