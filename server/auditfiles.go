package server

import (
	"cmp"
	"context"
	"errors"
	"io"
	"log/slog"
	"time"

	"github.com/conclave-secrets/conclave/audit"
	"github.com/conclave-secrets/conclave/backup/target"
	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/leases"
	"github.com/conclave-secrets/conclave/core/upkeep"
	"github.com/conclave-secrets/conclave/fsm"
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

// An auditFileKeeper compresses and archives the closed files of the audit log.
type auditFileKeeper struct {
	auditLog *auditManager
	gate     *core.Gate
	machine  *fsm.Machine
	pipeline *core.Pipeline
	targets  backupTargets
	clock    *memberClock
	logger   *slog.Logger
}

// run tidies the files regularly, until ctx ends.
func (k *auditFileKeeper) run(ctx context.Context) {
	for pause := auditFilesInterval; backoff.Sleep(ctx, pause) == nil; {
		if log, unsealed := k.gate.Recorder().(*audit.Log); unsealed {
			pause = auditFilesInterval
			if err := k.tidy(ctx, log); err != nil && ctx.Err() == nil {
				pause = auditFilesRetry
				k.logger.Warn("old audit files stay as they are; the node tries again in a minute; fix the cause before the disk fills", "error", err)
			}
		}
	}
}

func (k *auditFileKeeper) tidy(ctx context.Context, log *audit.Log) (err error) {
	c := k.auditLog.currentConfig()
	if c.Compress && k.machine.FeatureLevel() >= levels.CompressedAudit {
		err = log.Compress(ctx)
	}
	if c.Archive != "" {
		err = errors.Join(err, k.archive(ctx, log, c))
	}
	stored, daily, errGrowth := log.Growth(c.Compress)
	numbers := metrics.Samples{metrics.AuditFilesFailing.Whether(err != nil)}
	if c.Keep == 0 && c.Archive == "" {
		numbers = append(numbers, metrics.AuditRetention.Is(max(daily*float64(cmp.Or(c.KeepDays, audit.KeptDays))-stored, 0)))
	}
	k.auditLog.fileMetrics.Store(&numbers)
	return errors.Join(err, errGrowth)
}

func (k *auditFileKeeper) archive(ctx context.Context, log *audit.Log, c AuditConfig) error {
	var to target.Target
	if err := k.pipeline.Look(ctx, func(t *upkeep.Tx) error {
		settings, err := archiveTarget(t, c.Archive)
		if err != nil {
			return err
		}
		to, err = k.targets.open(settings)
		return errors.Join(err, leases.OwnsOutside(t.View))
	}); err != nil {
		return err
	}
	before := k.clock.now().AddDate(0, 0, -cmp.Or(c.ArchiveAfterDays, archiveAfterDays))
	return log.Archive(ctx, before, func(name string, content *io.SectionReader) error {
		if err := archive.Copy(ctx, to, name, content); err != nil {
			return err
		}
		k.logger.Info("an audit file was archived and verified", "to", to.URL(name))
		return nil
	})
}

// neededRecords is core.Options.NeededBySettings.
func (a *auditManager) neededRecords() map[string]string {
	schedule := a.currentConfig().Archive
	if schedule == "" {
		return nil
	}
	return map[string]string{"sys/storage/raft/snapshot-auto/config/" + schedule: "audit.archive"}
}
