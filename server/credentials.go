package server

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"log/slog"
	"math/big"
	"net"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/conclave-secrets/conclave/core/custody"
)

// joinServerName is what a joining node asks for in its handshake, to be shown
// the cluster's own certificate even where clients are shown another one.
const joinServerName = "join.conclave"

// credentials is what this node proves itself with. It changes when the node
// becomes a member, and when its certificate is renewed; connections made later
// use what is there then. What was made before goes on: an old certificate is
// not wrong before its end.
type credentials struct {
	custom *tlsFiles // for clients, when the operator gave a certificate; else nil

	mu        sync.Mutex
	own       *tls.Certificate    // with Leaf set
	standIn   *tls.Certificate    // for clients, in place of an own that has expired; or nil
	trusts    []*x509.Certificate // the authorities; the first signs. None before the node is a member
	authority *x509.CertPool      // of trusts; nil before the node is a member
	pem       []byte              // what clients must trust
}

// newCredentials starts with the node's certificate, or, before it has one,
// with one that it signs itself.
func newCredentials(id *identity, cfg Config, logger *slog.Logger) (*credentials, error) {
	c := &credentials{}
	if cfg.API.TLSCertFile != "" {
		var err error
		if c.custom, err = openTLSFiles(cfg.API.tlsNames(), os.ReadFile, time.Now, logger); err != nil {
			return nil, err
		}
	}
	if id.member() {
		if err := c.adopt(id); err != nil {
			return nil, err
		}
		if wallTime().Before(c.own.Leaf.NotAfter) {
			return c, nil
		}
	}
	first, err := selfSigned(id, cfg)
	if err != nil {
		return nil, err
	}
	if id.member() {
		c.standIn = first
	} else {
		c.own = first
	}
	c.pem = encodeCertificate(first.Leaf.Raw)
	return c, nil
}

// selfSigned is the certificate of a node that has none to show: it is not born
// into a cluster yet, or it was down for so long that its own has expired. Then
// clients must be able to reach it all the same, for once it is unsealed it can
// renew its own. They trust it by its ca.pem, as they do a new one.
func selfSigned(id *identity, cfg Config) (*tls.Certificate, error) {
	key, err := id.key()
	if err != nil {
		return nil, err
	}
	der, err := selfSign(id.NodeID, key, cfg.API.Address, cfg.API.Advertise)
	if err != nil {
		return nil, err
	}
	leaf, err := x509.ParseCertificate(der)
	if err != nil {
		return nil, fmt.Errorf("reading the node's first certificate: %w", err)
	}
	return &tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key, Leaf: leaf}, nil
}

func encodeCertificate(der []byte) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
}

// adopt goes over to the certificate that the cluster's authority signed.
func (c *credentials) adopt(id *identity) error {
	key, err := id.key()
	if err != nil {
		return err
	}
	leaf, err := parseCertificate(id.CertificatePEM)
	if err != nil {
		return fmt.Errorf("reading the node's certificate: %w", err)
	}
	trusted, err := parseCertificates(id.AuthorityPEM)
	if err != nil {
		return fmt.Errorf("reading the authority's certificate: %w", err)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.trustOnly(trusted)
	c.show(leaf, key)
	return nil
}

// trustOnly has connections from now on believe these authorities. The caller holds mu.
func (c *credentials) trustOnly(trusted []*x509.Certificate) {
	c.trusts, c.authority = trusted, x509.NewCertPool()
	for _, each := range trusted {
		c.authority.AddCert(each)
	}
	if c.standIn == nil {
		c.pem = encodeCertificates(trusted)
	}
}

// show has connections from now on see leaf. The caller holds mu.
func (c *credentials) show(leaf *x509.Certificate, key crypto.PrivateKey) {
	c.own = &tls.Certificate{Certificate: [][]byte{leaf.Raw}, PrivateKey: key, Leaf: leaf}
	if signer := signerOf(leaf, c.trusts); signer != nil {
		c.own.Certificate = append(c.own.Certificate, signer.Raw) // a joining node knows its hash only
	}
	c.standIn, c.pem = nil, encodeCertificates(c.trusts)
}

// signerOf is the one of authorities that signed a certificate; nil: none.
func signerOf(leaf *x509.Certificate, authorities []*x509.Certificate) *x509.Certificate {
	for _, each := range authorities {
		if leaf.CheckSignatureFrom(each) == nil {
			return each
		}
	}
	return nil
}

// follow goes over to other authorities. One of them must be trusted already.
func (c *credentials) follow(authorities []*x509.Certificate) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !slices.ContainsFunc(authorities, func(next *x509.Certificate) bool { return slices.ContainsFunc(c.trusts, next.Equal) }) {
		return errStrangers
	}
	c.trustOnly(authorities)
	return nil
}

