package server

import (
	"context"
	"net/netip"
	"runtime/debug"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/peers"
	"github.com/conclave-secrets/conclave/seal"
	"github.com/conclave-secrets/conclave/seal/auto"
)

// ticketFile holds the ticket with which this node asks peers to unseal it; see package peers.
const ticketFile = "ticket.json"

// A keyKeeper holds this node's keys, and the two means by which it can get them without key holders: auto-unseal and peer unseal.
type keyKeeper struct {
	nodeID      string
	gate        *core.Gate
	byProviders *auto.Opener
	byPeers     *lateRef[peers.Opener]
}

// wipeKeys seals the node in memory.
func (k *keyKeeper) wipeKeys() error {
	err := k.gate.Close()
	// Freed memory may still contain secrets from earlier requests. Return it to the OS, which zeroes it before reuse. This does not clear
	// pages that are still partly in use.
	debug.FreeOSMemory()
	return err
}

// sealAndDisableAutoUnseal seals the node, and deletes the encrypted copies of the root key with which auto-unseal would unseal it
// again.
func (k *keyKeeper) sealAndDisableAutoUnseal() error { return k.byProviders.Forget(k.wipeKeys) }

// sealManually seals the node until key holders unseal it: it disables both auto-unseal and peer unseal.
func (k *keyKeeper) sealManually(ctx context.Context) error {
	return k.byPeers.get().Hold(ctx, k.sealAndDisableAutoUnseal)
}

// sealPermanently seals a node that is no longer a member, and removes everything that could unseal it.
func (k *keyKeeper) sealPermanently() error {
	byPeers := k.byPeers.get()
	if byPeers == nil {
		return k.sealAndDisableAutoUnseal()
	}
	return byPeers.Resign(k.sealAndDisableAutoUnseal)
}

// answerUnsealRequest answers a sealed member's unseal request, which may arrive before all components are open.
func (k *keyKeeper) answerUnsealRequest(ctx context.Context, from string, at netip.Addr, request []byte) ([]byte, error) {
	byPeers := k.byPeers.get()
	if byPeers == nil {
		return nil, seal.ErrSealed
	}
	return byPeers.Grant(ctx, from, at, request)
}

// stageRootKey stores copies of the new root key for auto-unseal, before a rekey is committed.
func (k *keyKeeper) stageRootKey(ctx context.Context, next *seal.Barrier) error {
	return k.byProviders.Stage(ctx, next, k.nodeID)
}

// countFailingUnsealMethods counts this node's automatic unseal methods that may fail at its next start.
func (k *keyKeeper) countFailingUnsealMethods() (failing float64) {
	for _, p := range k.byProviders.Statuses() {
		if p.Err != nil || p.Warning != "" {
			failing++
		}
	}
	if k.byPeers.get().Failing() {
		failing++
	}
	return failing
}
