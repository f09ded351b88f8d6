package server

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"

	"github.com/conclave-secrets/conclave/core/upkeep"
	"github.com/conclave-secrets/conclave/seal"
)

// maxIssuerBytes limits the size of the names in a handshake, which allows 64 KiB.
const maxIssuerBytes = 32 << 10

// requestClientCerts makes the HTTP listener request a client certificate while an auth method could use one, and name the
// accepted issuers. Browsers use this listener too, and would otherwise prompt users to choose among all their certificates.
func requestClientCerts(n *Node, secure *tls.Config) *tls.Config {
	usual := secure.GetConfigForClient
	secure.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		cfg, err := usual(hello)
		if err != nil || cfg.ClientAuth != tls.NoClientCert { // http.client_ca_file already requests one
			return cfg, err
		}
		issuers, err := issuersAt(hello.Context(), n)
		if err != nil && !errors.Is(err, seal.ErrSealed) { // all other requests work without a certificate
			n.logger.Debug("not requesting a client certificate, because the auth methods cannot be read", "error", err)
		}
		if issuers != nil {
			// A session ticket would let a client resume a session in which it was never asked for a certificate.
			cfg.ClientAuth, cfg.ClientCAs, cfg.SessionTicketsDisabled = tls.RequestClientCert, issuers, true
		}
		return cfg, nil
	}
	return secure
}

// issuersAt returns a pool that holds only the issuers' names, from this node's applied state. It is nil if no auth method
// accepts certificates.
func issuersAt(ctx context.Context, n *Node) (pool *x509.CertPool, _ error) {
	_, m := n.identityAndMember()
	if m == nil {
		return nil, nil
	}
	var names [][]byte
	err := m.services.Pipeline.Look(ctx, func(t *upkeep.Tx) error {
		table, err := t.Leases.Mounts.Table()
		if err != nil {
			return err
		}
		for _, mount := range table.ByPath {
			if login := mount.Manifest.Certificates; login != nil {
				more, err := login.Issuers(t.Leases.Mounts.Call(ctx, mount))
				if err != nil {
					return err
				}
				names = append(names, more...)
			}
		}
		return nil
	})
	if err != nil || len(names) == 0 {
		return nil, err
	}
	pool = x509.NewCertPool()
	room, seen := maxIssuerBytes, map[string]bool{}
	for _, name := range names {
		if !seen[string(name)] && len(name) <= room {
			seen[string(name)], room = true, room-len(name)
			pool.AddCert(&x509.Certificate{Raw: name, RawSubject: name})
		}
	}
	return pool, nil
}
