// Package testacme runs Pebble, the ACME test CA of Let's Encrypt, and name servers for its dns-01 challenges. Everything stays on
// loopback: Pebble asks only the name server that it is given.
package testacme

import (
	"crypto/x509"
	"encoding/pem"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync/atomic"

	"github.com/letsencrypt/pebble/v2/ca"
	"github.com/letsencrypt/pebble/v2/db"
	"github.com/letsencrypt/pebble/v2/va"
	"github.com/letsencrypt/pebble/v2/wfe"
)

// The external account binding that a CA requires.
const (
	EABKeyID = "kid-1"
	EABKey   = "zWNDZM6eQGHWpSRTPal5eIUYFTu7EajVIoguysqZ9wG44nMEtx3MUAsUDkMTQ12W"
)

// A CA is a running Pebble.
type CA struct {
	Directory string
	TrustedCA string // for its TLS, in PEM
	Roots     *x509.CertPool
	// Orders and Finalized count the requests that Pebble has accepted.
	Orders, Finalized atomic.Int32
	// Intercept, if set, gets each request first. It calls serve to pass it on.
	Intercept atomic.Pointer[func(w http.ResponseWriter, r *http.Request, serve http.HandlerFunc)]

	server *httptest.Server
	store  *db.MemoryStore
}

// StartCA starts a CA at an address, which validates challenges at a name server.
func StartCA(address, nameserver string) (*CA, error) {
	if err := os.Setenv("PEBBLE_VA_NOSLEEP", "1"); err != nil {
		return nil, err
	}
	logger, store := log.New(io.Discard, "", 0), db.NewMemoryStore()
	if err := store.AddExternalAccountKeyByID(EABKeyID, EABKey); err != nil {
		return nil, err
	}
	listener, err := net.Listen("tcp", address)
	if err != nil {
		return nil, err
	}
	issuer := ca.New(logger, store, "", "ecdsa", 0, 1, map[string]ca.Profile{"default": {}})
	front := wfe.New(logger, store, va.New(logger, 0, 0, true, nameserver, store), issuer, []string{"ca.example"}, true, true, 1, 1)
	c, pebble := &CA{Roots: x509.NewCertPool(), store: store}, front.Handler()
	serve := func(w http.ResponseWriter, r *http.Request) {
		counted := &statusWriter{ResponseWriter: w, seen: func(status int) {
			if r.URL.Path == OrderPath && status == http.StatusCreated {
				c.Orders.Add(1)
			} else if strings.HasPrefix(r.URL.Path, FinalizePath) && status == http.StatusOK {
				c.Finalized.Add(1)
			}
		}}
		pebble.ServeHTTP(counted, r)
	}
	c.server = &httptest.Server{Listener: listener, Config: &http.Server{ErrorLog: logger, Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if intercept := c.Intercept.Load(); intercept != nil {
			(*intercept)(w, r, serve)
		} else {
			serve(w, r)
		}
	})}}
	c.server.StartTLS()
	c.Roots.AddCert(issuer.GetRootCert(0).Cert)
	c.Directory = c.server.URL + wfe.DirectoryPath
	c.TrustedCA = string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.server.Certificate().Raw}))
	return c, nil
}

// Pebble's paths.
const (
	OrderPath    = "/order-plz"
	FinalizePath = "/finalize-order/"
)

type statusWriter struct {
	http.ResponseWriter
	seen func(status int)
}

func (w *statusWriter) WriteHeader(status int) {
	w.seen(status)
	w.ResponseWriter.WriteHeader(status)
}

// Account returns the body that registers an account at the CA.
func (c *CA) Account() map[string]any {
	return map[string]any{"directory_url": c.Directory, "trusted_ca": c.TrustedCA, "email_contacts": "ops@example.com", "eab_kid": EABKeyID, "eab_key": EABKey}
}

// Revoked reports whether the CA has revoked a certificate.
func (c *CA) Revoked(certificate *x509.Certificate) bool {
	return c.store.GetRevokedCertificateByDER(certificate.Raw) != nil
}

// Stop ends the CA.
func (c *CA) Stop() { c.server.Close() }
