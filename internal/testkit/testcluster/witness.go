package testcluster

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"io"
	"maps"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/conclave-secrets/conclave/cluster"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/consensus/lineage"
	"github.com/conclave-secrets/conclave/internal/consensus/noderoster"
	"github.com/conclave-secrets/conclave/internal/sites/epoch"
)

// Witness observes every state machine of a simulation, and checks that at each index all replicas applied the same entry and
// reached the same state, also across restarts. Safe for concurrent use.
type Witness struct {
	mu       sync.Mutex
	entries  map[uint64]witnessed     // by index
	unsure   map[uint64]unsureEntry   // by index: see noteUnsure
	states   map[uint64]fsm.StateHash // by the last index of each Apply call
	newest   fsm.LogTime
	terms    map[uint64]bool
	termAt   map[uint64]uint64 // by index
	installs int
	conflict int
	wrong    []string
	canary   []byte

	last           position // of the newest applied entry
	configurations map[position]Configuration
}

// clockTolerance is how far cluster time may be ahead of true time. In a simulation all monotonic clocks are right, and at most
// one wall clock is wrong at a time.
const clockTolerance = time.Second

type witnessed struct {
	sum  [sha256.Size]byte // of term and data
	time fsm.LogTime       // 0 for Raft's own entries
}

type unsureEntry struct {
	term uint64
	time fsm.LogTime // 0 for Raft's own entries
}

func newWitness() *Witness {
	return &Witness{entries: map[uint64]witnessed{}, states: map[uint64]fsm.StateHash{}, terms: map[uint64]bool{}, termAt: map[uint64]uint64{},
		configurations: map[position]Configuration{}, unsure: map[uint64]unsureEntry{}}
}

// Violations describes how replicas diverged.
func (w *Witness) Violations() []string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clone(w.wrong)
}

// Entries returns how many log entries were applied by any replica.
func (w *Witness) Entries() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.entries)
}

// Compared returns the number of indexes with a recorded state hash.
func (w *Witness) Compared() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.states)
}

// Terms returns the number of terms with an applied entry.
func (w *Witness) Terms() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.terms)
}

// term is the term of the entry that some machine applied at index.
func (w *Witness) term(index uint64) (term uint64, ok bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	term, ok = w.termAt[index]
	return term, ok
}

// Conflicts returns how many batches failed a guard, summed over all replicas.
func (w *Witness) Conflicts() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.conflict
}

// Installs returns how many snapshots from a leader were installed.
func (w *Witness) Installs() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.installs
}

// Now returns the highest cluster time that any replica has reached.
func (w *Witness) Now() time.Time {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.newest.Time()
}

// Times returns the cluster time at every index of an epoch. An entry without a time has that of the previous entry. The caller owns the
// slice, whose element 0 is zero.
func (w *Witness) Times(in uint64) []fsm.LogTime {
	w.mu.Lock()
	defer w.mu.Unlock()
	var last uint64
	first := epoch.First(in)
	known := w.unsureTimes()
	for i, e := range w.entries {
		known[i] = e.time
	}
	for i := range known {
		if epoch.Of(i) == in {
			last = max(last, i-first)
		}
	}
	times := make([]fsm.LogTime, last+1)
	for i := uint64(1); i <= last; i++ {
		times[i] = max(times[i-1], known[first+i])
	}
	return times
}

// unsureTimes returns the times of the unsure entries, without those that a new leader's first entry has replaced. No state machine
// gets that entry, but cluster time never goes back, so the leader's next entry shows it. The caller holds w.mu.
func (w *Witness) unsureTimes() map[uint64]fsm.LogTime {
	times := map[uint64]fsm.LogTime{}
	var next unsureEntry // the first one with a time in the highest term so far
	for _, index := range slices.Backward(slices.Sorted(maps.Keys(w.unsure))) {
		e := w.unsure[index]
		if e.time == 0 || e.term < next.term && e.time > next.time {
			continue
		}
		times[index] = e.time
		if e.term >= next.term {
			next = e
		}
	}
	return times
}

func (w *Witness) apply(node string, entries []fsm.LogEntry) error {
	for _, e := range entries {
		seen := witnessed{sum: sha256.Sum256(append(binary.BigEndian.AppendUint64(nil, e.Term), e.Data...))}
		if len(e.Data) > 0 {
			entry, err := fsm.DecodeEntry(e.Data)
			if err != nil {
				return fmt.Errorf("witnessing entry %d: %w", e.Index, err)
			}
			seen.time = entry.Time
			w.scan(e.Index, e.Data)
		}
		w.note(node, e, seen)
	}
	return nil
}

// advance moves Now to the times of the entries from the index first on. It must run before they are applied, because a read may see
// them before Apply returns.
func (w *Witness) advance(entries []fsm.LogEntry, first uint64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, e := range entries {
		if entry, err := fsm.DecodeEntry(e.Data); err == nil && e.Index >= first { // Raft's own entries have no data
			w.newest = max(w.newest, entry.Time)
		}
	}
}

