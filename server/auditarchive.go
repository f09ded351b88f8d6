package server

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"

	"github.com/conclave-secrets/conclave/backup/target"
	"github.com/conclave-secrets/conclave/core/upkeep"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
)

// An auditArchive lets one audit log read the files that auditFileKeeper has moved.
type auditArchive struct {
	auditLog *auditManager
	listed   target.Target // by the last List
}

// Name implements audit.Archive.
func (a *auditArchive) Name() string { return a.auditLog.currentConfig().Archive }

// List implements audit.Archive. It reads the schedule each time, because its target or key may have changed.
func (a *auditArchive) List(ctx context.Context, prefix string) ([]string, error) {
	keeper := a.auditLog.files.await(ctx)
	if keeper == nil {
		return nil, errors.New("the node is still starting")
	}
	var settings *storev1.SnapshotTarget
	err := keeper.pipeline.Look(ctx, func(t *upkeep.Tx) (err error) {
		settings, err = archiveTarget(t, a.Name())
		return err
	})
	if err != nil {
		return nil, err
	}
	settings.FilePrefix = prefix // a target lists only the files with its prefix, which is otherwise that of the snapshots
	a.listed, err = keeper.targets.open(settings)
	if err != nil {
		return nil, err
	}
	sizes, err := a.listed.Sizes(ctx)
	if err != nil {
		return nil, err
	}
	return slices.Collect(maps.Keys(sizes)), nil
}

// Read implements audit.Archive.
func (a *auditArchive) Read(ctx context.Context, name string) (io.ReadCloser, error) {
	return a.listed.Read(ctx, name)
}

// archiveTarget returns a copy of the settings of the schedule that audit.archive names.
func archiveTarget(t *upkeep.Tx, name string) (*storev1.SnapshotTarget, error) {
	schedule, err := t.SnapshotSchedule(name)
	if err != nil {
		return nil, err
	}
	if schedule.GetTarget() == nil {
		return nil, fmt.Errorf("audit.archive names the backup schedule %s, which does not exist", name)
	}
	return schedule.Target, nil
}
