package server

import (
	"context"
	"errors"
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/conclave-secrets/conclave/cluster"
	"github.com/conclave-secrets/conclave/storage/raftlog"
)

// repairLog repairs corrupt entries before Raft reads the log, in the part that neither the state nor a snapshot covers. An entry
// that no other node can supply may never have been committed. The node drops it, and abstains from elections until its log has
// reached the same length again (L11). known is the index up to which the state and snapshots are complete.
func (m *member) repairLog(ctx context.Context, known uint64, snapshots raft.SnapshotStore) error {
	err := m.log.Mend(ctx, known+1)
	var rot *raftlog.RotError
	if !errors.As(err, &rot) || errors.Is(err, raftlog.ErrFailed) {
		return err
	}
	m.logger.Warn("the end of the log is damaged, and no other node has those entries as committed; discarding them; "+
		"the node catches up automatically; replace the disk if this recurs", "from", rot.Index, "error", err)
	err = cluster.GiveUpTail(m.id.NodeID, rot.Index, m.log, m.log, snapshots)
	if errors.Is(err, cluster.ErrSoleVoter) {
		return &DataDirError{m.cfg.DataDir, fmt.Sprintf("has a damaged log: %v, and this node is the only voter", rot),
			"no other node can have the lost entries: restore the directory from a backup; " + seeRunbook}
	}
	return err
}
