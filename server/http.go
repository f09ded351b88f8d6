package server

import (
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/internal/network/loopback"
	"github.com/conclave-secrets/conclave/internal/runtime/bounded"
	"github.com/conclave-secrets/conclave/server/certs"
	"github.com/conclave-secrets/conclave/transport/door"
	vaulthttp "github.com/conclave-secrets/conclave/transport/http"
	"github.com/conclave-secrets/conclave/ui"
)

// An HTTPConfig configures the Vault-compatible HTTP API. Default 127.0.0.1:8200; the address "off" disables it.
type HTTPConfig struct {
	Address string
	// TLSDisable serves plain HTTP, which exposes tokens and secrets in transit. It is rejected for non-loopback addresses unless
	// TLSDisableAnywhere is also set.
	TLSDisable         bool
	TLSDisableAnywhere bool
	// TLSCertFile and TLSKeyFile replace the node's own certificate on this listener. Set both or neither. Like ClientCAFile, they
	// are reloaded when they change.
	TLSCertFile string
	TLSKeyFile  string
	// TLSMinVersion is the minimum TLS version: "1.2", the default, or "1.3".
	TLSMinVersion string
	// ClientCAFile has the CAs, in PEM, that verify client certificates. Empty: clients are not asked for one. Requests still need a
	// token.
	ClientCAFile string
	// ClientCerts is "required", the default, or "optional", which admits a client without a certificate but not one with an invalid
	// certificate.
	ClientCerts string
	Proxies     ProxiesConfig
	// ReportedVersion is the version reported to clients, which compare it with Vault's. Empty: one that all known clients accept.
	ReportedVersion string
	// UIDisable disables the web UI.
	UIDisable bool
}

const (
	httpOff = "off"
	// reportedVersion is the Vault version whose API is implemented, with a suffix that marks it as Conclave.
	reportedVersion = "1.17.0+conclave"
)

// validate checks the settings after Defaults.
func (c HTTPConfig) validate(wrong settingError) {
	if c.Address == httpOff {
		return
	}
	c.validateTLS(wrong)
	host, ok := hostPort(c.Address, true)
	if !ok {
		wrong("http.address", "must be HOST:PORT or off, not %q", c.Address)
		return
	}
	if c.TLSDisable && !c.TLSDisableAnywhere && !loopback.Host(host) {
		wrong("http.tls_disable", "is only for loopback addresses, and %q is not one: tokens and secrets would cross the network unencrypted; "+
			"http.tls_disable_anywhere overrides this", c.Address)
	}
}

// httpServer is an HTTP listener and its server.
type httpServer struct {
	listener net.Listener
	files    *certs.Files
	api      vaulthttp.API
	server   *http.Server
}

// openHTTP binds the port, unless the HTTP API is disabled.
func (l *listeners) openHTTP(cfg HTTPConfig, logger *slog.Logger) error {
	if cfg.Address == httpOff {
		return nil
	}
	files, err := openTLSFiles(cfg.tlsNames(), bounded.PEM.ReadFile, time.Now, logger.With("part", "http"))
	if err != nil {
		return err
	}
	port, err := listenTCP("http.address", cfg.Address)
	if err != nil {
		return err
	}
	l.http = &httpServer{listener: port, files: files}
	return nil
}

