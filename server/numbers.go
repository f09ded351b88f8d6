package server

import (
	"context"
	"crypto/tls"
	"maps"
	"slices"

	"github.com/conclave-secrets/conclave/audit"
	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/core/tokens"
	"github.com/conclave-secrets/conclave/core/upkeep"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/metrics"
	"github.com/conclave-secrets/conclave/policy"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// This file has what a node can tell of itself in numbers. Package metrics has their names and meanings. A number
// that is not known is left out, and never given as 0.

// Numbers implements the Node of transport/http. It works without a quorum: that is
// when one looks at it.
func (n *Node) Numbers(ctx context.Context, c core.Caller) (metrics.Samples, error) {
	m, err := n.membership()
	if err != nil {
		return nil, err
	}
	if _, err := m.rooms.Pipeline.Permit(ctx, c, core.Act{Path: metricsPath, Unmetered: true, Capability: policy.CapabilityRead}); err != nil {
		return nil, err
	}
	return n.numbers(ctx), nil
}

// numbers are what the node knows of itself, whatever state it is in.
func (n *Node) numbers(ctx context.Context) metrics.Samples {
	_, m := n.current()
	all := slices.Concat(metrics.Samples{metrics.BuildInfo.Is(1, Version), metrics.Initialized.Whether(m != nil), metrics.AuditEnabled.Whether(!n.cfg.Audit.Disable)},
		processNumbers(), machineNumbers(), n.disks.numbers(), n.creds.numbers(), n.clients.numbers(), n.api.Numbers(),
		n.recent.numbers(), n.reloads.numbers(), n.traces.numbers())
	if n.http != nil {
		all = slices.Concat(all, n.http.api.Numbers(), expiry(n.http.files.current().cert, "http"))
	}
	if m == nil {
		return append(all, metrics.Unsealed.Is(0), metrics.CanAnswer.Is(0), metrics.Removed.Is(0))
	}
	return append(all, m.numbers(ctx)...)
}

// numbers are what a member knows. One that was removed tells nothing of the cluster, because that would be out of date for ever.
func (m *member) numbers(ctx context.Context) metrics.Samples {
	sealed, hindrance := m.gate.Sealed(), m.hindrance()
	removed := hindrance == conclavev1.Hindrance_HINDRANCE_REMOVED
	all := append(m.rooms.Pipeline.Numbers(), metrics.Unsealed.Whether(!sealed), metrics.Removed.Whether(removed),
		metrics.CanAnswer.Whether(!sealed && hindrance == conclavev1.Hindrance_HINDRANCE_UNSPECIFIED))
	if removed {
		return all
	}
	all = slices.Concat(all, m.raftNumbers(), m.effectNumbers(), m.scrubNumbers(), m.auditNumbers())
	counts := []func(context.Context) (metrics.Samples, error){m.ledgerNumbers}
	if barrier, err := m.gate.Barrier(); err == nil {
		all = append(all, metrics.KeysLocked.Whether(barrier.MemoryWarning() == ""), metrics.UnsealFailing.Is(m.failingUnseals()))
		counts = append(counts, m.rotationNumbers, m.rotatorNumbers, m.findingNumbers, m.backupNumbers)
	}
	for _, count := range counts {
		more, err := count(ctx)
		if err == nil {
			all = append(all, more...)
		} else if ctx.Err() == nil && !m.gate.Sealed() {
			m.logger.With("part", "metrics").Warn("some metrics are missing, because they could not be counted; if that goes on, run 'conclave operator diagnose'", "error", err)
		}
	}
	return all
}

func (m *member) raftNumbers() metrics.Samples {
	stats, heard := m.node.Stats(), m.heard()
	role := m.role(stats)
	voters, alive, others := 0, 0, 0
	for _, other := range m.node.Members() {
		if !other.Voter {
			others++
			continue
		}
		voters++
		if _, ok := heard[other.ID]; ok || other.ID == m.id.NodeID {
			alive++
		}
	}
	return metrics.Samples{
		metrics.Leads.Whether(role == "leader"),
		metrics.Term.Is(float64(stats.Term)),
		metrics.CommitIndex.Is(float64(stats.Commit)),
		metrics.AppliedIndex.Is(float64(stats.Applied)),
		metrics.LastIndex.Is(float64(stats.Last)),
		metrics.LeaderKnown.Whether(stats.Leader.ID != ""),
		metrics.FeatureLevel.Is(float64(m.machine.FeatureLevel())),
		metrics.ClockOffset.Is(m.node.ClockOffset().Seconds()),
		metrics.Role.Is(1, role),
		metrics.Members.Is(float64(voters), "voter"),
		metrics.Members.Is(float64(others), "non-voter"),
		metrics.FailureTolerance.Is(float64(alive - (voters/2 + 1))),
	}
}

// ledgerNumbers count what every node can see in its ledger, a sealed one, too.
func (m *member) ledgerNumbers(context.Context) (all metrics.Samples, err error) {
	err = m.look(func(v *fsm.View) error {
		live, err := tokens.CountTokens(v)
		if err != nil {
			return err
		}
		leases, err := mounts.CountAll(v)
		if err != nil {
			return err
		}
		waiting, err := mounts.CountWaiting(v, nil)
		if err != nil {
			return err
		}
		all = metrics.Samples{metrics.Tokens.Is(float64(live)), metrics.Leases.Is(float64(leases)), metrics.EffectsWaiting.Is(float64(waiting))}
		_, proven, err := upkeep.ScheduledBackups(v)
		if !proven.IsZero() {
			all = append(all, metrics.BackupAge.Is(m.now().Sub(proven).Seconds()))
		}
		return err
	})
	return all, err
}

// effectNumbers tell what this node has done on outside systems while it led.
func (m *member) effectNumbers() metrics.Samples {
	counts := m.undoer.Counts()
	return metrics.Samples{metrics.EffectsUndone.Is(float64(counts.Undone)), metrics.EffectsFailed.Is(float64(counts.Failed)),
		metrics.SystemsFailing.Is(float64(counts.Failing)), metrics.EffectsQueued.Is(float64(m.rooms.Pipeline.Queued()))}
}

func (m *member) rotationNumbers(ctx context.Context) (metrics.Samples, error) {
	n, err := m.rooms.Pipeline.CountRotations(ctx)
	return metrics.Samples{metrics.Rotations.Is(float64(n.Well), "ok"), metrics.Rotations.Is(float64(n.Failing), "failing")}, err
}

func (m *member) rotatorNumbers(ctx context.Context) (metrics.Samples, error) {
	n, err := m.rooms.Pipeline.CountAuthors(ctx)
	return metrics.Samples{metrics.Rotators.Is(float64(n.Standing), "stands"), metrics.Rotators.Is(float64(n.Lost), "lost"),
		metrics.Rotators.Is(float64(n.Unknown), "unknown")}, err
}

func (m *member) findingNumbers(ctx context.Context) (all metrics.Samples, err error) {
	sum, err := m.rooms.Pipeline.Exposure(ctx)
	for _, word := range slices.Sorted(maps.Keys(sum.Risks)) {
		all = append(all, metrics.Findings.Is(float64(sum.Risks[word]), word))
	}
	if !sum.Oldest.IsZero() {
		all = append(all, metrics.FindingsOldest.Is(m.now().Sub(sum.Oldest).Seconds()))
	}
	return all, err
}

func (m *member) backupNumbers(ctx context.Context) (metrics.Samples, error) {
	schedules, err := m.backups.Schedules.All(ctx)
	failing := 0
	for _, s := range schedules {
		if s.Runs.GetFailures() > 0 {
			failing++
		}
	}
	return metrics.Samples{metrics.BackupSchedules.Is(float64(len(schedules))), metrics.BackupsFailing.Is(float64(failing))}, err
}

func (m *member) auditNumbers() (all metrics.Samples) {
	log, ok := m.gate.Recorder().(*audit.Log)
	if !ok {
		return nil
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

// numbers tell when the certificates expire.
func (c *credentials) numbers() (all metrics.Samples) {
	if c.custom != nil {
		all = expiry(c.custom.current().cert, "api")
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.trusts) == 0 { // the node's certificate is not the cluster's yet
		return all
	}
	return slices.Concat(all, expiry(c.own, "node"), metrics.Samples{metrics.Certificates.At(c.trusts[0].NotAfter, "authority")})
}

func expiry(c *tls.Certificate, which string) metrics.Samples {
	if c == nil || c.Leaf == nil {
		return nil
	}
	return metrics.Samples{metrics.Certificates.At(c.Leaf.NotAfter, which)}
}
