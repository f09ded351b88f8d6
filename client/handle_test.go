package client_test

import (
	"context"
	"errors"
	"fmt"
	"math"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/client/clienttest"
)

// A lossyLink connects a client to a server. After silence, its existing connections drop what the server sends.
type lossyLink struct {
	*client.Client
	server *clienttest.Server
	silent atomic.Int64 // the connections up to this number
	dialed atomic.Int64
	slow   atomic.Bool // it receives 20 kB/s
}

type lossyConn struct {
	net.Conn
	link   *lossyLink
	number int64
}

func (c lossyConn) Read(p []byte) (int, error) {
	if c.link.slow.Load() {
		<-time.After(50 * time.Millisecond)
		p = p[:min(len(p), 1000)]
	}
	for {
		if n, err := c.Conn.Read(p); err != nil || c.number > c.link.silent.Load() {
			return n, err
		}
	}
}

// withLink runs a test in virtual time, with the secret "app" and a client that has this many addresses.
func withLink(t *testing.T, addresses int, test func(*testing.T, *lossyLink)) {
	synctest.Test(t, func(t *testing.T) {
		l := &lossyLink{server: clienttest.New(t)}
		cfg := l.server.Config
		cfg.Addresses = []string{cfg.Addresses[0] + ":1", cfg.Addresses[0] + ":2"}[:addresses]
		cfg.Dial = func(ctx context.Context, address string) (net.Conn, error) {
			conn, err := l.server.Config.Dial(ctx, address)
			return lossyConn{conn, l, l.dialed.Add(1)}, err
		}
		l.Client = must(client.New(cfg))
		defer l.Close()
		must(l.Secrets.Put(t.Context(), "app", fields, client.PutOptions{}))
		test(t, l)
	})
}

func (l *lossyLink) silence() { synctest.Wait(); l.silent.Store(l.dialed.Load()) }

func (l *lossyLink) write() {
	must(l.server.Client.Secrets.Put(context.Background(), "app", fields, client.PutOptions{}))
}

const bound = 10 * time.Second

// One address is that of a load balancer, where only a new connection reaches another node.
func TestHandleLeavesASilentNode(t *testing.T) {
	for _, addresses := range []int{1, 2} {
		withLink(t, addresses, func(t *testing.T, l *lossyLink) {
			h := must(l.Secrets.Open(t.Context(), "app"))
			changed := h.Changed()
			<-time.After(time.Minute)
			if h.Age() > 3*time.Second || l.dialed.Load() != 1 {
				t.Errorf("an idle handle has the age %v, after %d connections", h.Age(), l.dialed.Load())
			}
			l.silence()
			l.write()
			began := time.Now()
			<-changed
			if time.Since(began) > bound || h.Value().Version.Number != 2 || h.Err() != nil {
				t.Errorf("after %v it has version %d: %v", time.Since(began), h.Value().Version.Number, h.Err())
			}
		})
	}
}

func TestHandleReportsAnOutageAndOutlastsIt(t *testing.T) {
	withLink(t, 2, func(t *testing.T, l *lossyLink) {
		h := must(l.Secrets.Open(t.Context(), "app"))
		for i, outage := range []func(){func() { l.server.SetSealed(true) }, func() { l.silent.Store(math.MaxInt64) }} {
			synctest.Wait()
			outage()
			<-time.After(bound)
			if !errors.Is(h.Err(), client.ErrStale) || errors.Is(h.Err(), client.ErrSealed) != (i == 0) || h.Age() < bound {
				t.Errorf("outage %d: the age is %v: %v", i, h.Age(), h.Err())
			}
			<-time.After(15 * time.Minute)
			l.server.SetSealed(false)
			l.silence()
			l.write()
			<-time.After(2 * bound)
			if h.Err() != nil || h.Value().Version.Number != uint64(2+i) {
				t.Errorf("after outage %d it has version %d: %v", i, h.Value().Version.Number, h.Err())
			}
		}
		h.Close()
		if !errors.Is(h.Err(), client.ErrStale) || strings.Contains(fmt.Sprintf("%v %+v %#v", h, h, h), "{") {
			t.Errorf("a closed handle is %v: %v", h, h.Err())
		}
	})
}

