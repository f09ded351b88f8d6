package cluster

import (
	"errors"
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/conclave-secrets/conclave/storage/raftlog"
)

// A node that has lost the end of its log may have acknowledged those entries, and a leader may have counted that towards a
// commit. The node may keep running if it durably records the last lost index, and takes no part in elections until it has
// applied everything up to that index.
//
// This is safe because an acknowledgement matters only in elections, where it stops a candidate that lacks the entry. A leader
// that is elected without this node's vote has a quorum of other voters, at least one of which is in the quorum that committed
// the entry. So that leader has the entry, and this node gets it back before it votes again. Term and vote were never lost. The
// node may acknowledge new entries at once, because it really has them.

// keyPromised is the stable store's key for the last lost index. Absent or 0: nothing is lost.
var keyPromised = []byte("ConclavePromised")

// ErrSoleVoter: the node knows of no other voter, so no other node can have its lost log entries.
var ErrSoleVoter = errors.New("no other voter can have the lost log entries")

var errLogIncomplete = errors.New("this node does not vote until it has recovered its lost log entries")

// GiveUpTail discards a stopped node's log entries from index from on, because they are corrupt and no peer can supply them. It
// records durably that the node may have acknowledged them, so that after Start it abstains from elections until it has applied
// that far again. from must be above everything in the state and the snapshots. If id is the only voter in the remaining log, no
// leader could return them, so GiveUpTail changes nothing and returns ErrSoleVoter.
func GiveUpTail(id string, from uint64, log raft.LogStore, stable raft.StableStore, snapshots raft.SnapshotStore) error {
	failed := func(err error) error { return fmt.Errorf("discarding log entries from %d on: %w", from, err) }
	members, _, err := configurationBelow(from, log, snapshots)
	if err != nil {
		return failed(err)
	}
	if soleVoter(members, id) {
		return failed(ErrSoleVoter)
	}
	last, err := log.LastIndex()
	if err != nil {
		return failed(err)
	}
	earlier, err := promised(stable)
	if err != nil {
		return failed(err)
	}
	// Write the record first. A crash in between then leaves a node that abstains with a complete log, not one that votes with a
	// truncated log.
	if err := stable.SetUint64(keyPromised, max(last, earlier)); err != nil {
		return failed(err)
	}
	if err := log.DeleteRange(from, last); err != nil {
		return failed(err)
	}
	return nil
}

// configurationBelow returns the configuration that Raft would start with if the log ended before index, and its own index.
func configurationBelow(index uint64, log raft.LogStore, snapshots raft.SnapshotStore) (raft.Configuration, uint64, error) {
	list, err := snapshots.List()
	if err != nil {
		return raft.Configuration{}, 0, fmt.Errorf("listing snapshots: %w", err)
	}
	newest := &raft.SnapshotMeta{}
	if len(list) > 0 {
		newest = list[0]
	}
	first, err := log.FirstIndex()
	if err != nil {
		return raft.Configuration{}, 0, err
	}
	for i := index - 1; i > newest.Index && i >= first && first > 0; i-- {
		var e raft.Log
		if err := log.GetLog(i, &e); err != nil {
			return raft.Configuration{}, 0, fmt.Errorf("reading log entry %d: %w", i, err)
		}
		if e.Type == raft.LogConfiguration {
			return raft.DecodeConfiguration(e.Data), i, nil
		}
	}
	return newest.Configuration, newest.ConfigurationIndex, nil
}

func soleVoter(c raft.Configuration, id string) bool {
	others, own := 0, false
	for _, s := range c.Servers {
		switch {
		case s.Suffrage != raft.Voter:
		case s.ID == raft.ServerID(id):
			own = true
		default:
			others++
		}
	}
	return own && others == 0
}

// promised reads the last lost index, as recorded by GiveUpTail.
func promised(stable raft.StableStore) (uint64, error) {
	index, err := stable.GetUint64(keyPromised)
	if err != nil && !errors.Is(err, raftlog.ErrKeyNotFound) {
		return 0, fmt.Errorf("reading the index of the last lost entry: %w", err)
	}
	return index, nil
}

// missesEntries reports whether the node has not yet recovered its lost log entries.
func (st *eligibility) missesEntries() bool { return st.promised.Load() > st.applyWait.at() }

// Recovering reports whether this node has lost data that it has not yet received again. Its state and its list of members may be
// arbitrarily old until then.
func (n *Node) Recovering() bool { return n.eligibility.missesEntries() }

// awaitLostEntries waits until the node has recovered its lost log entries, and then clears the record.
func (st *eligibility) awaitLostEntries() {
	if st.missesEntries() {
		st.cfg.Logger.Warn("the end of this node's log was lost; it does not vote until it has recovered those entries from the leader, "+
			"which happens automatically", "until", st.promised.Load(), "applied", st.applyWait.at())
	}
	if err := st.applyWait.wait(st.life.ctx, st.life.stop, st.promised.Load()); err != nil {
		return // stopped; the record stays
	}
	st.disk.write("clearing the record of lost log entries", func() error { return st.cfg.Stable.SetUint64(keyPromised, 0) })
	st.cfg.Logger.Info("this node takes part in elections again", "applied", st.applyWait.at())
}

// checkRPC rejects vote requests while this node is missing acknowledged entries, and RPCs that do not fit on its disk.
func (st *eligibility) checkRPC(rpc raft.RPC) error {
	switch {
	case isVoteRequest(rpc) && st.missesEntries():
		return errLogIncomplete
	case !st.space.fits(rpc):
		return errDiskFull
	}
	return nil
}

func isVoteRequest(rpc raft.RPC) bool {
	switch rpc.Command.(type) {
	case *raft.RequestVoteRequest, *raft.RequestPreVoteRequest, *raft.TimeoutNowRequest:
		return true
	}
	return false
}
