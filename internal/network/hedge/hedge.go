// Package hedge sends a request to the servers behind one host name, so that one that is down, frozen or not ready does not fail it.
// Use it only for requests that change nothing.
package hedge

import (
	"context"
	"net"
	"time"

	"github.com/conclave-secrets/conclave/internal/network/tcpdial"
)

const (
	// delay is how long an attempt runs alone.
	delay = time.Second
	// minAttempts applies to a name with one address, because a load balancer chooses another server for each connection.
	minAttempts = 3
	maxAttempts = 8
)

// Dial opens the connection of one attempt.
type Dial = func(ctx context.Context, network, address string) (net.Conn, error)

// Do calls try for each address of a host, until one call succeeds. The next begins when one has failed, or has taken a second. If all
// fail, Do returns their errors in the order of their beginning.
func Do[T any](ctx context.Context, host string, try func(context.Context, Dial) (T, error)) (T, []error) {
	addresses, err := net.DefaultResolver.LookupHost(ctx, host)
	if err != nil { // a proxy may resolve it, and otherwise the attempts report the cause
		addresses = []string{host}
	}
	return among(ctx, host, addresses, try)
}

func among[T any](ctx context.Context, host string, addresses []string, try func(context.Context, Dial) (T, error)) (T, []error) {
	type result struct {
		attempt int
		value   T
		err     error
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	failures := make([]error, min(max(len(addresses), minAttempts), maxAttempts))
	results := make(chan result, len(failures))
	for begun, ended := 0, 0; ended < len(failures); {
		var next <-chan time.Time
		if attempt := begun; attempt < len(failures) {
			go func() {
				value, err := try(ctx, dialer(host, addresses[attempt%len(addresses)]))
				results <- result{attempt, value, err}
			}()
			begun++
			next = time.After(delay)
		}
		select {
		case <-next:
		case r := <-results:
			if r.err == nil {
				return r.value, nil
			}
			failures[r.attempt] = r.err
			ended++
		}
	}
	var none T
	return none, failures
}

// dialer connects to one address in place of a host. It leaves the address of a proxy as it is.
func dialer(host, address string) Dial {
	return func(ctx context.Context, network, target string) (net.Conn, error) {
		if name, port, err := net.SplitHostPort(target); err == nil && name == host {
			target = net.JoinHostPort(address, port)
		}
		return tcpdial.Dial(ctx, network, target)
	}
}
