package server

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"

	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/runtime/transient"
	"github.com/conclave-secrets/conclave/server/certs"
	"github.com/conclave-secrets/conclave/server/disk"
	"github.com/conclave-secrets/conclave/storage/state"
	"github.com/conclave-secrets/conclave/storage/vfs"
)

// A dataDir is a node's data directory, locked by this process.
type dataDir struct {
	path   string
	logger *slog.Logger

	// These are nil until open has set them.
	lock *os.File
	disk *disk.Guard
}

// open locks the data directory and reads the node's identity.
func (d *dataDir) open() (*identity, error) {
	dir := d.path
	if err := vfs.MkdirAllSync(vfs.Default, dir); err != nil {
		return nil, &DataDirError{dir, fmt.Sprintf("cannot be created: %v", err), "check the path and its permissions"}
	}
	if err := keepPrivate(dir, d.logger); err != nil {
		return nil, err
	}
	if err := d.acquire(); err != nil {
		return nil, err
	}
	if fast, err := vfs.FastCommit(dir); err != nil {
		d.logger.Warn("could not determine whether the data directory is on ext4 with fast_commit, "+
			"which can corrupt the log in a power cut; check with tune2fs -l", "error", err)
	} else if fast {
		d.logger.Warn("the data directory is on ext4 with fast_commit, which can corrupt the log in a power cut; turn it off with tune2fs -O ^fast_commit")
	}
	d.disk = disk.NewGuard(filepath.Join(dir, disk.ReserveDir), "data directory", vfs.FreeSpace, d.logger.With("part", "disk"))
	go d.disk.Run()
	id, err := loadIdentity(dir)
	if err != nil {
		return nil, err
	}
	if err := id.takeRenewed(dir); err != nil {
		// The certificate in identity.json is used instead, or is renewed again.
		d.logger.Warn("the renewed certificate in the data directory cannot be used; the node gets another automatically; if this recurs, check the disk",
			"file", certs.RenewedFile, "error", err)
	}
	return id, nil
}

// acquire locks the directory. The caller closes d.lock, even after an error.
func (d *dataDir) acquire() (err error) {
	if d.lock, err = os.OpenFile(filepath.Join(d.path, lockFile), os.O_CREATE|os.O_RDWR, 0o600); err != nil {
		return fmt.Errorf("locking data directory: %w", err)
	}
	if err := vfs.TryLock(d.lock); err != nil {
		return transient.Mark(&DataDirError{d.path, "is in use by another process",
			"stop the other conclave server, or choose another data directory; in a pod, use the chart's value maintenance"})
	}
	return nil
}

// publish writes the certificates that clients of this node must trust.
func (d *dataDir) publish(c *certs.Credentials) error {
	return c.Publish(filepath.Join(d.path, authorityPEM))
}

// withMachine opens the state machine in dir, which no running member may be using.
func (d *dataDir) withMachine(dir string, do func(*fsm.Machine) error) error {
	store, err := state.Open(filepath.Join(d.path, dir), d.disk.Files(), state.Options{Fatal: d.broken(dir), Logger: d.logger.With("part", dir)})
	if err != nil {
		return err
	}
	machine, err := fsm.Open(store)
	if err == nil {
		err = errors.Join(do(machine), machine.Close())
	}
	return errors.Join(err, store.Close())
}

// unpackHere replaces this node's state with that of a snapshot.
func (d *dataDir) unpackHere(r io.Reader) (out *unpacked, err error) {
	err = d.withMachine(stateDir, func(machine *fsm.Machine) error {
		out, err = unpack(machine, r)
		return err
	})
	return out, err
}

// broken logs a fatal error of a stopped node's store. The failed call returns the error too.
func (d *dataDir) broken(store string) func(error) {
	return func(err error) {
		d.logger.Error("the data cannot be used; check the disk of the data directory, or recover from another node or a snapshot",
			"store", store, "error", err)
	}
}

// trendsOf tracks free space on the disks that a node with this configuration writes to.
func trendsOf(cfg Config) *disk.Trends {
	if cfg.Audit.Disable {
		return disk.NewTrends(cfg.DataDir, cfg.DataDir)
	}
	return disk.NewTrends(cfg.DataDir, filepath.Dir(cfg.Audit.File))
}

// wipe removes leftover cluster data from a node without a cluster: that of an unfinished initialisation, or of a former read
// replica.
func wipe(dir string) error {
	var errs []error
	for _, name := range slices.Concat(replicatedData, membershipFiles) {
		errs = append(errs, os.RemoveAll(filepath.Join(dir, name)))
	}
	return errors.Join(errs...)
}
