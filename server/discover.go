package server

import (
	"context"
	"crypto/x509"
	"log/slog"
	"time"

	ggrpc "google.golang.org/grpc"
	grpccreds "google.golang.org/grpc/credentials"
	gstatus "google.golang.org/grpc/status"

	"github.com/conclave-secrets/conclave/cluster"
	"github.com/conclave-secrets/conclave/cluster/gossip"
	"github.com/conclave-secrets/conclave/core/custody"
	"github.com/conclave-secrets/conclave/internal/access/attestation"
	"github.com/conclave-secrets/conclave/internal/network/backoff"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
	"github.com/conclave-secrets/conclave/server/certs"
)

// A member finds the others by gossip, which needs one valid address, so it remembers their last known addresses. If all nodes
// have moved at once, the operator starts each with --join and the API address of another node, which returns the gossip
// addresses.

const (
	// findPause is the time between attempts to find the other members, and findLogInterval the time between log messages about it.
	findPause       = time.Second
	findLogInterval = time.Minute
	// findTimeout bounds the request to one address.
	findTimeout = 5 * time.Second
)

// discovery connects this node's gossip with that of the other members.
type discovery struct {
	joinAddresses []string // the setting join.addresses
	creds         *certs.Credentials
	identity      *identityStore
	addresses     *addressBook
	node          *cluster.Node
	gossip        *gossip.Gossip
	gossipKeys    *gossipKeyFollower
	logger        *slog.Logger
}

// run finds the other members, and finds them again after each partition, until ctx is done.
func (d *discovery) run(ctx context.Context) {
	d.findOthers(ctx)
	d.gossip.Reunite(ctx, d.addresses.gossipAddresses)
}

// findOthers tries the known nodes and those in join.addresses until one responds. A node without a leader also waits for one of
// join.addresses, because the nodes that it has found may be only a part of the cluster.
func (d *discovery) findOthers(ctx context.Context) {
	var known []string
	for _, o := range d.identity.otherNodes() {
		if o.Gossip != "" {
			known = append(known, o.Gossip)
		}
	}
	var said time.Time
	introduced := len(d.joinAddresses) == 0
	searching := func() bool { return len(d.gossip.Members()) < 2 || !introduced && d.node.Leaderless() > 0 }
	for len(known)+len(d.joinAddresses) > 0 && searching() {
		seeds := known
		var failed error
		for _, address := range d.joinAddresses {
			located, err := locate(ctx, address, d.creds)
			if err != nil {
				failed = err
			}
			introduced = introduced || err == nil
			for _, o := range located {
				seeds = append(seeds[:len(seeds):len(seeds)], o.Gossip)
			}
			d.gossipKeys.fetchKeysFromPeers(ctx, toRaftPeers(located), d.identity.currentGossipKeys().Revision+1)
		}
		if len(seeds) > 0 && d.gossip.Join(ctx, seeds) == nil && introduced {
			return
		}
		if now := time.Now(); ctx.Err() == nil && now.Sub(said) >= findLogInterval {
			if !said.IsZero() {
				d.logger.Warn("no other member was found; if they have moved, start this node with --join and the API address of one",
					"tried", seeds, "error", failed)
			}
			said = now
		}
		if backoff.Sleep(ctx, findPause) != nil {
			return
		}
	}
}

// locate asks the member at an API address for the members' addresses.
func locate(ctx context.Context, address string, c *certs.Credentials) (members []otherNode, err error) {
	ctx, cancel := context.WithTimeout(ctx, findTimeout)
	defer cancel()
	conn, err := ggrpc.NewClient(address, ggrpc.WithTransportCredentials(grpccreds.NewTLS(c.ForNode(""))))
	if err != nil {
		return nil, err
	}
	defer func() { _ = conn.Close() }() // the call has finished either way
	answer, err := conclavev1.NewOperatorClient(conn).Join(ctx, &conclavev1.JoinRequest{Locate: true})
	if err != nil {
		return nil, &JoinError{Problem: address + ": " + gstatus.Convert(err).Message()}
	}
	for _, other := range answer.Members {
		if other.GossipAddress != "" {
			members = append(members, otherNode{ID: other.Id, Peer: other.PeerAddress, Gossip: other.GossipAddress})
		}
	}
	return members, nil
}

// Locate implements grpc.Node: it returns the members' addresses to another member.
func (n *Node) Locate(_ context.Context, certificate *x509.Certificate) (*conclavev1.JoinResponse, error) {
	m, err := n.membership()
	if err != nil {
		return nil, err
	}
	if _, err := m.members.certified(n.creds, certificate); err != nil {
		return nil, err
	}
	return &conclavev1.JoinResponse{ClusterId: m.id.Cluster, Members: m.members.neighbours()}, nil
}

// ClusterAt returns the cluster that the node at an API address claims to belong to. It is empty if the node has none or does not
// respond. The result is not authenticated; use it only for warnings.
func ClusterAt(ctx context.Context, address string) string {
	shown, _ := attestation.AuthoritiesAt(ctx, address) // none if there is no response
	for _, c := range shown {
		if id, ok := custody.CertifiedCluster(c); ok {
			return id
		}
	}
	return ""
}

// gossipAddress returns the address at which others reach this node's gossip.
func gossipAddress(cfg ListenConfig, bound string) string {
	if cfg.Advertise != "" {
		return cfg.Advertise
	}
	return bound
}
