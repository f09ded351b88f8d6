package raftlog

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"
	bbolterrors "go.etcd.io/bbolt/errors"

	"github.com/conclave-secrets/conclave/storage/vfs"
)

// lockWait is how long OpenBolt waits for an exiting process to release the file.
const lockWait = time.Second

// OpenBolt opens the bbolt file at path, or creates it with mode 0600; the
// directory must exist. It returns an error wrapping [ErrInUse] when another
// process holds the file.
//
// A new file is created under a temporary name, synced and renamed, because bbolt initialises in place, and a crash in the middle
// leaves a file that can never be opened (bbolt #567). An empty file therefore means corruption and is rejected; bbolt would
// treat it as a fresh database, and the node would forget its vote. The freelist is kept in memory as a hash map and not written
// with each commit, since it grows with the log (vault #11072); it is rebuilt when the file is opened.
func OpenBolt(path string) (Inner, error) {
	if _, err := os.Stat(path); errors.Is(err, os.ErrNotExist) {
		if err := createBolt(path); err != nil {
			return nil, fmt.Errorf("creating raft log %s: %w", path, err)
		}
	}
	values, err := inspect(path)
	if err != nil {
		return nil, fmt.Errorf("opening raft log %s: %w", path, err)
	}
	return openFile(path, values)
}

// openBolt also returns the identity of the opened file.
func openBolt(path string) (*raftboltdb.BoltStore, os.FileInfo, error) {
	return openBoltAs(path, false)
}

func openBoltAs(path string, readOnly bool) (store *raftboltdb.BoltStore, file os.FileInfo, err error) {
	open := func(name string, flag int, mode os.FileMode) (*os.File, error) {
		f, err := os.OpenFile(name, flag, mode)
		if err == nil && file == nil {
			file, err = f.Stat()
		}
		return f, err
	}
	err = guarded(func() error {
		store, err = raftboltdb.New(raftboltdb.Options{
			Path: path,
			BoltOptions: &bbolt.Options{
				Timeout:        lockWait,
				NoFreelistSync: true,
				FreelistType:   bbolt.FreelistMapType,
				OpenFile:       open,
				ReadOnly:       readOnly,
			},
		})
		return err
	})
	if errors.Is(err, bbolterrors.ErrTimeout) {
		return nil, nil, fmt.Errorf("opening raft log %s: %w", path, ErrInUse)
	}
	if err != nil {
		return nil, nil, fmt.Errorf("opening raft log %s: %w", path, err)
	}
	return store, file, nil
}

// createBolt creates an initialised file at path, atomically and durably. A lock on the directory keeps two processes from
// renaming over each other.
func createBolt(path string) error {
	dir, err := os.Open(filepath.Dir(path))
	if err != nil {
		return err
	}
	defer dir.Close() // also releases the lock
	if err := vfs.Lock(dir); err != nil {
		return fmt.Errorf("locking the directory: %w", err)
	}
	if _, err := os.Stat(path); err == nil {
		return nil // another process created it first; the file's own lock now decides
	}
	tmp := path + vfs.TempSuffix
	if err := remove(tmp); err != nil {
		return err
	}
	fresh, _, err := openBolt(tmp)
	if err != nil {
		return err
	}
	if err := fresh.Close(); err != nil {
		return err
	}
	if err := syncFile(tmp); err != nil {
		return err
	}
	if err := os.Rename(tmp, path); err != nil {
		return err
	}
	return dir.Sync()
}

func syncFile(path string) error {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	if err := f.Sync(); err != nil {
		_ = f.Close() // the sync error is the one to act on
		return err
	}
	return f.Close()
}
