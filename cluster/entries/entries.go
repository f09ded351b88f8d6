// Package entries wraps a raft.LogStore for hashicorp/raft. It leaves the data of large entries on disk until it is needed, and
// tracks the size of the log. It knows nothing about the node or the meaning of entries.
package entries

import (
	"errors"
	"fmt"
	"sync"

	"github.com/hashicorp/raft"
)

// bulkBytes limits the entry data that is loaded for one message to a follower, or one write of the state machine. A single
// larger entry is allowed.
const bulkBytes = 1 << 20

// bulkyEntry is the size from which an entry's data stays on disk until it is used.
const bulkyEntry = 4 << 10

// newestBytes limits the cache of the newest entries, which includes their data. A leader reads back each new entry once per
// follower, and a follower reads it to apply it.
const newestBytes = 8 << 20

// entryOverhead is the approximate memory that an entry uses in addition to its data.
const entryOverhead = 256

// onDisk is the placeholder for entry data that has not been loaded.
var onDisk = []byte("on disk")

// ErrNotWhole means that an entry was removed from the log before its data could be loaded.
var ErrNotWhole = errors.New("the log no longer has the entry")

// Log is the log store that Raft reads. Raft counts entries, not bytes: it reads up to 1,024 at once, to send or to apply them,
// and each can be megabytes long. So Log returns large entries without their data, which Raft never inspects. The code that sends
// or applies entries loads their data, up to bulkBytes at a time.
//
// Invariant: an entry is never stored or sent without its data.
type Log struct {
	raft.LogStore
	Tally *Tally
	// Cut returns the index up to which the start of the log may be truncated. Set it before the log is used.
	Cut func(covered, last uint64) (uint64, error)

	mu      sync.Mutex
	newest  []*raft.Log         // guarded by mu; the most recent entries, with data, without gaps
	size    int                 // guarded by mu; the size of newest
	heads   map[uint64]raft.Log // guarded by mu; large entries, with onDisk as their data
	changes uint64              // guarded by mu; counts stores and deletions
}

// New returns a Log that wraps a store.
func New(log raft.LogStore) *Log {
	return &Log{LogStore: log, Tally: newTally(), heads: map[uint64]raft.Log{}}
}

// IsMonotonic implements raft.MonotonicLogStore by asking the underlying store.
func (e *Log) IsMonotonic() bool {
	m, ok := e.LogStore.(raft.MonotonicLogStore)
	return ok && m.IsMonotonic()
}

// GetLog implements raft.LogStore. A large entry may come without its data; see Whole.
func (e *Log) GetLog(index uint64, l *raft.Log) error {
	changes, found := e.remembered(index, l)
	if found {
		return nil
	}
	if err := e.LogStore.GetLog(index, l); err != nil {
		return err
	}
	if !bulky(l) {
		return nil
	}
	l.Data = onDisk
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.changes == changes { // otherwise the index may now belong to another entry
		e.heads[index] = *l
	}
	return nil
}

func (e *Log) remembered(index uint64, l *raft.Log) (changes uint64, found bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if n := len(e.newest); n > 0 && index >= e.newest[0].Index && index <= e.newest[n-1].Index {
		*l = *e.newest[index-e.newest[0].Index]
		return e.changes, true
	}
	head, found := e.heads[index]
	if found {
		*l = head
	}
	return e.changes, found
}

func bulky(l *raft.Log) bool { return l.Type == raft.LogCommand && len(l.Data) >= bulkyEntry }

func memorySize(l *raft.Log) int { return len(l.Data) + len(l.Extensions) + entryOverhead }

// isWhole reports whether l has its data.
func isWhole(l *raft.Log) bool { return len(l.Data) != len(onDisk) || &l.Data[0] != &onDisk[0] }

// Take returns a prefix of logs with their data loaded: as many as fit in bulkBytes, and at least one.
func (e *Log) Take(logs []*raft.Log) ([]*raft.Log, error) {
	var taken []*raft.Log
	size := 0
	for _, l := range logs {
		l, err := e.Whole(l)
		if err != nil && len(taken) == 0 {
			return nil, err
		}
		if err != nil || len(taken) > 0 && size+memorySize(l) > bulkBytes {
			break
		}
		taken = append(taken, l)
		size += memorySize(l)
	}
	return taken, nil
}

// Whole returns l with its data.
func (e *Log) Whole(l *raft.Log) (*raft.Log, error) {
	if isWhole(l) {
		return l, nil
	}
	full := new(raft.Log)
	if _, found := e.remembered(l.Index, full); !found || !isWhole(full) {
		if err := e.LogStore.GetLog(l.Index, full); err != nil {
			return nil, fmt.Errorf("reading entry %d: %w: %w", l.Index, ErrNotWhole, err)
		}
	}
	if full.Term != l.Term {
		return nil, fmt.Errorf("reading entry %d of term %d: %w: there is one of term %d", l.Index, l.Term, ErrNotWhole, full.Term)
	}
	return full, nil
}

// StoreLog implements raft.LogStore.
func (e *Log) StoreLog(l *raft.Log) error { return e.StoreLogs([]*raft.Log{l}) }

// StoreLogs implements raft.LogStore.
func (e *Log) StoreLogs(logs []*raft.Log) error {
	for _, l := range logs {
		if !isWhole(l) {
			panic(fmt.Sprintf("cluster: internal error: entry %d is to be stored without its data", l.Index))
		}
	}
	if err := e.LogStore.StoreLogs(logs); err != nil || len(logs) == 0 {
		return err
	}
	e.Tally.add(logs)
	e.mu.Lock()
	defer e.mu.Unlock()
	e.changes++
	if n := len(e.newest); n == 0 || e.newest[n-1].Index+1 != logs[0].Index {
		// The log may also have been emptied, as it is after a snapshot is installed.
		e.newest, e.size = nil, 0
		clear(e.heads)
	}
	for _, l := range logs {
		e.newest = append(e.newest, l)
		e.size += memorySize(l)
		if bulky(l) {
			head := *l
			head.Data = onDisk
			e.heads[l.Index] = head
		}
	}
	for e.size > newestBytes && len(e.newest) > 1 {
		e.size -= memorySize(e.newest[0])
		e.newest[0] = nil
		e.newest = e.newest[1:]
	}
	return nil
}

// DeleteRange implements raft.LogStore. A suffix is deleted as requested, because it conflicts with the leader's log. For a
// prefix, Cut decides how much is deleted.
func (e *Log) DeleteRange(from, to uint64) error {
	last, err := e.LastIndex()
	if err != nil || last == 0 {
		return err
	}
	if to < last {
		if to, err = e.Cut(to, last); err != nil {
			return err
		}
		if to < from {
			return nil
		}
	}
	if err := e.LogStore.DeleteRange(from, to); err != nil {
		return err
	}
	e.Tally.forget(from, to)
	e.mu.Lock()
	defer e.mu.Unlock()
	e.changes++
	for index := range e.heads {
		if index >= from && index <= to {
			delete(e.heads, index)
		}
	}
	if n := len(e.newest); n > 0 && from <= e.newest[n-1].Index && to >= e.newest[0].Index {
		e.newest, e.size = nil, 0 // rare: the suffix conflicted, or a snapshot covers the whole log
	}
	return nil
}
