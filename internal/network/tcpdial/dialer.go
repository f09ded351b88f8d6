// Package tcpdial opens TCP connections to systems outside the cluster.
package tcpdial

import (
	"context"
	"net"
	"time"
)

// userTimeout is how long sent data may remain unacknowledged (RFC 5482).
const userTimeout = 10 * time.Second

// Connect opens a connection with a dialer, after the caller has checked the address. Only package testnet replaces it,
// which no product code may import. A dialer that checks addresses in its Control function must be called directly.
var Connect = (*net.Dialer).DialContext

// Dial opens a connection with Dialer.
func Dial(ctx context.Context, network, address string) (net.Conn, error) {
	return Connect(Dialer(), ctx, network, address)
}

// Dialer returns a dialer whose connections fail, on Linux, when sent data is not acknowledged within ten seconds.
// Otherwise the kernel of a partitioned node could deliver a password change minutes later, after another node has
// made a newer one.
func Dialer() *net.Dialer { return &net.Dialer{Control: setUserTimeout} }
