package cluster

import (
	"github.com/hashicorp/raft"
)

// filterRPCs passes to Raft the incoming RPCs that no component rejects.
func (n *Node) filterRPCs() {
	for {
		select {
		case rpc := <-n.heartbeats.others:
			if r := n.eligibility.rejoining.Load(); r != nil {
				r.reject(rpc, n.cfg.Transport.DecodePeer)
			} else if err := n.checkRPC(rpc); err != nil {
				rpc.Respond(nil, err)
			} else {
				n.epochs.pass(n.raft.withKnownCandidate(n.withKnownPrevious(rpc)), n.receiving.watchSnapshot)
			}
		case <-n.life.stop:
			return
		}
	}
}

func (n *Node) checkRPC(rpc raft.RPC) error {
	if err := n.eligibility.checkRPC(rpc); err != nil {
		return err
	}
	if err := n.raft.checkTimeoutNow(rpc); err != nil {
		return err
	}
	if err := n.disk.checkPreVote(rpc); err != nil {
		return err
	}
	if n.Fenced() {
		return nil // it may have applied entries that were never committed
	}
	return n.rollback.checkEntries(rpc)
}

// withKnownPrevious spares Raft the check of a message's previous entry, if the applied entries prove that it matches. After a
// snapshot the log lacks that entry, and Raft would reject the message as soon as the log has a later one (L26). That
// entry may still be on its way to the disk now.
func (n *Node) withKnownPrevious(rpc raft.RPC) raft.RPC {
	req, ok := rpc.Command.(*raft.AppendEntriesRequest)
	if !ok || req.PrevLogEntry == 0 || req.PrevLogEntry > n.raft.LastIndex() || !n.hasAppliedPrevious(req) {
		return rpc
	}
	known := *req
	known.PrevLogEntry, known.PrevLogTerm = 0, 0
	rpc.Command = &known
	return rpc
}

// hasAppliedPrevious reports whether this node has applied the entry that precedes those of req. Two logs that agree on one entry
// agree on all before it, so the message's first entry proves that too, if it is applied.
func (n *Node) hasAppliedPrevious(req *raft.AppendEntriesRequest) bool {
	index, term := n.cfg.Machine.Applied()
	if req.PrevLogEntry >= index || len(req.Entries) == 0 {
		return req.PrevLogEntry == index && req.PrevLogTerm == term
	}
	first := req.Entries[0]
	var stored raft.Log
	if err := n.peek(first.Index, &stored); err != nil {
		return false // Raft decides
	}
	return stored.Term == first.Term
}
