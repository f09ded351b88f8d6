package client

import (
	"context"
	"net"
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
// for a second sends a health check on the same connection. Any byte that arrives shows that the node is alive. gRPC's own keep-alive cannot
// do this, because its shortest interval is ten seconds.

const livenessInterval = time.Second

// maxSupervised is the size of the largest request that is followed by a check. On a slow link, the check would wait behind a larger one.
const maxSupervised = 32 << 10

// liveness is what a client knows of whether a node responds.
type liveness struct {
	received atomic.Int64 // bytes

	mu      sync.Mutex // held during a check, so that waiting attempts share it
	checked time.Time
	silent  *grpc.ClientConn // the last connection that has failed a check
}

// A countedConn counts the bytes that it receives.
type countedConn struct {
	net.Conn
	received *atomic.Int64
}

func (c countedConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.received.Add(int64(n))
	return n, err
}

// supervise calls abort if the node stops responding before ctx ends. The caller must call stop after its attempt.
func (c *Client) supervise(ctx context.Context, n *node, conn *grpc.ClientConn, abort func()) (stop func() bool) {
	return time.AfterFunc(livenessInterval, func() {
		if noteOf(ctx).size.Load() > maxSupervised {
			return
		}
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
		before := l.received.Load() // the response to the check may be queued behind others
		_, err := healthpb.NewHealthClient(conn).Check(ctx, &healthpb.HealthCheckRequest{})
		l.checked = time.Now()
		if status.Code(err) == codes.DeadlineExceeded && l.received.Load() == before {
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
