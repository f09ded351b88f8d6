package cluster

import (
	"time"

	"github.com/hashicorp/raft"
)

// Silence returns the time since this node last heard from a leader, or since it started if it has heard from none. It is 0 on
// the leader.
func (n *Node) Silence() time.Duration {
	if n.raft.State() == raft.Leader {
		return 0
	}
	heard := n.raft.LastContact()
	if heard.IsZero() {
		heard = n.started
	}
	return time.Since(heard)
}

// Apart returns how long this node may have been missing updates. That is Silence, unless the node has not heard from a leader
// since it started, or is recovering lost data. Then it counts from its newest entry, by the wall clock. If that entry is
// dated in the future, the absolute difference is used.
func (n *Node) Apart() time.Duration {
	silent := n.Silence()
	heard := silent == 0 || !n.raft.LastContact().IsZero()
	if heard && !n.Recovering() {
		return silent
	}
	return max(silent, n.cfg.Clock.Wall().Sub(n.cfg.Machine.Time().Time()).Abs())
}
