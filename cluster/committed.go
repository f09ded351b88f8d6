package cluster

import (
	"errors"
	"fmt"
	"time"

	"github.com/conclave-secrets/conclave/storage/raftlog"
)

// The state machine is not flushed after each entry, so after a crash it can be far behind the log. Normally a leader then says how
// much of the log is committed. A standby may have no leader, and its key holders need its newest seal configuration and the time of
// its last write. So it records its applied index once in each siteRound, and applies the log up to there when it starts. A voter that survives
// its site may be promoted too. It records less often, because writes wait for its disk.

const voterRecordInterval = time.Minute

// keyCommitted is the stable store's key for an index up to which the log is known to be committed.
var keyCommitted = []byte("conclave/committed")

// recordCommitted stores the applied index, if it has changed.
func (w *siteWatch) recordCommitted() {
	applied, _ := w.cfg.Machine.Applied()
	_, _, votes := w.members.raft.otherVoters()
	if votes && time.Since(w.recordedAt) < voterRecordInterval || applied == w.recorded || w.space.full() {
		return
	}
	w.epochs.disk.write("recording the committed index", func() error { return w.cfg.Stable.SetUint64(keyCommitted, applied) })
	w.recorded, w.recordedAt = applied, time.Now()
}

// replayCommitted applies the entries that recordCommitted has seen applied, and that the state machine has lost in a crash.
func replayCommitted(cfg *Config) error {
	committed, err := cfg.Stable.GetUint64(keyCommitted)
	if err != nil && !errors.Is(err, raftlog.ErrKeyNotFound) {
		return fmt.Errorf("reading the committed index: %w", err)
	}
	applied, _ := cfg.Machine.Applied()
	if committed <= applied {
		return nil
	}
	snapshots, err := cfg.Snapshots.List()
	if err != nil || len(snapshots) > 0 && snapshots[0].Index > applied { // Raft restores the snapshot first
		return err
	}
	last, err := cfg.Log.LastIndex()
	if err != nil {
		return fmt.Errorf("reading the end of the log: %w", err)
	}
	return replay(cfg.Machine, cfg.Log, min(committed, last))
}
