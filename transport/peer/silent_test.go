package peer_test

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conclave-secrets/conclave/cluster"
	"github.com/conclave-secrets/conclave/internal/testkit/testnet"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
	"github.com/conclave-secrets/conclave/transport/peer"
)

// A stuckConn accepts writes but delivers nothing once it is stuck, like a TCP connection that waits to retransmit.
type stuckConn struct {
	net.Conn
	stuck atomic.Bool
}

func (c *stuckConn) Write(p []byte) (int, error) {
	if c.stuck.Load() {
		return len(p), nil
	}
	return c.Conn.Write(p)
}

// A connection on which no call gets a response is replaced, although it never fails.
func TestSilentConnectionIsReplaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ca := newAuthority(t)
		var newest atomic.Pointer[stuckConn]
		a := open(t, peer.Config{TLS: ca.config(t, "a"), Timeout: 250 * time.Millisecond,
			Dial: func(ctx context.Context, network, address string) (net.Conn, error) {
				c, err := testnet.Dial(ctx, network, address)
				if err != nil {
					return nil, err
				}
				wrapped := &stuckConn{Conn: c}
				newest.Store(wrapped)
				return wrapped, nil
			}})
		b := open(t, peer.Config{TLS: ca.config(t, "b")})
		b.Serve(&echo{})
		succeed := func() {
			t.Helper()
			began := time.Now()
			testwait.For(t, "a call succeeds", func(ctx context.Context) error {
				ctx, cancel := context.WithTimeout(ctx, 200*time.Millisecond)
				defer cancel()
				_, err := a.NewestTerm(ctx, cluster.Peer{ID: "b", Address: string(b.LocalAddr())})
				return err
			})
			if took := time.Since(began); took > 30*time.Second {
				t.Errorf("the first call succeeded after %v", took)
			}
		}
		succeed()
		newest.Load().stuck.Store(true)
		succeed()
	})
}
