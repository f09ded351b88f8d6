package server

import (
	"log/slog"
	"net/http"
	"net/url"
	"strings"

	"github.com/conclave-secrets/conclave/transport/door"
	vaulthttp "github.com/conclave-secrets/conclave/transport/http"
)

// A PKIConfig configures a plain-HTTP listener that serves only CA certificates, CRLs and OCSP. Most verifiers do not fetch those over
// TLS, because that would need another revocation check.
type PKIConfig struct {
	// Address is HOST:PORT. Empty: there is no such listener.
	Address string
	// URL is where clients reach the listeners of all nodes, such as a load balancer. Empty: this node's listener.
	URL string
}

func (c PKIConfig) validate(wrong settingError) {
	if _, ok := hostPort(c.Address, true); c.Address != "" && !ok {
		wrong("pki.address", "must be HOST:PORT, not %q", c.Address)
	}
	switch u, err := url.Parse(c.URL); {
	case c.URL == "":
	case c.Address == "":
		wrong("pki.url", "needs pki.address, the address to listen on")
	case err != nil || u.Hostname() == "" || strings.TrimSuffix(c.URL, "/") != "http://"+u.Host:
		wrong("pki.url", "must be http://HOST or http://HOST:PORT, not %q", c.URL)
	}
}

// openPKI binds the port, if one is configured. api is the node's advertised gRPC address.
func (l *listeners) openPKI(cfg PKIConfig, api string) error {
	if cfg.Address == "" {
		return nil
	}
	port, err := listenTCP("pki.address", cfg.Address)
	if err != nil {
		return err
	}
	l.pki, l.pkiURL = &httpServer{listener: port}, strings.TrimSuffix(cfg.URL, "/")
	def(&l.pkiURL, HTTPConfig{TLSDisable: true}.url(port.Addr().String(), api))
	return nil
}

// servePKI starts serving. The requests are unauthenticated, so they do not use the API's slots.
func (n *Node) servePKI() {
	if n.listeners.pki == nil {
		return
	}
	logger := n.logger.With("part", "pki")
	front := door.New(door.Options{MaxInFlight: n.cfg.Limits.MaxInFlight, Proxies: n.cfg.HTTP.Proxies.ForwardedFor})
	s := &http.Server{Handler: vaulthttp.PKI(front, logger, n.Serve), ErrorLog: slog.NewLogLogger(logger.Handler(), slog.LevelDebug)}
	door.Harden(s)
	n.listeners.pki.server = s
	go n.serveListener(s, n.clients.listen(n.listeners.pki.listener))
}
