package cluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/conclave-secrets/conclave/cluster/entries"
	"github.com/conclave-secrets/conclave/fsm"
)

// recordingMachine is a state machine that records its calls in a log shared with other fakes.
type recordingMachine struct {
	Machine
	index   uint64
	level   uint64
	notes   []string
	fails   error
	answers int // extra (or, if negative, missing) results
	looks   func()
}

func (m *recordingMachine) note(what string, numbers ...any) {
	m.notes = append(m.notes, strings.TrimSpace(what+" "+fmt.Sprintln(numbers...)))
}

// told returns the notes recorded since its last call.
func (m *recordingMachine) told() string {
	defer func() { m.notes = nil }()
	return strings.Join(m.notes, ", ")
}

func (m *recordingMachine) Applied() (uint64, uint64) { return m.index, 1 }
func (m *recordingMachine) FeatureLevel() uint64      { return m.level }
func (m *recordingMachine) Time() fsm.LogTime         { return 0 }
func (m *recordingMachine) Flush() error              { m.note("flush"); return m.fails }
func (m *recordingMachine) Close() error              { m.note("close"); return nil }
func (m *recordingMachine) Index() uint64             { return m.index }
func (m *recordingMachine) Term() uint64              { return 1 }

func (m *recordingMachine) WriteTo(w io.Writer) (int64, error) {
	n, err := io.WriteString(w, "state")
	return int64(n), err
}

func (m *recordingMachine) Snapshot() (fsm.Snapshot, error) {
	m.note("view")
	if m.looks != nil {
		m.looks()
	}
	return m, m.fails
}

func (m *recordingMachine) Restore(io.Reader) error {
	m.note("restore")
	if m.fails == nil {
		m.index = 50
	}
	return m.fails
}

func (m *recordingMachine) Apply(entries []fsm.LogEntry) ([][]fsm.Result, error) {
	if m.fails != nil {
		m.note("fail")
		return nil, m.fails
	}
	results := make([][]fsm.Result, len(entries)+m.answers)
	for i, e := range entries {
		m.note("apply", e.Index, len(e.Data))
		m.index = e.Index
		if i < len(results) {
			results[i] = []fsm.Result{{Index: e.Index}}
		}
	}
	return results, nil
}

func newTestApplier(m *recordingMachine) *applier {
	return &applier{
		preserve: func() error { return nil },
		machine:  m, log: entries.New(raft.NewInmemStore()), applyWait: &applyWait{}, moved: make(chan struct{}, 1),
		halt: func(error) { m.note("halt") }, settle: func() { m.note("settle") }, full: func() bool { return false },
		committedMembers: func(c raft.Configuration, index uint64) { m.note("members", len(c.Servers), index) },
	}
}

// A membership change is reported before the state machine moves past it, and each caller gets the result of its own entry.
func TestEntriesReachTheMachine(t *testing.T) {
	m := &recordingMachine{level: fsm.LevelNotes}
	a := newTestApplier(m)
	two := raft.EncodeConfiguration(raft.Configuration{Servers: []raft.Server{{ID: "a"}, {ID: "b"}}})
	logs := []*raft.Log{{Index: 3, Term: 1, Data: []byte("x")}, {Index: 4, Term: 2, Type: raft.LogConfiguration, Data: two},
		{Index: 5, Term: 2, Data: []byte("yz")}}
	answers := a.ApplyBatch(logs)
	if got, want := m.told(), "members 2 4, apply 3 1, apply 4 0, apply 5 2"; got != want {
		t.Errorf("it came to %q, want %q", got, want)
	}
	for i, l := range logs {
		if got, ok := answers[i].(applied); !ok || got.term != l.Term || got.results[0].Index != l.Index {
			t.Errorf("entry %d is answered by %+v", l.Index, answers[i])
		}
	}
	if a.applyWait.at() != 5 || a.seen.Load() != 5 || len(a.moved) != 1 {
		t.Errorf("applied is %d, seen %d, and %d are woken", a.applyWait.at(), a.seen.Load(), len(a.moved))
	}
	for earlier, want := range map[uint64]bool{5: true, 6: false} {
		a.earlier = earlier
		if a.replayed() != want {
			t.Errorf("the state was at %d before the start, and entries were seen up to 5: all of it is seen: %v", earlier, a.replayed())
		}
	}
}

