package cluster

import "cmp"

// filterRPCs passes to Raft the incoming RPCs that no component rejects.
func (n *Node) filterRPCs() {
	for {
		select {
		case rpc := <-n.cfg.Transport.Consumer():
			if r := n.eligibility.rejoining.Load(); r != nil {
				r.reject(rpc, n.cfg.Transport.DecodePeer)
			} else if err := cmp.Or(n.eligibility.checkRPC(rpc), n.raft.checkTimeoutNow(rpc), n.rollback.checkEntries(rpc)); err != nil {
				rpc.Respond(nil, err)
			} else {
				n.epochs.pass(n.raft.withKnownCandidate(rpc), n.receiving.watchSnapshot)
			}
		case <-n.life.stop:
			return
		}
	}
}
