package server

import (
	"context"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/conclave-secrets/conclave/cluster"
	"github.com/conclave-secrets/conclave/cluster/gossip"
	"github.com/conclave-secrets/conclave/internal/network/backoff"
)

// An addressBook knows the addresses and names of the other nodes: from the membership, from gossip, and from before the last restart.
type addressBook struct {
	nodeID   string
	identity *identityStore
	node     *lateRef[cluster.Node]
	gossip   *lateRef[gossip.Gossip]
	readOnly func() bool // the disk is nearly full
	logger   *slog.Logger

	noting sync.Mutex // serializes saveAddresses
}

// knownAddresses returns another node's known addresses, from the Raft membership and from gossip.
func (b *addressBook) knownAddresses(nodeID string) (addresses []string) {
	node := b.node.get()
	if node == nil {
		return nil
	}
	if at, ok := node.HomeOf(nodeID); ok {
		addresses = append(addresses, at)
	}
	if at, ok := b.peerAddress(nodeID); ok && !slices.Contains(addresses, at) {
		addresses = append(addresses, at)
	}
	return addresses
}

// peerAddress returns another node's last known address. That differs from the one in the Raft membership if the node changed its
// address and stopped before the membership was updated.
func (b *addressBook) peerAddress(id string) (string, bool) {
	if g := b.gossip.get(); g != nil {
		if at, ok := g.PeerAddress(id); ok {
			return at, true
		}
	}
	for _, o := range b.identity.otherNodes() {
		if o.ID == id && o.Peer != "" {
			return o.Peer, true
		}
	}
	return "", false
}

// saveAddresses saves the other nodes' addresses for the next start. Unreachable nodes are kept.
func (b *addressBook) saveAddresses() {
	b.noting.Lock()
	defer b.noting.Unlock()
	g := b.gossip.get()
	if g == nil {
		return
	}
	var others []otherNode
	for _, o := range g.Members() {
		if o.ID != b.nodeID {
			others = append(others, otherNode{ID: o.ID, Peer: o.PeerAddress, Gossip: o.GossipAddress, Name: b.nameOf(o.ID)})
		}
	}
	alone := len(others) == 0 // it may not know the members yet
	for _, o := range b.identity.otherNodes() {
		gone := !slices.ContainsFunc(others, func(now otherNode) bool { return now.ID == o.ID })
		o.Name = b.nameOf(o.ID)
		if gone && (alone || isMember(b.node.get(), o.ID)) {
			others = append(others, o) // it is down, but may later be the only node that is still at its address
		}
	}
	slices.SortFunc(others, func(a, b otherNode) int { return strings.Compare(a.ID, b.ID) })
	if slices.Equal(others, b.identity.otherNodes()) {
		return
	}
	if err := b.identity.saveOthers(others); err != nil {
		b.logger.Warn("could not store the addresses of other nodes; check the disk of the data directory", "error", err)
	}
}

// nameOf returns a member's name, as last reported to this process or saved by an earlier one.
func (b *addressBook) nameOf(id string) string {
	if name := b.node.get().NameOf(id); name != "" {
		return name
	}
	for _, o := range b.identity.otherNodes() {
		if o.ID == id {
			return o.Name
		}
	}
	return ""
}

// saveNamesPeriodically saves the members' names for the next start, until ctx is done. saveAddresses cannot do that, because this
// node learns the names later than the addresses.
func (b *addressBook) saveNamesPeriodically(ctx context.Context) {
	for ; ctx.Err() == nil; backoff.Sleep(ctx, time.Second) {
		if slices.ContainsFunc(b.identity.otherNodes(), func(o otherNode) bool { return o.Name != b.nameOf(o.ID) }) && !b.readOnly() {
			b.saveAddresses()
		}
	}
}

// peers returns the members. Until the node has heard from the cluster, these are the nodes that it learned of when it joined.
func (b *addressBook) peers() (all []cluster.Peer) {
	for _, other := range b.node.get().Members() {
		all = append(all, other.Peer)
	}
	if len(all) > 0 {
		return all
	}
	return toRaftPeers(b.identity.otherNodes())
}

func toRaftPeers(nodes []otherNode) (all []cluster.Peer) {
	for _, o := range nodes {
		all = append(all, cluster.Peer{ID: o.ID, Address: o.Peer})
	}
	return all
}

// gossipAddresses returns the last known gossip addresses of the other members.
func (b *addressBook) gossipAddresses() map[string]string {
	known := map[string]string{}
	for _, o := range b.identity.otherNodes() {
		if o.Gossip != "" && isMember(b.node.get(), o.ID) {
			known[o.ID] = o.Gossip
		}
	}
	return known
}
