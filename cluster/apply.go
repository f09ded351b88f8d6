package cluster

import (
	"container/heap"
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/conclave-secrets/conclave/cluster/entries"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/compat/levels"
	"github.com/conclave-secrets/conclave/internal/sites/epoch"
)

// applied is the applier's result for one entry that this node proposed.
type applied struct {
	term    uint64
	results []fsm.Result
}

// applier passes committed entries to the state machine. It implements raft.BatchingFSM, and only Raft's FSM goroutine calls it.
type applier struct {
	machine          Machine
	log              *entries.Log
	applyWait        *applyWait
	halt             func(error)
	committedMembers func(raft.Configuration, uint64)
	moved            chan struct{} // capacity 1: signals that the state has changed
	full             func() bool   // reports whether the disk is full
	settle           func()        // runs after a snapshot is restored
	preserve         func() error  // runs before a snapshot replaces the state
	seen             atomic.Uint64 // the highest index that Raft has delivered, or that a snapshot covers

	chunks  chunkState
	earlier uint64 // the state machine's applied index when this node started

	// These are owned by the FSM goroutine.
	failed error
	skip   *raft.SnapshotMeta // the empty snapshot that Restore gets next; see promotion.go
}

// reachesMachine reports whether Raft applies an entry. It does not apply its no-ops.
func reachesMachine(l *raft.Log) bool {
	return l.Type == raft.LogCommand || l.Type == raft.LogConfiguration
}

// Apply implements raft.FSM.
func (a *applier) Apply(l *raft.Log) any { return a.ApplyBatch([]*raft.Log{l})[0] }

// ApplyBatch implements raft.BatchingFSM. A node that is catching up receives very large batches, so it applies them in groups
// that fit in memory.
func (a *applier) ApplyBatch(logs []*raft.Log) []any {
	answers := make([]any, 0, len(logs))
	for len(answers) < len(logs) {
		rest := logs[len(answers):]
		group, err := a.log.Take(rest)
		if err != nil {
			a.fail(rest[0].Index, rest[0].Index, err)
			for range rest {
				answers = append(answers, a.failed)
			}
			return answers
		}
		answers = append(answers, a.applyGroup(group)...)
		a.seen.Store(group[len(group)-1].Index)
	}
	return answers
}

// applyGroup applies one group. Of a configuration entry, the state machine gets only the ids.
func (a *applier) applyGroup(logs []*raft.Log) []any {
	answers := make([]any, len(logs))
	entries := make([]fsm.LogEntry, len(logs))
	for i, l := range logs {
		entries[i] = fsm.LogEntry{Index: l.Index, Term: l.Term}
		switch l.Type {
		case raft.LogCommand:
			var err error
			if entries[i].Data, entries[i].Nonce, err = a.dataOf(l); err != nil {
				a.fail(l.Index, l.Index, err)
			}
		case raft.LogConfiguration:
			c := raft.DecodeConfiguration(l.Data)
			entries[i].Members = rosterMembers(c)
			a.committedMembers(c, l.Index)
		}
	}
	results, err := a.apply(entries)
	a.chunks.settle(logs)
	for i, l := range logs {
		if err != nil {
			answers[i] = err
			continue
		}
		answers[i] = applied{l.Term, results[i]}
	}
	return answers
}

// dataOf returns the data that the state machine gets for l, and the random id of a chunked entry. Only its last chunk yields data.
func (a *applier) dataOf(l *raft.Log) (data []byte, id uint64, err error) {
	p, ok, err := chunkOf(l)
	switch {
	case err != nil:
		return nil, 0, err
	case !ok:
		return l.Data, 0, nil
	case !p.last():
		a.chunks.open()
		return nil, p.entry, nil
	}
	data, err = a.reassemble(l, p)
	return data, p.entry, err
}

// apply passes entries to the state machine. After the first failure it applies nothing more, whatever Raft still delivers.
func (a *applier) apply(entries []fsm.LogEntry) ([][]fsm.Result, error) {
	if a.failed != nil {
		return nil, a.failed
	}
	results, err := a.machine.Apply(entries)
	if err == nil && len(results) != len(entries) {
		err = fmt.Errorf("state machine returned results for %d of %d entries", len(results), len(entries))
	}
	if err != nil {
		a.fail(entries[0].Index, entries[len(entries)-1].Index, err)
		return nil, a.failed
	}
	index, _ := a.machine.Applied()
	a.applyWait.advance(index)
	signal(a.moved)
	return results, nil
}

// fail halts the node on the first failure.
func (a *applier) fail(first, last uint64, err error) {
	if a.failed == nil {
		a.failed = fmt.Errorf("applying entries %d to %d: %w", first, last, err)
		a.halt(a.failed)
	}
}

