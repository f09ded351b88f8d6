package gossip_test

import (
	"bytes"
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conclave-secrets/conclave/cluster/gossip"
	"github.com/conclave-secrets/conclave/internal/testkit/testport"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
)

// keysOf returns keys filled with these bytes. The first is the primary.
func keysOf(numbers ...byte) (k gossip.Keys) {
	for _, n := range numbers {
		k.Keys = append(k.Keys, bytes.Repeat([]byte{n}, 32))
	}
	return k
}

// gossiper starts gossip on loopback, and returns a channel that signals changes.
func gossiper(t *testing.T, id string, key byte) (*gossip.Gossip, chan struct{}) {
	t.Helper()
	changed := make(chan struct{}, 1)
	g, err := gossip.Start(gossip.Config{
		Meta: gossip.Meta{ID: id, PeerAddress: id + ":8201", APIAddress: id + ":8210", Version: "test"},
		Keys: keysOf(key), Bind: "127.0.0.1:0", Local: true,
		Changed: func() {
			select {
			case changed <- struct{}{}:
			default:
			}
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	return g, changed
}

// until waits for want, checking at each change.
func until(t *testing.T, changed <-chan struct{}, what string, want func() bool) {
	t.Helper()
	for !want() {
		testwait.Receive(t, what, changed)
	}
}

// A node that reaches no peer, or stops trying, gets an error. One with no addresses to try stays alone without an error.
func TestGossipThatFindsNobody(t *testing.T) {
	a, _ := gossiper(t, "a", 1)
	defer a.Close()
	if err := a.Join(t.Context(), nil); err != nil {
		t.Errorf("with nobody to ask: %v", err)
	}
	if err := a.Join(t.Context(), []string{testport.One(t)}); err == nil {
		t.Error("nobody answers, and it has joined")
	}
	ended, end := context.WithCancel(t.Context())
	end()
	if err := a.Join(ended, []string{testport.One(t)}); err == nil {
		t.Error("who has stopped looking has joined")
	}
}

// One reachable node is enough to find all, and updates reach nodes that never contacted their sender. A node with another key
// finds none.
func TestGossipFindsAllFromOne(t *testing.T) {
	a, _ := gossiper(t, "a", 1)
	b, _ := gossiper(t, "b", 1)
	c, changed := gossiper(t, "c", 1)
	stranger, _ := gossiper(t, "x", 2)
	for _, g := range []*gossip.Gossip{b, c} {
		if err := g.Join(testwait.Context(t), []string{a.Address()}); err != nil {
			t.Fatal(err)
		}
	}
	until(t, changed, "c knows three nodes", func() bool { return len(c.Members()) == 3 })
	if at, ok := c.PeerAddress("b"); !ok || at != "b:8201" {
		t.Errorf("c finds b at %q, %v", at, ok)
	}
	err := b.UpdateMeta(testwait.Context(t), func(m *gossip.Meta) { m.PeerAddress, m.Unsealed = "b:9201", true })
	if err != nil {
		t.Fatal(err)
	}
	until(t, changed, "c knows b's new address", func() bool {
		at, _ := c.PeerAddress("b")
		return at == "b:9201"
	})
	if err := stranger.Join(testwait.Context(t), []string{a.Address()}); err == nil {
		t.Error("a node with another key joined")
	}
	if err := b.Leave(); err != nil {
		t.Errorf("leaving: %v", err)
	}
	until(t, changed, "c knows that b left", func() bool {
		_, known := c.PeerAddress("b")
		return !known
	})
	for _, g := range []*gossip.Gossip{a, c, stranger} {
		if err := g.Close(); err != nil {
			t.Errorf("closing: %v", err)
		}
	}
}

// Oversized metadata is rejected when it is set, not truncated.
func TestGossipMetaIsBounded(t *testing.T) {
	g, _ := gossiper(t, "a", 1)
	defer g.Close()
	err := g.UpdateMeta(context.Background(), func(m *gossip.Meta) { m.APIAddress = strings.Repeat("x", 600) })
	if !errors.Is(err, gossip.ErrMeta) {
		t.Errorf("long meta: %v", err)
	}
	if _, err := gossip.Start(gossip.Config{Meta: gossip.Meta{ID: "a"}, Keys: gossip.Keys{Keys: [][]byte{[]byte("short")}}, Bind: "127.0.0.1:0"}); err == nil {
		t.Error("a short key was accepted")
	}
}

// A leader's removal notice reaches the removed node, and no other node applies it to itself.
func TestGossipTellsWhoIsDisowned(t *testing.T) {
	a, _ := gossiper(t, "a", 1)
	b, heardB := gossiper(t, "b", 1)
	ab, heardAB := gossiper(t, "ab", 1)
	for _, g := range []*gossip.Gossip{b, ab} {
		if err := g.Join(testwait.Context(t), []string{a.Address()}); err != nil {
			t.Fatal(err)
		}
	}
	if err := a.Disown(testwait.Context(t), []string{"ab", "x"}); err != nil {
		t.Fatal(err)
	}
	until(t, heardAB, "ab hears that it is no member", ab.Disowned)
	if a.Disowned() || b.Disowned() {
		t.Error("a or b believes it, too")
	}
	if err := b.Disown(testwait.Context(t), []string{"b"}); err != nil {
		t.Fatal(err)
	}
	if b.Disowned() {
		t.Error("b believes its own word")
	}
	if err := a.Disown(testwait.Context(t), nil); err != nil {
		t.Fatal(err)
	}
	until(t, heardAB, "it is taken back", func() bool { return !ab.Disowned() })
	until(t, heardB, "b hears of all", func() bool { return len(b.Heard()) == 3 })
	for _, g := range []*gossip.Gossip{a, b, ab} {
		if err := g.Close(); err != nil {
			t.Error(err)
		}
	}
}

// Gossip does not start if it cannot bind its address.
func TestGossipAtATakenAddress(t *testing.T) {
	a, _ := gossiper(t, "a", 1)
	defer a.Close()
	if g, err := gossip.Start(gossip.Config{Meta: gossip.Meta{ID: "b"}, Keys: keysOf(1), Bind: a.Address(), Local: true}); g != nil || err == nil {
		t.Error("two nodes listen at one address")
	}
}

// A node that cannot broadcast an update gets an error.
func TestNewsThatReachNobody(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		rooms := &testNetwork{ends: map[string]*end{}}
		a := rooms.start(t, gossip.Meta{ID: "a"})
		b := rooms.start(t, gossip.Meta{ID: "b"}, a)
		<-time.After(10 * time.Second) // they know one another
		if err := a.Close(); err != nil {
			t.Fatal(err)
		}
		if err := a.UpdateMeta(within(t, time.Minute), func(m *gossip.Meta) { m.Unsealed = true }); err == nil || errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("a node that has stopped tells its news: %v", err)
		}
		if err := b.Close(); err != nil {
			t.Error(err)
		}
		<-time.After(testwait.Timeout) // memberlist's last probes end
	})
}

func within(t testing.TB, d time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), d)
	t.Cleanup(cancel)
	return ctx
}
