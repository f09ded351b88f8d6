package raftlog

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
)

// OpenReadOnly opens the log in dir with the checks of [Open], and verifies every stable value. It changes no file. A missing log
// is an empty one, as for Open.
func OpenReadOnly(dir string) (*Store, error) {
	o := Options{Logger: slog.New(slog.DiscardHandler)}
	path := filepath.Join(dir, FileName)
	values, err := inspect(path)
	if errors.Is(err, os.ErrNotExist) {
		o.Inner = NewMemory()
		return New(o)
	}
	if err != nil {
		return nil, fmt.Errorf("opening raft log %s: %w", path, err)
	}
	db, _, err := openBoltAs(path, true)
	if err != nil {
		return nil, err
	}
	j, err := addJournal(&boltFile{path: path, readOnly: true, db: db, values: map[string]bool{}}, o)
	if err != nil {
		return nil, err
	}
	o.Inner = unwritten{j}
	s, err := New(o)
	for i := 0; err == nil && i < len(values); i++ {
		if _, err = s.value([]byte(values[i])); errors.Is(err, ErrKeyNotFound) {
			err = nil
		}
	}
	if err != nil {
		return nil, errors.Join(err, j.Close())
	}
	return s, nil
}

// unwritten is a read-only Inner. It hides the journal from [Store.Close], which would checkpoint it.
type unwritten struct{ Inner }

// Set skips the format number, which [New] writes to an empty store.
func (u unwritten) Set(key, value []byte) error {
	if string(key) == keyFormat {
		return nil
	}
	return u.Inner.Set(key, value)
}
