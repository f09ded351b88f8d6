package cluster

import (
	"github.com/hashicorp/raft"
)

// filterRPCs passes to Raft the incoming RPCs that no component rejects.
func (n *Node) filterRPCs() {
	for {
		select {
		case rpc := <-n.cfg.Transport.Consumer():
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
	if n.Fenced() {
		return nil // it may have applied entries that were never committed
	}
	return n.rollback.checkEntries(rpc)
}

// withKnownPrevious spares Raft the check of a message's previous entry, if that is the last applied one. After a snapshot the log
// lacks that entry, and Raft would reject the message as soon as the log has a later one (L26).
func (n *Node) withKnownPrevious(rpc raft.RPC) raft.RPC {
	req, ok := rpc.Command.(*raft.AppendEntriesRequest)
	if !ok || req.PrevLogEntry == 0 || req.PrevLogEntry >= n.raft.LastIndex() {
		return rpc
	}
	if index, term := n.cfg.Machine.Applied(); req.PrevLogEntry == index && req.PrevLogTerm == term {
		known := *req
		known.PrevLogEntry, known.PrevLogTerm, rpc.Command = 0, 0, &known
	}
	return rpc
}
