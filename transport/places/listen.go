package places

import (
	"net"
	"net/netip"
	"sync"

	"github.com/conclave-secrets/conclave/internal/runtime/pace"
)

// Listen wraps l so that each connection takes a slot on its first read, and releases it when closed. A connection that gets no
// slot is closed.
//
// Accept is too early to take the slot: behind a load balancer the client's address is known only once the PROXY protocol header
// arrives, and waiting in Accept would block all other clients.
//
// A connection's first bytes are paced, because a TLS handshake follows, which costs as much as ten requests.
func (p *Places) Listen(l net.Listener) net.Listener { return &listener{l, p, pace.New(2)} }

type listener struct {
	net.Listener
	places *Places
	pace   pace.Limiter
}

func (l *listener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &conn{Conn: c, places: l.places, pace: l.pace}, nil
}

type conn struct {
	net.Conn
	places *Places
	pace   pace.Limiter

	entering  sync.Once // at the first Read
	pacing    sync.Once // after it
	rejection error

	mu     sync.Mutex
	leave  func() // guarded by mu; nil: it holds no slot
	closed bool   // guarded by mu
}

// Read implements net.Conn.
func (c *conn) Read(p []byte) (int, error) {
	c.entering.Do(func() { c.rejection = c.enter() })
	if c.rejection != nil {
		return 0, c.rejection
	}
	n, err := c.Conn.Read(p)
	c.pacing.Do(c.pace.WaitLast)
	return n, err
}

func (c *conn) enter() error {
	at, _ := netip.ParseAddrPort(c.RemoteAddr().String()) // the zero address if it cannot be parsed
	from := at.Addr().Unmap()
	if err := c.places.Take(from); err != nil {
		_ = c.Close() // an error means that it is already closed
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		c.places.Leave(from)
		return net.ErrClosed
	}
	c.leave = func() { c.places.Leave(from) }
	return nil
}

// Close implements net.Conn.
func (c *conn) Close() error {
	c.mu.Lock()
	leave := c.leave
	c.leave, c.closed = nil, true
	c.mu.Unlock()
	if leave != nil {
		leave()
	}
	return c.Conn.Close()
}
