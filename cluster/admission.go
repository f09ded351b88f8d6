package cluster

import (
	"errors"
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/conclave-secrets/conclave/internal/consensus/lineage"
	"github.com/conclave-secrets/conclave/internal/consensus/noderoster"
)

// A node admits every certificate of its cluster, except those of removed nodes. So it follows and elects members that it does not
// know yet, and no uncommitted entry keeps a member out. The state lists the removed nodes (package noderoster).
//
// Example: n3 stops at index 40. n4 joins at 50, n2 is removed at 60, and n1 dies. n3 returns, admits n4, and votes for it. It
// rejects n0, which was removed at 20, and rejects n2 as soon as it has applied entry 60.
//
// Read replicas are not listed, because thousands come and go. For them, and while there is no list, the horizon is the index of the
// committed configuration.

// ErrRemovalApplied accompanies ErrRemoved if the rejecting node has applied the entry that removed this one.
var ErrRemovalApplied = errors.New("its removal is committed")

// consensusState is the part of fsm.Machine that describes the cluster. A Machine without it behaves as below feature level 11.
type consensusState interface {
	Roster() noderoster.Roster
	Lineage() lineage.Lineage
}

func rosterOf(m Machine) noderoster.Roster {
	if state, ok := m.(consensusState); ok {
		return state.Roster()
	}
	return noderoster.Roster{}
}

// rosterMembers returns the ids in c that the roster follows.
func rosterMembers(c raft.Configuration) []string {
	ids := []string{}
	for _, s := range c.Servers {
		if !IsReader(string(s.ID)) {
			ids = append(ids, string(s.ID))
		}
	}
	return ids
}

// Admits reports whether the node id may communicate with this one. joined is the log index in its certificate, or 0.
func (n *Node) Admits(id string, joined uint64) bool {
	if n.Fenced() {
		return true // its state is from a history that has ended
	}
	list := rosterOf(n.cfg.Machine)
	if list.Lists(id) {
		return false
	}
	if _, pending := n.members.addressOf(id); pending || n.committed.has(id) {
		return true
	}
	if !n.committed.has(n.cfg.ID) || n.Recovering() {
		return true // it is still replaying the memberships of the past
	}
	horizon := list.Horizon
	if !list.Exists() || IsReader(id) {
		horizon = n.committed.at()
	}
	return joined > horizon
}

// AppliedRemovalOf reports whether this node has applied the removal of the node id. It cannot tell that for a node that is not
// listed and has no join index. A transport that finds this method on its Handler adds ErrRemovalApplied to its rejections.
func (h handler) AppliedRemovalOf(id string) bool {
	joined := h.n.cfg.JoinIndex(id)
	return rosterOf(h.n.cfg.Machine).Lists(id) || joined > 0 && !h.n.Admits(id, joined)
}

// loadCommitted finds the configuration that the state machine had applied before this start. Raft delivers it again only when it
// hears from a leader, and Admits needs it at once.
func (n *Node) loadCommitted() error {
	c, index, err := configurationBelow(n.applier.earlier+1, n.cfg.Log, n.cfg.Snapshots)
	if err != nil {
		return fmt.Errorf("reading the membership: %w", err)
	}
	n.committed.update(c, index)
	return nil
}

// excludeRemoved runs when a node may have been removed. It makes the applied index durable, so that Admits also rejects that node
// after a crash.
func (n *Node) excludeRemoved() {
	if n.applyWait.wait(n.life.ctx, n.life.stop, n.committed.at()) != nil {
		return // the node has stopped
	}
	n.cfg.Removed()
	if !n.space.full() {
		if err := n.cfg.Machine.Flush(); err != nil {
			n.cfg.Logger.Warn("the state could not be flushed after a member was removed; check the disk of the data directory", "error", err)
		}
	}
	if rosterOf(n.cfg.Machine).Lists(n.cfg.ID) && !n.Fenced() {
		n.poller.handleRemoval()
	}
}
