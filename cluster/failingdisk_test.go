package cluster

import (
	"errors"
	"io"
	"log/slog"
	"sync"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/conclave-secrets/conclave/cluster/entries"
	"github.com/conclave-secrets/conclave/fsm"
)

var errWorn = errors.New("input/output error")

// failingDisk is a node's log, stable store and snapshots, on a disk on which one call fails after a given number of successful calls.
type failingDisk struct {
	raft.LogStore
	raft.StableStore
	raft.SnapshotStore
	lasts int

	mu    sync.Mutex
	calls int // guarded by mu
}

func (w *failingDisk) call() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.calls++; w.calls == w.lasts+1 {
		return errWorn
	}
	return nil
}

// HasFailed reports whether the failing call was made.
func (w *failingDisk) HasFailed() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.calls > w.lasts
}

// does makes a call that returns only an error.
func (w *failingDisk) does(do func() error) error {
	if err := w.call(); err != nil {
		return err
	}
	return do()
}

// gets makes a call that returns a value.
func gets[T any](w *failingDisk, get func() (T, error)) (T, error) {
	if err := w.call(); err != nil {
		var none T
		return none, err
	}
	return get()
}

func (w *failingDisk) FirstIndex() (uint64, error) { return gets(w, w.LogStore.FirstIndex) }
func (w *failingDisk) LastIndex() (uint64, error)  { return gets(w, w.LogStore.LastIndex) }
func (w *failingDisk) GetLog(index uint64, l *raft.Log) error {
	return w.does(func() error { return w.LogStore.GetLog(index, l) })
}
func (w *failingDisk) StoreLog(l *raft.Log) error {
	return w.does(func() error { return w.LogStore.StoreLog(l) })
}
func (w *failingDisk) StoreLogs(ls []*raft.Log) error {
	return w.does(func() error { return w.LogStore.StoreLogs(ls) })
}
func (w *failingDisk) DeleteRange(from, to uint64) error {
	return w.does(func() error { return w.LogStore.DeleteRange(from, to) })
}
func (w *failingDisk) Set(key, value []byte) error {
	return w.does(func() error { return w.StableStore.Set(key, value) })
}
func (w *failingDisk) SetUint64(key []byte, v uint64) error {
	return w.does(func() error { return w.StableStore.SetUint64(key, v) })
}
func (w *failingDisk) Get(key []byte) ([]byte, error) {
	return gets(w, func() ([]byte, error) { return w.StableStore.Get(key) })
}
func (w *failingDisk) GetUint64(key []byte) (uint64, error) {
	return gets(w, func() (uint64, error) { return w.StableStore.GetUint64(key) })
}
func (w *failingDisk) List() ([]*raft.SnapshotMeta, error) { return gets(w, w.SnapshotStore.List) }
func (w *failingDisk) Create(v raft.SnapshotVersion, index, term uint64, c raft.Configuration, ci uint64, t raft.Transport) (raft.SnapshotSink, error) {
	sink, err := gets(w, func() (raft.SnapshotSink, error) { return w.SnapshotStore.Create(v, index, term, c, ci, t) })
	return wornSink{sink, w}, err
}

func (w *failingDisk) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	if err := w.call(); err != nil {
		return nil, nil, err
	}
	meta, body, err := w.SnapshotStore.Open(id)
	return meta, wornBody{body, w}, err
}

type wornSink struct {
	raft.SnapshotSink
	on *failingDisk
}

func (s wornSink) Close() error { return s.on.does(s.SnapshotSink.Close) }

type wornBody struct {
	io.ReadCloser
	on *failingDisk
}

func (b wornBody) Close() error { return b.on.does(b.ReadCloser.Close) }

// failingDiskMachine keeps its state on such a disk.
type failingDiskMachine struct {
	*recordingMachine
	on *failingDisk
}

func (m failingDiskMachine) Flush() error { return m.on.does(m.recordingMachine.Flush) }
func (m failingDiskMachine) Restore(r io.Reader) error {
	return m.on.does(func() error { return m.recordingMachine.Restore(r) })
}
func (m failingDiskMachine) Apply(entries []fsm.LogEntry) ([][]fsm.Result, error) {
	return gets(m.on, func() ([][]fsm.Result, error) { return m.recordingMachine.Apply(entries) })
}

func (m failingDiskMachine) Snapshot() (fsm.Snapshot, error) {
	view, err := gets(m.on, m.recordingMachine.Snapshot)
	return wornView{view, m.on}, err
}

type wornView struct {
	fsm.Snapshot
	on *failingDisk
}

func (v wornView) WriteTo(w io.Writer) (int64, error) {
	return gets(v.on, func() (int64, error) { return v.Snapshot.WriteTo(w) })
}

