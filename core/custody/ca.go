package custody

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"math/big"
	"net"
	"net/url"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/core/fault"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/access/attestation"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
	"github.com/conclave-secrets/conclave/seal"
)

// An Authority is the cluster's CA, which signs the nodes' certificates. Its key is stored encrypted, so any unsealed node can
// sign, but a thief with a disk cannot.
type Authority struct {
	Certificate *x509.Certificate
	// GossipKey is the first gossip encryption key; see gossipkeys.go.
	GossipKey []byte

	key  crypto.Signer
	rand io.Reader
}

const (
	caLifetime = 20 * 365 * 24 * time.Hour
	// NodeLife is the lifetime of a node's certificate. It limits how long Vault clients may take a removed or stolen node for a
	// member; for Conclave's clients the limit is VouchedFor. A node renews its certificate after two thirds of this time
	// (RenewalTime). Other members accept an expired one.
	NodeLife = 10 * 24 * time.Hour
	// VouchedFor is how long a new certificate attests that its node is a member (package attestation). It is long enough for
	// clients whose clocks are wrong by hours. Members get a new certificate every attestInterval.
	VouchedFor     = 24 * time.Hour
	attestInterval = time.Hour
	// clockSkew is how far a node's certificate is backdated. It covers a hardware clock in any time zone's local time.
	clockSkew = 24 * time.Hour
)

// AuthorityKey is the key of the CA's record.
var AuthorityKey = fsm.Key{byte(txn.SpaceAuthority), txn.RecordAuthority}

// clusterName, followed by the cluster's id, is the name in the CA certificate.
const clusterName = "Conclave cluster "

// CertifiedCluster returns the cluster id in a CA certificate.
func CertifiedCluster(c *x509.Certificate) (id string, ok bool) {
	return strings.CutPrefix(c.Subject.CommonName, clusterName)
}

// NodeName returns the name in a node's certificate. Other nodes verify this name, whatever the node's address.
func NodeName(nodeID string) string { return nodeID + nodeSuffix }

const nodeSuffix = ".node.conclave"

// CertifiedNode returns the id of the node that a certificate names. ok is false if it names no node or
// several. The caller must have verified the certificate.
func CertifiedNode(c *x509.Certificate) (nodeID string, ok bool) {
	for _, name := range c.DNSNames {
		at := len(name) - len(nodeSuffix)
		if at < 0 || !strings.EqualFold(name[at:], nodeSuffix) { // names are verified case-insensitively
			continue
		}
		if nodeID != "" || at == 0 {
			return "", false
		}
		nodeID = name[:at]
	}
	return nodeID, nodeID != ""
}

// RenewalTime returns when a node should renew its certificate: after two thirds of its lifetime, which leaves a third to find an
// unsealed node that can sign.
func RenewalTime(c *x509.Certificate) time.Time {
	return c.NotBefore.Add(c.NotAfter.Sub(c.NotBefore) / 3 * 2)
}

// VouchTime returns when a node should renew the membership attestation in its certificate. It is in the past if the certificate
// has none, because an earlier release signed it.
func VouchTime(c *x509.Certificate) time.Time {
	until, ok := attestation.Until(c)
	if !ok {
		return c.NotBefore
	}
	return until.Add(attestInterval - VouchedFor)
}

// NewAuthority creates a cluster's CA and its first gossip key.
func NewAuthority(rand io.Reader, cluster seal.ClusterID, now time.Time) (*Authority, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand)
	if err != nil {
		return nil, fmt.Errorf("generating the CA key: %w", err)
	}
	a := &Authority{key: key, rand: rand, GossipKey: make([]byte, gossipKeySize)}
	if _, err := io.ReadFull(rand, a.GossipKey); err != nil {
		return nil, fmt.Errorf("generating the gossip key: %w", err)
	}
	serial, err := newSerial(rand)
	if err != nil {
		return nil, err
	}
	template := &x509.Certificate{
		SerialNumber: serial, Subject: pkix.Name{CommonName: clusterName + cluster.String()},
		NotBefore: now.Add(-caLifetime), NotAfter: now.Add(caLifetime), // a wrong clock must not invalidate a CA that clients have pinned
		IsCA: true, BasicConstraintsValid: true, MaxPathLenZero: true,
		KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
	}
	der, err := x509.CreateCertificate(rand, template, template, key.Public(), key)
	if err != nil {
		return nil, fmt.Errorf("creating the CA certificate: %w", err)
	}
	a.Certificate, err = x509.ParseCertificate(der)
	return a, err
}

func newSerial(rand io.Reader) (*big.Int, error) {
	raw := make([]byte, 16)
	if _, err := io.ReadFull(rand, raw); err != nil {
		return nil, fmt.Errorf("generating a serial number: %w", err)
	}
	raw[0] &= 0x7f // RFC 5280 requires a positive number
	return new(big.Int).SetBytes(raw), nil
}

func (t *Tx) PutAuthority(a *Authority) error {
	m, err := a.message()
	if err != nil {
		return err
	}
	return t.PutMessage(AuthorityKey, m, nil)
}

