package raftlog

import (
	"errors"
	"fmt"
	"os"
	"sync"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"

	"github.com/conclave-secrets/conclave/storage/vfs"
)

// boltFile is the bbolt store at a path. It may be replaced by a compacted copy while in use; see shrink.go.
type boltFile struct {
	path     string
	readOnly bool

	// writing is held by the writer. It is taken before mu.
	writing sync.Mutex
	values  map[string]bool // guarded by writing; the names of all stable values
	altered uint64          // guarded by writing; see compaction.rewind
	lost    error           // guarded by writing; set when it is unknown which file is at path

	mu sync.RWMutex          // read-locked by readers
	db *raftboltdb.BoltStore // changes only under both locks
}

// openFile opens the existing file at path, whose stable values have the given names.
func openFile(path string, values []string) (Inner, error) {
	db, file, err := openBolt(path)
	if err != nil {
		return nil, err
	}
	// The file may have been replaced while this process waited for its lock.
	named, err := os.Stat(path)
	if err == nil && !os.SameFile(named, file) {
		err = ErrInUse
	}
	if err == nil { // it may be left over from a crash; a process that is still writing it would hold the lock
		err = remove(path + vfs.TempSuffix)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("opening raft log %s: %w", path, err), db.Close())
	}
	f := &boltFile{path: path, db: db, values: map[string]bool{}}
	for _, name := range values {
		f.values[name] = true
	}
	return f, nil
}

// access returns the flag with which to open the log's files.
func (f *boltFile) access() int {
	if f.readOnly {
		return os.O_RDONLY
	}
	return os.O_RDWR
}

// remove removes a file if it exists.
func remove(path string) error {
	if err := os.Remove(path); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return nil
}

// reading returns the store with mu held.
func (f *boltFile) reading() *raftboltdb.BoltStore {
	f.mu.RLock()
	return f.db
}

// FirstIndex implements raft.LogStore.
func (f *boltFile) FirstIndex() (uint64, error) {
	defer f.mu.RUnlock()
	return f.reading().FirstIndex()
}

// LastIndex implements raft.LogStore.
func (f *boltFile) LastIndex() (uint64, error) {
	defer f.mu.RUnlock()
	return f.reading().LastIndex()
}

// GetLog implements raft.LogStore.
func (f *boltFile) GetLog(index uint64, l *raft.Log) error {
	defer f.mu.RUnlock()
	return f.reading().GetLog(index, l)
}

// Get implements raft.StableStore.
func (f *boltFile) Get(key []byte) ([]byte, error) {
	defer f.mu.RUnlock()
	return f.reading().Get(key)
}

// GetUint64 implements raft.StableStore.
func (f *boltFile) GetUint64(key []byte) (uint64, error) {
	defer f.mu.RUnlock()
	return f.reading().GetUint64(key)
}

// write runs do as the only writer.
func (f *boltFile) write(do func() error) error {
	f.writing.Lock()
	defer f.writing.Unlock()
	if f.lost != nil {
		return f.lost
	}
	return do()
}

// StoreLog implements raft.LogStore.
func (f *boltFile) StoreLog(l *raft.Log) error { return f.StoreLogs([]*raft.Log{l}) }

// StoreLogs implements raft.LogStore.
func (f *boltFile) StoreLogs(logs []*raft.Log) error {
	return f.write(func() error {
		for _, l := range logs {
			f.altered = min(f.altered, l.Index)
		}
		return f.db.StoreLogs(logs)
	})
}

// DeleteRange implements raft.LogStore.
func (f *boltFile) DeleteRange(from, to uint64) error {
	return f.write(func() error {
		last, err := f.db.LastIndex()
		if err != nil {
			return err
		}
		if to >= last {
			f.altered = min(f.altered, from)
		}
		return f.db.DeleteRange(from, to)
	})
}

// Set implements raft.StableStore.
func (f *boltFile) Set(key, value []byte) error {
	return f.write(func() error {
		f.values[string(key)] = true
		return f.db.Set(key, value)
	})
}

// SetUint64 implements raft.StableStore.
func (f *boltFile) SetUint64(key []byte, value uint64) error {
	return f.write(func() error {
		f.values[string(key)] = true
		return f.db.SetUint64(key, value)
	})
}

// Close implements Inner.
func (f *boltFile) Close() error {
	f.writing.Lock()
	defer f.writing.Unlock()
	return f.db.Close()
}
