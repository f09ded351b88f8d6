package peer

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"strings"
)

// nameSuffix turns a node's id into the DNS name in its certificate.
const nameSuffix = ".node.conclave"

const (
	protocolRaft = "conclave-raft/1"
	protocolNode = "conclave-node/1"
	protocolWho  = "conclave-who/1" // only a handshake
)

var (
	// ErrNotAllowed means that the other end is not a member of this cluster.
	ErrNotAllowed = errors.New("peer is not allowed")
	// ErrNoIdentity means that the other end's certificate names no node, or several.
	ErrNoIdentity = errors.New("certificate does not name exactly one node")
)

// CertificateName is the DNS name that the certificate of the node id must have.
func CertificateName(id string) string { return id + nameSuffix }

// nodeID returns the id of the single node that a verified certificate names.
func nodeID(c *x509.Certificate) (string, error) {
	found := ""
	for _, name := range c.DNSNames {
		at := len(name) - len(nameSuffix)
		if at <= 0 || !strings.EqualFold(name[at:], nameSuffix) { // as TLS compares names
			continue
		}
		if found != "" {
			return "", ErrNoIdentity
		}
		found = name[:at]
	}
	if found == "" {
		return "", ErrNoIdentity
	}
	return found, nil
}

// genuine returns a handshake check that the other end's certificate was signed by a trusted CA, for name (empty: any). It
// ignores expiry: the current membership authorizes peers, and certificates only identify them. A cluster that was down for
// longer than their lifetime, or a node whose clock is off by weeks, must still connect. The chain is verified as of the
// certificate's expiry, because a CA signs no certificate that outlives it.
func genuine(authorities func() *x509.CertPool, name string, usage x509.ExtKeyUsage) func(tls.ConnectionState) error {
	return func(s tls.ConnectionState) error {
		if len(s.PeerCertificates) == 0 {
			return ErrNoIdentity
		}
		leaf, roots := s.PeerCertificates[0], authorities()
		if roots == nil { // nil would mean the system roots
			return ErrNotAllowed
		}
		_, err := leaf.Verify(x509.VerifyOptions{Roots: roots, DNSName: name, CurrentTime: leaf.NotAfter, KeyUsages: []x509.ExtKeyUsage{usage}})
		return err
	}
}

// admit returns the id of the node at the other end of a completed, verified handshake.
func admit(s tls.ConnectionState, allowed func(string) bool) (string, error) {
	if len(s.PeerCertificates) == 0 {
		return "", ErrNoIdentity
	}
	id, err := nodeID(s.PeerCertificates[0])
	if err != nil {
		return "", err
	}
	if !allowed(id) {
		return id, fmt.Errorf("node %s: %w", id, ErrNotAllowed)
	}
	return id, nil
}

// admit applies the transport's configuration to a completed, verified handshake.
func (t *Transport) admit(s tls.ConnectionState) (string, error) {
	return admit(s, func(id string) bool {
		if t.cfg.Verified != nil {
			t.cfg.Verified(id, s.PeerCertificates[0])
		}
		return t.cfg.Allowed(id)
	})
}

// serverTLS derives the configuration for incoming connections from base.
func serverTLS(base *tls.Config, authorities func() *x509.CertPool) *tls.Config {
	c := base.Clone()
	c.MinVersion = tls.VersionTLS13
	c.ClientAuth = tls.RequireAnyClientCert
	c.VerifyConnection = genuine(authorities, "", x509.ExtKeyUsageClientAuth)
	c.NextProtos = []string{protocolWho, protocolRaft, protocolNode}
	return c
}

// clientTLS derives from base the configuration for a connection to node id, using one of protocols.
func clientTLS(base *tls.Config, authorities func() *x509.CertPool, id string, protocols ...string) *tls.Config {
	c := base.Clone()
	c.MinVersion = tls.VersionTLS13
	c.ServerName = CertificateName(id)
	c.InsecureSkipVerify = true // standard verification is replaced, not skipped
	c.VerifyConnection = genuine(authorities, c.ServerName, x509.ExtKeyUsageServerAuth)
	c.NextProtos = protocols
	return c
}