// message returns the CA in its stored form.
func (a *Authority) message() (*storev1.Authority, error) {
	key, err := x509.MarshalPKCS8PrivateKey(a.key)
	if err != nil {
		return nil, fmt.Errorf("encoding the CA key: %w", err)
	}
	return &storev1.Authority{CertificateDer: a.Certificate.Raw, PrivateKeyPkcs8: key, GossipKey: a.GossipKey}, nil
}

func (t *Tx) Authority(rand io.Reader) (*Authority, error) {
	var kept storev1.Authority
	if _, err := t.Message(AuthorityKey, &kept); err != nil { // the first batch of a cluster writes this record
		return nil, err
	}
	cert, err := x509.ParseCertificate(kept.CertificateDer)
	if err != nil {
		return nil, fmt.Errorf("reading the CA certificate: %w", err)
	}
	parsed, err := x509.ParsePKCS8PrivateKey(kept.PrivateKeyPkcs8)
	if err != nil {
		return nil, errors.New("reading the CA key: it does not parse")
	}
	key, ok := parsed.(crypto.Signer)
	if !ok {
		return nil, errors.New("reading the CA key: it cannot sign")
	}
	return &Authority{Certificate: cert, GossipKey: kept.GossipKey, key: key, rand: rand}, nil
}

// PEM returns the CA certificate, for clients and nodes to trust.
func (a *Authority) PEM() []byte {
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: a.Certificate.Raw})
}

// NameHosts adds the hosts of addresses (HOST:PORT) to the names in a certificate. It ignores addresses without
// a host.
func NameHosts(template *x509.Certificate, addresses ...string) {
	for _, address := range addresses {
		host, _, err := net.SplitHostPort(address)
		if err != nil || host == "" {
			continue
		}
		if ip := net.ParseIP(host); ip != nil {
			template.IPAddresses = append(template.IPAddresses, ip)
		} else {
			template.DNSNames = append(template.DNSNames, host)
		}
	}
}

// Sign returns a certificate, in PEM, for the node with the given id and public key. Peers know the node by its
// NodeName, and clients by the hosts in its addresses.
func (a *Authority) Sign(nodeID string, public crypto.PublicKey, addresses []string, now time.Time) ([]byte, error) {
	return a.Reissue(nodeID, &x509.Certificate{PublicKey: public}, addresses, now)
}

// Reissue is Sign for the key and the join index of an old certificate, which may be from any CA.
func (a *Authority) Reissue(nodeID string, old *x509.Certificate, addresses []string, now time.Time) ([]byte, error) {
	template := &x509.Certificate{
		DNSNames:    []string{NodeName(nodeID), "localhost"},
		IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1), net.IPv6loopback},
	}
	NameHosts(template, addresses...)
	if only, ok := CertifiedNode(template); !ok || only != nodeID {
		return nil, fault.Refuse(conclavev1.Reason_REASON_INVALID, "an address of the node is the name of another node", "")
	}
	return a.issue(nodeID, old, template, now)
}

// ErrNotIssued: the certificate to renew is not a node certificate of this CA.
var ErrNotIssued = errors.New("the certificate was not issued to a node by this cluster")

// Renew returns a new certificate, in PEM, with the node, key and hosts of an old one. So the caller gets no
// name that it did not have.
func (a *Authority) Renew(old *x509.Certificate, now time.Time) ([]byte, error) {
	nodeID, ok := CertifiedNode(old)
	if !ok || old.CheckSignatureFrom(a.Certificate) != nil {
		return nil, ErrNotIssued
	}
	return a.issue(nodeID, old, &x509.Certificate{DNSNames: old.DNSNames, IPAddresses: old.IPAddresses}, now)
}

// issue signs a certificate with the names of template, and the key and the join index of old.
func (a *Authority) issue(nodeID string, old, template *x509.Certificate, now time.Time) ([]byte, error) {
	serial, err := newSerial(a.rand)
	if err != nil {
		return nil, err
	}
	template.SerialNumber, template.Subject = serial, pkix.Name{CommonName: nodeID}
	template.NotBefore, template.NotAfter = now.Add(-clockSkew), now.Add(NodeLife)
	if end := a.Certificate.NotAfter; template.NotAfter.After(end) {
		template.NotAfter = end // the certificate is useless once the CA has expired
	}
	if start := a.Certificate.NotBefore; template.NotAfter.Before(start) { // not even other members would accept it
		return nil, fmt.Errorf("it is %v by the members' clocks, and the CA is valid from %v: correct the clocks", now.UTC(), start)
	}
	template.URIs = []*url.URL{attestation.WithJoined(attestation.URL(now.Add(VouchedFor)), attestation.Joined(old))}
	template.KeyUsage = x509.KeyUsageDigitalSignature
	template.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth}
	der, err := x509.CreateCertificate(a.rand, template, a.Certificate, old.PublicKey, a.key)
	if err != nil {
		return nil, fmt.Errorf("signing the certificate of node %s: %w", nodeID, err)
	}
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), nil
}
