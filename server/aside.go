package server

import (
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"github.com/conclave-secrets/conclave/audit"
	"github.com/conclave-secrets/conclave/server/certs"
	"github.com/conclave-secrets/conclave/storage/vfs"
)

// SetAside moves the replicated data of the stopped node in dir into a new folder there, and returns that. The node then fetches the data
// from the others. With all, its identity and audit log are moved too, so it starts as an empty node.
func SetAside(dir string, all bool, logger *slog.Logger) (string, error) {
	d := &dataDir{path: dir, logger: logger}
	if d.lacks(lockFile) {
		return "", &DataDirError{dir, "was never used by a node", "name the data directory of a node (data_dir in its configuration)"}
	}
	err := d.acquire()
	defer d.lock.Close() // it was not written
	if err != nil {
		return "", err
	}
	return d.setAside(all)
}

// setAside can be repeated after a crash. The identity moves last, because a node without one deletes the rest before it joins.
func (d *dataDir) setAside(all bool) (_ string, err error) {
	var paths []string
	names, folder := []string{raftDir, stateDir, snapshotDir}, time.Now().UTC().Format("aside-20060102T150405.000")
	if all {
		names = append(names, certs.RenewedFile, copyFile, ticketFile, identityFile)
		log, err := d.lastAuditFile()
		if err == nil {
			paths, err = audit.Files(nil, log)
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return "", err
		}
	}
	for _, name := range names {
		if !d.lacks(name) {
			paths = append(paths, filepath.Join(d.path, name))
		}
	}
	for i := 0; err == nil && i < len(paths); i++ {
		from, name := filepath.Split(paths[i]) // the audit log may be on another disk
		to := filepath.Join(from, folder)
		err = errors.Join(os.MkdirAll(to, 0o700), os.Rename(paths[i], filepath.Join(to, name)), vfs.SyncDir(vfs.Default, to), vfs.SyncDir(vfs.Default, from))
	}
	return filepath.Join(d.path, folder), err
}
