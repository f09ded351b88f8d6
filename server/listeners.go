package server

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
)

// listeners are the node's ports.
type listeners struct {
	api, peer          net.Listener
	gossip             *reservedPort
	http, metrics, pki *httpServer // nil: none
	httpURL            string      // the node's URL for Vault clients; "": none
	pkiURL             string      // where clients reach pki; "": none
}

// A PortError reports an address that cannot be bound.
type PortError struct {
	Setting string // as in a file: "api.address"
	Address string
	Cause   error
}

func (e *PortError) Error() string {
	return fmt.Sprintf("cannot listen on %s (%s): %v", e.Address, e.Setting, e.Cause)
}

func (e *PortError) Unwrap() error { return e.Cause }

// listen binds the ports before anything else starts, so that a port in use is reported immediately. It writes the actual
// addresses for port 0 into cfg.
func (l *listeners) listen(cfg *Config, logger *slog.Logger) (err error) {
	if l.api, err = listenTCP("api.address", cfg.API.Address); err != nil {
		return err
	}
	if err := errors.Join(l.openHTTP(cfg.HTTP, logger), l.openMetrics(cfg.Metrics)); err != nil {
		return err
	}
	if l.peer, err = listenTCP("peer.address", cfg.Peer.Address); err != nil {
		return err
	}
	if l.gossip, err = reserveGossipPort(cfg.Gossip.Address); err != nil {
		return err
	}
	if _, err := gossipAdvertised(cfg.Gossip); err != nil {
		return err
	}
	cfg.API.Advertise = advertised(cfg.API.ListenConfig, l.api.Addr())
	cfg.Peer.Advertise = advertised(cfg.Peer, l.peer.Addr())
	l.httpURL = cfg.HTTP.url(l.httpAddress(), cfg.API.Advertise)
	return l.openPKI(cfg.PKI, cfg.API.Advertise)
}

func listenTCP(setting, address string) (net.Listener, error) {
	l, err := net.Listen("tcp", address)
	if err != nil {
		return nil, &PortError{setting, address, errors.Unwrap(err)}
	}
	return l, nil
}

// advertised returns the address that others dial to reach a listener.
func advertised(cfg ListenConfig, bound net.Addr) string {
	if cfg.Advertise != "" {
		return cfg.Advertise
	}
	return bound.String()
}

// gossipAdvertised resolves gossip.advertise, whose host may be a name, because gossip advertises only IP addresses. It returns
// "" if the setting is empty.
func gossipAdvertised(cfg ListenConfig) (string, error) {
	if cfg.Advertise == "" {
		return "", nil
	}
	address, err := net.ResolveTCPAddr("tcp", cfg.Advertise)
	if err != nil {
		return "", &SettingError{Key: "gossip.advertise", Problem: fmt.Sprintf("must name a host that can be resolved: %v", err)}
	}
	return address.String(), nil
}

// close releases ports that were never served.
func (l *listeners) close() error {
	err := errors.Join(l.http.close(context.Background()), l.metrics.close(context.Background()), l.pki.close(context.Background()), l.gossip.release())
	for _, each := range []interface{ Close() error }{l.api, l.peer} {
		if each != nil {
			err = errors.Join(err, each.Close())
		}
	}
	return err
}
