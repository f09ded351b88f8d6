package server

import (
	"context"
	"crypto/x509"

	"github.com/conclave-secrets/conclave/cluster"
	"github.com/conclave-secrets/conclave/internal/access/attestation"
	"github.com/conclave-secrets/conclave/server/certs"
)

// allowed reports whether another node with a certificate from the cluster's CA may connect to this one (cluster/admission.go). A
// node that is still starting admits all, so that it can repair its log.
func (m *member) allowed(nodeID string) bool {
	stored, _ := m.joinedAt.Load(nodeID)
	joined, _ := stored.(uint64)
	node := m.nodeNow.Load()
	return node == nil || node.Admits(nodeID, joined)
}

// noteJoined records the join index in a verified certificate. That of a read replica is not needed.
func (m *member) noteJoined(nodeID string, c *x509.Certificate) {
	if !cluster.IsReader(nodeID) {
		m.joinedAt.Store(nodeID, attestation.Joined(c))
	}
}

// withJoinIndex signs the certificate of a node that has just been added again, with an index at which it was a member.
func (m *member) withJoinIndex(ctx context.Context, certificate []byte) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, admissionTimeout)
	defer cancel()
	index, err := m.node.ReadIndex(ctx)
	if err != nil {
		return nil, err
	}
	c, err := certs.Parse(certificate)
	if err != nil {
		return nil, err
	}
	c.URIs[0] = attestation.WithJoined(c.URIs[0], index)
	certificate, _, err = m.services.Admission.Renew(c)
	return certificate, err
}
