package certs

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/conclave-secrets/conclave/internal/format/certfile"
	"github.com/conclave-secrets/conclave/internal/telemetry/metrics"
)

// LookEvery is how often the certificate files are checked for changes while clients connect. A replaced file takes effect within
// that time, without a restart.
const LookEvery = 2 * time.Second

// Files are operator-supplied certificates: a listener's certificate and its client CAs. They are reloaded while the node runs.
// If the files cannot be read or do not match, as in the middle of an update, the previous certificates stay in use.
type Files struct {
	names  Names // guarded by mu; changed by Take
	read   func(name string) ([]byte, error)
	now    func() time.Time
	logger *slog.Logger

	mu        sync.Mutex
	lastCheck time.Time
	texts     [3][]byte // contents of the certificate, key and CA files at the last attempt
	good      material
}

// Names are the paths of a listener's certificate files, if any.
type Names struct {
	Listener            string // prefix of the settings: "api" or "http"
	Cert, Key, ClientCA string // files; "": none
	Optional            bool   // client certificates are optional
	Least               uint16 // the minimum TLS version
}

// material is immutable.
type material struct {
	cert        *tls.Certificate // nil: the node's own
	authorities *x509.CertPool   // nil: clients need no certificate
}

// OpenFiles reads the files for the first time. The error is a *FileError.
func OpenFiles(names Names, read func(string) ([]byte, error), now func() time.Time, logger *slog.Logger) (*Files, error) {
	f := &Files{names: names, read: read, now: now, logger: logger, lastCheck: now()}
	texts, err := f.readAll()
	if err != nil {
		return nil, err
	}
	f.texts = texts
	f.good, err = f.parse(texts)
	return f, err
}

func (f *Files) readAll() (texts [3][]byte, err error) {
	for i, name := range []string{f.names.Cert, f.names.Key, f.names.ClientCA} {
		if name == "" {
			continue
		}
		if texts[i], err = f.read(name); err != nil {
			key := [...]string{".tls_cert_file", ".tls_key_file", ".client_ca_file"}[i]
			return texts, &FileError{Key: f.names.Listener + key, Problem: fmt.Sprintf("cannot be read: %v", err)}
		}
	}
	return texts, nil
}

func (f *Files) parse(texts [3][]byte) (m material, err error) {
	if f.names.Cert != "" {
		cert, err := tls.X509KeyPair(certfile.PEM(texts[0]), certfile.PEM(texts[1]))
		if err != nil {
			return m, &FileError{Key: f.names.Listener + ".tls_cert_file",
				Problem: fmt.Sprintf("and %s.tls_key_file must be a certificate and its key: %v", f.names.Listener, err)}
		}
		m.cert = &cert
	}
	if f.names.ClientCA != "" {
		if m.authorities = certfile.Authorities(texts[2]); m.authorities == nil {
			return m, &FileError{Key: f.names.Listener + ".client_ca_file", Problem: "holds no certificate in PEM"}
		}
	}
	return m, nil
}

// current returns the certificates for a new connection.
func (f *Files) current() material {
	f.mu.Lock()
	defer f.mu.Unlock()
	now := f.now()
	if now.Sub(f.lastCheck) < LookEvery {
		return f.good
	}
	f.lastCheck = now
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
		var next material
		if next, err = f.parse(texts); err == nil {
			f.good = next
			f.logger.Info("a listener's certificates were reloaded", "listener", f.names.Listener)
			return f.good
		}
	}
	f.logger.Error("a listener's new certificates cannot be used, so the previous ones stay in use; correct the files before the next restart",
		"listener", f.names.Listener, "error", err)
	return f.good
}

// Config returns the TLS configuration of the HTTP listener. own supplies the node's certificate if the operator has configured
// none.
func (f *Files) Config(own func(*tls.ClientHelloInfo) (*tls.Certificate, error)) *tls.Config {
	protocols := []string{"h2", "http/1.1"}
	base := func() *tls.Config {
		return &tls.Config{MinVersion: f.names.Least, CipherSuites: goodSuites, NextProtos: protocols, GetCertificate: own}
	}
	cfg := base()
	cfg.GetConfigForClient = func(*tls.ClientHelloInfo) (*tls.Config, error) {
		now, cfg := f.current(), base()
		if now.cert != nil {
			cfg.GetCertificate = func(h *tls.ClientHelloInfo) (*tls.Certificate, error) {
				if own == nil {
					return now.cert, nil
				}
				other, _ := own(h) // without one, the operator's is served
				return forName(h.ServerName, now.cert, other), nil
			}
		}
		if now.authorities == nil {
			return cfg, nil
		}
		// A session ticket would readmit a client whose CA has since been removed.
		cfg.ClientCAs, cfg.SessionTicketsDisabled = now.authorities, true
		cfg.ClientAuth = tls.RequireAndVerifyClientCert
		if f.names.Optional {
			cfg.ClientAuth = tls.VerifyClientCertIfGiven
		}
		return cfg, nil
	}
	return cfg
}

// goodSuites are the TLS 1.2 cipher suites with forward secrecy and authenticated encryption. All TLS 1.3 suites have both.
var goodSuites = []uint16{
	tls.TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256, tls.TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384, tls.TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256,
	tls.TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256, tls.TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384, tls.TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256,
}

// A FileError reports an unusable file, identified by the key of its setting.
type FileError struct{ Key, Problem string }

func (e *FileError) Error() string { return e.Key + " " + e.Problem }

// Take switches to the files of next, which must not be used afterwards.
func (f *Files) Take(next *Files) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.names.Cert, f.names.Key, f.names.ClientCA = next.names.Cert, next.names.Key, next.names.ClientCA
	f.texts, f.good = next.texts, next.good
}

// Numbers returns the expiry metric of the operator's certificate, if there is one.
func (f *Files) Numbers() metrics.Samples { return expiry(f.current().cert, f.names.Listener) }
