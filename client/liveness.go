package client

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"

	"github.com/conclave-secrets/conclave/internal/network/backoff"
)

// A frozen node, or one whose packets are dropped, looks like one that is working on a slow request. So an attempt that has waited
// for a second sends a health check on the same connection. Any response shows that the node is alive. gRPC's own keep-alive cannot
// do this, because its shortest interval is ten seconds.

const livenessInterval = time.Second

// liveness is what a client knows of whether a node responds.
type liveness struct {
	responses atomic.Uint64 // successful attempts

	mu      sync.Mutex // held during a check, so that waiting attempts share it
	checked time.Time
	silent  *grpc.ClientConn // the last connection that has failed a check
}

// supervise calls abort if the node stops responding before ctx ends. The caller must call stop after its attempt.
func (c *Client) supervise(ctx context.Context, n *node, conn *grpc.ClientConn, abort func()) (stop func() bool) {
	return time.AfterFunc(livenessInterval, func() {
		for c.responds(n, conn) {
			if backoff.Sleep(ctx, livenessInterval) != nil {
				return
			}
		}
		abort()
	}).Stop
}

// responds checks a connection, and abandons it if nothing arrives within the time that a new one may take.
func (c *Client) responds(n *node, conn *grpc.ClientConn) bool {
	l := &n.liveness
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.silent != conn && time.Since(l.checked) >= livenessInterval {
		ctx, cancel := context.WithTimeout(context.Background(), max(c.config.DialTimeout, livenessInterval))
		defer cancel()
		before := l.responses.Load() // on a busy connection, the check may have to wait for a free stream
		_, err := healthpb.NewHealthClient(conn).Check(ctx, &healthpb.HealthCheckRequest{})
		if l.checked = time.Now(); status.Code(err) == codes.DeadlineExceeded && l.responses.Load() == before {
			l.silent = conn
			c.abandon(n, conn)
		}
	}
	return l.silent != conn
}

// abandon makes later calls prefer other nodes. They use a new connection to this address, which may be that of a load balancer.
func (c *Client) abandon(n *node, conn *grpc.ClientConn) {
	c.pool.avoid(n, c.config.Clock.Now())
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.conn == conn {
		n.retire()
	}
}
