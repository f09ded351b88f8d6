package cluster

import (
	"errors"
	"fmt"
	"io"
	"log/slog"

	"github.com/hashicorp/raft"

	"github.com/conclave-secrets/conclave/cluster/entries"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/compat/levels"
)

// snapshots is the snapshot store that hashicorp/raft uses.
//
// The state machine persists its own state, so a local snapshot is only a marker without contents: everything up to its index is
// durable, and the log may be truncated. A follower that needs a snapshot is sent the current state. A snapshot from a leader
// keeps its contents until the state machine has restored it. While a downgrade to the first release is possible, all snapshots
// have contents.
type snapshots struct {
	raft.SnapshotStore
	machine   Machine
	stable    raft.StableStore
	committed *committedConfig
	applier   *applier
	tally     *entries.Tally
	transport *trackedTransport                  // the underlying store's Create requires it
	space     func(bytes int64, vital bool) bool // nil: there is always space
	leads     func() bool                        // reports whether this node is the leader; only a leader opens a marker
	logger    *slog.Logger
}

// ErrStateLost: the state is older than what this node had made durable. Its files were damaged or replaced, and the log no
// longer has the missing entries.
var ErrStateLost = errors.New("the state has gone backwards: its files were lost or damaged")

// errMoving rejects a snapshot temporarily; Raft retries soon.
var errMoving = errors.New("a membership change is in progress, a large entry is being applied, or the log is still being replayed")

func isMarker(m *raft.SnapshotMeta) bool { return m.Size == 0 }

// Create implements raft.SnapshotStore. When the snapshot is complete, the node records its configuration, because Raft does not
// expose that index. Snapshot writes bypass the disk watchdog: no leader waits for them, and a failure leaves the log intact.
func (s *snapshots) Create(v raft.SnapshotVersion, index, term uint64, c raft.Configuration, ci uint64, t raft.Transport) (raft.SnapshotSink, error) {
	if err := s.fits(); err != nil {
		return nil, err
	}
	sink, err := s.SnapshotStore.Create(v, index, term, c, ci, t)
	if err != nil {
		return nil, err
	}
	return &markerSink{SnapshotSink: sink, finished: func() {
		s.tally.Cover()
		s.committed.update(c, ci)
	}}, nil
}

// fits rejects a snapshot that would fill the disk, because the log and the state store need the space more. It assumes the size
// of the newest snapshot.
func (s *snapshots) fits() error {
	list, err := s.List()
	if err != nil {
		return fmt.Errorf("listing snapshots: %w", err)
	}
	if s.space != nil && len(list) > 0 && !isMarker(list[0]) && !s.space(2*list[0].Size, false) {
		return fmt.Errorf("writing a snapshot: %w", ErrNoRoom)
	}
	return nil
}

type markerSink struct {
	raft.SnapshotSink
	finished func()
}

func (s *markerSink) Close() error {
	if err := s.SnapshotSink.Close(); err != nil {
		return err
	}
	s.finished()
	return nil
}

// Open implements raft.SnapshotStore. For a marker it returns the current state, with its index, term and configuration.
func (s *snapshots) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	meta, body, err := s.SnapshotStore.Open(id)
	if err != nil || !isMarker(meta) {
		return meta, body, err
	}
	if s.beginsEpoch(meta) {
		s.applier.skip = meta // Raft calls Restore next, on this goroutine
		return meta, body, nil
	}
	if err := body.Close(); err != nil {
		return nil, nil, err
	}
	members, since := s.committed.latest()
	chunks := s.applier.chunks.state.Load()
	view, err := s.machine.Snapshot()
	if err != nil {
		return nil, nil, fmt.Errorf("opening the current state: %w", err)
	}
	// committedConfig learns of a configuration before the state machine applies its entry. So a configuration that did not change
	// while the view was taken, and is not newer than the view, is the view's. The same reasoning applies to chunked entries.
	if s.applier.chunks.isOpen() || s.applier.chunks.state.Load() != chunks {
		return nil, nil, errors.Join(errMoving, view.Close())
	}
	if _, now := s.committed.latest(); now != since || since > view.Index() || !s.applier.replayed() {
		return nil, nil, errors.Join(errMoving, view.Close())
	}
	measured, release := s.transport.keepAfter(view.Index())
	size, err := view.WriteTo(&throttledWriter{clock: s.transport.clock, ctx: s.transport.ctx, leads: s.leads})
	if err != nil {
		release()
		return nil, nil, errors.Join(err, view.Close())
	}
	measured(size)
	present := *meta
	present.Index, present.Term, present.Size = view.Index(), view.Term(), size
	present.Configuration, present.ConfigurationIndex = members, since
	return &present, stream(view, release), nil
}

// stream returns a reader of view's contents. Closing the reader closes the view and then calls closed.
func stream(view fsm.Snapshot, closed func()) io.ReadCloser {
	r, w := io.Pipe()
	done := make(chan error, 1)
	go func() {
		_, err := view.WriteTo(w)
		_ = w.CloseWithError(err) // always nil
		closed()
		done <- view.Close()
	}()
	return &imageStream{PipeReader: r, done: done}
}

type imageStream struct {
	*io.PipeReader
	done chan error // capacity 1: the result of closing the view
}

// Close implements io.Closer. Raft closes some readers twice.
func (s *imageStream) Close() error {
	_ = s.PipeReader.Close() // always nil
	err := <-s.done
	s.done <- nil
	return err
}

// replaceWithMarker replaces the newest snapshot with a marker once the state machine has restored it, which frees its contents.
// On failure, they stay until the next snapshot.
func (s *snapshots) replaceWithMarker() {
	if err := s.markNewest(); err != nil {
		s.logger.Warn("an applied snapshot could not be freed, and uses disk space until the next one; if this recurs, "+
			"check the disk of the data directory", "error", err)
	}
}

func (s *snapshots) markNewest() error {
	list, err := s.SnapshotStore.List()
	if err != nil {
		return fmt.Errorf("listing snapshots: %w", err)
	}
	if len(list) == 0 || isMarker(list[0]) || s.machine.FeatureLevel() < levels.Notes {
		return nil
	}
	newest := list[0]
	if index, _ := s.machine.Applied(); index < newest.Index {
		return nil
	}
	if err := s.machine.Flush(); err != nil {
		return err
	}
	sink, err := s.SnapshotStore.Create(newest.Version, newest.Index, newest.Term, newest.Configuration, newest.ConfigurationIndex, s.transport)
	if err != nil {
		return fmt.Errorf("marking snapshot %s as applied: %w", newest.ID, err)
	}
	return sink.Close()
}
