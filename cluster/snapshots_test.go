package cluster

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/conclave-secrets/conclave/cluster/entries"
	"github.com/conclave-secrets/conclave/fsm"
)

// recordingSnapshotStore is a snapshot store that records its calls in a recordingMachine.
type recordingSnapshotStore struct {
	tape *recordingMachine
	list []*raft.SnapshotMeta // the newest first
}

func (s *recordingSnapshotStore) List() ([]*raft.SnapshotMeta, error) { return s.list, nil }

func (s *recordingSnapshotStore) Open(string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	return s.list[0], io.NopCloser(strings.NewReader("contents")), nil
}

func (s *recordingSnapshotStore) Create(_ raft.SnapshotVersion, index, term uint64, c raft.Configuration, ci uint64,
	_ raft.Transport) (raft.SnapshotSink, error) {
	s.tape.note("create", index, term, len(c.Servers), ci)
	return &sheet{recordingSnapshotStore: s, meta: &raft.SnapshotMeta{Index: index, Term: term, Configuration: c, ConfigurationIndex: ci}}, nil
}

type sheet struct {
	*recordingSnapshotStore
	meta *raft.SnapshotMeta
}

func (s *sheet) ID() string    { return "new" }
func (s *sheet) Cancel() error { s.tape.note("cancel"); return nil }
func (s *sheet) Write(p []byte) (int, error) {
	s.meta.Size += int64(len(p))
	return len(p), nil
}

func (s *sheet) Close() error {
	if s.tape.fails != nil {
		return s.tape.fails
	}
	s.tape.note("finish")
	s.list = append([]*raft.SnapshotMeta{s.meta}, s.list...)
	return nil
}

func members(ids ...string) (c raft.Configuration) {
	for _, id := range ids {
		c.Servers = append(c.Servers, raft.Server{ID: raft.ServerID(id), Address: raft.ServerAddress(id)})
	}
	return c
}

// newTestSnapshots is the store of a node that has applied entry 10 and knows of two members since entry 4.
func newTestSnapshots(t *testing.T, newest *raft.SnapshotMeta) (*snapshots, *recordingMachine) {
	m := &recordingMachine{level: fsm.LevelNotes, index: 10}
	store := &recordingSnapshotStore{tape: m}
	if newest != nil {
		store.list = []*raft.SnapshotMeta{newest}
	}
	logger := slog.New(slog.DiscardHandler)
	s := &snapshots{
		SnapshotStore: store, machine: m, committed: &committedConfig{logger: logger, removed: func() {}}, applier: newTestApplier(m),
		tally:     entries.New(nil).Tally,
		transport: newTestTransport(t, nil), leads: func() bool { return true }, logger: logger,
	}
	s.committed.update(members("a", "b"), 4)
	return s, m
}

// A follower is sent the current state as its snapshot, with the matching membership. If either changes during the read, or the
// membership is ahead of the state, nothing is sent. Later entries stay in the log until the transfer ends.
func TestSentSnapshotsAreOfOneMoment(t *testing.T) {
	for name, c := range map[string]struct {
		before, during func(*snapshots)
		moving         bool
	}{
		"nothing happens":             {nil, nil, false},
		"the membership changes":      {nil, func(s *snapshots) { s.committed.update(members("a"), 9) }, true},
		"it is beyond the state":      {func(s *snapshots) { s.committed.update(members("a"), 11) }, nil, true},
		"it is the state's last":      {func(s *snapshots) { s.committed.update(members("a", "b"), 10) }, nil, false},
		"a large entry is half there": {func(s *snapshots) { s.applier.chunks.open() }, nil, true},
		"a large entry begins":        {nil, func(s *snapshots) { s.applier.chunks.open() }, true},
		"a large entry ends": {func(s *snapshots) { s.applier.chunks.open() }, func(s *snapshots) {
			s.applier.chunks.settle([]*raft.Log{{Index: 10}})
		}, true},
		"a large entry comes and goes": {nil, func(s *snapshots) {
			s.applier.chunks.open()
			s.applier.chunks.settle([]*raft.Log{{Index: 10}})
		}, true},
		"the log is not replayed yet": {func(s *snapshots) { s.applier.earlier = 10 }, nil, true},
	} {
		s, m := newTestSnapshots(t, &raft.SnapshotMeta{ID: "old", Index: 3, Term: 1, Configuration: members("x")})
		if c.before != nil {
			c.before(s)
		}
		m.looks = func() {
			if c.during != nil {
				c.during(s)
			}
		}
		meta, body, err := s.Open("old")
		if c.moving {
			if got := m.told(); !errors.Is(err, errMoving) || got != "view, close" {
				t.Errorf("%s: %v, and the machine is asked for %q", name, err, got)
			}
			continue
		}
		if err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		if meta.Index != 10 || meta.Size != 5 || len(meta.Configuration.Servers) != 2 || meta.ConfigurationIndex > 10 || meta.ConfigurationIndex < 4 {
			t.Errorf("%s: it is sent as %+v", name, meta)
		}
		if next, size, kept := s.transport.firstNeeded(); !kept || next != 11 || size != 5 {
			t.Errorf("%s: the log is kept: %v, from %d on, for %d bytes", name, kept, next, size)
		}
		if all, err := io.ReadAll(body); string(all) != "state" || errors.Join(err, body.Close(), body.Close()) != nil {
			t.Errorf("%s: it has %q, %v", name, all, err)
		}
		if _, _, kept := s.transport.firstNeeded(); kept || m.told() != "view, close" {
			t.Errorf("%s: the log is kept for nobody", name)
		}
	}
	s, _ := newTestSnapshots(t, &raft.SnapshotMeta{ID: "whole", Index: 3, Size: 8})
	if meta, body, err := s.Open("whole"); err != nil || meta.Index != 3 {
		t.Errorf("one with contents is sent as %+v, %v", meta, err)
	} else if all, err := io.ReadAll(body); string(all) != "contents" {
		t.Errorf("it has %q, %v", all, err)
	}
}

