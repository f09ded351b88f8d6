package server

import (
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"

	"github.com/conclave-secrets/conclave/cluster"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/storage/raftlog"
	"github.com/conclave-secrets/conclave/storage/snapshot"
	"github.com/conclave-secrets/conclave/storage/vfs"
)

// Remains is what a data directory has of a cluster whose other nodes may be lost.
type Remains struct {
	cluster.Remains
	NodeID  string
	Cluster string
}

// Recover has the node of a data directory, which must not run, be the only member of its cluster when it is started
// again. With dry it tells what the directory has, and changes nothing in it.
func Recover(dir string, dry bool, logger *slog.Logger) (r Remains, err error) {
	if _, err := os.Stat(filepath.Join(dir, identityFile)); errors.Is(err, fs.ErrNotExist) {
		return r, &DataDirError{dir, "has no " + identityFile, "name the data directory of a node (data_dir in its configuration)"}
	}
	n := &Node{cfg: Config{DataDir: dir}, logger: logger}
	defer func() {
		if n.disk != nil {
			n.disk.close()
		}
		if n.lock != nil {
			err = errors.Join(err, n.lock.Close())
		}
	}()
	if err := n.openDataDir(); err != nil {
		return r, err
	}
	if !n.id.member() {
		return r, &DataDirError{dir, "belongs to no cluster", "name the data directory of a member"}
	}
	r.NodeID, r.Cluster = n.id.NodeID, n.id.Cluster
	r.Remains, err = n.recover(dry)
	return r, err
}

func (n *Node) recover(dry bool) (r cluster.Remains, err error) {
	snapshots, err := snapshot.New(filepath.Join(n.cfg.DataDir, snapshotDir), vfs.Default, snapshotRetain, snapshot.WithLogger(n.logger.With("part", "snapshot")))
	if err != nil {
		return r, err
	}
	log, err := raftlog.Open(filepath.Join(n.cfg.DataDir, raftDir), raftlog.Options{Fail: n.broken("log"), LastSnapshot: newestOf(snapshots), Logger: n.logger.With("part", "log")})
	if err != nil {
		return r, err
	}
	err = n.withMachine(stateDir, func(machine *fsm.Machine) error {
		if r, err = cluster.Survey(machine, log, snapshots); err != nil || dry {
			return err
		}
		for _, self := range r.Members {
			if self.ID == n.id.NodeID {
				return cluster.GoOnAlone(machine, log, log, snapshots, self)
			}
		}
		return &DataDirError{n.cfg.DataDir, "is that of a node which was removed from the cluster", "keep another node"}
	})
	return r, errors.Join(err, log.Close())
}

// broken notes that a store of a stopped node can go no further. The call that failed says so, too.
func (n *Node) broken(store string) func(error) {
	return func(err error) {
		n.logger.Error("the data cannot be used; look at the disk of the data directory, or recover from another node or a snapshot", "store", store, "error", err)
	}
}
