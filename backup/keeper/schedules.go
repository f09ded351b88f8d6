package keeper

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/conclave-secrets/conclave/core/leases"
	"github.com/conclave-secrets/conclave/core/upkeep"
	"github.com/conclave-secrets/conclave/internal/leader/jobs"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
	"github.com/conclave-secrets/conclave/seal"
)

// A cluster can take scheduled snapshots of itself. Each schedule is an encrypted record that also holds its results. The leader
// takes a snapshot in two steps, each an internal request:
//
//	begin   commits which file is written, before anything is
//	end     commits what came of it
//
// Invariant: a file counts as good, and may replace an older one, only after it has been read back and verified.
//
// Example: n1 begins, writes the file, and stops leading. n2 finds an attempt that has not ended, and reads the
// file from its target. If the file is whole, n2 ends the attempt as n1 would have. If not, it removes the file
// and reports a failure.

const schedulePath = "sys/storage/raft/snapshot-auto/status/"

// due reports whether a schedule is due. Log time never goes backwards, so no schedule waits forever. If it jumps ahead, one
// attempt is due, however many intervals were missed.
func due(s *storev1.SnapshotSchedule, now time.Time) bool { return !now.Before(upkeep.NextSnapshot(s)) }

// Schedules reads and updates the snapshot schedules of a cluster.
type Schedules struct {
	cluster upkeep.Cluster
	now     func() time.Time
}

// NewSchedules returns the schedules of a cluster, where now is the present log time.
func NewSchedules(c upkeep.Cluster, now func() time.Time) *Schedules { return &Schedules{c, now} }

// Now is the present log time.
func (s *Schedules) Now() time.Time { return s.now() }

func (s *Schedules) All(ctx context.Context) (all []*storev1.SnapshotSchedule, err error) {
	err = s.cluster.Look(ctx, func(t *upkeep.Tx) error {
		names, err := t.SnapshotSchedules()
		for i := 0; i < len(names) && err == nil; i++ {
			var one *storev1.SnapshotSchedule
			if one, err = t.SnapshotSchedule(names[i]); one != nil {
				all = append(all, one)
			}
		}
		return err
	})
	return all, err
}

// Due lists the schedules that are due. It returns none on a sealed node, and on a restored copy, whose targets belong to the
// original cluster.
func (s *Schedules) Due(ctx context.Context) ([]*storev1.SnapshotSchedule, error) {
	if runs, err := jobs.Runs(ctx, s.cluster, jobs.Snapshots); errors.Is(err, seal.ErrSealed) {
		return nil, nil
	} else if !runs {
		return nil, err
	}
	all, err := s.All(ctx)
	return slices.DeleteFunc(all, func(one *storev1.SnapshotSchedule) bool { return !due(one, s.now()) }), err
}

// Barrier returns this node's barrier, with the newest data key in its view.
func (s *Schedules) Barrier(ctx context.Context) (barrier *seal.Barrier, err error) {
	err = s.cluster.Look(ctx, func(t *upkeep.Tx) error {
		barrier = t.Barrier
		return nil
	})
	return barrier, err
}

// Begin records that a node is starting a snapshot. ok is false if the schedule has changed since it was read, or another attempt
// is unfinished.
func (s *Schedules) Begin(ctx context.Context, seen *storev1.SnapshotSchedule, nodeID, file string) (ok bool, err error) {
	err = s.step(ctx, seen.Name, func(t *upkeep.Tx, now *storev1.SnapshotSchedule) error {
		if ok = now.Runs.GetFile() == seen.Runs.GetFile() && !upkeep.Unfinished(now) && due(now, s.now()); !ok {
			return nil
		}
		if err := leases.OwnsOutside(t.View); err != nil {
			return err
		}
		runs := now.Runs
		if runs == nil {
			runs = &storev1.SnapshotRuns{}
			now.Runs = runs
		}
		runs.StartedAt, runs.EndedAt, runs.File, runs.NodeId = timestamppb.New(s.now()), nil, file, nodeID
		return t.PutSnapshotSchedule(now)
	})
	return ok, err
}

// An Outcome is the result of an attempt.
type Outcome struct {
	Good    *storev1.KeptSnapshot   // nil: it failed
	Error   string                  // why
	Kept    []*storev1.KeptSnapshot // all verified snapshots that still exist, oldest first; set only with Good
	Warning string
}

// End notes the result of the attempt at a file. It does nothing if another attempt has begun since, or if the
// schedule is gone.
func (s *Schedules) End(ctx context.Context, name, file string, o Outcome) error {
	return s.step(ctx, name, func(t *upkeep.Tx, now *storev1.SnapshotSchedule) error {
		runs := now.Runs
		if runs.GetFile() != file || runs.EndedAt != nil {
			return nil
		}
		at := timestamppb.New(s.now())
		runs.EndedAt, runs.Error = at, o.Error
		if o.Good == nil {
			runs.Failures++
			return t.PutSnapshotSchedule(now)
		}
		runs.Failures, runs.Last, runs.VerifiedAt, runs.Kept, runs.Warning = 0, o.Good, at, o.Kept, o.Warning
		if err := t.Put(upkeep.BackedUpKey, nil, nil); err != nil {
			return err
		}
		return t.PutSnapshotSchedule(now)
	})
}

// step changes a schedule in an internal request, which is audited.
func (s *Schedules) step(ctx context.Context, name string, change func(*upkeep.Tx, *storev1.SnapshotSchedule) error) error {
	return s.cluster.Step(ctx, "scheduled snapshot", schedulePath+name, func(t *upkeep.Tx) error {
		now, err := t.SnapshotSchedule(name)
		if err == nil && now != nil {
			err = change(t, now)
		}
		if err != nil {
			return fmt.Errorf("recording a scheduled snapshot: %w", err)
		}
		return nil
	})
}
