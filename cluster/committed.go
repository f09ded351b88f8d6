package cluster

import (
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/conclave-secrets/conclave/internal/compat/levels"
	"github.com/conclave-secrets/conclave/storage/raftlog"
)

// The state machine is not flushed after each entry, so after a crash it can be far behind the log. A node must not wait for a leader
// to say how much of the log is committed: there may be none, or one with another history (history.go). So it applies the log at its
// start, as far as it knows that to be committed:
//
//   - From feature level 11 on, each entry names the last one that its leader had applied.
//   - In a cluster with several sites, a standby records its applied index once in each siteRound, because its key holders need its
//     newest seal configuration and the time of its last write. A voter may be promoted too. It records less often, because writes
//     wait for its disk.

const voterRecordInterval = time.Minute

// keyCommitted is the stable store's key for an index up to which the log is known to be committed.
var keyCommitted = []byte("conclave/committed")

// An entry's Extensions field names a committed index as formatCommitted, followed by eight big-endian bytes. A chunk has none.
const (
	formatCommitted = 0x02
	committedSize   = 1 + 8
	// committedSearch is how many entries from the end of the log are searched for one. That exceeds the chunks of the largest entry.
	committedSearch = 64
)

// withCommitted returns a log entry with data, and with this leader's applied index.
func (pr *proposer) withCommitted(data []byte) raft.Log {
	if pr.cfg.Machine.FeatureLevel() < levels.CommittedIndex {
		return raft.Log{Data: data}
	}
	extensions := append(make([]byte, 0, committedSize), formatCommitted)
	return raft.Log{Data: data, Extensions: binary.BigEndian.AppendUint64(extensions, pr.applyWait.at())}
}

// committedBefore returns the committed index that l names.
func committedBefore(l *raft.Log) (index uint64, ok bool) {
	if len(l.Extensions) != committedSize || l.Extensions[0] != formatCommitted {
		return 0, false
	}
	return binary.BigEndian.Uint64(l.Extensions[1:]), true
}

// committedByLog returns the committed index that the newest entries after applied name, or 0. A log that has an entry also has
// all that preceded it at its leader, so the index holds even if that entry is never committed.
func committedByLog(log raft.LogStore, applied, last uint64) (uint64, error) {
	for index := last; index > applied && last-index < committedSearch; index-- {
		var l raft.Log
		err := log.GetLog(index, &l)
		if errors.Is(err, raft.ErrLogNotFound) {
			break // a snapshot has the earlier entries
		}
		if err != nil {
			return 0, fmt.Errorf("reading log entry %d: %w", index, err)
		}
		if committed, ok := committedBefore(&l); ok {
			return committed, nil
		}
	}
	return 0, nil
}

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

// replayCommitted applies the entries that are known to be committed, and that the state machine has lost in a crash.
func replayCommitted(cfg *Config) error {
	recorded, err := cfg.Stable.GetUint64(keyCommitted)
	if err != nil && !errors.Is(err, raftlog.ErrKeyNotFound) {
		return fmt.Errorf("reading the committed index: %w", err)
	}
	applied, _ := cfg.Machine.Applied()
	snapshots, err := cfg.Snapshots.List()
	if err != nil || len(snapshots) > 0 && snapshots[0].Index > applied { // Raft restores the snapshot first
		return err
	}
	last, err := cfg.Log.LastIndex()
	if err != nil {
		return fmt.Errorf("reading the end of the log: %w", err)
	}
	named, err := committedByLog(cfg.Log, applied, last)
	if err != nil {
		return err
	}
	return replay(cfg.Machine, cfg.Log, min(max(recorded, named), last))
}
