package testcluster

import (
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// A CatchUp controls the messages that follow a snapshot to one node. It replaces the settings of Links.Lose and Links.Slow.
type CatchUp struct {
	links *Links
	node  string

	snapshotSent atomic.Bool
	resumed      atomic.Bool
	toLose       atomic.Int32 // how many more responses to entries are lost
	losing       atomic.Bool  // the node's next response is lost
}

// PauseAfterSnapshot lets a node receive a snapshot and heartbeats, but no later entries.
func (l *Links) PauseAfterSnapshot(node string) *CatchUp {
	c := &CatchUp{links: l, node: node}
	l.network.SetDrop(c.drops)
	l.network.SetDelay(c.delay)
	return c
}

// SnapshotSent reports whether a snapshot was sent to the node.
func (c *CatchUp) SnapshotSent() bool { return c.snapshotSent.Load() }

// Resume lets entries arrive again. The responses to the first messages with entries are lost.
func (c *CatchUp) Resume(lostResponses int) {
	c.toLose.Store(int32(lostResponses))
	c.resumed.Store(true)
}

// End restores the usual links.
func (c *CatchUp) End() {
	c.links.Lose(0)
	c.links.Quick()
}

func (c *CatchUp) drops(from, to string, message any) bool {
	if c.links.separates(from, to) {
		return true
	}
	if to != c.node {
		return false
	}
	if _, ok := message.(*raft.InstallSnapshotRequest); ok {
		c.snapshotSent.Store(true)
	}
	req, ok := message.(*raft.AppendEntriesRequest)
	if !ok || req.PrevLogEntry == 0 || !c.SnapshotSent() {
		return false
	}
	if !c.resumed.Load() {
		return true
	}
	if len(req.Entries) > 0 && c.toLose.Add(-1) >= 0 {
		c.losing.Store(true)
	}
	return false
}

func (c *CatchUp) delay(_ *rand.Rand, from, to string, reply bool) time.Duration {
	if reply && from == c.node && c.losing.Swap(false) {
		return time.Minute // the sender gives up earlier
	}
	return c.links.distance(from, to) + quickly(c.links.between(from, to))
}
