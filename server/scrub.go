package server

import (
	"context"
	"errors"

	"github.com/conclave-secrets/conclave/internal/metrics"
	"github.com/conclave-secrets/conclave/storage/scrub"
)

// openScrub has log and state read again and again. Of what is damaged and cannot be
// mended, fatal hears: to go on would be to answer from it.
func (m *member) openScrub(fatal func(error)) {
	m.scrubber = &scrub.Scrubber{Parts: []scrub.Part{{Name: "log", Verify: m.scrubLog}, {Name: "state", Verify: m.scrubState}}}
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		if err := m.scrubber.Run(ctx); err != nil {
			fatal(err)
		}
	}()
	m.closeLater(func() error {
		cancel()
		<-ended
		return nil
	})
}

// scrubLog also removes what deleted entries have left on the disk.
func (m *member) scrubLog(rest func() error) error {
	if err := m.log.Verify(rest); err != nil {
		return err
	}
	m.giveBack(m.log.Shrink, rest)
	return nil
}

// scrubState also removes what deleted rows have left on the disk and in memory.
func (m *member) scrubState(rest func() error) error {
	if err := m.machine.Verify(rest); err != nil {
		return err
	}
	m.giveBack(m.machine.Tidy, rest)
	return nil
}

// giveBack has a store free space on the disk. That it could not is no damage: the next
// round tries again.
func (m *member) giveBack(free func(rest func() error, room func(bytes int64) bool) error, rest func() error) {
	room := func(bytes int64) bool { return m.disk.hasRoom(bytes, false) }
	if err := free(rest, room); err != nil && !errors.Is(err, context.Canceled) {
		m.logger.Warn("what was deleted still takes up space; look at the disk of the data directory", "error", err)
	}
}

func (m *member) scrubNumbers() metrics.Samples {
	at, rounds := m.scrubber.Completed()
	all := metrics.Samples{metrics.ScrubRounds.Is(float64(rounds))}
	if !at.IsZero() {
		all = append(all, metrics.ScrubCompleted.At(at))
	}
	if rows, tables, err := m.machine.Sizes(); err == nil { // else the store has failed, and the node ends
		all = append(all, metrics.StateRows.Is(float64(rows)), metrics.StateDisk.Is(float64(tables)))
	}
	return all
}