// serveHTTP starts serving the HTTP API.
func (n *Node) serveHTTP() {
	if n.listeners.http == nil {
		return
	}
	logger := n.logger.With("part", "http")
	closing, cancel := context.WithCancel(context.Background())
	front := door.New(door.Options{MaxInFlight: n.cfg.Limits.MaxInFlight, Busy: n.clients.busy, Hosts: n.cfg.hosts(), Proxies: n.cfg.HTTP.Proxies.ForwardedFor})
	n.listeners.http.api = vaulthttp.Handler(vaulthttp.Options{Node: n, Logger: logger, Tracer: &n.traces.tracer, Closing: closing,
		Version: n.cfg.HTTP.ReportedVersion, Door: front})
	s := &http.Server{Handler: n.listeners.http.api}
	if n.cfg.Page != nil {
		s.Handler = n.cfg.Page.Before(s.Handler, ui.Options{Node: n, Door: front, Logger: n.logger.With("part", "ui"), CA: n.creds.Trusted,
			APIAddresses: n.apiAddresses, ExternalAPICertificate: n.cfg.API.TLSCertFile != "", Disabled: n.cfg.HTTP.UIDisable})
	}
	s.Handler = n.clients.closeWhileCutOff(s.Handler)
	door.Harden(s)
	s.RegisterOnShutdown(cancel)
	// These errors concern connections that never sent a request. Log them at debug level, because anyone who can reach the port can
	// cause any number of them.
	s.ErrorLog = slog.NewLogLogger(logger.Handler(), slog.LevelDebug)
	n.listeners.http.server = s
	l := n.clients.listen(n.cfg.HTTP.Proxies.Protocol.Listen(n.listeners.http.listener))
	if n.cfg.HTTP.TLSDisable {
		n.logger.Warn("the HTTP API is served WITHOUT TLS: tokens and secrets are readable in transit; remove http.tls_disable, "+
			"unless a proxy on this machine adds TLS", "address", l.Addr().String())
	} else {
		secure := requestClientCerts(n, n.listeners.http.files.Config(n.creds.ForClients().GetCertificate))
		l = tls.NewListener(l, secure)
		s.TLSConfig = secure
	}
	go n.serveListener(s, l)
}

// apiAddresses returns the gRPC addresses of this node, and then of the others that are alive.
func (n *Node) apiAddresses() []string {
	all := []string{n.cfg.API.Advertise}
	if m, err := n.membership(); err == nil { // otherwise it knows no others yet
		for _, other := range m.members.neighbours() {
			if other.ApiAddress != "" && !slices.Contains(all, other.ApiAddress) {
				all = append(all, other.ApiAddress)
			}
		}
	}
	slices.Sort(all[1:])
	return all
}

// serveListener serves on l until s is closed. Any other error is fatal for the node.
func (n *Node) serveListener(s *http.Server, l net.Listener) {
	if err := s.Serve(l); !errors.Is(err, http.ErrServerClosed) {
		n.fail(err)
	}
}

// hosts returns this node's host names from its configuration.
func (c *Config) hosts() (names []string) {
	for _, address := range []string{c.HTTP.Address, c.API.Address, c.API.Advertise} {
		if host, ok := hostPort(address, true); ok {
			names = append(names, host)
		}
	}
	return names
}

// close lets in-flight requests finish until ctx is done.
func (s *httpServer) close(ctx context.Context) error {
	if s == nil {
		return nil
	}
	if s.server == nil {
		return ignoreClosed(s.listener.Close())
	}
	if err := s.server.Shutdown(ctx); err != nil {
		return s.server.Close()
	}
	return nil
}

// HTTPAddress returns the listen address of the HTTP API, or "" if it is disabled.
func (n *Node) HTTPAddress() string { return n.listeners.httpAddress() }

func (l *listeners) httpAddress() string {
	if l.http == nil {
		return ""
	}
	return l.http.listener.Addr().String()
}

// url returns the node's URL for Vault clients, or "" if the HTTP API is disabled. A node that listens on all addresses uses the
// host that it advertises for gRPC.
func (c HTTPConfig) url(bound, api string) string {
	if bound == "" {
		return ""
	}
	if host, port, err := net.SplitHostPort(bound); err == nil && wildcard(host) {
		if host, _, err = net.SplitHostPort(api); err == nil {
			bound = net.JoinHostPort(host, port)
		}
	}
	if c.TLSDisable {
		return "http://" + bound
	}
	return "https://" + bound
}

// Watch implements transport.Requests.
func (n *Node) Watch(ctx context.Context, c core.Caller, q core.Request, after uint64, l core.Listener) error {
	rooms, err := n.Rooms()
	if err != nil {
		return err
	}
	return rooms.Pipeline.Watch(ctx, c, q, after, l)
}

// Send implements ui.Node.
func (n *Node) Send(ctx context.Context, c core.Caller, message proto.Message) (proto.Message, error) {
	rooms, err := n.Rooms()
	if err != nil {
		return nil, err
	}
	return core.Send[proto.Message](ctx, rooms.Pipeline, c, message)
}

// ClusterID implements the Node of transport/http.
func (n *Node) ClusterID() string {
	id, _ := n.identityAndMember()
	return id.Cluster
}

// Vouch implements the Node of transport/http.
func (n *Node) Vouch(text string) ([]byte, error) {
	m, err := n.membership()
	if err != nil {
		return nil, err
	}
	return m.gate.Vouch("index", text)
}
