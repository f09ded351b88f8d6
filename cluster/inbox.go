package cluster

import (
	"errors"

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
				n.epochs.pass(n.raft.withKnownCandidate(n.acknowledgingKnown(rpc)), n.receiving.watchSnapshot)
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

// acknowledgingKnown makes this node acknowledge what it already has. A leader repeats entries or a snapshot if the response was lost,
// and sends nothing newer until they are acknowledged.
func (n *Node) acknowledgingKnown(rpc raft.RPC) raft.RPC {
	switch req := rpc.Command.(type) {
	case *raft.AppendEntriesRequest:
		rpc.Command = n.withoutApplied(req)
	case *raft.InstallSnapshotRequest:
		rpc.RespChan = n.confirmKnownSnapshot(rpc.RespChan)
	}
	return rpc
}

// confirmKnownSnapshot returns a channel for Raft's response to a snapshot. It reports success for one that checkSnapshot has found
// to be unnecessary (L25).
func (n *Node) confirmKnownSnapshot(leader chan<- raft.RPCResponse) chan<- raft.RPCResponse {
	responses := make(chan raft.RPCResponse, 1)
	n.life.spawn(func() {
		select {
		case response := <-responses:
			if installed, ok := response.Response.(*raft.InstallSnapshotResponse); ok && errors.Is(response.Error, errKnownSnapshot) {
				installed.Success = true
				response.Error = nil
			}
			leader <- response
		case <-n.life.stop:
		}
	})
	return responses
}

// withoutApplied removes from a message the entries that this node has applied, and spares Raft the check of their predecessor.
// Raft looks for both in the log, which lacks them after a snapshot, and would then reject the message (L26).
func (n *Node) withoutApplied(req *raft.AppendEntriesRequest) *raft.AppendEntriesRequest {
	if req.PrevLogEntry == 0 {
		return req
	}
	index, term := n.cfg.Machine.Applied()
	if req.PrevLogEntry > index || index > n.raft.LastIndex() {
		return req
	}
	rest, matches := entriesAfter(req, index, term)
	if !matches {
		return req // Raft decides
	}
	shortened := *req
	shortened.PrevLogEntry = 0
	shortened.PrevLogTerm = 0
	shortened.Entries = rest
	// The message proves nothing about the part of this node's log that follows its entries.
	shortened.LeaderCommitIndex = min(req.LeaderCommitIndex, req.PrevLogEntry+uint64(len(req.Entries)))
	return &shortened
}

// entriesAfter returns the entries of req that follow the last applied one, and reports whether the others match the applied ones.
//
// Two logs that agree on one entry agree on all before it. A message that ends before the last applied entry cannot prove that, but
// every leader has all committed entries. One with another history is found when its messages reach that entry (checkEntries).
func entriesAfter(req *raft.AppendEntriesRequest, index, term uint64) (rest []*raft.Log, matches bool) {
	previousIndex, previousTerm := req.PrevLogEntry, req.PrevLogTerm
	rest = req.Entries
	for len(rest) > 0 && rest[0].Index <= index {
		previousIndex, previousTerm = rest[0].Index, rest[0].Term
		rest = rest[1:]
	}
	if previousIndex == index {
		return rest, previousTerm == term
	}
	return nil, len(rest) == 0 && previousTerm <= term && branchOf(req.Term) == branchOf(term)
}
