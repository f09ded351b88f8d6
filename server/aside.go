package server

import (
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/conclave-secrets/conclave/audit"
	"github.com/conclave-secrets/conclave/server/certs"
	"github.com/conclave-secrets/conclave/storage/vfs"
)

// SetAside moves the replicated data of the stopped node in dir into a new folder there, and returns that, or "" if it has none.
// The node then fetches the data from the others. With all, its identity and audit log are moved too, so it starts as an empty node.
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

// The replicated data in a data directory, and the other files that belong to a membership.
var (
	replicatedData  = []string{stateDir, raftDir, snapshotDir}
	membershipFiles = []string{certs.RenewedFile, copyFile, ticketFile, sharesFile}
)

// setAside can be repeated after a crash. The identity moves last, because a node without one deletes the rest before it joins.
func (d *dataDir) setAside(all bool) (movedTo string, _ error) {
	var paths []string
	names := replicatedData
	if all {
		names = slices.Concat(names, membershipFiles, []string{identityFile})
		log, err := d.lastAuditFile()
		if err == nil {
			paths, err = audit.Files(nil, log)
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return "", err
		}
		for _, path := range paths { // a crash can leave both forms of a file
			paths = append(paths, path+audit.CompressedSuffix)
		}
	}
	for _, name := range names {
		paths = append(paths, filepath.Join(d.path, name))
	}
	folder := time.Now().UTC().Format("aside-20060102T150405.000")
	for _, path := range paths {
		if _, err := os.Lstat(path); errors.Is(err, fs.ErrNotExist) {
			continue
		}
		movedTo = filepath.Join(filepath.Dir(path), folder) // the audit log may be on another disk
		if err := moveInto(movedTo, path); err != nil {
			return "", err
		}
	}
	return movedTo, nil
}

func moveInto(dir, path string) error {
	if err := vfs.MkdirAllSync(vfs.Default, dir); err != nil {
		return err
	}
	if err := os.Rename(path, filepath.Join(dir, filepath.Base(path))); err != nil {
		return err
	}
	return errors.Join(vfs.SyncDir(vfs.Default, dir), vfs.SyncDir(vfs.Default, filepath.Dir(path)))
}
