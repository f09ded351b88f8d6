package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/conclave-secrets/conclave/audit"
	"github.com/conclave-secrets/conclave/backup/target"
	"github.com/conclave-secrets/conclave/core/leases"
	"github.com/conclave-secrets/conclave/core/upkeep"
	"github.com/conclave-secrets/conclave/internal/compat/levels"
	"github.com/conclave-secrets/conclave/internal/network/backoff"
	"github.com/conclave-secrets/conclave/internal/telemetry/metrics"
	"github.com/conclave-secrets/conclave/server/internal/archive"
)

const (
	auditFilesInterval = 10 * time.Second
	auditFilesRetry    = time.Minute
	archiveAfterDays   = 30
)

// maintainAuditFiles compresses and archives the closed files of the audit log until ctx ends.
func (m *member) maintainAuditFiles(ctx context.Context) {
	for pause := auditFilesInterval; backoff.Sleep(ctx, pause) == nil; {
		if log, unsealed := m.gate.Recorder().(*audit.Log); unsealed {
			pause = auditFilesInterval
			if err := m.tidyAuditFiles(ctx, log); err != nil && ctx.Err() == nil {
				pause = auditFilesRetry
				m.logger.Warn("old audit files stay as they are; the node tries again in a minute; fix the cause before the disk fills", "error", err)
			}
		}
	}
}

func (m *member) tidyAuditFiles(ctx context.Context, log *audit.Log) (err error) {
	m.auditLog.mu.Lock()
	c := m.auditLog.config
	m.auditLog.mu.Unlock()
	if c.Compress && m.machine.FeatureLevel() >= levels.CompressedAudit {
		err = log.Compress(ctx)
	}
	if c.Archive != "" {
		err = errors.Join(err, m.archiveAuditFiles(ctx, log, c))
	}
	stored, daily, errGrowth := log.Growth(c.Compress)
	numbers := metrics.Samples{metrics.AuditFilesFailing.Whether(err != nil)}
	if c.Keep == 0 && c.Archive == "" {
		numbers = append(numbers, metrics.AuditRetention.Is(max(daily*float64(cmp.Or(c.KeepDays, audit.KeptDays))-stored, 0)))
	}
	m.auditLog.fileMetrics.Store(&numbers)
	return errors.Join(err, errGrowth)
}

func (m *member) archiveAuditFiles(ctx context.Context, log *audit.Log, c AuditConfig) error {
	var to target.Target
	if err := m.services.Pipeline.Look(ctx, func(t *upkeep.Tx) error {
		schedule, err := t.SnapshotSchedule(c.Archive)
		if err != nil || schedule == nil {
			return cmp.Or(err, fmt.Errorf("audit.archive names the backup schedule %s, which does not exist", c.Archive))
		}
		to, err = m.openTarget(schedule.Target)
		return errors.Join(err, leases.OwnsOutside(t.View))
	}); err != nil {
		return err
	}
	before := m.now().AddDate(0, 0, -cmp.Or(c.ArchiveAfterDays, archiveAfterDays))
	return log.Archive(ctx, before, func(name string, content *io.SectionReader) error {
		if err := archive.Copy(ctx, to, name, content); err != nil {
			return err
		}
		m.logger.Info("an audit file was archived and verified", "to", to.URL(name))
		return nil
	})
}
