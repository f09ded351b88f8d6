package cluster

import (
	"time"

	"github.com/hashicorp/raft"
)

// A node that recovers lost entries has only the beginning of the log, and so may have an old configuration in which it is the sole
// voter. Withholding its vote requests does not stop it then, because a sole voter sends none. So it must never become a candidate.
// hashicorp/raft has two ways into that state: TimeoutNow, which filterRPCs rejects, and its heartbeat timer, which is suspended
// from before Raft starts until the node has recovered (L20).
//
// Example: n1 ran alone up to entry 500, and then n2 and n3 joined. n1 loses its data, receives entries 1 to 200 again, and is
// restarted. By its log it is the whole cluster. It waits for the leader nevertheless.

// suspendedTimeout is a timeout that never expires. Raft may double it without an overflow.
const suspendedTimeout = 100 * 365 * 24 * time.Hour

// heartbeatTimeout returns how long Raft may wait for a leader before it starts an election.
func (st *eligibility) heartbeatTimeout() time.Duration {
	if st.missesEntries() {
		return suspendedTimeout
	}
	return st.cfg.HeartbeatTimeout
}

// electionWrites is how many writes an election may need in a row: the candidate's term and vote, and then a voter's.
const electionWrites = 4

// fitTimeouts resumes the heartbeat timer of a node that has recovered, and extends the election timeout while a voter is distant
// or has a slow disk. hashicorp/raft allows that long for each round of votes, and for a leadership transfer.
func (pb *prober) fitTimeouts() {
	voteTime := pb.members.voteTime()
	pb.members.fittedVoteTime.Store(int64(voteTime))
	current := pb.raft.ReloadableConfig()
	want := current
	want.HeartbeatTimeout = pb.eligibility.heartbeatTimeout()
	want.ElectionTimeout = want.HeartbeatTimeout + pb.members.voterSlack() + electionWrites*voteTime
	if want == current {
		return
	}
	if err := pb.raft.ReloadConfig(want); err != nil {
		pb.cfg.Logger.Warn("the election timeout could not be changed; restart this node, and raise raft.heartbeat if voters are distant",
			"error", err)
	}
}

func (lib *raftHandle) timerSuspended() bool {
	return lib.ReloadableConfig().HeartbeatTimeout == suspendedTimeout
}

// LeaderWithID replaces Raft's method, because Raft forgets a silent leader only when its heartbeat timer fires. A node hears no
// heartbeats while it receives a snapshot.
func (lib *raftHandle) LeaderWithID() (raft.ServerAddress, raft.ServerID) {
	if lib.timerSuspended() && lib.State() == raft.Follower {
		_, snapshotSize := lib.receiving.arrived()
		if snapshotSize == 0 && time.Since(lib.LastContact()) > 2*lib.cfg.HeartbeatTimeout {
			return "", ""
		}
	}
	return lib.Raft.LeaderWithID()
}
