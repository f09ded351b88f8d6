package server

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"log/slog"
	"path/filepath"
	"time"

	"github.com/conclave-secrets/conclave/fsm"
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

// newCleanupGuard creates the guard for clean-up by age. Without a stored state, the time of the node's last entry takes its place.
func newCleanupGuard(dir string, machine *fsm.Machine, clock *memberClock, logger *slog.Logger) *cleanup.Guard {
	last, err := readClockState(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		logger.Warn("cannot read the last time of this node's clock, so the time of its last entry is used; no action is needed",
			"file", clockFile, "error", err)
	}
	if err != nil && machine.Time() != 0 {
		last = cleanup.State{Wall: machine.Time().Time()}
	}
	return cleanup.NewGuard(systemClock(), clock.timeAndSkew, last, logger)
}

func readClockState(dir string) (s cleanup.State, err error) {
	raw, err := bounded.Config.ReadFile(filepath.Join(dir, clockFile))
	if err == nil {
		err = json.Unmarshal(raw, &s)
	}
	return s, err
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
func saveClockState(ctx context.Context, dir string, guard *cleanup.Guard, logger *slog.Logger) {
	for failed := false; ctx.Err() == nil; backoff.Sleep(ctx, clockSaveInterval) {
		raw, err := json.Marshal(guard.Observe())
		if err == nil {
			err = writePrivate(dir, clockFile, raw)
		}
		if err != nil && !failed {
			logger.Warn("cannot store the time of this node's clock, so clean-up by age waits longer after a restart; check the data directory's disk",
				"error", err)
		}
		failed = err != nil
	}
}
