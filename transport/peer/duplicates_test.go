package peer_test

import (
	"crypto/tls"
	"errors"
	"net"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/cluster"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/testkit/testport"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
	"github.com/conclave-secrets/conclave/transport/peer"
)

// duplicateRig is a node a that knows b and b's address.
type duplicateRig struct {
	a    *peer.Transport
	toA  cluster.Peer
	b    *tls.Config
	home string
}

func newTwins(t *testing.T, timeout time.Duration) *duplicateRig {
	ca := newAuthority(t)
	w := &duplicateRig{b: ca.config(t, "b"), home: testport.One(t)}
	w.a = open(t, peer.Config{TLS: ca.config(t, "a"), Timeout: timeout, Homes: func(id string) []string {
		if id == "b" {
			return []string{w.home}
		}
		return nil
	}})
	w.a.Serve(&echo{departed: make(chan cluster.Peer, 16)})
	w.toA = cluster.Peer{ID: "a", Address: string(w.a.LocalAddr())}
	return w
}

func (w *duplicateRig) atHome(t *testing.T) *peer.Transport {
	t.Helper()
	l, err := net.Listen("tcp", w.home)
	if err != nil {
		t.Fatal(err)
	}
	p, err := peer.New(peer.Config{TLS: w.b, Listener: l, Allowed: everyone, Timeout: testwait.Timeout})
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// Of two processes with one identity, the second is rejected with the reason, in both directions. It is accepted once the first
// has exited.
func TestSecondProcessOfANodeIsRefused(t *testing.T) {
	w := newTwins(t, testwait.Timeout)
	first := w.atHome(t)
	first.Serve(&echo{departed: make(chan cluster.Peer, 16)})
	if _, err := first.ReadIndex(testwait.Context(t), w.toA, 0); err != nil {
		t.Fatalf("the first: %v", err)
	}
	second := open(t, peer.Config{TLS: w.b})
	second.Serve(&echo{departed: make(chan cluster.Peer, 16)})
	if _, err := second.ReadIndex(testwait.Context(t), w.toA, 0); !errors.Is(err, cluster.ErrTwin) || !errors.Is(err, fsm.ErrNotDone) {
		t.Errorf("the second: %v, want ErrTwin", err)
	}
	_, err := w.a.ReadIndex(testwait.Context(t), cluster.Peer{ID: "b", Address: string(second.LocalAddr())}, 0)
	if err == nil || errors.Is(err, cluster.ErrTwin) {
		t.Errorf("a calls the second: %v, want a refusal, and not that a itself is a twin", err)
	}
	if _, err := first.ReadIndex(testwait.Context(t), w.toA, 0); err != nil {
		t.Errorf("the first, afterwards: %v", err)
	}
	if err := first.Close(); err != nil {
		t.Fatal(err)
	}
	second.Reconnect()
	if _, err := second.ReadIndex(testwait.Context(t), w.toA, 0); err != nil {
		t.Errorf("the second, with the first gone: %v", err)
	}
}

// A node that has just started knows neither process, and accepts the one at the known address.
func TestWhoIsAtHomeIsKnownFirst(t *testing.T) {
	w := newTwins(t, testwait.Timeout)
	first := w.atHome(t)
	defer first.Close()
	first.Serve(&echo{departed: make(chan cluster.Peer, 16)})
	second := open(t, peer.Config{TLS: w.b})
	if _, err := second.ReadIndex(testwait.Context(t), w.toA, 0); !errors.Is(err, cluster.ErrTwin) {
		t.Errorf("the second: %v, want ErrTwin", err)
	}
	if _, err := first.ReadIndex(testwait.Context(t), w.toA, 0); err != nil {
		t.Errorf("the first: %v", err)
	}
}

// A node that restarts at its address is accepted immediately.
func TestRestartedProcessIsNoTwin(t *testing.T) {
	w := newTwins(t, testwait.Timeout)
	for range 3 {
		b := w.atHome(t)
		if _, err := b.ReadIndex(testwait.Context(t), w.toA, 0); err != nil {
			t.Error(err)
		}
		if err := b.Close(); err != nil {
			t.Fatal(err)
		}
	}
}

// A paused process, which may resume, still counts as present.
func TestStoppedProcessKeepsItsPlace(t *testing.T) {
	w := newTwins(t, time.Second)       // its probe must time out
	l, err := net.Listen("tcp", w.home) // it accepts connections, but never responds
	if err != nil {
		t.Fatal(err)
	}
	second := open(t, peer.Config{TLS: w.b})
	if _, err := second.ReadIndex(testwait.Context(t), w.toA, 0); err == nil {
		t.Error("a second process took the place of one that is stopped")
	}
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	second.Reconnect()
	if _, err := second.ReadIndex(testwait.Context(t), w.toA, 0); err != nil {
		t.Errorf("with the first gone: %v", err)
	}
}