func TestWatchOutlastsSealedNodes(t *testing.T) {
	withLink(t, 2, func(t *testing.T, l *lossyLink) {
		for change, err := range l.Secrets.Watch(t.Context(), "app", client.WatchOptions{}) {
			if must(change, err).Version.Number == 2 {
				break
			}
			l.server.SetSealed(true)
			time.AfterFunc(time.Minute, func() { l.server.SetSealed(false); l.write() })
		}
		synctest.Wait()
	})
}

func TestFollowerRepeatsAFailedRead(t *testing.T) {
	withLink(t, 1, func(t *testing.T, l *lossyLink) {
		ctx, cancel := context.WithTimeout(t.Context(), 90*time.Second)
		defer cancel()
		var events []string
		err := l.Secrets.Follow(ctx, "app", client.Follower{Refresh: time.Minute, Stale: func(err error) { events = append(events, fmt.Sprint(err)) },
			Read: func(context.Context) error {
				if events = append(events, "read"); len(events) < 4 {
					return errors.New("busy")
				}
				return nil
			}})
		if got := strings.Join(events, ", "); got != "read, the value may be stale: busy, read, read, <nil>, read" || !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("%s: %v", got, err)
		}
	})
}

// With a short deadline, only the first call fails. With a long one, a call that may wait for an external system does not wait for the node.
func TestCallsLeaveASilentNode(t *testing.T) {
	for timeout, want := range map[time.Duration]int{100 * time.Millisecond: 1, 2 * time.Second: 1, time.Minute: 0} {
		withLink(t, 2, func(t *testing.T, l *lossyLink) {
			l.silence()
			failed := 0
			for range 5 {
				ctx, cancel := context.WithTimeout(t.Context(), timeout)
				began := time.Now()
				if _, err := l.Environments.Change(ctx, "shop", "test", client.VariableChange{Set: client.Data{"A": client.Text("x")}}); err != nil {
					failed++
				}
				cancel()
				if time.Since(began) > 3*time.Second {
					t.Errorf("a call took %v", time.Since(began))
				}
				<-time.After(time.Second)
			}
			if failed != want {
				t.Errorf("with a timeout of %v, %d calls failed, want %d", timeout, failed, want)
			}
		})
	}
}

// The response to a health check waits behind a large one, but the node is not silent.
func TestSlowLinkIsNotSilent(t *testing.T) {
	withLink(t, 1, func(t *testing.T, l *lossyLink) {
		must(l.Environments.Change(t.Context(), "shop", "test", client.VariableChange{Set: client.Data{"A": client.Text(strings.Repeat("x", 150_000))}}))
		l.slow.Store(true)
		if _, err := l.Environments.Get(t.Context(), "shop", "test", client.Consistency{}); err != nil || l.dialed.Load() != 1 {
			t.Errorf("after %d connections: %v", l.dialed.Load(), err)
		}
		<-time.After(time.Minute)
	})
}

// Each stream ends before its silence is noticed, so the next attempt must notice it.
func TestFollowerWithAShortRefreshLeavesASilentNode(t *testing.T) {
	for _, refresh := range []time.Duration{time.Second, 4900 * time.Millisecond} {
		withLink(t, 2, func(t *testing.T, l *lossyLink) {
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			var version atomic.Uint64
			go l.Secrets.Follow(ctx, "app", client.Follower{Refresh: refresh, Read: func(ctx context.Context) error {
				s, err := l.Secrets.Get(ctx, "app", client.GetOptions{})
				if err == nil {
					version.Store(s.Version.Number)
				}
				return err
			}})
			l.silence()
			l.write()
			<-time.After(bound)
			if version.Load() != 2 {
				t.Errorf("with a refresh of %v, it has version %d", refresh, version.Load())
			}
		})
	}
}
