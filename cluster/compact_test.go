package cluster

import (
	"errors"
	"maps"
	"math/rand/v2"
	"testing"

	"github.com/hashicorp/raft"
)

// The log keeps as much as it was told to, to about tallyStep, whatever the sizes of its entries, how often somebody asks, and
// how much of it was there before the node started.
func TestLogsKeepWhatTheyShould(t *testing.T) {
	const steps = 3 * tallyStep // how far the answer may be off: a step at either end, and an entry
	data := make([]byte, tallyStep)
	start := func(store raft.LogStore) *entries {
		e := newEntries(store)
		e.cut = func(to, _ uint64) (uint64, error) { return to, nil }
		return e
	}
	for seed := range uint64(200) {
		dice := rand.New(rand.NewPCG(seed, 1))
		store, index := raft.NewInmemStore(), uint64(0)
		e := start(store)
		sizes := map[uint64]int64{}
		for range 1 + dice.IntN(4) {
			for range dice.IntN(40) {
				index++
				l := &raft.Log{Index: index, Term: 1, Data: data[:dice.IntN(1+dice.IntN(tallyStep))]}
				stored(t, e, l)
				sizes[index] = int64(room(l))
			}
			if dice.IntN(2) == 0 {
				e = start(store) // the node starts again
			}
			for range 1 + dice.IntN(3) {
				bytes := steps + dice.Int64N(30*tallyStep)
				cut, err := e.tail(bytes)
				if err != nil {
					t.Fatal(err)
				}
				kept, whole := int64(0), int64(0)
				for i, size := range sizes {
					if whole += size; i > cut {
						kept += size
					}
				}
				if first, err := e.FirstIndex(); err != nil || first > 0 && first <= cut && dice.IntN(3) == 0 {
					if err = errors.Join(err, e.DeleteRange(first, cut)); err != nil {
						t.Fatal(err)
					}
					maps.DeleteFunc(sizes, func(i uint64, _ int64) bool { return i <= cut })
				}
				if kept > bytes || kept < min(whole, bytes-steps) {
					t.Fatalf("seed %d: of %d bytes it keeps %d behind entry %d of %d, where it was told %d", seed, whole, kept, cut, index, bytes)
				}
			}
		}
	}
}

// The log loses what a snapshot covers, and keeps what somebody may still ask for: all since the oldest snapshot, some entries for
// followers that were away if they are not large, and what follows the snapshot that a member is being sent, up to the size of that one.
func TestWhereTheLogIsCut(t *testing.T) {
	const last = 100
	for _, c := range []struct {
		name            string
		entry           int // bytes of each
		covered, oldest uint64
		fed             *feed
		want            uint64
	}{
		{"small entries", 10, 95, 95, nil, 70},
		{"an old snapshot", 10, 95, 60, nil, 60},
		{"little is covered", 10, 50, 50, nil, 50},
		{"large entries", 2 << 20, 95, 95, nil, 85},
		{"large entries, and little is covered", 2 << 20, 80, 80, nil, 80},
		{"a member is fed", 10, 95, 95, &feed{next: 41, sending: true}, 39},
		{"one that is nearly there", 10, 95, 95, &feed{next: 72, sending: true}, 70},
		{"one that is there", 10, 95, 95, &feed{next: 99, sending: true}, 70},
		{"large entries for a small snapshot", 2 << 20, 95, 95, &feed{next: 41, size: 1, sending: true}, 85},
		{"large entries for a larger one", 2 << 20, 95, 95, &feed{next: 41, size: 60 << 20, sending: true}, 71},
		{"large entries for a huge one", 2 << 20, 95, 95, &feed{next: 41, size: 1 << 40, sending: true}, 39},
	} {
		e := newEntries(raft.NewInmemStore())
		data := make([]byte, c.entry)
		for i := range uint64(last) {
			stored(t, e, &raft.Log{Index: i + 1, Term: 1, Data: data})
		}
		w := newTestWire(t, nil)
		if c.fed != nil {
			w.feeding["slow"] = *c.fed
		}
		store := &shelf{list: []*raft.SnapshotMeta{{Index: c.covered}, {Index: c.oldest}}}
		n := &Node{cfg: Config{Snapshots: store, SnapshotThreshold: 10, SnapshotRetain: 3}, entries: e, wire: w}
		got, err := n.cut(c.covered, last)
		if c.entry > 1000 && got == c.want+1 {
			got-- // sizes are known to about tallyStep
		}
		if err != nil || got != c.want {
			t.Errorf("%s: it is cut at %d, want %d: %v", c.name, got, c.want, err)
		}
		e.cut = n.cut
		if err := e.DeleteRange(1, c.covered); err != nil {
			t.Fatal(err)
		}
		if first, err := e.FirstIndex(); err != nil || first <= c.want || first > c.want+2 {
			t.Errorf("%s: it begins at %d, want %d: %v", c.name, first, c.want+1, err)
		}
	}
}

