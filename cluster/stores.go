package cluster

import (
	"bytes"
	"errors"
	"fmt"
	"runtime"

	"github.com/hashicorp/raft"
)

const appending = "appending to the log"

// watchedLog is a raft.LogStore behind the disk watchdog. Any read error other than a missing entry halts the node, because Raft
// panics on some such errors and continues with a wrong view of its log on others (L8, L11).
type watchedLog struct {
	raft.LogStore
	disk *disk
	lib  *raftHandle
}

func (l *watchedLog) GetLog(index uint64, e *raft.Log) error {
	if a := l.disk.async.Load(); a != nil && a.first <= index {
		<-a.done
	}
	err := l.LogStore.GetLog(index, e)
	if err == nil || errors.Is(err, raft.ErrLogNotFound) {
		return err
	}
	l.disk.fail(fmt.Errorf("reading log entry %d: %w", index, err))
	runtime.Goexit()
	return err
}

func (l *watchedLog) StoreLog(e *raft.Log) error { return l.StoreLogs([]*raft.Log{e}) }

func (l *watchedLog) StoreLogs(es []*raft.Log) error {
	if !l.lib.sharesCommit(es) || !l.storeAsync(es) {
		l.disk.writeAs(appendWrite, appending, func() error { return l.LogStore.StoreLogs(es) })
	}
	return nil
}

func (l *watchedLog) DeleteRange(from, to uint64) error {
	l.disk.write(fmt.Sprintf("deleting log entries %d to %d", from, to), func() error { return l.LogStore.DeleteRange(from, to) })
	return nil
}

// IsMonotonic implements raft.MonotonicLogStore by asking the underlying store.
func (l *watchedLog) IsMonotonic() bool {
	m, ok := l.LogStore.(raft.MonotonicLogStore)
	return ok && m.IsMonotonic()
}

// watchedStable is a raft.StableStore behind the disk watchdog. It raises newest before it writes a term (see attest.go).
type watchedStable struct {
	raft.StableStore
	disk   *disk
	newest *newestTerm
}

func (s *watchedStable) Set(key, value []byte) error {
	s.disk.writeAs(voteWrite, "writing the vote", func() error { return s.StableStore.Set(key, value) })
	return nil
}

// SetUint64 stores a term. Raft calls it only for the current term and the term of its last vote.
func (s *watchedStable) SetUint64(key []byte, value uint64) error {
	s.newest.raise(value)
	kind := voteWrite
	if bytes.Equal(key, currentTermKey) {
		kind = termWrite
	}
	s.disk.writeAs(kind, "writing the term", func() error { return s.StableStore.SetUint64(key, value) })
	return nil
}
