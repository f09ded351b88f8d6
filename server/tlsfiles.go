package server

import (
	"bytes"
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/conclave-secrets/conclave/internal/plain"
)

// The values of http.client_certs.
const (
	clientCertsRequired = "required"
	clientCertsOptional = "optional"
)

// tlsVersions are the values of http.tls_min_version. Load balancers and older programs speak no more than 1.2.
var tlsVersions = map[string]uint16{"1.2": tls.VersionTLS12, "1.3": tls.VersionTLS13}

const leastTLS = "1.2"

// validateTLS checks the settings of an operator's own certificates.
func (c HTTPConfig) validateTLS(wrong complaint) {
	if (c.TLSCertFile == "") != (c.TLSKeyFile == "") {
		wrong("http.tls_cert_file", "and http.tls_key_file must be set together")
	}
	if c.TLSMinVersion != "" && tlsVersions[c.TLSMinVersion] == 0 {
		wrong("http.tls_min_version", "must be 1.2 or 1.3, not %q", c.TLSMinVersion)
	}
	if c.ClientCerts != "" && !oneOf(c.ClientCerts, clientCertsRequired, clientCertsOptional) {
		wrong("http.client_certs", "must be %s or %s, not %q", clientCertsRequired, clientCertsOptional, c.ClientCerts)
	}
	if c.ClientCerts != "" && c.ClientCAFile == "" {
		wrong("http.client_ca_file", "must be set when http.client_certs is: the authorities that vouch for clients")
	}
	if c.TLSDisable && (c.ClientCAFile != "" || c.TLSCertFile != "") {
		wrong("http.tls_disable", "must not be set together with certificates")
	}
}

// tlsLookEvery is how often the files of certificates are looked at while clients
// connect: who replaces them waits no longer than that, and restarts nothing.
const tlsLookEvery = 2 * time.Second

// tlsFiles are the certificates of an operator's own: what a listener for clients
// shows, and whom it believes. They are read again while the node runs. What cannot be
// read, or does not fit together, as in the middle of a change, leaves what was
// there before at work.
type tlsFiles struct {
	tlsNames
	read   func(name string) ([]byte, error)
	now    func() time.Time
	logger *slog.Logger

	mu     sync.Mutex
	looked time.Time
	texts  [3][]byte // of the certificate, its key and the authorities, as last tried
	good   tlsMaterial
}

// tlsNames are where a listener's certificates are, if anywhere.
type tlsNames struct {
	listener            string // of the settings: "api" or "http"
	cert, key, clientCA string // files; "": none
	optional            bool   // clients may come without a certificate
	least               uint16 // the lowest version of TLS
}

func (c HTTPConfig) tlsNames() tlsNames {
	return tlsNames{"http", c.TLSCertFile, c.TLSKeyFile, c.ClientCAFile, c.ClientCerts == clientCertsOptional, tlsVersions[cmp.Or(c.TLSMinVersion, leastTLS)]}
}

func (c APIConfig) tlsNames() tlsNames {
	return tlsNames{listener: "api", cert: c.TLSCertFile, key: c.TLSKeyFile}
}

// tlsMaterial is immutable.
type tlsMaterial struct {
	cert        *tls.Certificate // nil: the node's own
	authorities *x509.CertPool   // nil: clients need no certificate
}

// openTLSFiles reads the files for the first time. The error is a *SettingError.
func openTLSFiles(names tlsNames, read func(string) ([]byte, error), now func() time.Time, logger *slog.Logger) (*tlsFiles, error) {
	f := &tlsFiles{tlsNames: names, read: read, now: now, logger: logger, looked: now()}
	texts, err := f.readAll()
	if err != nil {
		return nil, err
	}
	f.texts = texts
	f.good, err = f.parse(texts)
	return f, err
}

func (f *tlsFiles) readAll() (texts [3][]byte, err error) {
	for i, name := range []string{f.cert, f.key, f.clientCA} {
		if name == "" {
			continue
		}
		if texts[i], err = f.read(name); err != nil {
			key := [...]string{".tls_cert_file", ".tls_key_file", ".client_ca_file"}[i]
			return texts, &SettingError{Key: f.listener + key, Problem: fmt.Sprintf("cannot be read: %v", err)}
		}
	}
	return texts, nil
}

func (f *tlsFiles) parse(texts [3][]byte) (m tlsMaterial, err error) {
	if f.cert != "" {
		cert, err := tls.X509KeyPair(plain.PEM(texts[0]), plain.PEM(texts[1]))
		if err != nil {
			return m, &SettingError{Key: f.listener + ".tls_cert_file", Problem: fmt.Sprintf("and %s.tls_key_file must be a certificate and its key: %v", f.listener, err)}
		}
		m.cert = &cert
	}
	if f.clientCA != "" {
		if m.authorities = plain.Authorities(texts[2]); m.authorities == nil {
			return m, &SettingError{Key: f.listener + ".client_ca_file", Problem: "holds no certificate in PEM"}
		}
	}
	return m, nil
}

// current is what to use for a connection that begins now.
func (f *tlsFiles) current() tlsMaterial {
	f.mu.Lock()
	defer f.mu.Unlock()
	now := f.now()
	if now.Sub(f.looked) < tlsLookEvery {
		return f.good
	}
	f.looked = now
	texts, err := f.readAll()
	if err == nil {
		changed := false
		for i := range texts {
			changed = changed || !bytes.Equal(texts[i], f.texts[i])
		}
		if !changed {
			return f.good
		}
		f.texts = texts
		var next tlsMaterial
		if next, err = f.parse(texts); err == nil {
			f.good = next
			f.logger.Info("a listener's certificates were read anew", "listener", f.listener)
			return f.good
		}
	}
	f.logger.Error("a listener's certificates cannot be used; those from before stay at work; correct the files before the next restart", "listener", f.listener, "error", err)
	return f.good
}

// config is the configuration of the HTTP listener. own shows the node's own
// certificate where the operator has given none.
func (f *tlsFiles) config(own func(*tls.ClientHelloInfo) (*tls.Certificate, error)) *tls.Config {
	protocols := []string{"h2", "http/1.1"}
	base := func() *tls.Config {
		return &tls.Config{MinVersion: f.least, CipherSuites: goodSuites, NextProtos: protocols, GetCertificate: own}
	}
	cfg := base()
	cfg.GetConfigForClient = func(*tls.ClientHelloInfo) (*tls.Config, error) {
		now, cfg := f.current(), base()
		if now.cert != nil {
			cfg.GetCertificate = func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return now.cert, nil }
		}
		if now.authorities == nil {
			return cfg, nil
		}
		// A ticket would let a client in again whose authority has gone since.
		cfg.ClientCAs, cfg.SessionTicketsDisabled = now.authorities, true
		cfg.ClientAuth = tls.RequireAndVerifyClientCert
		if f.optional {
			cfg.ClientAuth = tls.VerifyClientCertIfGiven
		}
		return cfg, nil
	}
	return cfg
}

// goodSuites are those of TLS 1.2 with fresh keys for each connection and authenticated encryption. TLS 1.3 has no others.
var goodSuites = []uint16{
	tls.TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256, tls.TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384, tls.TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256,
	tls.TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256, tls.TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384, tls.TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256,
}
