package server

import (
	"context"
	"crypto/rand"
	"net/netip"

	"github.com/conclave-secrets/conclave/core/peers"
	"github.com/conclave-secrets/conclave/seal"
)

// ticketFile holds the ticket with which this node asks peers to unseal it; see package peers.
const ticketFile = "ticket.json"

// newPeers connects this member to package peers. Its components must be open.
func (m *member) newPeers() *peers.Opener {
	return peers.NewOpener(&peers.Node{ID: m.id.NodeID, Gate: m.gate, Pipeline: m.services.Pipeline, View: m.machine.View, Cluster: m.node,
		Disk: dataFile{m.cfg.DataDir, ticketFile}, Keeper: m.cfg.Unseal.keyWrapper(), Rand: rand.Reader, Logger: m.logger.With("part", "unseal")})
}

// grantKeys answers a sealed member's unseal request, which may arrive before all components are open.
func (m *member) grantKeys(ctx context.Context, from string, at netip.Addr, request []byte) ([]byte, error) {
	select {
	case <-m.serving:
		return m.byPeers.Grant(ctx, from, at, request)
	default:
		return nil, seal.ErrSealed
	}
}

// startPeerUnseal lets peers unseal this node, if the key holders have allowed it, until the member is closed.
func (n *Node) startPeerUnseal(m *member) {
	m.runUntilClosed(func(ctx context.Context) {
		m.byPeers.Run(ctx, func() { n.unsealedWithoutShares(ctx, m, "peer unseal") })
	})
}

// sealManually seals the node until key holders unseal it: it disables both auto-unseal and peer unseal.
func (m *member) sealManually(ctx context.Context) error {
	return m.byPeers.Hold(ctx, func() error { return m.opener.forget(m.forgetKeys) })
}

// sealPermanently seals a node that is no longer a member, and removes everything that could unseal it.
func (m *member) sealPermanently() error {
	forget := func() error { return m.opener.forget(m.forgetKeys) }
	select {
	case <-m.serving:
		return m.byPeers.Resign(forget)
	default:
		return forget()
	}
}

// failingUnseals counts this node's automatic unseal methods that may fail at its next start.
func (m *member) failingUnseals() (failing float64) {
	for _, p := range m.opener.providers() {
		if p.Err != nil || p.Warning != "" {
			failing++
		}
	}
	if m.byPeers.Failing() {
		failing++
	}
	return failing
}
