package server

import (
	"bytes"
	"context"
	"log/slog"
	"time"

	"github.com/conclave-secrets/conclave/cluster"
	"github.com/conclave-secrets/conclave/cluster/gossip"
	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/custody"
	"github.com/conclave-secrets/conclave/duties"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/transport/peer"
)

// Every node must adopt new gossip keys when the leader rotates them (duties/gossipkeys.go). They are stored encrypted in the
// replicated state, where an unsealed node reads them.
//
// A sealed node can see only that they have changed, so it requests them from another member. A node that hears from no leader or gets
// no gossip does the same, because it may have been down during a rotation. Only members are given the keys.

const (
	// followInterval is how often a node checks for new gossip keys and CAs.
	followInterval = time.Second
	// gossipKeysRetry is how often a node that hears from no other member requests the gossip keys. The leader waits far longer than this
	// for an unreachable member, before it continues a rotation without it.
	gossipKeysRetry = 10 * time.Second
	// gossipKeysTimeout bounds the request to one member.
	gossipKeysTimeout = 2 * time.Second
)

// gossipKeys returns the keys in the identity file.
func (i *identity) gossipKeys() *cluster.GossipKeys {
	return &cluster.GossipKeys{Revision: i.GossipRevision, Keys: append([][]byte{i.GossipKey}, i.GossipAccepted...)}
}

func (i *identity) useGossipKeys(k *cluster.GossipKeys) {
	i.GossipKey, i.GossipAccepted, i.GossipRevision = k.Keys[0], k.Keys[1:], k.Revision
}

// rotationFollowers tells the leader which members have adopted new gossip keys or a new CA, so that it can take the next step of a
// rotation.
type rotationFollowers struct {
	members  *memberList
	revision func(*cluster.Status) fsm.Revision // extracts the revision that a member has adopted
}

func revisionOfGossipKeys(s *cluster.Status) fsm.Revision { return s.GossipKeys }

// Members implements duties.Followers.
func (f rotationFollowers) Members() (ids []string) {
	for _, other := range f.members.node.Members() {
		ids = append(ids, other.ID)
	}
	return ids
}

// Revisions asks each member which revision of the gossip keys or CAs it has adopted. Members that do not respond are omitted.
func (f rotationFollowers) Revisions(ctx context.Context) map[string]fsm.Revision {
	revisions := map[string]fsm.Revision{}
	for _, status := range f.members.statuses(ctx, f.members.node.Members()) {
		if status != nil {
			revisions[status.ID] = f.revision(status)
		}
	}
	return revisions
}

// A gossipKeyFollower follows the rotation of the gossip keys.
type gossipKeyFollower struct {
	nodeID    string
	identity  *identityStore
	addresses *addressBook
	gate      *core.Gate
	machine   *fsm.Machine
	transport *peer.Transport
	node      *cluster.Node
	gossip    *gossip.Gossip
	pipeline  *core.Pipeline
	logger    *slog.Logger
}

// run keeps gossip on the cluster's current keys until ctx is done.
func (g *gossipKeyFollower) run(ctx context.Context) {
	look := time.NewTicker(followInterval)
	defer look.Stop()
	var asked time.Time
	for {
		select {
		case <-ctx.Done():
			return
		case <-look.C:
		}
		newest, stale, err := g.hasOutdatedKeys()
		switch {
		case err != nil:
		case stale && !g.gate.Sealed():
			err = g.loadKeysFromState(ctx)
		case stale:
			g.fetchKeysFromPeers(ctx, g.addresses.peers(), newest)
		case g.mayBeCutOff() && time.Since(asked) >= gossipKeysRetry:
			asked = time.Now()
			g.fetchKeysFromPeers(ctx, g.addresses.peers(), g.identity.currentGossipKeys().Revision+1)
		}
		if err != nil && ctx.Err() == nil {
			g.logger.Warn("the new gossip keys could not be installed, retrying; if this persists, run 'conclave operator diagnose'", "error", err)
		}
	}
}

// hasOutdatedKeys reports whether the replicated state has newer keys than gossip uses, and returns their revision. Different keys are
// not always newer, because this node may have received keys from a member before its own state has them.
func (g *gossipKeyFollower) hasOutdatedKeys() (newest fsm.Revision, stale bool, err error) {
	view, err := g.machine.View()
	if err != nil {
		return 0, false, err
	}
	newest, err = custody.GossipKeysRevision(view)
	cerr := view.Close()
	if err == nil {
		err = cerr
	}
	has := g.identity.currentGossipKeys().Revision
	return newest, has != newest && has <= view.Index(), err
}

// loadKeysFromState loads the keys from this node's ledger.
func (g *gossipKeyFollower) loadKeysFromState(ctx context.Context) error {
	revision, keys, err := duties.GossipKeys(ctx, g.pipeline)
	if err != nil {
		return err
	}
	return g.installKeys(cluster.GossipKeys{Revision: revision, Keys: keys})
}

// mayBeCutOff reports whether this node may be missing messages from the other members.
func (g *gossipKeyFollower) mayBeCutOff() bool {
	return !g.node.Dismissed() && (g.node.Leaderless() >= gossipKeysRetry || len(g.gossip.Members()) < 2)
}

// fetchKeysFromPeers asks one peer after another for the gossip keys, until it gets keys whose revision is at least the given one.
func (g *gossipKeyFollower) fetchKeysFromPeers(ctx context.Context, peers []cluster.Peer, least fsm.Revision) {
	for _, p := range peers {
		if p.ID == g.nodeID {
			continue
		}
		callCtx, cancel := context.WithTimeout(ctx, gossipKeysTimeout)
		keys, err := g.transport.GossipKeys(callCtx, p)
		cancel()
		if err == nil && keys.Revision >= least {
			err = g.installKeys(keys)
			if err == nil {
				return
			}
		}
		if err != nil {
			g.logger.Debug("a member did not return the gossip keys", "peer", p.ID, "error", err)
		}
	}
}

// installKeys switches gossip to keys. It persists them first, because the other nodes may soon accept no others.
func (g *gossipKeyFollower) installKeys(keys cluster.GossipKeys) error {
	if err := keys.Check(); err != nil {
		return err
	}
	had := g.identity.currentGossipKeys()
	if err := g.identity.saveGossipKeys(keys, g.gossip.UseKeys); err != nil {
		return err
	}
	if !bytes.Equal(had.Keys[0], keys.Keys[0]) {
		g.logger.Info("this node has switched to a new gossip key", "revision", keys.Revision)
	}
	return nil
}
