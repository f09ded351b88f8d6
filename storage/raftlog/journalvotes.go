package raftlog

import (
	"bytes"
	"errors"
	"maps"
	"slices"

	"github.com/hashicorp/raft"
)

// An election waits for up to four writes in a row: a term and a vote, at the candidate and at a voter. So these go to the journal
// too, with one sync each instead of bbolt's two. Such a record has one entry of index 0, with the key as its extensions and the value
// as its data. A checkpoint moves the values to bbolt.
//
// Both values begin with a term, and are journaled only if that has grown. So of all copies of a value, the one with the highest term
// is the newest, and stale records do no harm.

// termBytes is the length of the big-endian term at the beginning of a journaled value.
const termBytes = 8

func isElectionKey(key []byte) bool { return string(key) == keyCurrentTerm || string(key) == keyVote }

// Get implements raft.StableStore.
func (j *journaled) Get(key []byte) ([]byte, error) {
	j.tailMu.RLock()
	value, ok := j.values[string(key)]
	j.tailMu.RUnlock()
	if ok {
		return value, nil
	}
	return j.boltFile.Get(key)
}

// Set implements raft.StableStore.
func (j *journaled) Set(key, value []byte) error {
	if j.file == nil || !isElectionKey(key) {
		return j.boltFile.Set(key, value)
	}
	newer, err := j.hasLaterTerm(key, value)
	if err != nil {
		return err
	}
	record := []*raft.Log{{Extensions: key, Data: value}}
	if newer && j.salt != nil && j.fits(record) && j.votes != nil && j.votes() {
		if _, err := j.write(record); err != nil {
			return err
		}
		j.setValue(string(key), bytes.Clone(value))
		return nil
	}
	if !newer {
		if err := j.begin(); err != nil { // a stale record would take precedence
			return err
		}
	}
	if err := j.boltFile.Set(key, value); err != nil {
		return err
	}
	j.setValue(string(key), nil)
	return nil
}

// hasLaterTerm reports whether value is from a later term than the current value of key.
func (j *journaled) hasLaterTerm(key, value []byte) (bool, error) {
	current, err := j.Get(key)
	if err != nil && !errors.Is(err, ErrKeyNotFound) {
		return false, err
	}
	return len(value) >= termBytes && bytes.Compare(value[:termBytes], current[:min(len(current), termBytes)]) > 0, nil
}

// setValue records a value that bbolt lacks. nil means that bbolt has the newest.
func (j *journaled) setValue(key string, value []byte) {
	j.tailMu.Lock()
	defer j.tailMu.Unlock()
	if value == nil {
		delete(j.values, key)
	} else {
		j.values[key] = value
	}
}

// replayValue takes the value in a record, unless a newer one is known.
func (j *journaled) replayValue(record *raft.Log) error {
	newer, err := j.hasLaterTerm(record.Extensions, record.Data)
	if newer {
		j.setValue(string(record.Extensions), record.Data)
	}
	return err
}

// checkpointValues moves the journal's values to bbolt, the term before the vote.
func (j *journaled) checkpointValues() error {
	for _, key := range slices.Sorted(maps.Keys(j.values)) {
		if err := j.boltFile.Set([]byte(key), j.values[key]); err != nil {
			return err
		}
		j.setValue(key, nil)
	}
	return nil
}
