package testnet

import (
	"context"
	"io"
	"math"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"google.golang.org/grpc/test/bufconn"
)

// bufferSize is how much a connection accepts in each direction while its peer does not read, apart from bytes in transit.
const bufferSize = 16 << 10

var (
	listeners sync.Map // of *listener, by address
	ports     atomic.Uint32
)

// A listener is a bufconn.Listener with a TCP address.
type listener struct {
	*bufconn.Listener
	address *net.TCPAddr
	ended   context.Context // done after the test, which closes the remaining connections
}

func loopback(port int) *net.TCPAddr { return &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: port} }

func listenInMemory(t testing.TB) *listener {
	ended, end := context.WithCancel(context.Background())
	l := &listener{Listener: bufconn.Listen(bufferSize), ended: ended}
	for taken := true; taken; {
		l.address = loopback(1024 + int(ports.Add(1)%(math.MaxUint16-1024)))
		_, taken = listeners.LoadOrStore(l.address.String(), l)
	}
	t.Cleanup(func() {
		listeners.Delete(l.address.String())
		end()
		if err := l.Close(); err != nil {
			t.Error(err)
		}
	})
	return l
}

// Addr implements net.Listener.
func (l *listener) Addr() net.Addr { return l.address }

// Accept implements net.Listener.
func (l *listener) Accept() (net.Conn, error) {
	buffered, err := l.Listener.Accept()
	if err != nil {
		return nil, net.ErrClosed // bufconn has no other error
	}
	return l.newConn(buffered, l.address, loopback(0)), nil
}

func dialInMemory(ctx context.Context, network, address string) (net.Conn, error) {
	refused := &net.OpError{Op: "dial", Net: network, Err: syscall.ECONNREFUSED}
	found, ok := listeners.Load(address)
	if !ok || network != "tcp" {
		return nil, refused
	}
	l := found.(*listener)
	buffered, err := l.DialContext(ctx)
	switch {
	case err == nil:
		return l.newConn(buffered, loopback(0), l.address), nil
	case ctx.Err() != nil:
		return nil, ctx.Err()
	default:
		return nil, refused
	}
}

// A conn is one end of a connection.
type conn struct {
	net.Conn
	local, remote net.Addr
}

// newConn puts a net.Pipe in front of a bufconn connection. The pipe alone has no buffer, so two peers that write at
// once would block. A deadline of bufconn alone can fire after it was cleared, which breaks net/http's keep-alive.
func (l *listener) newConn(buffered net.Conn, local, remote net.Addr) net.Conn {
	outer, inner := net.Pipe()
	relay := func(to, from net.Conn) {
		// The peers see any error as the end of the connection.
		hangUp := func() { _, _ = to.Close(), inner.Close() }
		defer hangUp()
		defer context.AfterFunc(l.ended, hangUp)()
		_, _ = io.CopyBuffer(to, from, make([]byte, 4<<10))
	}
	go relay(buffered, inner)
	go relay(inner, buffered)
	return conn{outer, local, remote}
}

// LocalAddr implements net.Conn.
func (c conn) LocalAddr() net.Addr { return c.local }

// RemoteAddr implements net.Conn.
func (c conn) RemoteAddr() net.Addr { return c.remote }
