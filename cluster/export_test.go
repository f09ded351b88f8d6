package cluster

import (
	"reflect"
	"sync/atomic"

	"github.com/hashicorp/raft"
)

// Fence makes n give up its leadership, as a stuck leadership transfer would.
func Fence(n *Node) {
	if o := n.leadership.now().term; o != nil {
		n.eligibility.fence(o.number)
	}
}

// SeeDeparted tells the node that p's process has exited.
func SeeDeparted(n *Node, p Peer) { handler{n}.HandleDeparted(p) }

// Stand makes n start an election immediately.
func Stand(n *Node) error { return n.elector.campaign() }

// Append sends a message as n's Raft does.
func Append(n *Node, to raft.ServerID, req *raft.AppendEntriesRequest) error {
	return n.transport.AppendEntries(to, raft.ServerAddress(to), req, &raft.AppendEntriesResponse{})
}

// Signed returns the message that the signature for c covers.
func Signed(c Change) string { return string(c.message()) }

// Entitled returns nil if the member from may ask the leader n to make c.
func Entitled(n *Node, from string, c Change) error { return n.authorizeChange(from, c) }

// Term returns the term in which n leads, or 0.
func Term(n *Node) uint64 {
	if o := n.leadership.now().term; o != nil {
		return o.number
	}
	return 0
}

// VouchedBy reports whether the leader n confirms a read with only its own term and that of the member from.
func VouchedBy(n *Node, from string, newest uint64) (index uint64, ok bool) {
	return n.reads.attestedIndex(n.leadership.now().term, from, newest)
}

// Promise makes n record a term in which it may vote.
func Promise(n *Node, term uint64) { n.eligibility.newest.raise(term) }

// RemoveAt makes n remove a member, based on the membership at index prev.
func RemoveAt(n *Node, id string, prev uint64) error { return n.manager.removeAt(n.life.ctx, id, prev) }

// MembersSince is the index of the newest membership that n has seen committed.
func MembersSince(n *Node) uint64 { return n.committed.at() }

// Feeds reports whether n still replicates to a node in a term.
func Feeds(n *Node, id string, term uint64) bool { return n.raft.replicatesTo(raft.ServerID(id), term) }

// Worn is a disk on which one call fails with ErrWorn, after a given number of successful calls.
type Worn = failingDisk

// ErrWorn is that call's error.
var ErrWorn = errWorn

// NewWorn puts stores on such a disk.
func NewWorn(log raft.LogStore, stable raft.StableStore, snapshots raft.SnapshotStore, lasts int) *Worn {
	return &failingDisk{LogStore: log, StableStore: stable, SnapshotStore: snapshots, lasts: lasts}
}

// GiveUpOwnVote makes the leader n start demoting itself, which no caller can do.
func GiveUpOwnVote(n *Node) { n.raft.DemoteVoter(raft.ServerID(n.cfg.ID), 0, 0) }

// LeaveTransfer puts n in the state that a stuck leadership transfer leaves (hashicorp/raft issue 696).
func LeaveTransfer(n *Node) {
	flag := reflect.ValueOf(n.raft.Raft).Elem().FieldByName("leaderState").FieldByName("leadershipTransferInProgress")
	atomic.StoreInt32((*int32)(flag.Addr().UnsafePointer()), 1)
}

// CompareAt makes n compare its state at an index with the others'.
func CompareAt(n *Node, index uint64) { n.comparer.compareAt(index) }

// Expose makes the leader n detect that a member has lost acknowledged entries.
func Expose(n *Node, id string) { n.manager.demoteTruncated(raft.ServerID(id), 7, 3) }

// Belongs reports whether n considers id a member, after it has seen a membership that began at index.
func Belongs(n *Node, id string, index uint64, ids ...string) bool {
	var c raft.Configuration
	for _, id := range ids {
		c.Servers = append(c.Servers, raft.Server{ID: raft.ServerID(id), Address: raft.ServerAddress(id)})
	}
	n.committed.update(c, index)
	return n.Belongs(id)
}

// Campaign makes a node start an election at once.
func Campaign(n *Node) error { return n.elector.campaign() }

// CaughtUp reports whether the leader n considers a member fit to vote or lead.
func CaughtUp(n *Node, id string) bool {
	m, _ := n.members.member(id)
	return n.members.caughtUp(m)
}

// MissLeaderDuringSnapshot makes n find its leader silent, as a candidate would, while it receives a snapshot.
func MissLeaderDuringSnapshot(n *Node) {
	n.receiving.incoming.Store(&incomingSnapshot{covers: n.applyWait.at() + 100, size: 1})
	n.elector.forgetLeader()
}
