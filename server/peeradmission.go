package server

import (
	"context"
	"crypto/x509"
	"sync"

	"github.com/conclave-secrets/conclave/cluster"
	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/internal/access/attestation"
	"github.com/conclave-secrets/conclave/server/certs"
	"github.com/conclave-secrets/conclave/transport/peer"
)

// A peerAdmission decides which nodes may connect to the peer port.
type peerAdmission struct {
	node      *lateRef[cluster.Node]
	transport *lateRef[peer.Transport]

	joinedAt sync.Map // node id to the join index in its certificate, a uint64
}

// allowed reports whether another node with a certificate from the cluster's CA may connect to this one (cluster/admission.go). A
// node that is still starting admits all, so that it can repair its log.
func (a *peerAdmission) allowed(nodeID string) bool {
	node := a.node.get()
	return node == nil || node.Admits(nodeID, a.joinIndex(nodeID))
}

// noteJoined records the join index in a verified certificate.
func (a *peerAdmission) noteJoined(nodeID string, c *x509.Certificate) {
	a.joinedAt.Store(nodeID, attestation.Joined(c))
}

func (a *peerAdmission) joinIndex(nodeID string) uint64 {
	stored, _ := a.joinedAt.Load(nodeID)
	joined, _ := stored.(uint64)
	return joined
}

// closeRemoved closes the connections of removed nodes, and forgets their join indexes.
func (a *peerAdmission) closeRemoved() {
	a.transport.get().CloseRemoved()
	for nodeID := range a.joinedAt.Range {
		if !a.allowed(nodeID.(string)) {
			a.joinedAt.Delete(nodeID)
		}
	}
}

// withJoinIndex signs the certificate of a node that has just been added again, with an index at which it was a member.
func withJoinIndex(ctx context.Context, node *cluster.Node, signer *core.Admission, certificate []byte) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, admissionTimeout)
	defer cancel()
	index, err := node.ReadIndex(ctx)
	if err != nil {
		return nil, err
	}
	c, err := certs.Parse(certificate)
	if err != nil {
		return nil, err
	}
	c.URIs[0] = attestation.WithJoined(c.URIs[0], index)
	certificate, _, err = signer.Renew(c)
	return certificate, err
}
