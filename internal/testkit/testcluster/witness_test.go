package testcluster

import (
	"slices"
	"testing"

	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/sites/epoch"
)

func TestTimesIncludeWhatOnlyAFencedNodeApplied(t *testing.T) {
	entry := func(index uint64, at fsm.LogTime) fsm.LogEntry {
		return fsm.LogEntry{Index: index, Term: 1, Data: fsm.EncodeEntry(&fsm.Entry{Time: at})}
	}
	w := newWitness()
	w.noteUnsure([]fsm.LogEntry{entry(1, 15), entry(2, 20), {Index: 3}}, epoch.First(1))
	err := w.apply("n0", []fsm.LogEntry{entry(1, 10)})
	if got, want := w.Times(0), []fsm.LogTime{0, 10, 20}; err != nil || !slices.Equal(got, want) {
		t.Errorf("got %v, %v; want %v", got, err, want)
	}
}

// A fenced leader of term 1 has applied its entries 2 and 3. The leader of term 2 has replaced them with a no-op and an earlier time.
func TestTimesOmitWhatALaterLeaderReplaced(t *testing.T) {
	entry := func(index, term uint64, at fsm.LogTime) fsm.LogEntry {
		return fsm.LogEntry{Index: index, Term: term, Data: fsm.EncodeEntry(&fsm.Entry{Time: at})}
	}
	w := newWitness()
	w.noteUnsure([]fsm.LogEntry{entry(1, 1, 10), entry(3, 2, 20)}, epoch.First(1))
	w.noteUnsure([]fsm.LogEntry{entry(2, 1, 30), entry(3, 1, 40)}, epoch.First(1))
	if got, want := w.Times(0), []fsm.LogTime{0, 10, 10, 20}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
