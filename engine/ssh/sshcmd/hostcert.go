package sshcmd

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"math/big"
	"slices"
	"strings"
	"time"

	"golang.org/x/crypto/ssh"

	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/command/renewal"
	"github.com/conclave-secrets/conclave/internal/runtime/bounded"
)

// A hostCertificate is what a host knows about the certificate in its file. The zero value means none.
type hostCertificate struct {
	*ssh.Certificate
	received time.Time // zero: an earlier process has received it
	krl      []byte    // the last KRL that did not revoke it
}

// unixTime also reads the largest value, which means "forever".
func unixTime(seconds uint64) time.Time { return time.Unix(int64(min(seconds, 1<<33)), 0) }

// due returns when it should be replaced, by the same rule as a TLS certificate.
func (c hostCertificate) due() time.Time {
	return renewal.Due(&x509.Certificate{SerialNumber: new(big.Int).SetUint64(c.Serial), NotBefore: unixTime(c.ValidAfter),
		NotAfter: unixTime(c.ValidBefore)}, c.received)
}

// wait returns the time until the next round, after one that has succeeded.
func (c hostCertificate) wait() time.Duration {
	if c.Certificate == nil {
		return renewal.CheckInterval
	}
	return min(max(time.Until(c.due()), time.Second/4), renewal.CheckInterval)
}

// longestRetry limits the wait after a failure, so that several attempts fit between the due time and the expiry.
func (c hostCertificate) longestRetry() time.Duration {
	if c.Certificate == nil {
		return renewal.CheckInterval
	}
	return min(max(unixTime(c.ValidBefore).Sub(c.due())/4, time.Second), renewal.CheckInterval)
}

func (h *host) certFile() string { return h.hostKey + "-cert.pub" }

// publicKey reads the private key's file, because the one that ends in .pub may belong to an earlier key.
func (h *host) publicKey() (ssh.PublicKey, error) {
	text, err := bounded.PEM.ReadFile(h.hostKey)
	if err != nil {
		return nil, fmt.Errorf("reading the host key: %w: run as root, or name another key with --host-key", err)
	}
	defer clear(text)
	private, err := ssh.ParsePrivateKey(text)
	if err != nil {
		return nil, fmt.Errorf("%s is not a private key without a passphrase: name one with --host-key", h.hostKey)
	}
	return private.PublicKey(), nil
}

// renew replaces the host certificate if it is due or unusable.
func (h *host) renew(ctx context.Context, c *client.Client) error {
	key, err := h.publicKey()
	if err != nil {
		return err
	}
	if found := parseCertificateFile(h.certFile()); found == nil || h.current.Certificate == nil || !sameKey(found, h.current.Certificate) {
		h.current = hostCertificate{Certificate: found}
	}
	if h.current.Certificate != nil && time.Now().Before(h.current.due()) {
		if flaw, err := h.flawOf(ctx, &h.current, key); err != nil || flaw == "" {
			return err
		}
	}
	body := map[string]any{"cert_type": "host", "public_key": string(ssh.MarshalAuthorizedKey(key)), "valid_principals": strings.Join(h.names, ",")}
	if h.ttl != "" {
		body["ttl"] = h.ttl
	}
	signed, err := sign(ctx, c, hostMount(h.hostMount, h.mount).In("sign", h.role), body)
	if err != nil {
		return err
	}
	next := hostCertificate{Certificate: signed, received: time.Now()}
	if flaw, err := h.flawOf(ctx, &next, key); err != nil {
		return err
	} else if flaw != "" {
		return errors.New("the new host certificate is not installed, because " + flaw)
	}
	if err := h.markForReload(); err != nil {
		return err
	}
	if _, err := replace(h.certFile(), ssh.MarshalAuthorizedKey(signed)); err != nil {
		return err
	}
	h.current = next
	show.Tell(h.inv.Err, "", fmt.Sprintf("Wrote %s. It expires at %s, and is due at %s.", h.certFile(),
		show.Stamp(unixTime(signed.ValidBefore)), show.Stamp(next.due().Truncate(time.Second))))
	return nil
}

// flawOf returns why clients would reject a certificate of this host, or "".
func (h *host) flawOf(ctx context.Context, cert *hostCertificate, key ssh.PublicKey) (string, error) {
	// Clients compare the start with their own clocks, so a slow clock on this host is no flaw.
	checker := ssh.CertChecker{Clock: func() time.Time { return unixTime(cert.ValidAfter) }}
	switch {
	case cert.CertType != ssh.HostCert || !sameKey(cert.Key, key):
		return "it is not a host certificate for this key: check --role", nil
	case !slices.Equal(slices.Sorted(slices.Values(cert.ValidPrincipals)), h.names):
		return "it has other names than --name", nil
	case !h.hosts.keys.has(cert.SignatureKey) && !h.extra.has(cert.SignatureKey):
		return "its CA key is not trusted", nil
	case !time.Now().Before(unixTime(cert.ValidBefore)):
		return "it has expired: check this host's clock", nil
	case len(cert.CriticalOptions) > 0:
		return "it has critical options, which ssh rejects for a host: remove them from the role", nil
	case checker.CheckCert(h.names[0], cert.Certificate) != nil:
		return "its signature is invalid", nil
	case slices.Equal(cert.krl, h.hosts.krl):
		return "", nil
	}
	if revoked, err := queryKRL(ctx, h.dir, h.hosts.krl, cert.Certificate); err != nil || revoked {
		return "it is revoked", err
	}
	cert.krl = h.hosts.krl
	return "", nil
}

// parseCertificateFile returns nil if the file is missing, or has no certificate.
func parseCertificateFile(file string) *ssh.Certificate {
	text, err := bounded.PEM.ReadFile(file)
	if err != nil {
		return nil
	}
	return parseCertificate(text)
}