// A snapshot is due when the log has grown by 8 MiB since the last one, however few entries that takes.
func TestLargeLogsAreCovered(t *testing.T) {
	tally, index := newTally(), uint64(0)
	grow := func(bytes int) {
		index++
		tally.add([]*raft.Log{{Index: index, Data: make([]byte, bytes-entryRoom)}})
	}
	for range 3 {
		grow(coveredBytes - 1000)
		if len(tally.heavy) > 0 || tally.uncovered() != coveredBytes-1000 {
			t.Errorf("after %d bytes one is due", tally.uncovered())
		}
		if grow(1000); len(tally.heavy) != 1 {
			t.Errorf("after %d bytes none is due", tally.uncovered())
		}
		<-tally.heavy
		tally.cover()
	}
}

// An entry that this version cannot put together is an error, and never taken for a whole one.
func TestStrangePieces(t *testing.T) {
	whole := piece{entry: 7, number: 1, of: 2}.encode()
	newer := append([]byte{whole[0] + 1}, whole[1:]...)
	for name, extensions := range map[string][]byte{"cut off": whole[:len(whole)-1], "too long": append(whole[:len(whole):len(whole)], 0), "of a newer format": newer,
		"beyond the last": piece{entry: 7, number: 2, of: 2}.encode()} {
		if p, ok, err := pieceOf(&raft.Log{Type: raft.LogCommand, Extensions: extensions}); err == nil || ok {
			t.Errorf("%s: it is %+v", name, p)
		}
	}
	if p, ok, err := pieceOf(&raft.Log{Type: raft.LogCommand, Extensions: whole}); err != nil || !ok || !p.last() {
		t.Errorf("the last piece of two is %+v, %v", p, err)
	}
}

// Where the log has grown by whole steps, it is known exactly where so many bytes of it begin, be they new or from before the start. Less
// than a step is as good as nothing.
func TestStepsOfTheLog(t *testing.T) {
	store := raft.NewInmemStore()
	e := newEntries(store)
	for i := range uint64(3) {
		stored(t, e, &raft.Log{Index: i + 1, Term: 1, Data: make([]byte, tallyStep-entryRoom)})
	}
	stored(t, e, &raft.Log{Index: 4, Term: 1, Data: make([]byte, 1000)})
	for bytes, want := range map[int64]uint64{4 * tallyStep: 0, 3*tallyStep + 1000 + entryRoom: 0, 3 * tallyStep: 1, tallyStep + 1000 + entryRoom: 2, 1000 + entryRoom: 3, 100: 3} {
		if got, err := e.tail(bytes); err != nil || got != want {
			t.Errorf("the last %d bytes begin after entry %d, want %d: %v", bytes, got, want, err)
		}
	}
	if got, err := newEntries(store).tail(tallyStep + 1000 + entryRoom); err != nil || got != 2 {
		t.Errorf("after a restart, the last two entries begin after entry %d, want 2: %v", got, err)
	}
}