// Whichever disk call fails, the operation that needed it returns that error. A node that mistook an unreadable log for an empty
// one, or an unfinished snapshot for a complete one, would lose acknowledged data.
func TestNoFailureOfADiskIsLost(t *testing.T) {
	type scene struct {
		*failingDisk
		machine   failingDiskMachine
		snapshots *snapshots
		applier   *applier
	}
	self := Peer{ID: "a", Address: "a"}
	whole, note := &raft.SnapshotMeta{ID: "s", Index: 5, Term: 1, Size: 8, Configuration: members("a", "b")}, &raft.SnapshotMeta{ID: "s", Index: 2, Term: 1}
	persist := func(level uint64) func(*scene) error {
		return func(s *scene) error {
			s.machine.level = level
			taken, err := s.applier.Snapshot()
			if err != nil {
				return err
			}
			defer taken.Release()
			sink, err := s.snapshots.Create(raft.SnapshotVersionMax, 9, 2, members("a"), 8, nil)
			if err != nil {
				return err
			}
			return taken.Persist(sink)
		}
	}
	for name, c := range map[string]struct {
		newest *raft.SnapshotMeta
		do     func(*scene) error
	}{
		"surveying":                    {nil, func(s *scene) error { _, err := Survey(s.machine, s, s); return err }},
		"going on alone":               {nil, func(s *scene) error { return GoOnAlone(s.machine, s, s, s, self) }},
		"going on from a snapshot":     {whole, func(s *scene) error { return GoOnAlone(s.machine, s, s, s, self) }},
		"giving up the end of the log": {nil, func(s *scene) error { return GiveUpTail("a", 8, s, s, s) }},
		"comparing log and state":      {nil, func(s *scene) error { return checkLogComplete(&Config{Log: s, Snapshots: s, Machine: s.machine}) }},
		"looking whether all is lost": {nil, func(s *scene) error {
			_, err := storesEmpty(&Config{Log: s, Snapshots: s, Machine: s.machine})
			return err
		}},
		"taking a snapshot":          {whole, persist(fsm.LevelNotes)},
		"taking one with contents":   {whole, persist(fsm.LevelNotes - 1)},
		"noting that one is applied": {whole, func(s *scene) error { return s.snapshots.markNewest() }},
		"putting a large entry together": {nil, func(s *scene) error {
			_, _, err := s.applier.dataOf(&raft.Log{Index: 8, Term: 1, Data: []byte("z"), Extensions: chunk{7, 2, 3}.encode()})
			return err
		}},
		"cutting the log": {note, func(s *scene) error {
			n := &compactor{cfg: &Config{Snapshots: s, SnapshotThreshold: 1, SnapshotRetain: 1}, entries: entries.New(s), transport: newTestTransport(t, nil)}
			n.transport.catchingUp["slow"] = catchUp{next: 3, sending: true}
			n.entries.Cut = n.truncateIndex
			return n.entries.DeleteRange(2, 5)
		}},
		"sending the present state": {note, func(s *scene) error {
			_, body, err := s.snapshots.Open("s")
			if err == nil {
				_, err = io.Copy(io.Discard, body)
				return errors.Join(err, body.Close())
			}
			if _, _, kept := s.snapshots.transport.firstNeeded(); kept {
				t.Error("the log is kept for a snapshot that nobody gets")
			}
			return err
		}},
	} {
		for lasts := 0; ; lasts++ {
			m, log := &recordingMachine{index: 5, level: fsm.LevelNotes}, raft.NewInmemStore()
			if name == "going on from a snapshot" {
				m.index = 4
			}
			for i := uint64(2); i <= 9; i++ { // the first one is gone
				l := &raft.Log{Index: i, Term: 1, Data: []byte("x")}
				if name == "putting a large entry together" { // its chunks are read once to find them, and again for their data
					l.Data = make([]byte, largeEntry)
				}
				switch i {
				case 2:
					l.Type, l.Data = raft.LogConfiguration, raft.EncodeConfiguration(members("a", "b", "c"))
				case 6, 7:
					l.Extensions = chunk{7, uint32(i - 6), 3}.encode()
				case 8:
					l.Extensions = chunk{7, 2, 3}.encode()
				}
				if err := log.StoreLog(l); err != nil {
					t.Fatal(err)
				}
			}
			store := &recordingSnapshotStore{tape: m}
			if c.newest != nil {
				store.list = []*raft.SnapshotMeta{c.newest}
			}
			w := &failingDisk{LogStore: log, StableStore: raft.NewInmemStore(), SnapshotStore: store, lasts: lasts}
			if err := w.StableStore.SetUint64(keyPromised, 0); err != nil {
				t.Fatal(err)
			}
			if err := w.StableStore.SetUint64(currentTermKey, 1); err != nil {
				t.Fatal(err)
			}
			machine := failingDiskMachine{m, w}
			a := newTestApplier(m)
			a.machine, a.log = machine, entries.New(w)
			logger := slog.New(slog.DiscardHandler)
			s := &scene{w, machine,
				&snapshots{SnapshotStore: w, machine: machine, committed: &committedConfig{logger: logger, removed: func() {}},
					applier: a, tally: entries.New(nil).Tally,
					transport: newTestTransport(t, nil), leads: func() bool { return true }, logger: logger}, a}
			err := c.do(s)
			if !w.HasFailed() {
				if err != nil || lasts == 0 {
					t.Errorf("%s: on a whole disk it makes %d calls and ends with %v", name, lasts, err)
				}
				break
			}
			if !errors.Is(err, errWorn) {
				t.Errorf("%s: call %d of the disk fails, and it ends with %v", name, lasts+1, err)
			}
		}
	}
}