// After the first entry that fails to apply, the state no longer changes. The node halts once.
func TestNothingIsAppliedAfterAFailure(t *testing.T) {
	for name, fail := range map[string]func(*recordingMachine){
		"the machine fails":   func(m *recordingMachine) { m.fails = io.ErrUnexpectedEOF },
		"an answer is missed": func(m *recordingMachine) { m.answers = -1 },
		"one is too many":     func(m *recordingMachine) { m.answers = 1 },
	} {
		m := &recordingMachine{level: fsm.LevelNotes}
		a := newTestApplier(m)
		next := func(index uint64) any { return a.Apply(&raft.Log{Index: index, Term: 1, Data: []byte("x")}) }
		if _, ok := next(1).(applied); !ok {
			t.Fatal("a whole machine applies nothing")
		}
		fail(m)
		if err, ok := next(2).(error); !ok || !strings.Contains(err.Error(), "2") {
			t.Errorf("%s: the entry is answered by %v", name, err)
		}
		if strings.Count(m.told(), "halt") != 1 || a.applyWait.at() != 1 {
			t.Errorf("%s: the node goes on, at %d", name, a.applyWait.at())
		}
		m.fails, m.answers = nil, 0
		_, failed := next(3).(error)
		_, snapshot := a.Snapshot()
		restore := a.Restore(io.NopCloser(strings.NewReader("")))
		a.ApplyBatch([]*raft.Log{{Index: 4, Term: 1, Data: onDisk}}) // this entry is gone, and does not halt the node a second time
		if got := m.told(); got != "" || !failed || snapshot == nil || restore == nil || a.applyWait.at() != 1 {
			t.Errorf("%s: afterwards the machine gets %q", name, got)
		}
	}
}

// An entry that is no longer in the log, or of an unknown format, halts the node and is not treated as empty.
func TestUnknownEntriesHalt(t *testing.T) {
	for name, l := range map[string]*raft.Log{
		"without its data":        {Index: 2, Term: 1, Data: onDisk},
		"with unknown extensions": {Index: 2, Term: 1, Data: []byte("x"), Extensions: []byte{9}},
		"a piece beyond its end":  {Index: 2, Term: 1, Data: []byte("x"), Extensions: chunk{1, 2, 2}.encode()},
		"a piece without others":  {Index: 2, Term: 1, Data: []byte("x"), Extensions: chunk{1, 1, 2}.encode()},
	} {
		m := &recordingMachine{}
		a := newTestApplier(m)
		answers := a.ApplyBatch([]*raft.Log{l, {Index: 3, Term: 1}})
		_, first := answers[0].(error)
		_, second := answers[1].(error)
		if got := m.told(); got != "halt" || !first || !second {
			t.Errorf("%s: it came to %q, and the answers are %v", name, got, answers)
		}
	}
}

// Mismatched chunks halt the node, because any interpretation of them would diverge from the other replicas.
func TestPiecesThatDoNotFit(t *testing.T) {
	for name, earlier := range map[string][][]byte{
		"nothing is wrong":           {chunk{7, 0, 3}.encode(), chunk{7, 1, 3}.encode()},
		"one is missing":             {chunk{7, 0, 3}.encode()},
		"one is there twice":         {chunk{7, 0, 3}.encode(), chunk{7, 1, 3}.encode(), chunk{7, 1, 3}.encode()},
		"one is of another number":   {chunk{7, 0, 3}.encode(), chunk{7, 1, 4}.encode()},
		"one cannot be read by this": {chunk{7, 0, 3}.encode(), {9}, chunk{7, 1, 3}.encode()},
	} {
		m := &recordingMachine{}
		a := newTestApplier(m)
		last := uint64(1)
		for _, extensions := range earlier {
			stored(t, a.log, &raft.Log{Index: last, Term: 1, Data: []byte("xy"), Extensions: extensions})
			last++
		}
		_, whole := a.Apply(&raft.Log{Index: last, Term: 1, Data: []byte("z"), Extensions: chunk{7, 2, 3}.encode()}).(applied)
		if got := m.told(); whole != (name == "nothing is wrong") || whole && got != "apply 3 5" || !whole && got != "halt" {
			t.Errorf("%s: it came to %q", name, got)
		}
	}
}

// The state machine gets a large entry with its last chunk. No snapshot may end between two chunks, even if other entries are
// interleaved. The chunks of a dead leader are discarded once the next entry is complete.
func TestPiecesAreJoined(t *testing.T) {
	m := &recordingMachine{level: fsm.LevelNotes}
	a := newTestApplier(m)
	a.log.Cut = func(to, _ uint64) (uint64, error) { return to, nil }
	index := uint64(0)
	for _, c := range []struct {
		extensions []byte
		kind       raft.LogType
		data, gets string
		between    bool // afterwards
	}{
		{chunk{7, 0, 3}.encode(), raft.LogCommand, "ab", "apply 1 0", true},
		{nil, raft.LogConfiguration, "", "members 0 2, apply 2 0", true},
		{chunk{7, 1, 3}.encode(), raft.LogCommand, "cd", "apply 3 0", true},
		{chunk{7, 2, 3}.encode(), raft.LogCommand, "e", "apply 4 5", false},
		{chunk{8, 0, 2}.encode(), raft.LogCommand, "lost", "apply 5 0", true},
		{chunk{9, 0, 2}.encode(), raft.LogCommand, "12", "apply 6 0", true},
		{chunk{9, 1, 2}.encode(), raft.LogCommand, "3", "apply 7 3", false},
		{chunk{8, 0, 2}.encode(), raft.LogCommand, "lost", "apply 8 0", true},
		{nil, raft.LogCommand, "whole", "apply 9 5", false},
	} {
		index++
		l := &raft.Log{Index: index, Term: 1, Type: c.kind, Data: []byte(c.data), Extensions: c.extensions}
		if c.kind == raft.LogConfiguration {
			l.Data = raft.EncodeConfiguration(raft.Configuration{})
		}
		stored(t, a.log, l)
		before := a.chunks.state.Load()
		a.Apply(l)
		if got := m.told(); got != c.gets || a.chunks.isOpen() != c.between {
			t.Errorf("entry %d: %q, and a snapshot may end there: %v; want %q, %v", index, got, !a.chunks.isOpen(), c.gets, !c.between)
		}
		if moved := a.chunks.state.Load() != before; !moved && c.between && c.kind == raft.LogCommand {
			t.Errorf("entry %d: who has looked before and looks after it sees no difference", index)
		}
		snapshot, err := a.Snapshot()
		if _, note := snapshot.(markerSnapshot); note == c.between || errors.Is(err, errMoving) != c.between {
			t.Errorf("entry %d: a snapshot is %v, %v", index, snapshot, err)
		}
	}
}