// A snapshot's contents are deleted only once the state machine has flushed them, because until then they are the node's only
// copy.
func TestContentsGoWhenTheyAreApplied(t *testing.T) {
	for name, c := range map[string]struct {
		newest *raft.SnapshotMeta
		level  uint64
		fails  error
		want   string
	}{
		"none":         {nil, fsm.LevelNotes, nil, ""},
		"it is a note": {&raft.SnapshotMeta{Index: 9}, fsm.LevelNotes, nil, ""},
		"it is applied": {&raft.SnapshotMeta{Index: 10, Term: 2, Size: 8, Configuration: members("a"), ConfigurationIndex: 7},
			fsm.LevelNotes, nil, "flush, create 10 2 1 7, finish"},
		"it is not applied":          {&raft.SnapshotMeta{Index: 11, Size: 8}, fsm.LevelNotes, nil, ""},
		"an older release needs it":  {&raft.SnapshotMeta{Index: 10, Size: 8}, fsm.LevelNotes - 1, nil, ""},
		"the state is not on a disk": {&raft.SnapshotMeta{Index: 10, Size: 8}, fsm.LevelNotes, io.ErrUnexpectedEOF, "flush"},
	} {
		s, m := newTestSnapshots(t, c.newest)
		m.level, m.fails = c.level, c.fails
		s.replaceWithMarker()
		if got := m.told(); got != c.want {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}

// A snapshot takes effect when it is finished. It then covers the log, and the node knows its membership.
func TestFinishedSnapshotsCount(t *testing.T) {
	s, m := newTestSnapshots(t, nil)
	grown := entries.New(raft.NewInmemStore())
	s.tally = grown.Tally
	stored(t, grown, &raft.Log{Index: 1, Data: make([]byte, 1000)})
	for _, broken := range []bool{true, false} {
		sink, err := s.Create(raft.SnapshotVersionMax, 9, 2, members("a", "b", "c"), 8, nil)
		if err != nil {
			t.Fatal(err)
		}
		if _, since := s.committed.latest(); since != 4 || s.tally.Uncovered() == 0 {
			t.Error("it counts before it is finished")
		}
		if broken {
			m.fails = io.ErrUnexpectedEOF
		}
		if err := sink.Close(); (err != nil) != broken {
			t.Error(err)
		}
		m.fails = nil
		all, since := s.committed.latest()
		if got, want := fmt.Sprint(len(all.Servers), since, s.tally.Uncovered() == 0), fmt.Sprint(3, 8, true); (got == want) == broken {
			t.Errorf("broken %v: members, since when, and covered: %s", broken, got)
		}
	}
}

// A snapshot with contents is started only if there is space for the file and for the state built from it. Empty snapshots need
// none.
func TestRoomForSnapshots(t *testing.T) {
	for _, c := range []struct {
		size, room int64
		fits       bool
	}{{500, 1000, true}, {500, 999, false}, {0, -1, true}} {
		s, _ := newTestSnapshots(t, &raft.SnapshotMeta{Index: 3, Size: c.size})
		s.space = func(bytes int64, vital bool) bool { return bytes <= c.room && !vital }
		if err := s.fits(); (err == nil) != c.fits || err != nil && !errors.Is(err, ErrNoRoom) {
			t.Errorf("after one of %d bytes, with room for %d: %v", c.size, c.room, err)
		}
	}
}

// Taking a snapshot first flushes the state. If that fails, there is no snapshot, and the log is kept.
func TestSnapshotsAreDurable(t *testing.T) {
	for _, level := range []uint64{fsm.LevelNotes - 1, fsm.LevelNotes} {
		s, m := newTestSnapshots(t, nil)
		m.level = level
		for _, broken := range []bool{true, false} {
			taken, err := s.applier.Snapshot()
			if err != nil {
				t.Fatal(err)
			}
			sink, err := s.SnapshotStore.Create(raft.SnapshotVersionMax, 9, 2, members("a"), 8, nil)
			if err != nil {
				t.Fatal(err)
			}
			m.told()
			if broken {
				m.fails = io.ErrUnexpectedEOF
			}
			err = taken.Persist(sink)
			m.fails = nil
			want := map[bool]string{true: "flush, cancel", false: "flush, finish"}[broken]
			if level < fsm.LevelNotes {
				want = map[bool]string{true: "", false: "finish"}[broken]
			}
			if got := m.told(); got != want || (err != nil) != broken {
				t.Errorf("level %d: %q, %v; want %q", level, got, err, want)
			}
			taken.Release()
			m.told()
		}
	}
}
