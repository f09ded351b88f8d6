package gossip_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/conclave-secrets/conclave/cluster/gossip"
)

// farDelay is the one-way delay between two sites.
const farDelay = 150 * time.Millisecond

// A wanEnd is an endpoint in one of two sites: the ports up to 3, and those above. Between them, packets are delayed, one in
// twenty is lost, and a connection takes two round trips. A connection to an unknown address times out.
type wanEnd struct {
	*end
	mu  sync.Mutex
	rng *rand.Rand
}

func (e *wanEnd) far(address string) bool {
	to := e.reach(address)
	return to != nil && (to.port <= 3) != (e.port <= 3)
}

func (e *wanEnd) WriteToAddress(p []byte, to memberlist.Address) (time.Time, error) {
	if !e.far(to.Addr) {
		return e.end.WriteToAddress(p, to)
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	if other, kept := e.reach(to.Addr), append([]byte(nil), p...); other != nil && e.rng.IntN(20) > 0 {
		time.AfterFunc(farDelay, func() { other.packets <- &memberlist.Packet{Buf: kept, From: e.end, Timestamp: time.Now()} })
	}
	return time.Now(), nil
}

func (e *wanEnd) DialAddressTimeout(to memberlist.Address, d time.Duration) (net.Conn, error) {
	if e.reach(to.Addr) == nil || e.far(to.Addr) && d < 4*farDelay {
		<-time.After(d)
		return nil, errors.New("timeout")
	}
	if e.far(to.Addr) {
		<-time.After(4 * farDelay)
	}
	return e.end.DialAddressTimeout(to, d)
}

// Joining does not wait for addresses that are cut off, and no node of a distant site on a lossy link is declared dead.
func TestGossipAcrossSites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := &testNetwork{ends: map[string]*end{}}
		var all []*gossip.Gossip
		for i := range uint64(6) {
			g, err := gossip.Start(gossip.Config{Meta: gossip.Meta{ID: fmt.Sprint("n", i)}, Keys: keysOf(1),
				Transport: &wanEnd{end: network.enter(), rng: rand.New(rand.NewPCG(1, i))}})
			if err != nil {
				t.Fatal(err)
			}
			all = append(all, g)
			if i > 0 {
				if err := g.Join(within(t, 2*time.Second), []string{"127.0.0.1:99", all[0].Address()}); err != nil {
					t.Error(err)
				}
			}
		}
		<-time.After(10 * time.Second)
		for began := time.Now(); time.Since(began) < 5*time.Minute && !t.Failed(); <-time.After(100 * time.Millisecond) {
			for i, g := range all {
				if got := len(g.Members()); got != len(all) {
					t.Errorf("after %v, n%d hears %d nodes, want %d", time.Since(began), i, got, len(all))
				}
			}
		}
		for _, g := range all {
			if err := g.Close(); err != nil {
				t.Error(err)
			}
		}
		<-time.After(time.Minute) // memberlist's last probes end
	})
}
