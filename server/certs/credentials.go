package certs

import (
	"cmp"
	"crypto"
	"crypto/ecdsa"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"math/big"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/conclave-secrets/conclave/core/custody"
	"github.com/conclave-secrets/conclave/internal/access/attestation"
	"github.com/conclave-secrets/conclave/internal/telemetry/metrics"
	"github.com/conclave-secrets/conclave/storage/vfs"
)

// Credentials are this node's TLS certificates. They change when the node becomes a member and when its certificate is renewed;
// each new connection uses the newest. Existing connections stay open, because an old certificate remains valid until it expires.
type Credentials struct {
	custom *Files // the operator's certificate for clients, or nil

	mu        sync.Mutex
	own       *tls.Certificate    // with Leaf set
	standIn   *tls.Certificate    // presented to clients while own is expired or not yet valid; or nil
	trusts    []*x509.Certificate // the trusted CAs; the first one signs. Empty until the node is a member
	authority *x509.CertPool      // pool of trusts; nil until the node is a member
	pem       []byte              // the CA bundle for clients
}

// An Identity is the part of a node's identity that concerns certificates.
type Identity struct {
	NodeID                   string
	Key                      *ecdsa.PrivateKey
	Member                   bool // it belongs to a cluster, and the next two fields are set, in PEM
	Certificate, Authorities []byte
}

// New returns credentials with the node's certificate or, if it has none yet, with a self-signed one for its addresses. custom is
// the operator's certificate for clients, or nil.
func New(id Identity, custom *Files, now time.Time, addresses ...string) (*Credentials, error) {
	c := &Credentials{custom: custom}
	if id.Member {
		if err := c.Adopt(id); err != nil {
			return nil, err
		}
		if validAt(c.own.Leaf, now) {
			return c, nil
		}
	}
	first, err := selfSigned(id, now, addresses)
	if err != nil {
		return nil, err
	}
	if id.Member {
		c.standIn = first
	} else {
		c.own = first
	}
	c.pem = Encode(first.Leaf.Raw)
	return c, nil
}

func validAt(c *x509.Certificate, t time.Time) bool {
	return !t.Before(c.NotBefore) && t.Before(c.NotAfter)
}

// ValidAt reports whether the cluster-issued certificate is valid at t. An operator's own certificate is not checked: it is the
// same on all nodes, so failing health checks would only lock out the clients that accept it.
func (c *Credentials) ValidAt(t time.Time) bool {
	return c.custom != nil || validAt(c.Current().Leaf, t)
}

// selfSigned returns the certificate for a node that has no usable one: it is not in a cluster yet, or its certificate has
// expired or was dated by wrong clocks. Clients must still be able to reach the node, because it can renew its certificate once
// it is unsealed. They trust it through its ca.pem, as they do a new node.
func selfSigned(id Identity, now time.Time, addresses []string) (*tls.Certificate, error) {
	der, err := selfSign(id.NodeID, id.Key, now, addresses...)
	if err != nil {
		return nil, err
	}
	leaf, err := x509.ParseCertificate(der)
	if err != nil {
		return nil, fmt.Errorf("reading the node's first certificate: %w", err)
	}
	return &tls.Certificate{Certificate: [][]byte{der}, PrivateKey: id.Key, Leaf: leaf}, nil
}

// Adopt switches to the certificate signed by the cluster's CA.
func (c *Credentials) Adopt(id Identity) error {
	leaf, err := Parse(id.Certificate)
	if err != nil {
		return fmt.Errorf("reading the node's certificate: %w", err)
	}
	trusted, err := ParseAll(id.Authorities)
	if err != nil {
		return fmt.Errorf("reading the CA certificate: %w", err)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.trustOnly(trusted)
	c.present(leaf, id.Key)
	return nil
}

// trustOnly makes new connections trust only these CAs. The caller holds mu.
func (c *Credentials) trustOnly(trusted []*x509.Certificate) {
	c.trusts, c.authority = trusted, x509.NewCertPool()
	for _, each := range trusted {
		c.authority.AddCert(each)
	}
	if c.standIn == nil {
		c.pem = encodeAll(trusted)
	}
}

// present makes new connections use leaf. The caller holds mu.
func (c *Credentials) present(leaf *x509.Certificate, key crypto.PrivateKey) {
	c.own = &tls.Certificate{Certificate: [][]byte{leaf.Raw}, PrivateKey: key, Leaf: leaf}
	if signer := signerOf(leaf, c.trusts); signer != nil {
		c.own.Certificate = append(c.own.Certificate, signer.Raw) // a joining node knows only the CA's hash
	}
	c.standIn, c.pem = nil, encodeAll(c.trusts)
}

// signerOf returns the CA that signed leaf, or nil.
func signerOf(leaf *x509.Certificate, authorities []*x509.Certificate) *x509.Certificate {
	for _, each := range authorities {
		if leaf.CheckSignatureFrom(each) == nil {
			return each
		}
	}
	return nil
}

// Follow switches to a new set of CAs, one of which must already be trusted.
func (c *Credentials) Follow(authorities []*x509.Certificate) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !slices.ContainsFunc(authorities, func(next *x509.Certificate) bool { return slices.ContainsFunc(c.trusts, next.Equal) }) {
		return ErrStrangers
	}
	c.trustOnly(authorities)
	return nil
}

