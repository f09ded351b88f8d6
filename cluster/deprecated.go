package cluster

import (
	"context"
	"errors"
	"time"

	"github.com/conclave-secrets/conclave/cluster/clocks"
	"github.com/conclave-secrets/conclave/cluster/gossip"
)

// Deprecated: Use [gossip.Gossip].
type Gossip = gossip.Gossip

// Deprecated: Use [gossip.Config].
type GossipConfig = gossip.Config

// Deprecated: Use [gossip.Meta].
type NodeMeta = gossip.Meta

// Deprecated: Use [gossip.ErrMeta].
var ErrGossipMeta = gossip.ErrMeta

// Deprecated: Nothing returns it, because every [Transport] has pre-vote.
var ErrNoPreVote = errors.New("transport lacks pre-vote")

// Rumours is the part of gossip with which earlier releases notified a removed node. Nothing calls it.
type Rumours interface {
	Heard() []string
	Disown(ctx context.Context, ids []string) error
	Disowned() bool
}

// Deprecated: Use [gossip.Start].
func StartGossip(c GossipConfig) (*Gossip, error) { return gossip.Start(c) }

// Deprecated: Use [clocks.System].
func SystemClock() Clock { return clocks.System() }

// LogTime returns the current cluster time on the leader, and the time of the last applied entry on other nodes.
//
// Deprecated: Use the Time method of the [Machine].
func (n *Node) LogTime() time.Time {
	if o := n.leadership.now().term; o != nil {
		return o.clock.Now().Time()
	}
	return n.cfg.Machine.Time().Time()
}