// Snapshot implements raft.FSM.
func (a *applier) Snapshot() (raft.FSMSnapshot, error) {
	if a.failed != nil {
		return nil, a.failed
	}
	if a.chunks.isOpen() {
		return nil, errMoving
	}
	if a.full() { // a flush needs disk space, and a failed flush may halt the state machine
		return nil, ErrNoRoom
	}
	if a.machine.FeatureLevel() >= levels.Notes {
		return markerSnapshot{a.machine}, nil
	}
	view, err := a.machine.Snapshot()
	if err != nil {
		return nil, fmt.Errorf("taking snapshot: %w", err)
	}
	return fullSnapshot{view}, nil
}

// Restore implements raft.FSM.
func (a *applier) Restore(r io.ReadCloser) error {
	if a.failed != nil {
		return a.failed
	}
	var err error
	if m := a.skip; m != nil {
		a.skip, err = nil, a.skipTo(m)
	} else if err = a.preserve(); err == nil {
		err = a.machine.Restore(r)
	}
	index, _ := a.machine.Applied()
	if err == nil && epoch.Of(index) > 0 {
		err = a.dropLog(index)
	}
	if err != nil {
		return fmt.Errorf("restoring snapshot: %w", err)
	}
	a.seen.Store(index)
	a.applyWait.advance(index)
	signal(a.moved)
	a.settle()
	return nil
}

// replayed reports whether this node has replayed the log up to the index that the state machine had applied before the restart.
// Until then, it may not know all membership changes.
func (a *applier) replayed() bool { return a.seen.Load() >= a.earlier }

// markerSnapshot is a snapshot without contents, which only marks an index as durable. See the type snapshots.
type markerSnapshot struct{ machine Machine }

// Persist implements raft.FSMSnapshot.
func (d markerSnapshot) Persist(sink raft.SnapshotSink) error {
	if err := d.machine.Flush(); err != nil {
		return errors.Join(fmt.Errorf("making the state durable: %w", err), sink.Cancel())
	}
	return sink.Close()
}

// Release implements raft.FSMSnapshot.
func (markerSnapshot) Release() {}

// fullSnapshot is a snapshot with contents, as the first release writes it. It is used while a downgrade to that release is
// possible, because that release needs the contents to send to followers.
type fullSnapshot struct{ fsm.Snapshot }

// Persist implements raft.FSMSnapshot.
func (c fullSnapshot) Persist(sink raft.SnapshotSink) error {
	if _, err := c.WriteTo(sink); err != nil {
		return errors.Join(fmt.Errorf("writing snapshot: %w", err), sink.Cancel())
	}
	return sink.Close()
}

// Release implements raft.FSMSnapshot.
func (c fullSnapshot) Release() { _ = c.Close() } // closes a read-only view; the error does not matter

// signal wakes the goroutine that waits on ch, or leaves a pending signal for it. It never blocks.
func signal(ch chan struct{}) {
	select {
	case ch <- struct{}{}:
	default:
	}
}

// applyWait lets goroutines wait until the state machine has applied an index.
type applyWait struct {
	mu      sync.Mutex
	index   uint64
	waiting waiterHeap
}

type applyWaiter struct {
	index uint64
	done  chan struct{}
}

func (m *applyWait) advance(index uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.index = max(m.index, index)
	for len(m.waiting) > 0 && m.waiting[0].index <= m.index {
		close(heap.Pop(&m.waiting).(applyWaiter).done)
	}
}

func (m *applyWait) at() uint64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.index
}

// wait blocks until index is applied, ctx ends or stop is closed.
func (m *applyWait) wait(ctx context.Context, stop <-chan struct{}, index uint64) error {
	m.mu.Lock()
	if m.index >= index {
		m.mu.Unlock()
		return nil
	}
	k := applyWaiter{index, make(chan struct{})}
	heap.Push(&m.waiting, k)
	m.mu.Unlock()
	select {
	case <-k.done:
		return nil
	case <-stop:
		m.drop(k)
		return ErrClosed
	case <-ctx.Done():
		m.drop(k)
		return fmt.Errorf("waiting for index %d, applied is %d: %w", index, m.at(), context.Cause(ctx))
	}
}

func (m *applyWait) drop(k applyWaiter) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for i := range m.waiting {
		if m.waiting[i].done == k.done {
			heap.Remove(&m.waiting, i)
			return
		}
	}
}

// waiterHeap is a container/heap of waiters, lowest index first.
type waiterHeap []applyWaiter

func (h waiterHeap) Len() int           { return len(h) }
func (h waiterHeap) Less(i, j int) bool { return h[i].index < h[j].index }
func (h waiterHeap) Swap(i, j int)      { h[i], h[j] = h[j], h[i] }
func (h *waiterHeap) Push(x any)        { *h = append(*h, x.(applyWaiter)) }
func (h *waiterHeap) Pop() any {
	old := *h
	k := old[len(old)-1]
	*h = old[:len(old)-1]
	return k
}