// ErrStrangers means that this node trusts none of the cluster's current CAs.
var ErrStrangers = errors.New("this node trusts none of the cluster's CAs")

// UpToDate reports whether the node's certificate was signed by the current signing CA.
func (c *Credentials) UpToDate() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.own.Leaf.CheckSignatureFrom(c.trusts[0]) == nil
}

// settle presents the node's own certificate to clients again if it turns out to be valid, because the time at startup was wrong.
// It reports whether anything changed.
func (c *Credentials) settle(now time.Time) (changed bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.standIn == nil || !validAt(c.own.Leaf, now) {
		return false
	}
	c.standIn, c.pem = nil, encodeAll(c.trusts)
	return true
}

// errCertificate means that a certificate does not identify this node.
var errCertificate = errors.New("the certificate is not this node's")

// renewed checks a new certificate against the node's current one, and switches to it.
func (c *Credentials) renewed(leaf *x509.Certificate) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := sameNode(c.own.Leaf, leaf, c.trusts); err != nil {
		return err
	}
	c.present(leaf, c.own.PrivateKey)
	return nil
}

// sameNode rejects a certificate whose node or key differs from old's, or that none of the CAs signed.
func sameNode(old, leaf *x509.Certificate, authorities []*x509.Certificate) error {
	key, ok := old.PublicKey.(*ecdsa.PublicKey)
	before, named := custody.CertifiedNode(old)
	now, namedNow := custody.CertifiedNode(leaf)
	if !ok || !key.Equal(leaf.PublicKey) || !named || !namedNow || before != now {
		return errCertificate
	}
	if signerOf(leaf, authorities) == nil {
		return fmt.Errorf("%w: none of the cluster's CAs has signed it", errCertificate)
	}
	return nil
}

// Current returns the certificate that the node presents to other nodes.
func (c *Credentials) Current() *tls.Certificate {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.own
}

// Trusted returns the CA bundle, in PEM, that clients of this node must trust.
func (c *Credentials) Trusted() []byte {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.pem
}

// ForClients returns the TLS configuration of the gRPC listener, which browsers do not use. A caller that requests
// attestation.JoinServerName is a node: it gets the cluster-issued certificate, and may present its own to prove membership.
// Other clients may present any certificate, which only the cert auth method verifies.
func (c *Credentials) ForClients() *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS13, ClientAuth: tls.RequestClientCert,
		GetConfigForClient: func(h *tls.ClientHelloInfo) (*tls.Config, error) {
			if h.ServerName == attestation.JoinServerName {
				return c.forNodes(), nil
			}
			return nil, nil // use this configuration
		},
		GetCertificate: func(h *tls.ClientHelloInfo) (*tls.Certificate, error) {
			c.mu.Lock()
			own := cmp.Or(c.standIn, c.own)
			c.mu.Unlock()
			if c.custom != nil {
				return forName(h.ServerName, c.custom.current().cert, own), nil
			}
			return own, nil
		},
	}
}

// forName returns the operator's certificate, unless only the node's own is valid for the requested name.
func forName(name string, custom, own *tls.Certificate) *tls.Certificate {
	valid := func(c *tls.Certificate) bool { return c != nil && c.Leaf != nil && c.Leaf.VerifyHostname(name) == nil }
	if valid(own) && !valid(custom) {
		return own
	}
	return custom
}

func (c *Credentials) forNodes() *tls.Config {
	c.mu.Lock()
	defer c.mu.Unlock()
	cfg := &tls.Config{
		MinVersion: tls.VersionTLS13, Certificates: []tls.Certificate{*c.own}, NextProtos: []string{"h2"},
	}
	if c.authority != nil {
		cfg.ClientAuth, cfg.ClientCAs = tls.RequestClientCert, c.authority
		cfg.VerifyConnection = ofNode(c.trusts)
	}
	return cfg
}

