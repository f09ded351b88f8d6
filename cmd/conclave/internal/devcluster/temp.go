package devcluster

import (
	"errors"
	"os"
	"path/filepath"

	"github.com/conclave-secrets/conclave/storage/vfs"
)

// The prefix identifies temporary cluster directories, and the lock file shows whether one is in use.
const (
	devTempPrefix = "conclave-dev-"
	devLockFile   = "in-use"
)

// openTemporaryHome creates a cluster directory that is removed at exit. It first removes those left by a killed "conclave dev".
func openTemporaryHome() (*devHome, error) {
	if err := removeStaleHomes(); err != nil {
		return nil, devFailure("removing the files of an earlier 'conclave dev'", err, "Remove it by hand.")
	}
	dir, err := os.MkdirTemp("", devTempPrefix) // 0700
	if err != nil {
		return nil, devFailure("creating a temporary directory", err, "Set TMPDIR to a directory with free space.")
	}
	lock, err := lockHome(dir, os.O_CREATE)
	if err != nil {
		return nil, devFailure("locking the temporary directory", errors.Join(err, os.RemoveAll(dir)), "")
	}
	return &devHome{dir: dir, temporary: true, lock: lock}, nil
}

// lockHome locks a cluster directory until this process exits. Children do not inherit the lock.
func lockHome(dir string, flags int) (*os.File, error) {
	f, err := os.OpenFile(filepath.Join(dir, devLockFile), flags|os.O_RDWR, 0o600)
	if err != nil {
		return nil, err
	}
	if err := vfs.TryLock(f); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

// removeStaleHomes removes temporary cluster directories whose lock is free. It skips one without a lock file, which is either
// being created or not ours.
func removeStaleHomes() error {
	homes, err := filepath.Glob(filepath.Join(os.TempDir(), devTempPrefix+"*"))
	if err != nil {
		return err
	}
	var errs []error
	for _, dir := range homes {
		lock, err := lockHome(dir, 0)
		if err != nil {
			continue // in use, without a lock, or another user's
		}
		errs = append(errs, os.RemoveAll(dir), lock.Close())
	}
	return errors.Join(errs...)
}
