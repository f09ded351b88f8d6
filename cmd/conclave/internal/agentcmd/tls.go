package agentcmd

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/conclave-secrets/conclave/internal/format/certfile"
	"github.com/conclave-secrets/conclave/internal/runtime/bounded"
)

// trust is how the agent verifies nodes, beyond what the flags can express.
type trust struct {
	roots      *x509.CertPool // from ca_path
	serverName string
	skipVerify bool
}

func trustOf(b *block) trust {
	t := trust{serverName: b.text("tls_server_name"), skipVerify: b.boolean("tls_skip_verify")}
	if t.skipVerify {
		b.file.warn("%stls_skip_verify lets anyone on the network impersonate the cluster and steal the agent's credentials; set ca_cert instead", b.name)
	}
	if dir := b.text("ca_path"); dir != "" && (b.values["ca_cert"] == nil || b.values["ca_cert"] == "") { // as in Vault, ca_cert takes precedence
		var err error
		if t.roots, err = readAuthorities(dir); err != nil {
			b.addError("ca_path", "cannot be read: %v", err)
		}
	}
	return t
}

func (t trust) apply(c *tls.Config) {
	if t.roots != nil {
		c.RootCAs = t.roots
	}
	if c.ServerName == "" { // --node-id takes precedence
		c.ServerName = t.serverName
	}
	c.InsecureSkipVerify = t.skipVerify
}

// readAuthorities reads the CA certificates in a PEM file, or in all files below a folder.
func readAuthorities(path string) (*x509.CertPool, error) {
	path, err := filepath.EvalSymlinks(path)
	if err != nil {
		return nil, err
	}
	pool, found := x509.NewCertPool(), false
	err = filepath.WalkDir(path, func(name string, _ fs.DirEntry, err error) error {
		if info, unreadable := os.Stat(name); err != nil || unreadable != nil || !info.Mode().IsRegular() || info.Size() > int64(bounded.PEM) {
			return err // system folders have dangling links
		}
		text, err := bounded.PEM.ReadFile(name)
		found = pool.AppendCertsFromPEM(certfile.PEM(text)) || found
		return err
	})
	if err == nil && !found {
		err = errors.New("it has no PEM certificate")
	}
	return pool, err
}

var tlsVersions = map[string]uint16{"": 0, "tls10": tls.VersionTLS12, "tls11": tls.VersionTLS12, "tls12": tls.VersionTLS12, "tls13": tls.VersionTLS13}

// listenerTLS returns a listener's TLS settings, or nil for plain HTTP.
func listenerTLS(b *block) *tls.Config {
	if b.boolean("tls_disable") {
		b.ignore("tls_cert_file", "tls_key_file", "tls_min_version", "tls_client_ca_file")
		return nil
	}
	certFile, keyFile := b.text("tls_cert_file"), b.text("tls_key_file")
	if certFile == "" && keyFile == "" {
		return nil // any other TLS setting remains, and is rejected
	}
	c := &tls.Config{GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return readKeyPair(certFile, keyFile) }}
	if _, err := c.GetCertificate(nil); err != nil {
		b.addError("tls_cert_file", "and tls_key_file cannot be read: %v", err)
	}
	var known bool
	if c.MinVersion, known = tlsVersions[b.text("tls_min_version")]; !known {
		b.addError("tls_min_version", "is neither tls12 nor tls13")
	}
	b.ignore("tls_disable_client_certs", "tls_prefer_server_cipher_suites")
	if !b.boolean("tls_require_and_verify_client_cert") {
		b.ignore("tls_client_ca_file")
		return c
	}
	c.ClientAuth = tls.RequireAndVerifyClientCert
	if file := b.text("tls_client_ca_file"); file != "" {
		var err error
		if c.ClientCAs, err = readAuthorities(file); err != nil {
			b.addError("tls_client_ca_file", "cannot be read: %v", err)
		}
	}
	return c
}

// readKeyPair is called for each connection, so that a renewed certificate needs no restart.
func readKeyPair(certFile, keyFile string) (*tls.Certificate, error) {
	certificate, certErr := bounded.PEM.ReadFile(certFile)
	key, keyErr := bounded.PEM.ReadFile(keyFile)
	if err := errors.Join(certErr, keyErr); err != nil {
		return nil, err
	}
	pair, err := tls.X509KeyPair(certfile.PEM(certificate), certfile.PEM(key))
	return &pair, err
}