// Snapshots are empty as soon as no member needs their contents. None is started on a full disk, where a failed flush would stop
// the state machine.
func TestWhichSnapshotsAreTaken(t *testing.T) {
	m := &recordingMachine{level: fsm.LevelNotes - 1}
	a := newTestApplier(m)
	if s, err := a.Snapshot(); err != nil || m.told() != "view" {
		t.Errorf("below the level: %v, %v", s, err)
	}
	m.level = fsm.LevelNotes
	if s, err := a.Snapshot(); err != nil || m.told() != "" {
		t.Errorf("at the level: %v, %v", s, err)
	}
	m.level, m.fails = fsm.LevelNotes-1, io.ErrUnexpectedEOF
	if s, err := a.Snapshot(); s != nil || !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Errorf("of a machine that shows nothing: %v, %v", s, err)
	}
	a.full = func() bool { return true }
	if _, err := a.Snapshot(); !errors.Is(err, ErrNoRoom) {
		t.Errorf("on a full disk: %v", err)
	}
}

// An installed snapshot counts as applied, and its contents are no longer needed. A failed install changes nothing.
func TestInstalledSnapshotsCount(t *testing.T) {
	m := &recordingMachine{fails: io.ErrUnexpectedEOF}
	a := newTestApplier(m)
	if err := a.Restore(io.NopCloser(strings.NewReader(""))); err == nil || a.applyWait.at() != 0 || a.seen.Load() != 0 || m.told() != "restore" {
		t.Errorf("a broken snapshot: %v, and applied is %d", err, a.applyWait.at())
	}
	m.fails = nil
	if err := a.Restore(io.NopCloser(strings.NewReader(""))); err != nil || a.applyWait.at() != 50 || a.seen.Load() != 50 ||
		len(a.moved) != 1 || m.told() != "restore, settle" {
		t.Errorf("a whole one: %v, and applied is %d", err, a.applyWait.at())
	}
}

// A goroutine that waits for an index continues when it is applied, and not before. One that gives up blocks no other.
func TestWaitingForAnIndex(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, stop := &applyWait{}, make(chan struct{})
		var woken []uint64
		over := make(chan uint64, 100)
		waits := func(ctx context.Context, stop <-chan struct{}, index uint64, want error) {
			go func() {
				if err := m.wait(ctx, stop, index); !errors.Is(err, want) {
					t.Errorf("waiting for %d ends with %v, want %v", index, err, want)
				}
				over <- index
			}()
		}
		soon, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		for _, index := range []uint64{9, 3, 7, 12, 5, 3, 8} {
			waits(t.Context(), nil, index, nil)
			waits(soon, nil, index+100, context.DeadlineExceeded)
			waits(t.Context(), stop, index+100, ErrClosed)
		}
		synctest.Wait()
		<-soon.Done()
		close(stop)
		synctest.Wait()
		if len(over) != 14 || len(m.waiting) != 7 {
			t.Errorf("%d have given up, and %d wait", len(over), len(m.waiting))
		}
		for len(over) > 0 {
			<-over
		}
		for _, c := range []struct {
			applied uint64
			woken   []uint64
		}{{2, nil}, {3, []uint64{3, 3}}, {1, nil}, {7, []uint64{5, 7}}, {8, []uint64{8}}, {20, []uint64{9, 12}}} {
			m.advance(c.applied)
			synctest.Wait()
			for woken = nil; len(over) > 0; {
				woken = append(woken, <-over)
			}
			slices.Sort(woken)
			if !slices.Equal(woken, c.woken) {
				t.Errorf("at %d, those go on who wait for %v, want %v", c.applied, woken, c.woken)
			}
		}
		if err := m.wait(t.Context(), stop, 20); err != nil || m.at() != 20 {
			t.Errorf("what is applied already: %v, at %d", err, m.at())
		}
	})
}
