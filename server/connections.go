package server

import (
	"errors"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"sync/atomic"

	"github.com/conclave-secrets/conclave/internal/telemetry/metrics"
	"github.com/conclave-secrets/conclave/transport/places"
)

// connections limits client connections across both APIs. Members connect to one another on other ports.
type connections struct {
	limiter *places.Places
	logger  *slog.Logger
	limit   int

	rejected, overloaded atomic.Int64

	// cutOff means that the node has no leader. Many load balancers stop sending it new connections then, but keep the existing ones.
	// So the node ends those itself, and its clients reconnect to another node.
	cutOff atomic.Bool
}

func newConnections(limits LimitsConfig, files uint64, logger *slog.Logger) *connections {
	logger = logger.With("part", "connections")
	most := limits.MaxConnections
	// The store needs file descriptors too, and a node that cannot open a file halts.
	if half := files / 2; half < uint64(most) {
		most = int(half)
		logger.Warn("the limit on open files is low, so the node accepts fewer connections than limits.max_connections: "+
			"raise it ('ulimit -n', or systemd's LimitNOFILE)",
			"files", files, "connections", most)
	}
	c := &connections{logger: logger, limit: most}
	c.limiter = places.New(most, limits.MaxConnectionsPerAddress, c.reject)
	return c
}

func (c *connections) listen(l net.Listener) net.Listener { return c.limiter.Listen(l) }

// closeWhileCutOff ends an HTTP/2 connection with GOAWAY while the node is cut off. Disabling keep-alives ends such a connection only when
// it has no request in progress, which may never happen.
func (c *connections) closeWhileCutOff(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if c.cutOff.Load() {
			w.Header().Set("Connection", "close")
		}
		next.ServeHTTP(w, r)
	})
}

func (c *connections) reject(from netip.Addr, why error) {
	c.rejected.Add(1)
	if errors.Is(why, places.ErrAddress) {
		c.logger.Warn("rejected a connection, because its address has reached limits.max_connections_per_address; "+
			"if that is a load balancer, list it in proxy_protocol_authorized_addrs, or raise the limit", "from", from)
		return
	}
	c.logger.Warn("rejected a connection, because limits.max_connections is nearly reached and the rest is reserved for "+
		"addresses with fewer connections; raise the limit if the clients are legitimate", "from", from)
}

// busy is called for each request rejected because of limits.max_in_flight.
func (c *connections) busy(from netip.Addr, _ error) {
	c.overloaded.Add(1)
	c.logger.Warn("rejected a request, because limits.max_in_flight is nearly reached and the rest is reserved for addresses "+
		"with fewer requests; raise the limit if the node has spare capacity", "from", from)
}

// burst is called for each request that the core rejects to keep a part of limits.max_in_flight for others.
func (c *connections) burst() {
	c.overloaded.Add(1)
	c.logger.Warn("rejected a login, a request for credentials or a large write, because the rest of limits.max_in_flight is reserved " +
		"for other requests; look for an external system that hangs, or raise the limit if the node has spare capacity")
}

// cut is called for each connection closed because of limits.max_grpc_bytes.
func (c *connections) cut(from netip.Addr) {
	c.rejected.Add(1)
	c.logger.Warn("closed a connection, because gRPC calls use more memory than limits.max_grpc_bytes and its address uses the most; "+
		"raise the limit if such large messages are expected", "from", from)
}

func (c *connections) metrics() metrics.Samples {
	return metrics.Samples{metrics.Connections.Is(float64(c.limiter.Taken())), metrics.ConnectionsLimit.Is(float64(c.limit)),
		metrics.ConnectionsRefused.Is(float64(c.rejected.Load())), metrics.Overloaded.Is(float64(c.overloaded.Load()))}
}
