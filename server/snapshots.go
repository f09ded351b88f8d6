package server

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/conclave-secrets/conclave/backup"
	"github.com/conclave-secrets/conclave/backup/contents"
	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/compat/levels"
	"github.com/conclave-secrets/conclave/internal/network/backoff"
	"github.com/conclave-secrets/conclave/policy"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
	"github.com/conclave-secrets/conclave/seal"
)

// maxSaving limits concurrent snapshots. Each keeps the disk busy, and pins the data that was overwritten since it began.
const maxSaving = 2

// SaveSnapshot implements grpc.Node. The snapshot includes every write acknowledged before the request. Writes continue
// meanwhile.
func (n *Node) SaveSnapshot(ctx context.Context, c core.Caller, w io.Writer) error {
	return n.saveSnapshot(ctx, c, w, false)
}

// SaveLegacySnapshot is SaveSnapshot for the CLI of an earlier release, which discards a snapshot above its feature level.
func (n *Node) SaveLegacySnapshot(ctx context.Context, c core.Caller, w io.Writer) error {
	return n.saveSnapshot(ctx, c, w, true)
}

func (n *Node) saveSnapshot(ctx context.Context, c core.Caller, w io.Writer, legacy bool) error {
	m, err := n.membership()
	if err != nil {
		return err
	}
	if _, err := m.services.Pipeline.Permit(ctx, c, core.Act{Path: core.SnapshotPath, Capability: policy.CapabilityRead, Quorum: true}); err != nil {
		return err
	}
	return m.snapshots.writeForCaller(ctx, w, legacy)
}

// A snapshotWriter writes this node's applied state as a snapshot file.
type snapshotWriter struct {
	gate    *core.Gate
	machine *fsm.Machine
	clock   *memberClock
	logger  *slog.Logger

	saving atomic.Int32 // snapshots that are being written for callers
}

func (s *snapshotWriter) writeForCaller(ctx context.Context, w io.Writer, legacy bool) error {
	if s.saving.Add(1) > maxSaving {
		s.saving.Add(-1)
		return reject(conclavev1.Reason_REASON_OVERLOADED, fmt.Sprintf("this node is already writing %d snapshots", maxSaving),
			"try again when they are done, or try another node")
	}
	defer s.saving.Add(-1)
	// Below that level a member may run an earlier release, which must be able to restore the file.
	return s.writeAs(ctx, w, legacy && s.machine.FeatureLevel() >= levels.LegacyForm)
}

// write writes this node's applied state.
func (s *snapshotWriter) write(ctx context.Context, w io.Writer) error {
	return s.writeAs(ctx, w, false)
}

func (s *snapshotWriter) writeAs(ctx context.Context, w io.Writer, legacy bool) error {
	barrier, err := s.gate.Barrier()
	if err != nil {
		return err
	}
	return s.writeWith(ctx, w, barrier, legacy)
}

func (s *snapshotWriter) writeWith(ctx context.Context, w io.Writer, barrier *seal.Barrier, legacy bool) (err error) {
	cfg, _, err := appliedSealConfig(s.machine)
	if err != nil {
		return err
	}
	take := s.machine.Snapshot
	if legacy {
		take = s.machine.LegacySnapshot
	}
	state, err := take()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, state.Close()) }()
	began := time.Now()
	o := backup.Origin{Release: Version, FeatureLevel: s.machine.FeatureLevel(), TakenAt: s.clock.now().UTC()}
	if legacy {
		o.FeatureLevel, o.ActualLevel = fsm.LegacyLevel, o.FeatureLevel
	}
	if err := contents.Write(w, throttledSnapshot{state, ctx}, o, cfg, barrier); err != nil {
		s.logger.Warn("a snapshot is incomplete; discard that file, and save another", "index", state.Index(), "error", err)
		return err
	}
	s.logger.Info("snapshot written", "index", state.Index(), "took", time.Since(began))
	return nil
}

// throttledSnapshot writes a snapshot with pauses, so that requests do not wait for it.
type throttledSnapshot struct {
	fsm.Snapshot
	ctx context.Context
}

// WriteTo implements io.WriterTo.
func (c throttledSnapshot) WriteTo(w io.Writer) (int64, error) {
	return c.Snapshot.WriteTo(&throttledWriter{ctx: c.ctx, to: w, since: time.Now()})
}

// throttledWriter pauses after each part for about as long as writing it took, but at most maxThrottlePause, because a slow
// reader may account for most of that time.
type throttledWriter struct {
	ctx   context.Context
	to    io.Writer
	part  int
	since time.Time
}

const (
	throttleChunk    = 1 << 20
	maxThrottlePause = 10 * time.Millisecond
)

// Write implements io.Writer.
func (r *throttledWriter) Write(p []byte) (int, error) {
	n, err := r.to.Write(p)
	if r.part += n; err != nil || r.part < throttleChunk {
		return n, err
	}
	if err := backoff.Sleep(r.ctx, min(time.Since(r.since), maxThrottlePause)); err != nil {
		return n, err
	}
	r.part, r.since = 0, time.Now()
	return n, nil
}
