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

// Gossip keys are rotated (duties/gossipkeys.go), and every node must follow. They are stored encrypted in the ledger, where an
// unsealed node reads them. A sealed node sees only that they changed, and requests them from the members, which give them only
// to other members. So does a node that hears no leader or no gossip, because it may have been down during the rotation.

const (
	// followInterval is how often a node checks for new gossip keys and CAs.
	followInterval = time.Second
	// gossipKeysRetry is the time between requests by a node that is cut off. It is far shorter than the time that the leader waits
	// for an unreachable member before rotating without it.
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

// followers is the view of the cluster that package duties needs to roll out a change to all members.
type followers struct {
	members  *memberList
	revision func(*cluster.Status) fsm.Revision // extracts the revision that a member has adopted
}

func revisionOfGossipKeys(s *cluster.Status) fsm.Revision { return s.GossipKeys }

// Members implements duties.Followers.
func (f followers) Members() (ids []string) {
	for _, other := range f.members.node.Members() {
		ids = append(ids, other.ID)
	}
	return ids
}

// Revisions implements duties.Followers.
func (f followers) Revisions(ctx context.Context) map[string]fsm.Revision {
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
		newest, stale, err := g.stale()
		switch {
		case err != nil:
		case stale && !g.gate.Sealed():
			err = g.read(ctx)
		case stale:
			g.fetch(ctx, g.addresses.peers(), newest)
		case g.cutOff() && time.Since(asked) >= gossipKeysRetry:
			asked = time.Now()
			g.fetch(ctx, g.addresses.peers(), g.identity.currentGossipKeys().Revision+1)
		}
		if err != nil && ctx.Err() == nil {
			g.logger.Warn("the new gossip keys could not be installed, retrying; if this persists, run 'conclave operator diagnose'", "error", err)
		}
	}
}

// stale reports whether this node's ledger has newer keys than gossip uses. Keys received from a member may be newer
// than the ledger's.
func (g *gossipKeyFollower) stale() (newest fsm.Revision, stale bool, err error) {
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

// read loads the keys from this node's ledger.
func (g *gossipKeyFollower) read(ctx context.Context) error {
	revision, keys, err := duties.GossipKeys(ctx, g.pipeline)
	if err != nil {
		return err
	}
	return g.use(cluster.GossipKeys{Revision: revision, Keys: keys})
}

// cutOff reports whether this node may be missing messages from the other members.
func (g *gossipKeyFollower) cutOff() bool {
	return !g.node.Dismissed() && (g.node.Leaderless() >= gossipKeysRetry || len(g.gossip.Members()) < 2)
}

// fetch asks peers in turn for keys of revision least or later.
func (g *gossipKeyFollower) fetch(ctx context.Context, peers []cluster.Peer, least fsm.Revision) {
	for _, p := range peers {
		if p.ID == g.nodeID {
			continue
		}
		callCtx, cancel := context.WithTimeout(ctx, gossipKeysTimeout)
		keys, err := g.transport.GossipKeys(callCtx, p)
		cancel()
		if err == nil && keys.Revision >= least {
			err = g.use(keys)
			if err == nil {
				return
			}
		}
		if err != nil {
			g.logger.Debug("a member did not return the gossip keys", "peer", p.ID, "error", err)
		}
	}
}

// use switches gossip to keys. It persists them first, because the other nodes may soon accept no others.
func (g *gossipKeyFollower) use(keys cluster.GossipKeys) error {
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
