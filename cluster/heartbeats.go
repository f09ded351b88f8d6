package cluster

import (
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// hashicorp/raft appends entries and answers heartbeats on one goroutine. So a leader steps down whenever a quorum's appends take
// longer than its lease, and its successor meets the same disks (L27). Here, a follower that is appending answers its leader's
// heartbeats from memory, until its disk counts as stalled.
//
// Unlike the library's own fast path (L1), this changes no state. It only repeats what Raft has already accepted: the term, and its
// leader. Raft notes the contact itself when the append ends.

// heartbeats answers the heartbeats that arrive during an append.
type heartbeats struct {
	cfg         *Config
	life        *lifecycle
	raft        *raftHandle
	disk        *disk
	eligibility *eligibility
	history     *historyGuard

	others   chan raft.RPC             // the RPCs that are left to Raft, in their order
	answered atomic.Pointer[time.Time] // nil: never
}

// waitingRPCs is how many RPCs may wait for Raft before heartbeats have to wait behind them. A leader has only a few in flight.
const waitingRPCs = 16

// receive takes the incoming RPCs from the transport until the node stops.
func (h *heartbeats) receive() {
	for {
		select {
		case rpc := <-h.cfg.Transport.Consumer():
			if err := h.history.checkLeader(rpc); err != nil {
				rpc.Respond(nil, err)
			} else if !h.answer(rpc) {
				h.forward(rpc)
			}
		case <-h.life.stop:
			return
		}
	}
}

func (h *heartbeats) forward(rpc raft.RPC) {
	select {
	case h.others <- rpc:
	case <-h.life.stop:
	}
}

// isHeartbeat reports whether req has nothing but a term and a leader.
func isHeartbeat(req *raft.AppendEntriesRequest) bool {
	return req.PrevLogEntry == 0 && req.LeaderCommitIndex == 0 && len(req.Entries) == 0
}

// answer responds to rpc if it is such a heartbeat, and reports whether it did.
func (h *heartbeats) answer(rpc raft.RPC) bool {
	req, ok := rpc.Command.(*raft.AppendEntriesRequest)
	if !ok || !isHeartbeat(req) || !h.disk.writing(appendWrite) || h.disk.stalled() || !h.follows(req) {
		return false
	}
	now := time.Now()
	h.answered.Store(&now)
	rpc.Respond(&raft.AppendEntriesResponse{
		ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(h.cfg.ID),
		Term:    req.Term,
		LastLog: h.raft.LastIndex(),
		Success: true,
	}, nil)
	return true
}

// follows reports whether this node follows the sender of req in its term. The response confirms reads, so the term is the one
// that this node attests to (attest.go).
func (h *heartbeats) follows(req *raft.AppendEntriesRequest) bool {
	_, leader := h.raft.Raft.LeaderWithID()
	if leader == "" || string(leader) != string(req.ID) || h.eligibility.epochs.fenced() {
		return false
	}
	return h.raft.CurrentTerm() == req.Term && h.eligibility.reportedTerm() == req.Term
}

// silence returns the time since this node last responded to a leader.
func (h *heartbeats) silence() time.Duration {
	silent := time.Since(h.raft.LastContact())
	if at := h.answered.Load(); at != nil {
		return min(silent, time.Since(*at))
	}
	return silent
}
