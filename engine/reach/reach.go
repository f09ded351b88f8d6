package reach

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"net/http"
	"syscall"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/format/certfile"
	"github.com/conclave-secrets/conclave/internal/network/httpclient"
	"github.com/conclave-secrets/conclave/internal/network/throttle"
	"github.com/conclave-secrets/conclave/internal/secret/redact"
)

// TLS holds the CA and client certificates, in PEM. The zero value trusts the node's system roots.
type TLS struct {
	Authority, Certificate string
	Key                    redact.Bytes
	// ServerName is the name that the host's certificate must have; "": the name of the host.
	ServerName string
	// AnyName accepts any certificate from the CA, whatever its name. A ServerName is still checked.
	AnyName bool
}

// Needed reports whether the settings require TLS.
func (t TLS) Needed() bool { return t.Authority != "" || t.Certificate != "" || t.ServerName != "" }

// Needless is the error for such settings if the URL says that there is no TLS.
const Needless = "tls_ca, tls_certificate or tls_server_name is set, but connection_url disables TLS"

// Secure adds the certificates to a configuration. With a CA or a server name, it replaces all other checks of the host's
// certificate.
func (t TLS) Secure(to *tls.Config, host string) error {
	if t.Authority != "" || t.ServerName != "" {
		to.ServerName, to.InsecureSkipVerify, to.VerifyPeerCertificate, to.VerifyConnection = cmp.Or(t.ServerName, host), false, nil, nil
	}
	if t.Authority != "" {
		roots := certfile.Authorities([]byte(t.Authority))
		if roots == nil {
			return engine.Invalid("tls_ca is not a PEM certificate")
		}
		to.RootCAs = roots
	}
	if t.ServerName != "" || t.Authority != "" && t.AnyName {
		to.InsecureSkipVerify, to.VerifyConnection = true, t.verify(to.RootCAs) // the library cannot check such names
	}
	if t.Certificate != "" {
		own, err := tls.X509KeyPair(certfile.PEM([]byte(t.Certificate)), certfile.PEM(t.Key.Expose()))
		if err != nil {
			return engine.Invalid("tls_certificate and private_key are not a certificate and its key in PEM")
		}
		to.Certificates = []tls.Certificate{own}
	}
	return nil
}

// verify returns a check that the certificate of a host comes from an authority, and has ServerName if that is
// set.
func (t TLS) verify(roots *x509.CertPool) func(tls.ConnectionState) error {
	return func(c tls.ConnectionState) error {
		own, between := c.PeerCertificates[0], x509.NewCertPool()
		for _, other := range c.PeerCertificates[1:] {
			between.AddCert(other)
		}
		_, err := own.Verify(x509.VerifyOptions{Roots: roots, Intermediates: between})
		if err == nil && t.ServerName != "" && t.ServerName != soleName(own) {
			err = own.VerifyHostname(t.ServerName)
		}
		if err != nil {
			return &tls.CertificateVerificationError{UnverifiedCertificates: c.PeerCertificates, Err: err}
		}
		return nil
	}
}

// soleName returns the common name of a certificate that has no other name; otherwise "". Google's Cloud SQL
// names its servers like this, PROJECT:INSTANCE.
func soleName(c *x509.Certificate) string {
	if len(c.DNSNames)+len(c.IPAddresses)+len(c.URIs)+len(c.EmailAddresses) > 0 {
		return ""
	}
	return c.Subject.CommonName
}

// NoTLS is the error if the other side has no TLS and the node requires it.
const NoTLS = "it offers no TLS there"

// Why returns why a connection failed, if the other side did not say so.
func Why(ctx context.Context, err error) string {
	var (
		certificate *tls.CertificateVerificationError
		plain       tls.RecordHeaderError
		name        *net.DNSError
		proxy       *httpclient.ProxyError
		tooLarge    *httpclient.TooLargeError
		throttled   *throttle.Error
	)
	switch {
	case errors.As(err, &proxy):
		return proxy.Error()
	case errors.As(err, &throttled):
		return throttled.Error()
	case errors.As(err, &tooLarge):
		return tooLarge.Error()
	case errors.As(err, &certificate) && errors.As(certificate.Err, new(x509.HostnameError)):
		return "its certificate does not match its host name or tls_server_name"
	case errors.As(err, &certificate):
		return "its certificate does not match its host name, or is not signed by the CA in tls_ca"
	case errors.As(err, &plain), errors.Is(err, http.ErrSchemeMismatch):
		return NoTLS
	case Late(ctx, err):
		return "it does not respond in time"
	case errors.Is(err, syscall.ECONNREFUSED):
		return "connection refused"
	case errors.As(err, &name):
		return "its host name does not resolve"
	}
	return "it cannot be reached"
}

// Late reports whether an error is due to a time-out.
func Late(ctx context.Context, err error) bool {
	var network net.Error
	return ctx.Err() != nil || errors.Is(err, context.DeadlineExceeded) || errors.As(err, &network) && network.Timeout()
}
