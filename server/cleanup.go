package server

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"path/filepath"
	"time"

	"github.com/conclave-secrets/conclave/internal/network/backoff"
	"github.com/conclave-secrets/conclave/internal/plugin/cleanup"
	"github.com/conclave-secrets/conclave/internal/runtime/bounded"
	"github.com/conclave-secrets/conclave/internal/telemetry/metrics"
)

const (
	// clockFile holds the cleanup.State, by which a node notices a jump of its clock across a restart.
	clockFile = "clock.json"
	// clockSaveInterval is how often it is written. A state that is older only prolongs the wait after a restart.
	clockSaveInterval = time.Minute
)

// openCleanup creates the guard for clean-up by age. Without a stored state, the time of the node's last entry takes its place.
func (m *member) openCleanup() error {
	logger := m.logger.With("part", "cleanup")
	last, err := readClockState(m.cfg.DataDir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		logger.Warn("cannot read the last time of this node's clock, so the time of its last entry is used; no action is needed",
			"file", clockFile, "error", err)
	}
	if applied := m.machine.Time(); err != nil && applied != 0 {
		last = cleanup.State{Wall: applied.Time()}
	}
	m.cleanup = cleanup.NewGuard(systemClock(), m.memberClocks, last, logger)
	m.auditLog.cleanup = m.cleanup
	return nil
}

func readClockState(dir string) (s cleanup.State, err error) {
	raw, err := bounded.Config.ReadFile(filepath.Join(dir, clockFile))
	if err == nil {
		err = json.Unmarshal(raw, &s)
	}
	return s, err
}

// memberClocks is the node's cleanup.Members.
func (m *member) memberClocks() (clusterTime time.Time, skew time.Duration, ok bool) {
	n := m.nodeNow.Load()
	if n == nil {
		return time.Time{}, 0, false
	}
	now := n.Now()
	skew, quorum := n.ClockSkew()
	return now.Time(), skew, quorum && now != 0
}

// cleanupSamples returns the metrics of a guard.
func cleanupSamples(g *cleanup.Guard) (all metrics.Samples) {
	waiting := g.Waiting()
	for _, why := range []cleanup.Reason{cleanup.NoQuorum, cleanup.Skew, cleanup.Jump} {
		all = append(all, metrics.CleanupWaiting.Whether(why == waiting, string(why)))
	}
	return all
}

// saveClockState stores the guard's state regularly, until ctx is done.
func (m *member) saveClockState(ctx context.Context) {
	for failed := false; ctx.Err() == nil; backoff.Sleep(ctx, clockSaveInterval) {
		raw, err := json.Marshal(m.cleanup.Observe())
		if err == nil {
			err = writePrivate(m.cfg.DataDir, clockFile, raw)
		}
		if err != nil && !failed {
			m.logger.Warn("cannot store the time of this node's clock, so clean-up by age waits longer after a restart; check the data directory's disk",
				"error", err)
		}
		failed = err != nil
	}
}
