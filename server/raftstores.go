package server

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"time"

	"github.com/conclave-secrets/conclave/cluster"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/compat/levels"
	"github.com/conclave-secrets/conclave/storage/raftlog"
	"github.com/conclave-secrets/conclave/storage/snapshot"
	"github.com/conclave-secrets/conclave/storage/vfs"
	"github.com/conclave-secrets/conclave/transport/peer"
	"github.com/hashicorp/raft"
)

// raftStores opens and repairs the Raft log and the snapshots.
type raftStores struct {
	nodeID    string
	dir       *dataDir
	machine   *fsm.Machine
	transport *peer.Transport // fetches intact copies of damaged entries
	identity  *identityStore
	logger    *slog.Logger

	// These are nil until open has returned.
	log       *raftlog.Store
	snapshots *snapshot.Store
}

// open opens the Raft log and the snapshot store. The log switches to a newer format as soon as the cluster's feature level allows it.
func (s *raftStores) open(cfg RaftConfig, fatal func(error)) (err error) {
	logDir := filepath.Join(s.dir.path, raftDir)
	if err := vfs.MkdirAllSync(vfs.Default, logDir); err != nil {
		return fmt.Errorf("creating log directory: %w", err)
	}
	s.snapshots, err = snapshot.New(filepath.Join(s.dir.path, snapshotDir), vfs.Default, snapshotRetain,
		snapshot.WithLogger(s.logger.With("part", "snapshot")))
	if err != nil {
		return err
	}
	reached := func(level uint64) bool { return s.machine.FeatureLevel() >= level }
	s.log, err = raftlog.Open(logDir, raftlog.Options{
		Fail:         fatal,
		MakeRoom:     s.dir.disk.Shrink,
		LastSnapshot: newestSnapshotIndex(s.snapshots),
		Journal:      func() bool { return !cfg.JournalDisable && reached(levels.Journal) },
		JournalVotes: func() bool { return reached(levels.JournalVotes) },
		FastSums:     func() bool { return reached(levels.FastSums) },
		Logger:       s.logger.With("part", "log"),
	})
	if err != nil {
		return unusable(s.dir.path, logFile, explainLostLog(s.dir.path, err))
	}
	s.log.SetRepair(s.fetchEntry)
	return nil
}

// snapshotRetain is how many snapshots a node keeps.
const snapshotRetain = 2

// newestSnapshotIndex returns a function that gives the index of the newest snapshot, or 0 if there is none.
func newestSnapshotIndex(snapshots raft.SnapshotStore) func() (uint64, error) {
	return func() (uint64, error) {
		list, err := snapshots.List()
		if err != nil || len(list) == 0 {
			return 0, err
		}
		return list[0].Index, nil
	}
}

// checkLog repairs corrupt log entries. It fails if the log was lost or replaced, because the node could then vote against what it had
// acknowledged. See L10 and L11 in cluster/DESIGN.md.
func (s *raftStores) checkLog(ctx context.Context) error {
	if err := checkRecoveryFinished(s.dir.path, s.log); err != nil {
		return err
	}
	newest, err := newestSnapshotIndex(s.snapshots)()
	if err != nil {
		return fmt.Errorf("listing snapshots: %w", err)
	}
	applied, _ := s.machine.Applied()
	if err := s.repairLog(ctx, max(applied, newest)); err != nil {
		return err
	}
	return explainLostLog(s.dir.path, s.log.CheckAgainst(applied, newest))
}

// repairLog replaces corrupt log entries with copies from other nodes, before Raft reads the log. It skips the entries up to the index
// known, which the state or a snapshot already covers.
//
// If no other node has a copy, the entry may never have been committed. The node then drops it, and does not vote until its log is as
// long as before. See L11 in cluster/DESIGN.md.
func (s *raftStores) repairLog(ctx context.Context, known uint64) error {
	err := s.log.Mend(ctx, known+1)
	var rot *raftlog.RotError
	if !errors.As(err, &rot) || errors.Is(err, raftlog.ErrFailed) {
		return err
	}
	s.logger.Warn("the end of the log is damaged, and no other node has those entries as committed; discarding them; "+
		"the node catches up automatically; replace the disk if this recurs", "from", rot.Index, "error", err)
	err = cluster.GiveUpTail(s.nodeID, rot.Index, s.log, s.log, s.snapshots)
	if errors.Is(err, cluster.ErrSoleVoter) {
		return &DataDirError{s.dir.path, fmt.Sprintf("has a damaged log: %v, and this node is the only voter", rot),
			"no other node can have the lost entries: restore the directory from a backup; " + seeRunbook}
	}
	return err
}

// repairTimeout bounds the search for another node's copy of a corrupt log entry.
const repairTimeout = 10 * time.Second

// fetchEntry gets a copy of a committed log entry from another node. It may be called before the membership is known, so it also tries
// the nodes that were known before the restart.
func (s *raftStores) fetchEntry(index uint64) (*raft.Log, error) {
	ctx, cancel := context.WithTimeout(context.Background(), repairTimeout)
	defer cancel()
	s.logger.Warn("a log entry is damaged; fetching it from another node; replace the disk if this recurs", "index", index)
	return cluster.FetchEntry(ctx, s.transport, toRaftPeers(s.identity.otherNodes()), index)
}

// explainLostLog adds advice for the operator if err means that acknowledged entries are lost.
func explainLostLog(dataDir string, err error) error {
	if errors.Is(err, raftlog.ErrAmnesia) {
		return &DataDirError{dataDir, "has lost part of its log: " + err.Error(), "mount or restore what is missing; " + regain}
	}
	return err
}

// explainLostState adds advice for the operator to cluster.ErrStateLost.
func explainLostState(dataDir string, err error) error {
	return &DataDirError{dataDir, "has lost part of its state: " + err.Error(), "if files were moved, put them back; " + regain}
}