// ofNode rejects a certificate that none of the CAs signed. It accepts an expired one, because a member that was down past its
// certificate's lifetime must be able to renew it.
func ofNode(authorities []*x509.Certificate) func(tls.ConnectionState) error {
	return func(s tls.ConnectionState) error {
		if len(s.PeerCertificates) == 0 {
			return nil
		}
		if signerOf(s.PeerCertificates[0], authorities) == nil {
			return errCertificate
		}
		return nil
	}
}

// ForPeers returns the TLS configuration for connections between members.
func (c *Credentials) ForPeers() *tls.Config {
	return &tls.Config{
		MinVersion:           tls.VersionTLS13,
		GetCertificate:       func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return c.Current(), nil },
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return c.Current(), nil },
	}
}

// Authorities returns the CAs that sign members' certificates.
func (c *Credentials) Authorities() *x509.CertPool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.authority
}

// selfSignedLifetime applies in both directions, because the node has no other clock to check its own against.
const selfSignedLifetime = 20 * 365 * 24 * time.Hour

// selfSign creates the certificate of a node that has no cluster yet. It serves only to initialise or join one.
func selfSign(nodeID string, key *ecdsa.PrivateKey, now time.Time, addresses ...string) ([]byte, error) {
	var serial [16]byte
	if _, err := rand.Read(serial[:]); err != nil {
		return nil, fmt.Errorf("generating a serial number: %w", err)
	}
	template := &x509.Certificate{
		SerialNumber: new(big.Int).SetBytes(serial[1:]), Subject: pkix.Name{CommonName: nodeID},
		NotBefore: now.Add(-selfSignedLifetime), NotAfter: now.Add(selfSignedLifetime),
		KeyUsage: x509.KeyUsageDigitalSignature | x509.KeyUsageCertSign, IsCA: true, BasicConstraintsValid: true,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
		DNSNames:    []string{custody.NodeName(nodeID), "localhost"},
		IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1), net.IPv6loopback},
	}
	custody.NameHosts(template, addresses...)
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return nil, fmt.Errorf("making the node's first certificate: %w", err)
	}
	return der, nil
}

// ForNode returns the TLS configuration for calling another member's API, with this node's certificate as the client certificate.
// The server must be the node id, or any other member if id is empty. Standard verification is replaced, not skipped: the
// requested name (attestation.JoinServerName) is not the name that the certificate must have.
func (c *Credentials) ForNode(id string) *tls.Config {
	c.mu.Lock()
	defer c.mu.Unlock()
	roots := c.authority
	return &tls.Config{
		MinVersion: tls.VersionTLS13, ServerName: attestation.JoinServerName, InsecureSkipVerify: true,
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return c.Current(), nil },
		VerifyConnection: func(s tls.ConnectionState) error {
			shown, expected := s.PeerCertificates[0], id
			if found, ok := custody.CertifiedNode(shown); ok && id == "" {
				expected = found
			}
			_, err := shown.Verify(x509.VerifyOptions{Roots: roots, DNSName: custody.NodeName(expected),
				KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}})
			return err
		},
	}
}

// trustedNow returns the CA certificates.
func (c *Credentials) trustedNow() []*x509.Certificate {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.trusts
}

// Numbers returns metrics for the certificates' expiry.
func (c *Credentials) Numbers() (all metrics.Samples) {
	if c.custom != nil {
		all = c.custom.Numbers()
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.trusts) == 0 { // the node has no cluster-issued certificate yet
		return all
	}
	return slices.Concat(all, expiry(c.own, "node"), metrics.Samples{metrics.Certificates.At(c.trusts[0].NotAfter, "authority")})
}

// expiry returns the expiry metric of c, which may be nil.
func expiry(c *tls.Certificate, which string) metrics.Samples {
	if c == nil || c.Leaf == nil {
		return nil
	}
	return metrics.Samples{metrics.Certificates.At(c.Leaf.NotAfter, which)}
}

// Custom returns the operator's certificate for clients, or nil.
func (c *Credentials) Custom() *Files { return c.custom }

// Signed reports whether a CA that this node trusts signed leaf.
func (c *Credentials) Signed(leaf *x509.Certificate) bool {
	return signerOf(leaf, c.trustedNow()) != nil
}

// Publish writes the certificates that clients of this node must trust to a file.
func (c *Credentials) Publish(path string) error {
	if err := vfs.AtomicWrite(vfs.Default, path, c.Trusted()); err != nil {
		return fmt.Errorf("writing %s: %w", path, err)
	}
	return nil
}
