package state

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"

	"github.com/conclave-secrets/conclave/storage/vfs"
)

// OpenReadOnly opens the store in dir with the checks of [Open], and verifies every block of its tables. It changes no file and
// takes no lock, so the caller must exclude writers. A store that Open would create is an empty one.
func OpenReadOnly(dir string, fsys vfs.FS) (*Store, error) {
	opts := Options{Fatal: func(error) {}} // the failed call returns the error too
	s := newStore(dir, unlockedFS{fsys}, opts)
	name, err := s.readCurrent()
	unnamed := err == nil && name == ""
	if unnamed {
		name, err = s.firstMap()
	}
	if err == nil {
		s.serial, err = mapSerial(name)
	}
	path := fsys.PathJoin(dir, name)
	var db database
	if err == nil {
		db, err = s.openMap(path, readOnly)
	}
	if err != nil {
		s.cache.Unref()
		if _, missing := fsys.Stat(path); unnamed && name != "" && (errors.Is(missing, fs.ErrNotExist) || errors.Is(err, pebble.ErrDBDoesNotExist)) {
			return Open(dir, vfs.NewMem(), opts)
		}
		return nil, fmt.Errorf("opening state store: %w", err)
	}
	s.live = &generation{db: db, path: path, refs: 1}
	if err := s.verifyTables(); err != nil {
		_ = s.Close() // it was only read
		return nil, err
	}
	return s, nil
}

// verifyTables also covers the blocks that a scan of the rows skips, such as the filters that lookups read.
func (s *Store) verifyTables() error {
	names, err := s.live.db.tableFiles()
	if err != nil {
		return fmt.Errorf("listing tables: %w", err)
	}
	o := mapOptions(s, readOnly)
	o.EnsureDefaults()
	for _, name := range names {
		path := s.fs.PathJoin(s.live.path, name)
		if err := verifyTable(o, path); err != nil {
			return fmt.Errorf("verifying %s: %w", path, err)
		}
	}
	return nil
}

func verifyTable(o *pebble.Options, path string) error {
	f, err := o.FS.Open(path)
	if err != nil {
		return err
	}
	readable, err := sstable.NewSimpleReadable(f)
	if err != nil {
		return errors.Join(err, f.Close())
	}
	r, err := sstable.NewReader(context.Background(), readable, o.MakeReaderOptions())
	if err != nil {
		return errors.Join(err, readable.Close())
	}
	return errors.Join(r.ValidateBlockChecksums(), r.Close())
}

// unlockedFS skips Pebble's lock, which creates or truncates a file even for a read-only store.
type unlockedFS struct{ vfs.FS }

// Lock implements vfs.FS.
func (unlockedFS) Lock(string) (io.Closer, error) { return io.NopCloser(nil), nil }