// errStrangers: the members trust only authorities of which this node knows none.
var errStrangers = errors.New("this node trusts none of the cluster's authorities")

// upToDate tells whether the authority that signs now has signed the node's certificate.
func (c *credentials) upToDate() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.own.Leaf.CheckSignatureFrom(c.trusts[0]) == nil
}

// settle has clients see the node's own certificate again, if the time is not what it seemed to be
// when the node started, and tells whether that changed anything.
func (c *credentials) settle(now time.Time) (changed bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.standIn == nil || !now.Before(c.own.Leaf.NotAfter) {
		return false
	}
	c.standIn, c.pem = nil, encodeCertificates(c.trusts)
	return true
}

// errCertificate: a certificate is not what this node can prove itself with.
var errCertificate = errors.New("the certificate is not this node's")

// renewed checks a new certificate of this node against the one it has, and
// goes over to it.
func (c *credentials) renewed(leaf *x509.Certificate) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := sameNode(c.own.Leaf, leaf, c.trusts); err != nil {
		return err
	}
	c.show(leaf, c.own.PrivateKey)
	return nil
}

// sameNode refuses a certificate with another node or key than old, or of
// none of the authorities.
func sameNode(old, leaf *x509.Certificate, authorities []*x509.Certificate) error {
	key, ok := old.PublicKey.(*ecdsa.PublicKey)
	before, named := custody.CertifiedNode(old)
	now, namedNow := custody.CertifiedNode(leaf)
	if !ok || !key.Equal(leaf.PublicKey) || !named || !namedNow || before != now {
		return errCertificate
	}
	if signerOf(leaf, authorities) == nil {
		return fmt.Errorf("%w: no authority of the cluster has signed it", errCertificate)
	}
	return nil
}

func parseCertificate(text []byte) (*x509.Certificate, error) {
	block, _ := pem.Decode(text)
	if block == nil {
		return nil, errors.New("it is not PEM")
	}
	return x509.ParseCertificate(block.Bytes)
}

// parseCertificates reads one certificate or more.
func parseCertificates(text []byte) (all []*x509.Certificate, err error) {
	for {
		block, rest := pem.Decode(text)
		if block == nil && len(all) > 0 {
			return all, nil
		}
		if block == nil {
			return nil, errors.New("it is not PEM")
		}
		c, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return nil, err
		}
		all, text = append(all, c), rest
	}
}

func encodeCertificates(all []*x509.Certificate) (text []byte) {
	for _, c := range all {
		text = append(text, encodeCertificate(c.Raw)...)
	}
	return text
}

func (c *credentials) current() *tls.Certificate {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.own
}

// trusted is the PEM that clients of this node must trust.
func (c *credentials) trusted() []byte {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.pem
}

// forClients is the configuration of the public listener. Who asks for
// joinServerName is a node: it is shown the cluster's own certificate, and may
// show that it is a member by its own. Nobody else is asked for a certificate.
func (c *credentials) forClients() *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS13,
		GetConfigForClient: func(h *tls.ClientHelloInfo) (*tls.Config, error) {
			if h.ServerName == joinServerName {
				return c.forNodes(), nil
			}
			return nil, nil // this very configuration
		},
		GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) {
			if c.custom != nil {
				return c.custom.current().cert, nil
			}
			c.mu.Lock()
			defer c.mu.Unlock()
			if c.standIn != nil {
				return c.standIn, nil
			}
			return c.own, nil
		},
	}
}

func (c *credentials) forNodes() *tls.Config {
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

// ofNode refuses a certificate that is of none of the authorities, expired or not: a member that
// was away for longer than its certificate lives comes for another.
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

// forPeers is the configuration between members.
func (c *credentials) forPeers() *tls.Config {
	return &tls.Config{
		MinVersion:           tls.VersionTLS13,
		GetCertificate:       func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return c.current(), nil },
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return c.current(), nil },
	}
}

// authorities vouch for members.
func (c *credentials) authorities() *x509.CertPool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.authority
}

// selfSign makes the certificate of a node that belongs to no cluster yet. It is
// good for one thing: to found or join one.
func selfSign(nodeID string, key *ecdsa.PrivateKey, addresses ...string) ([]byte, error) {
	var serial [16]byte
	if _, err := rand.Read(serial[:]); err != nil {
		return nil, fmt.Errorf("drawing a serial number: %w", err)
	}
	now := wallTime()
	template := &x509.Certificate{
		SerialNumber: new(big.Int).SetBytes(serial[1:]), Subject: pkix.Name{CommonName: nodeID},
		NotBefore: now.Add(-time.Hour), NotAfter: now.Add(365 * 24 * time.Hour),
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