// noteUnsure records only the times of the entries below forked. Most were never committed, but a leader can still acknowledge a
// write that was in flight when it was fenced, and no other node may apply that.
func (w *Witness) noteUnsure(entries []fsm.LogEntry, forked uint64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, e := range entries {
		if e.Index >= forked {
			return
		}
		if e.Term < w.unsure[e.Index].term { // of two, that of the later term has replaced the other
			continue
		}
		seen := unsureEntry{term: e.Term}
		if entry, err := fsm.DecodeEntry(e.Data); err == nil { // Raft's own entries have no data
			seen.time = entry.Time
		}
		w.unsure[e.Index] = seen
	}
}

// Canary has every log entry searched for text, which must only ever appear encrypted.
func (w *Witness) Canary(text string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.canary = []byte(text)
}

func (w *Witness) scan(index uint64, data []byte) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.canary) > 0 && bytes.Contains(data, w.canary) {
		w.wrong = append(w.wrong, fmt.Sprintf("plaintext in the log entry at index %d", index))
	}
}

func (w *Witness) note(node string, e fsm.LogEntry, seen witnessed) {
	w.mu.Lock()
	defer w.mu.Unlock()
	index := e.Index
	w.terms[e.Term], w.termAt[index] = true, e.Term
	if before, ok := w.entries[index]; ok && before != seen {
		w.wrong = append(w.wrong, fmt.Sprintf("%s applied another entry at index %d than was applied before", node, index))
		return
	}
	if ahead := time.Duration(seen.time - fsm.LogTime(time.Now().UnixNano())); seen.time != 0 && ahead > clockTolerance {
		w.wrong = append(w.wrong, fmt.Sprintf("log time is %v ahead of the truth at index %d", ahead, index))
	}
	if index > w.last.index {
		w.last = position{index, e.Term}
	}
	if index == epoch.First(epoch.Of(index)) { // a promotion changes the configuration without an entry
		c := Configuration{}
		for _, id := range e.Members {
			c[id] = false
		}
		c[node] = true
		w.configurations[position{index, e.Term}] = c
	}
	w.entries[index] = seen
}

func (w *Witness) state(node string, index uint64, hash fsm.StateHash) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if before, ok := w.states[index]; ok && before != hash {
		w.wrong = append(w.wrong, fmt.Sprintf("%s has state %x at index %d, another replica %x", node, hash[:6], index, before[:6]))
		return
	}
	w.states[index] = hash
}

func (w *Witness) answered(results [][]fsm.Result) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, entry := range results {
		for _, r := range entry {
			if r.Code == fsm.Conflict {
				w.conflict++
			}
		}
	}
}

func (w *Witness) installed(node string, from, to uint64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.installs++
	if to < from {
		w.wrong = append(w.wrong, fmt.Sprintf("a snapshot took %s back from index %d to %d", node, from, to))
	}
}

// watchedMachine is a state machine that reports to the Witness.
type watchedMachine struct {
	cluster.Machine
	inner   *fsm.Machine // below the seams
	witness *Witness
	node    string
	forked  *atomic.Uint64 // see Replica
	dead    *atomic.Bool   // a killed sole voter still commits entries while it closes, on a disk that is discarded
	runs    atomic.Bool    // the node has started, so a restore installs a leader's snapshot
}

// Roster is as in fsm.Machine.
func (m *watchedMachine) Roster() noderoster.Roster { return m.inner.Roster() }

// Lineage is as in fsm.Machine.
func (m *watchedMachine) Lineage() lineage.Lineage { return m.inner.Lineage() }

// Apply implements cluster.Machine.
func (m *watchedMachine) Apply(entries []fsm.LogEntry) ([][]fsm.Result, error) {
	from, _ := m.Applied()
	if !m.dead.Load() {
		m.witness.advance(entries, m.forked.Load())
	}
	results, err := m.Machine.Apply(entries)
	if err != nil || m.dead.Load() {
		return results, err
	}
	if forked := m.forked.Load(); forked != math.MaxUint64 { // see TryImage
		m.witness.noteUnsure(entries, forked)
	}
	fresh := slices.DeleteFunc(slices.Clone(entries), func(e fsm.LogEntry) bool { return e.Index <= from || e.Index < m.forked.Load() })
	if err := m.witness.apply(m.node, fresh); err != nil {
		return nil, err
	}
	m.witness.answered(results)
	if index, hash := m.StateHash(); index >= m.forked.Load() {
		m.witness.state(m.node, index, hash)
	}
	return results, nil
}

// Restore implements cluster.Machine.
func (m *watchedMachine) Restore(r io.Reader) error {
	from, _ := m.Applied()
	if err := m.Machine.Restore(r); err != nil {
		return err
	}
	if m.forked.Load() == math.MaxUint64 { // see TryImage
		return nil
	}
	index, hash := m.StateHash()
	if m.runs.Load() {
		m.witness.installed(m.node, from, index)
	}
	m.witness.state(m.node, index, hash)
	return nil
}
