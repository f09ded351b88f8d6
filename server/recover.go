package server

import (
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"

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
	empty := &DataDirError{d.path, "has none of the cluster's data", "recover from another node, or from a snapshot"}
	if d.lacks(raftDir) && d.lacks(stateDir) {
		return r, empty
	}
	snapshots, err := snapshot.New(filepath.Join(d.path, snapshotDir), vfs.Default, snapshotRetain, snapshot.WithLogger(d.logger.With("part", "snapshot")))
	if err != nil {
		return r, err
	}
	log, err := raftlog.Open(filepath.Join(d.path, raftDir),
		raftlog.Options{Fail: d.broken("log"), LastSnapshot: newestOf(snapshots), Logger: d.logger.With("part", "log")})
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
			return empty
		case self < 0:
			return &DataDirError{d.path, "belongs to a node that was removed from the cluster", "recover from another node"}
		case dry:
			return nil
		}
		return cluster.GoOnAlone(machine, log, log, snapshots, r.Members[self])
	})
	return r, errors.Join(err, log.Close())
}

func (d *dataDir) lacks(name string) bool {
	_, err := os.Stat(filepath.Join(d.path, name))
	return errors.Is(err, fs.ErrNotExist)
}
