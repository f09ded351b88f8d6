package entries

import (
	"errors"
	"maps"
	"math/rand/v2"
	"testing"

	"github.com/hashicorp/raft"
)

// The log retains the requested number of bytes, to about tallyStep, regardless of entry sizes, query frequency, and how much
// predates the node's start.
func TestLogsKeepWhatTheyShould(t *testing.T) {
	const steps = 3 * tallyStep // the tolerance: a step at either end, and an entry
	data := make([]byte, tallyStep)
	start := func(store raft.LogStore) *Log {
		e := New(store)
		e.Cut = func(to, _ uint64) (uint64, error) { return to, nil }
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
				sizes[index] = int64(memorySize(l))
			}
			if dice.IntN(2) == 0 {
				e = start(store) // the node restarts
			}
			for range 1 + dice.IntN(3) {
				bytes := steps + dice.Int64N(30*tallyStep)
				cut, err := e.Tail(bytes)
				if err != nil {
					t.Fatal(err)
				}
				kept, whole := int64(0), int64(0)
				for i, size := range sizes {
					whole += size
					if i > cut {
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

// A snapshot is due when the log has grown by 8 MiB since the last one, however few entries that takes.
func TestLargeLogsAreCovered(t *testing.T) {
	tally, index := newTally(), uint64(0)
	grow := func(bytes int) {
		index++
		tally.add([]*raft.Log{{Index: index, Data: make([]byte, bytes-entryOverhead)}})
	}
	for range 3 {
		grow(SnapshotBytes - 1000)
		if len(tally.heavy) > 0 || tally.Uncovered() != SnapshotBytes-1000 {
			t.Errorf("after %d bytes one is due", tally.Uncovered())
		}
		grow(1000)
		if len(tally.heavy) != 1 {
			t.Errorf("after %d bytes none is due", tally.Uncovered())
		}
		<-tally.heavy
		tally.Cover()
	}
}

// Where the log has grown by whole steps, the index for a byte count is exact, for new entries and for those from before the
// start. Less than a step counts as nothing.
func TestStepsOfTheLog(t *testing.T) {
	store := raft.NewInmemStore()
	e := New(store)
	for i := range uint64(3) {
		stored(t, e, &raft.Log{Index: i + 1, Term: 1, Data: make([]byte, tallyStep-entryOverhead)})
	}
	stored(t, e, &raft.Log{Index: 4, Term: 1, Data: make([]byte, 1000)})
	for bytes, want := range map[int64]uint64{4 * tallyStep: 0, 3*tallyStep + 1000 + entryOverhead: 0, 3 * tallyStep: 1,
		tallyStep + 1000 + entryOverhead: 2, 1000 + entryOverhead: 3, 100: 3} {
		if got, err := e.Tail(bytes); err != nil || got != want {
			t.Errorf("the last %d bytes begin after entry %d, want %d: %v", bytes, got, want, err)
		}
	}
	if got, err := New(store).Tail(tallyStep + 1000 + entryOverhead); err != nil || got != 2 {
		t.Errorf("after a restart, the last two entries begin after entry %d, want 2: %v", got, err)
	}
}
