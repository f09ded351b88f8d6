package server

import (
	"context"
	"errors"
	"log/slog"

	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/telemetry/metrics"
	"github.com/conclave-secrets/conclave/server/disk"
	"github.com/conclave-secrets/conclave/storage/raftlog"
	"github.com/conclave-secrets/conclave/storage/scrub"
)

// storeScrubber reads a member's stores to detect corruption, and reclaims the space of deleted data.
type storeScrubber struct {
	scrubber *scrub.Scrubber
	log      *raftlog.Store
	machine  *fsm.Machine
	disk     *disk.Guard
	logger   *slog.Logger
}

// start scrubs the log and the state continuously, until stop is called. Irreparable corruption is passed to fatal, because the node
// would otherwise serve corrupt data.
func (s *storeScrubber) start(fatal func(error)) (stop func() error) {
	s.scrubber = &scrub.Scrubber{Parts: []scrub.Part{{Name: "log", Verify: s.scrubLog}, {Name: "state", Verify: s.scrubState}}}
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		if err := s.scrubber.Run(ctx); err != nil {
			fatal(err)
		}
	}()
	return func() error {
		cancel()
		<-ended
		return nil
	}
}

// scrubLog also reclaims the disk space of deleted entries.
func (s *storeScrubber) scrubLog(rest func() error) error {
	if err := s.log.Verify(rest); err != nil {
		return err
	}
	s.reclaimSpace(s.log.Shrink, rest)
	return nil
}

// scrubState also purges deleted rows from disk and memory.
func (s *storeScrubber) scrubState(rest func() error) error {
	if err := s.machine.Verify(rest); err != nil {
		return err
	}
	s.reclaimSpace(s.machine.Tidy, rest)
	return nil
}

// reclaimSpace makes a store free disk space. A failure does not mean corruption, and the next round retries.
func (s *storeScrubber) reclaimSpace(free func(rest func() error, room func(bytes int64) bool) error, rest func() error) {
	room := func(bytes int64) bool { return s.disk.HasRoom(bytes, false) }
	if err := free(rest, room); err != nil && !errors.Is(err, context.Canceled) {
		s.logger.Warn("the space of deleted data could not be reclaimed; check the disk of the data directory", "error", err)
	}
}

func (s *storeScrubber) metrics() metrics.Samples {
	at, rounds := s.scrubber.Completed()
	all := metrics.Samples{metrics.ScrubRounds.Is(float64(rounds))}
	if !at.IsZero() {
		all = append(all, metrics.ScrubCompleted.At(at))
	}
	if rows, tables, err := s.machine.Sizes(); err == nil { // otherwise the store has failed, and the node halts
		all = append(all, metrics.StateRows.Is(float64(rows)), metrics.StateDisk.Is(float64(tables)))
	}
	return all
}
