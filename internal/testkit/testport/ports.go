// Package testport finds ports for servers that tests start. Start at Free.
package testport

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"sync"
	"syscall"
	"testing"
)

// Ports are chosen below Linux's ephemeral range, so that a stopped node's ports are still free when it restarts.
const (
	lowestPort  = 10_000
	highestPort = 32_000
	blockSize   = 100
	tries       = 5000
)

// mine holds the ports that this process may hand out. A port stays unused until its node starts, and while the node is down, and
// no other process may take it then. So a process reserves ports in blocks, by listening on the last port of each block until it
// exits. "conclave dev --port 0" does the same.
var mine struct {
	mu     sync.Mutex
	ports  []int          // guarded by mu; each is given away once
	blocks []net.Listener // guarded by mu; keeps them open
}

// next returns a port that was not handed out before.
func next() (int, error) {
	mine.mu.Lock()
	defer mine.mu.Unlock()
	for range tries {
		if n := len(mine.ports); n > 0 {
			port := mine.ports[n-1]
			mine.ports = mine.ports[:n-1]
			return port, nil
		}
		first := lowestPort + blockSize*rand.IntN((highestPort-lowestPort)/blockSize)
		held, err := net.Listen("tcp", address(first+blockSize-1))
		if err != nil {
			continue // another process has the block
		}
		mine.blocks = append(mine.blocks, held)
		for port := first; port < first+blockSize-1; port++ {
			mine.ports = append(mine.ports, port)
		}
	}
	return 0, errors.New("other tests have all of them")
}

// One returns an address as Free does.
func One(t testing.TB) string {
	t.Helper()
	addresses, err := Free(1)
	if err != nil {
		t.Fatal(err)
	}
	return addresses[0]
}

func address(port int) string { return fmt.Sprintf("127.0.0.1:%d", port) }

// Free returns n distinct loopback addresses that were just free for both TCP and UDP. No other test gets them while this process
// runs.
func Free(n int) (addresses []string, err error) {
	for len(addresses) < n {
		port, err := next()
		if err != nil {
			return nil, fmt.Errorf("finding %d free ports: %w", n, err)
		}
		if free(address(port)) {
			addresses = append(addresses, address(port))
		}
	}
	return addresses, nil
}

// free reports whether an address is unused. Other programs do not follow the reservations.
func free(address string) bool {
	// A child process has a copy of each socket until its exec. If it were forked now, it would keep the port in use after Close.
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	tcp, err := net.Listen("tcp", address)
	if err != nil {
		return false
	}
	udp, err := net.ListenPacket("udp", address)
	if err != nil {
		return errors.Join(err, tcp.Close()) == nil
	}
	return errors.Join(tcp.Close(), udp.Close()) == nil
}
