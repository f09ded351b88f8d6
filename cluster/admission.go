package cluster

// A node that was down does not know the members that joined meanwhile, but must follow them and vote for them. It must still reject
// removed nodes, and there may be no known member left that it could ask. So each node's certificate has the index at which it
// joined. If this node has applied that index and does not know the node, then it was removed. Otherwise it is a later member.
//
// Example: n3 stops at index 40. n4 joins at 50, n2 is removed, and n1 dies. n3 returns, admits n4 because 50 is above 40, and votes
// for it. It rejects n0, which joined at 10 and was removed at 20.

// Admits reports whether the node id may communicate with this one. joined is the index in its certificate, or 0. A node that knows no
// members yet admits all.
func (n *Node) Admits(id string, joined uint64) bool {
	_, member := n.members.addressOf(id)
	if n.committed.at() > n.raft.LastIndex() { // Raft takes a snapshot's configuration only after the state machine has restored it
		member = n.committed.has(id)
	}
	if member || len(n.Members()) == 0 {
		return true
	}
	_, leader := n.raft.LeaderWithID()
	hasOtherLeader := leader != "" && string(leader) != id // which will send it the current membership
	later := joined > n.applyWait.at() && !hasOtherLeader
	if later {
		n.committed.admittedUnknown.Store(true)
	}
	return later
}

// excludeRemoved runs when a committed configuration may lack a node that was admitted. It makes the applied index durable, so that
// Admits also rejects that node after a crash.
func (n *Node) excludeRemoved() {
	if n.applyWait.wait(n.life.ctx, n.life.stop, n.committed.at()) != nil {
		return // the node has stopped
	}
	n.cfg.Removed()
	if n.space.full() {
		return
	}
	if err := n.cfg.Machine.Flush(); err != nil {
		n.cfg.Logger.Warn("the state could not be flushed after a member was removed; check the disk of the data directory", "error", err)
	}
}
