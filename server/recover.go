package server

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/conclave-secrets/conclave/cluster"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/storage/raftlog"
	"github.com/conclave-secrets/conclave/storage/snapshot"
	"github.com/conclave-secrets/conclave/storage/vfs"
)

// Remains summarizes what a data directory holds of a cluster whose other nodes may be lost.
type Remains struct {
	cluster.Remains
	NodeID  string
	Cluster string
}

// Recover makes the stopped node in dir the only member of its cluster at its next start. With dry it only reports what the
// directory holds.
func Recover(dir string, dry bool, logger *slog.Logger) (r Remains, err error) {
	if _, err := os.Stat(filepath.Join(dir, identityFile)); errors.Is(err, fs.ErrNotExist) {
		return r, &DataDirError{dir, "has no " + identityFile, "name the data directory of a node (data_dir in its configuration)"}
	}
	d := &dataDir{path: dir, logger: logger}
	defer func() {
		if d.disk != nil {
			d.disk.Close()
		}
		if d.lock != nil {
			err = errors.Join(err, d.lock.Close())
		}
	}()
	id, err := d.open()
	if err != nil {
		return r, err
	}
	if !id.member() {
		return r, &DataDirError{dir, "belongs to no cluster", "name the data directory of a member"}
	}
	r.NodeID, r.Cluster = id.NodeID, id.Cluster
	r.Remains, err = d.recover(id.NodeID, dry)
	return r, err
}

func (d *dataDir) recover(nodeID string, dry bool) (r cluster.Remains, err error) {
	if d.lacks(raftDir) && d.lacks(stateDir) {
		return r, d.errNoData()
	}
	snapshots, err := snapshot.New(filepath.Join(d.path, snapshotDir), vfs.Default, snapshotRetain, snapshot.WithLogger(d.logger.With("part", "snapshot")))
	if err != nil {
		return r, err
	}
	return d.recoverWith(snapshots, nodeID, dry)
}

func (d *dataDir) recoverWith(snapshots raft.SnapshotStore, nodeID string, dry bool) (r cluster.Remains, err error) {
	log, err := raftlog.Open(filepath.Join(d.path, raftDir),
		raftlog.Options{Fail: d.broken("log"), LastSnapshot: newestSnapshotIndex(snapshots), Logger: d.logger.With("part", "log")})
	if err != nil {
		return r, err
	}
	err = d.withMachine(stateDir, func(machine *fsm.Machine) error {
		if r, err = cluster.Survey(machine, log, snapshots); err != nil {
			return err
		}
		self := slices.IndexFunc(r.Members, func(m cluster.Peer) bool { return m.ID == nodeID })
		switch {
		case len(r.Members) == 0:
			return d.errNoData()
		case self < 0:
			return &DataDirError{d.path, "belongs to a node that was removed from the cluster", "recover from another node"}
		case dry:
			return nil
		}
		return markedAsUnfinished(log, func() error { return cluster.GoOnAlone(machine, log, log, snapshots, r.Members[self]) })
	})
	return r, errors.Join(err, log.Close())
}

func (d *dataDir) errNoData() error {
	return &DataDirError{d.path, "has none of the cluster's data", "recover from another node, or from a snapshot"}
}

// keyRecovering is the stable store's key for a recovery that has begun, and not finished. Such a node may have applied entries that
// its cluster never committed, so it can continue neither as a member nor alone.
var keyRecovering = []byte("conclave/recovering")

// markedAsUnfinished runs the steps of a recovery. Unless they succeed, the node cannot start afterwards.
func markedAsUnfinished(stable raft.StableStore, steps func() error) error {
	if err := stable.SetUint64(keyRecovering, 1); err != nil {
		return fmt.Errorf("recording the start of the recovery: %w", err)
	}
	if err := steps(); err != nil {
		return err
	}
	if err := stable.SetUint64(keyRecovering, 0); err != nil {
		return fmt.Errorf("recording the end of the recovery: %w", err)
	}
	return nil
}

// checkRecoveryFinished fails if a recovery of the node in dataDir was interrupted.
func checkRecoveryFinished(dataDir string, stable raft.StableStore) error {
	unfinished, err := stable.GetUint64(keyRecovering)
	if err != nil && !errors.Is(err, raftlog.ErrKeyNotFound) {
		return fmt.Errorf("reading the record of a recovery: %w", err)
	}
	if unfinished == 0 {
		return nil
	}
	return &DataDirError{dataDir, "cannot be started, because 'conclave operator recover' did not finish",
		"run it again; if the lost nodes have returned instead, " + rejoin}
}

func (d *dataDir) lacks(name string) bool {
	_, err := os.Stat(filepath.Join(d.path, name))
	return errors.Is(err, fs.ErrNotExist)
}
