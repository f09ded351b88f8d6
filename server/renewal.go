package server

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"time"

	ggrpc "google.golang.org/grpc"
	grpccreds "google.golang.org/grpc/credentials"
	gstatus "google.golang.org/grpc/status"

	"github.com/conclave-secrets/conclave/internal/runtime/bounded"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
	"github.com/conclave-secrets/conclave/server/certs"
)

// proof converts the identity for package certs.
func (i *identity) proof() (certs.Identity, error) {
	key, err := i.key()
	return certs.Identity{NodeID: i.NodeID, Key: key, Member: i.member(), Certificate: i.CertificatePEM, Authorities: i.AuthorityPEM}, err
}

// adoptInto switches c to the certificate signed by the cluster's CA.
func (i *identity) adoptInto(c *certs.Credentials) error {
	proof, err := i.proof()
	if err != nil {
		return err
	}
	return c.Adopt(proof)
}

// takeRenewed makes the identity use the renewed certificate in the data directory, if there is one.
func (i *identity) takeRenewed(dir string) error {
	if !i.member() {
		return nil
	}
	newest, err := certs.Newest(dir, i.CertificatePEM, i.AuthorityPEM)
	if err == nil {
		i.CertificatePEM = newest
	}
	return err
}

// newCredentials returns the certificates with which a node starts.
func newCredentials(id *identity, cfg APIConfig, logger *slog.Logger) (_ *certs.Credentials, err error) {
	var custom *certs.Files
	if cfg.TLSCertFile != "" {
		if custom, err = openTLSFiles(cfg.tlsNames(), bounded.PEM.ReadFile, time.Now, logger); err != nil {
			return nil, err
		}
	}
	proof, err := id.proof()
	if err != nil {
		return nil, err
	}
	return certs.New(proof, custom, localTime(), cfg.Address, cfg.Advertise)
}

// errNoSigner means that no node can sign a sealed node's certificate.
var errNoSigner = errors.New("this node is sealed, and knows of no unsealed node; unseal it or another")

// renewalRequester returns a function that asks the known unsealed members in turn until one responds.
func renewalRequester(members *memberList, c *certs.Credentials) func(context.Context, *x509.Certificate) ([]byte, error) {
	return func(ctx context.Context, _ *x509.Certificate) ([]byte, error) {
		err := errNoSigner
		for id, meta := range members.heard() {
			if id == members.self || !meta.Unsealed {
				continue
			}
			text, askErr := requestRenewalAt(ctx, meta.APIAddress, c.ForNode(id))
			if askErr == nil {
				return text, nil
			}
			err = errors.Join(err, fmt.Errorf("asking node %s at %s: %s", id, meta.APIAddress, gstatus.Convert(askErr).Message()))
		}
		return nil, err
	}
}

func requestRenewalAt(ctx context.Context, address string, handshakes *tls.Config) (text []byte, err error) {
	conn, err := ggrpc.NewClient(address, ggrpc.WithTransportCredentials(grpccreds.NewTLS(handshakes)))
	if err != nil {
		return nil, err
	}
	answer, err := conclavev1.NewOperatorClient(conn).Join(ctx, &conclavev1.JoinRequest{})
	cerr := conn.Close()
	if err == nil {
		err = cerr
	}
	return answer.GetCertificatePem(), err
}

// Renew implements grpc.Node: it renews another member's certificate.
func (n *Node) Renew(_ context.Context, old *x509.Certificate) (*conclavev1.JoinResponse, error) {
	m, err := n.membership()
	if err != nil {
		return nil, err
	}
	id, err := m.members.certified(n.creds, old)
	if err != nil {
		return nil, err
	}
	certificate, authority, err := m.services.Admission.Renew(old)
	if err != nil {
		return nil, err
	}
	n.logger.Info("a member's certificate was renewed", "node", id)
	return &conclavev1.JoinResponse{ClusterId: m.id.Cluster, CertificatePem: certificate, CaPem: authority}, nil
}
