package cluster

import (
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/conclave-secrets/conclave/cluster/entries"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/storage/raftlog"
)

// Disaster recovery after the permanent loss of a quorum. No leader can be elected, so one node that has data continues as the
// only member:
//
//	a node that was a member      its state, plus the later entries in its log
//	a node that never was one     the state of a snapshot
//
// Writes that only the lost voters had are lost. Entries that this node had received but that were never acknowledged become
// committed. That is allowed, because their proposers got no response, or the outcome "unknown".
//
// This is safe only if the lost voters never run again, because they would continue as the old cluster. The recovered one lists
// them as removed.

// recoveryGap is the number of indexes that a recovery skips. The lost nodes may have used some of them, and have admitted nodes that
// this one does not know. Skipping puts those before the roster's horizon, and gives no revision a second meaning. It is what a
// cluster uses in a day at 10,000 entries a second.
const recoveryGap = 1_000_000_000

// currentTermKey is the key under which hashicorp/raft stores the current term.
var currentTermKey = []byte("CurrentTerm")

// Remains describes the Raft state that is left on a stopped node.
type Remains struct {
	Index, Term uint64    // of the newest entry
	At          time.Time // when the leader appended it, by the leader's clock; zero: unknown
	// Unsettled is the number of trailing entries that the node had not applied. They may or may not have been acknowledged.
	Unsettled uint64
	Members   []Peer // all members, including this node
}

// Survey inspects the stores of a stopped node without changing them.
func Survey(m Machine, log raft.LogStore, snapshots raft.SnapshotStore) (r Remains, err error) {
	r.Index, r.Term = m.Applied()
	newest, err := pendingSnapshot(m, snapshots)
	if err != nil {
		return r, err
	}
	if newest != nil {
		r.Index, r.Term = newest.Index, newest.Term
	}
	last, err := log.LastIndex()
	if err != nil {
		return r, fmt.Errorf("reading the end of the log: %w", err)
	}
	if last > 0 && last >= r.Index {
		var newest raft.Log
		if err := log.GetLog(last, &newest); err != nil {
			return r, fmt.Errorf("reading the end of the log: %w", err)
		}
		r.Unsettled, r.Index, r.Term, r.At = last-r.Index, last, newest.Term, newest.AppendedAt
	}
	members, _, err := configurationBelow(min(r.Index, last)+1, log, snapshots)
	for _, s := range members.Servers {
		r.Members = append(r.Members, Peer{string(s.ID), plainAddress(s.Address)})
	}
	return r, err
}

// GoOnAlone recovers from a lost quorum: it applies the whole log, and makes the node the only member at its next start. After a crash,
// it must be repeated.
func GoOnAlone(m Machine, log raft.LogStore, stable raft.StableStore, snapshots raft.SnapshotStore, self Peer) error {
	if err := applyAlone(m, log, snapshots, self.ID); err != nil {
		return fmt.Errorf("recovering as the only member: %w", err)
	}
	// No other member is left to supply lost entries, or to contradict this node.
	for _, key := range [][]byte{keyPromised, keyRolledBack, keyRemoved} {
		if err := stable.SetUint64(key, 0); err != nil {
			return fmt.Errorf("recovering as the only member: %w", err)
		}
	}
	if err := BeginAlone(m, stable, snapshots, self); err != nil {
		return err
	}
	return clearLog(log)
}

// applyAlone durably applies all that the node has stored, and then an entry that removes all other nodes.
func applyAlone(m Machine, log raft.LogStore, snapshots raft.SnapshotStore, id string) error {
	if err := restoreSnapshot(m, snapshots); err != nil {
		return err
	}
	last, err := log.LastIndex()
	if err != nil {
		return err
	}
	if err := replay(m, log, last); err != nil {
		return err
	}
	index, term := m.Applied()
	if _, err := m.Apply([]fsm.LogEntry{{Index: index + recoveryGap, Term: term, Members: []string{id}, Exclusive: true}}); err != nil {
		return err
	}
	return m.Flush()
}

// clearLog deletes all entries. A snapshot must cover them.
func clearLog(log raft.LogStore) error {
	first, err := log.FirstIndex()
	if err != nil {
		return err
	}
	last, err := log.LastIndex()
	if err != nil || last == 0 {
		return err
	}
	return log.DeleteRange(first, last)
}

// pendingSnapshot returns the snapshot from a leader that the state machine has not restored yet, if there is one.
func pendingSnapshot(m Machine, snapshots raft.SnapshotStore) (*raft.SnapshotMeta, error) {
	list, err := snapshots.List()
	if err != nil {
		return nil, fmt.Errorf("listing snapshots: %w", err)
	}
	applied, _ := m.Applied()
	switch {
	case len(list) == 0 || list[0].Index <= applied:
		return nil, nil
	case isMarker(list[0]):
		return nil, fmt.Errorf("the state is at %d, and was durable at %d: %w", applied, list[0].Index, ErrStateLost)
	}
	return list[0], nil
}

// restoreSnapshot restores the pending snapshot into the state machine.
func restoreSnapshot(m Machine, snapshots raft.SnapshotStore) error {
	newest, err := pendingSnapshot(m, snapshots)
	if err != nil || newest == nil {
		return err
	}
	_, body, err := snapshots.Open(newest.ID)
	if err != nil {
		return err
	}
	return errors.Join(m.Restore(body), body.Close())
}

// replayBatchSize is how many entries are read at once.
const replayBatchSize = 64

// replay applies the entries that the state machine lacks, as Raft would once they are committed.
func replay(m Machine, log raft.LogStore, last uint64) error {
	var failure error
	a := &applier{machine: m, log: entries.New(log), applyWait: &applyWait{}, moved: make(chan struct{}, 1),
		halt: func(err error) { failure = err }, committedMembers: func(raft.Configuration, uint64) {}}
	applied, _ := m.Applied()
	for from := applied + 1; from <= last; from += replayBatchSize {
		var logs []*raft.Log
		for index := from; index < from+replayBatchSize && index <= last; index++ {
			l := new(raft.Log)
			if err := a.log.GetLog(index, l); err != nil {
				return fmt.Errorf("reading log entry %d: %w", index, err)
			}
			if reachesMachine(l) {
				logs = append(logs, l)
			}
		}
		a.ApplyBatch(logs)
		if failure != nil {
			return failure
		}
	}
	return nil
}

// BeginAlone bootstraps a cluster from the existing state of m. The node is its only member at the next start.
func BeginAlone(m Machine, stable raft.StableStore, snapshots raft.SnapshotStore, self Peer) error {
	index, term := m.Applied()
	// Terms must never decrease: an entry with a lower term than the state's would look like an old one.
	known, err := stable.GetUint64(currentTermKey)
	if err != nil && !errors.Is(err, raftlog.ErrKeyNotFound) {
		return fmt.Errorf("starting as the only member: %w", err)
	}
	if err := stable.SetUint64(currentTermKey, max(known, term)); err != nil {
		return fmt.Errorf("starting as the only member: %w", err)
	}
	only := raft.Configuration{Servers: []raft.Server{{Suffrage: raft.Voter, ID: raft.ServerID(self.ID), Address: raft.ServerAddress(self.Address)}}}
	sink, err := snapshots.Create(raft.SnapshotVersionMax, index, term, only, index, nil)
	if err != nil {
		return fmt.Errorf("starting as the only member: %w", err)
	}
	return sink.Close()
}
