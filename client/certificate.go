package client

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"

	"github.com/conclave-secrets/conclave/internal/format/textfile"
	"github.com/conclave-secrets/conclave/internal/runtime/bounded"
)

// Certificate logs in with the certificate of Config.CertFile, or of Config.TLS. An empty role is the first that matches it.
func Certificate(role string) Login {
	return Login{mount: "cert", request: func() (string, map[string]string, error) {
		return "login", map[string]string{"name": role}, nil
	}}
}

// LDAP logs in with an LDAP username and password.
func LDAP(username, password string) Login { return Userpass(username, password).At("ldap") }

// freshLogin logs in over new connections if the client presents a certificate. An older connection still uses the certificate of
// its handshake, which may have expired since.
func (l Login) freshLogin(ctx context.Context, c *Client) (*Auth, error) {
	if l.request == nil || c.config.CertFile == "" {
		return l.logIn(ctx, c)
	}
	own, err := New(c.config)
	if err != nil {
		return nil, loginError(err)
	}
	defer func() { _ = own.Close() }() // the token is valid even if closing fails
	own.session = c.session
	return l.logIn(ctx, own)
}

// showing makes each new connection present the certificate that is then in CertFile.
func (c Config) showing(to *tls.Config) error {
	if c.CertFile == "" {
		if c.KeyFile != "" {
			return errors.New("configuring client: a key is given without its certificate")
		}
		return nil
	}
	to.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return c.certificate() }
	_, err := c.certificate()
	return err
}

func (c Config) certificate() (*tls.Certificate, error) {
	certificate, certErr := bounded.PEM.ReadFile(c.CertFile)
	key, keyErr := bounded.PEM.ReadFile(cmp.Or(c.KeyFile, c.CertFile))
	defer clear(key)
	pair, err := tls.X509KeyPair(textfile.PEM(certificate), textfile.PEM(key))
	if err = cmp.Or(certErr, keyErr, err); err != nil {
		return nil, fmt.Errorf("reading the client certificate and its key: %w", err)
	}
	return &pair, nil
}
