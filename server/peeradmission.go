package server

import (
	"context"
	"crypto/x509"

	"github.com/conclave-secrets/conclave/internal/access/attestation"
	"github.com/conclave-secrets/conclave/server/certs"
)

// allowed reports whether another node with a certificate from the cluster's CA may connect to this one (cluster/admission.go). A
// node that is still starting admits all, so that it can repair its log.
func (m *member) allowed(nodeID string) bool {
	node := m.nodeNow.Load()
	return node == nil || node.Admits(nodeID, m.joinIndex(nodeID))
}

// noteJoined records the join index in a verified certificate.
func (m *member) noteJoined(nodeID string, c *x509.Certificate) {
	m.joinedAt.Store(nodeID, attestation.Joined(c))
}

func (m *member) joinIndex(nodeID string) uint64 {
	stored, _ := m.joinedAt.Load(nodeID)
	joined, _ := stored.(uint64)
	return joined
}

// closeRemoved closes the connections of removed nodes, and forgets their join indexes.
func (m *member) closeRemoved() {
	m.transport.CloseRemoved()
	for nodeID := range m.joinedAt.Range {
		if !m.allowed(nodeID.(string)) {
			m.joinedAt.Delete(nodeID)
		}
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
