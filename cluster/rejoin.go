package cluster

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/hashicorp/raft"

	"github.com/conclave-secrets/conclave/internal/network/backoff"
)

// A node can keep its identity but lose its data, for example if a volume is not mounted or a directory was emptied. To Raft it
// looks like a new node, and it would vote at once, possibly for a candidate that lacks entries which it had acknowledged. So it
// first has the leader demote it, and then catches up like any new node.
//
// Example: n1 and n3 have a write that n2 missed; n3 loses its disk, and n1 dies. If n3 voted now, n2 would become leader and the
// write would be lost. So n3 does not vote, and there is no leader until n1 is back. Then n1 demotes n3, at entry 812. n3 accepts
// entries again, but neither requests nor grants votes until it has applied entry 812, because a candidate that has not seen the
// demotion may still count its vote.

// rejoinLogInterval is how often a node that is waiting for a leader logs that.
const rejoinLogInterval = time.Minute

var errRejoining = errors.New("this node has lost its data and is waiting for the leader to demote it")

// storesEmpty reports whether the stores have never been written to.
func storesEmpty(cfg *Config) (bool, error) {
	last, err := cfg.Log.LastIndex()
	if err != nil {
		return false, fmt.Errorf("reading the end of the log: %w", err)
	}
	snapshots, err := cfg.Snapshots.List()
	if err != nil {
		return false, fmt.Errorf("listing snapshots: %w", err)
	}
	applied, _ := cfg.Machine.Applied()
	return last == 0 && applied == 0 && len(snapshots) == 0, nil
}

// A rejoinWait is the state of a node that waits for a leader to demote it.
type rejoinWait struct {
	leaders chan Peer // capacity 1: the node that last sent entries
}

// reject rejects a Raft RPC, and records the sender if it is a leader. That is how a node without a configuration finds the
// leader.
func (r *rejoinWait) reject(rpc raft.RPC, decode func([]byte) raft.ServerAddress) {
	rpc.Respond(nil, errRejoining)
	var from raft.RPCHeader
	switch m := rpc.Command.(type) {
	case *raft.AppendEntriesRequest:
		from = m.RPCHeader
	case *raft.InstallSnapshotRequest:
		from = m.RPCHeader
	}
	if len(from.ID) == 0 {
		return
	}
	select {
	case r.leaders <- Peer{ID: string(from.ID), Address: string(decode(from.Addr))}:
	default:
	}
}

// rejoin has a leader demote this node, durably records the index that it must reach before it votes, and then accepts entries
// again.
func (st *eligibility) rejoin(r *rejoinWait) {
	st.cfg.Logger.Error("this node was a member, but its data directory has no log, state or snapshot; check that its volume is mounted. " +
		"It does not vote, and recovers its data from the other members")
	var said string
	again := time.NewTicker(rejoinLogInterval)
	defer again.Stop()
	for {
		select {
		case <-st.life.stop:
			return
		case <-again.C:
			said = ""
			st.cfg.Logger.Warn("this node has lost its data and is waiting for a leader; check that a quorum of the other voters is running and can reach it. " +
				"If 'conclave operator members' does not list it, stop it, run 'conclave operator set-aside --all', and let it join again")
		case leader := <-r.leaders:
			owed, err := st.giveUpVote(leader)
			if err == nil {
				st.disk.write("recording the index that this node must catch up to", func() error { return st.cfg.Stable.SetUint64(keyPromised, owed) })
				st.promised.Store(owed)
				st.rejoining.Store(nil)
				st.cfg.Logger.Info("this node accepts entries again, as a non-voter until it has caught up", "leader", leader.ID, "until", owed)
				st.awaitLostEntries()
				return
			}
			if err.Error() != said {
				said = err.Error()
				st.cfg.Logger.Warn("this node has lost its data, and the leader has not demoted it yet; retrying; "+
					"if this persists, run 'conclave operator diagnose'", "leader", leader.ID, "error", err)
			}
			backoff.Sleep(st.life.ctx, changePause)
		}
	}
}

// giveUpVote asks a leader to make this node a non-voter, and returns an index at which
// that is committed.
func (st *eligibility) giveUpVote(leader Peer) (uint64, error) {
	ctx, cancel := context.WithTimeout(st.life.ctx, st.cfg.RPCTimeout)
	defer cancel()
	answer, err := st.cfg.Transport.Change(ctx, leader, Change{Kind: ChangeLearn, ID: st.cfg.ID})
	if err == nil {
		err = answer.Err()
	}
	if err != nil {
		return 0, err
	}
	return st.cfg.Transport.ReadIndex(ctx, leader, 0)
}

// demoteEmpty demotes a member that has lost its data, and resets its replication progress.
func (sw *memberManager) demoteEmpty(ctx context.Context, id string) error {
	m, ok := sw.members.member(id)
	if !ok {
		return fmt.Errorf("making %s a non-voter: %w", id, ErrUnknownMember)
	}
	if m.Voter {
		if err := sw.demote(ctx, id); err != nil {
			return err
		}
	}
	sw.transport.resetProgress(raft.ServerID(id))
	return nil
}

// demoteTruncated demotes a member whose log has lost entries that it had acknowledged to this leader, because an old disk image
// was restored or the disk ignores fsync. The member cannot detect that itself. Nor can this leader detect the loss of entries
// that were acknowledged to earlier leaders.
func (sw *memberManager) demoteTruncated(id raft.ServerID, had, has uint64) {
	if _, busy := sw.demoting.LoadOrStore(id, true); busy {
		return
	}
	sw.life.spawn(func() {
		defer sw.demoting.Delete(id)
		sw.cfg.Logger.Error("a member has lost entries that it had acknowledged; check whether an old disk image was restored "+
			"or its disk ignores fsync. It is a non-voter until it has caught up", "member", id, "acknowledged", had, "has", has)
		ctx, cancel := context.WithTimeout(sw.life.ctx, sw.cfg.RPCTimeout)
		defer cancel()
		if err := sw.demoteEmpty(ctx, string(id)); err != nil {
			sw.cfg.Logger.Warn("the member could not be demoted yet; the leader retries; do not restart another voter until then",
				"member", id, "error", err)
			backoff.Sleep(sw.life.ctx, time.Second)
		}
	})
}

// missesAll is the last lost index of a node that does not yet know how much it has lost.
const missesAll = math.MaxUint64
