package gossip_test

import (
	"bytes"
	"encoding/base64"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conclave-secrets/conclave/cluster/gossip"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
)

// While two members switch keys one after the other, they can always hear each other. A removed node that keeps the old key is no
// longer heard, and hears nothing new.
func TestGossipChangesItsKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		rooms := &testNetwork{ends: map[string]*end{}}
		var all []*gossip.Gossip
		for _, id := range []string{"a", "b", "removed"} {
			all = append(all, rooms.start(t, gossip.Meta{ID: id}, all...))
		}
		news := 0
		tell := func(from *gossip.Gossip) string {
			t.Helper()
			news++
			at := fmt.Sprint("home:", news)
			if err := from.UpdateMeta(testwait.Context(t), func(m *gossip.Meta) { m.PeerAddress = at }); err != nil {
				t.Fatal(err)
			}
			<-time.After(10 * time.Second)
			return at
		}
		hears := func(who *gossip.Gossip, id, at string) bool {
			found, _ := who.PeerAddress(id)
			return found == at
		}
		a, b, removed := all[0], all[1], all[2]
		for _, keys := range []gossip.Keys{keysOf(1, 2), keysOf(2, 1), keysOf(2)} {
			for _, g := range all[:2] {
				if err := g.UseKeys(keys); err != nil {
					t.Fatal(err)
				}
				if at := tell(a); !hears(b, "a", at) {
					t.Errorf("with %d keys b does not hear a", len(keys.Keys))
				}
				if at := tell(b); !hears(a, "b", at) {
					t.Errorf("with %d keys a does not hear b", len(keys.Keys))
				}
			}
		}
		at := tell(a)
		if hears(removed, "a", at) {
			t.Error("the removed node understands a")
		}
		at = tell(removed)
		if hears(a, "removed", at) || hears(b, "removed", at) {
			t.Error("the removed node is heard")
		}
		<-time.After(testwait.Timeout)
		if heard := a.Heard(); !slices.Equal(heard, []string{"a", "b"}) {
			t.Errorf("a hears %v, want a and b", heard)
		}
		if err := removed.Join(testwait.Context(t), []string{a.Address()}); err == nil {
			t.Error("the removed node joined again")
		}
		for _, g := range all {
			if err := g.Close(); err != nil {
				t.Error(err)
			}
		}
		<-time.After(testwait.Timeout) // memberlist's last probes end
	})
}

// A node ends up with exactly the keys that it is given, whatever it had and despite concurrent readers.
func TestGossipTakesAnyKeys(t *testing.T) {
	g, _ := gossiper(t, "a", 1)
	b, _ := gossiper(t, "b", 7)
	for _, keys := range []gossip.Keys{keysOf(1, 2), keysOf(3, 2), keysOf(4, 3), keysOf(5, 6), keysOf(7)} {
		if err := g.UseKeys(keys); err != nil {
			t.Fatal(err)
		}
	}
	if err := b.Join(testwait.Context(t), []string{g.Address()}); err != nil {
		t.Errorf("the last key is not in use: %v", err)
	}
	for name, keys := range map[string]gossip.Keys{
		"none": {}, "too many": keysOf(7, 8, 9), "a short one": {Keys: [][]byte{bytes.Repeat([]byte{7}, 32), {1}}},
	} {
		if err := g.UseKeys(keys); err == nil {
			t.Errorf("%s: it was taken", name)
		}
	}
	for i, old := range []byte{1, 2, 3, 4, 5, 6} {
		x, _ := gossiper(t, fmt.Sprint("x", i), old)
		if err := x.Join(testwait.Context(t), []string{g.Address()}); err == nil {
			t.Errorf("key %d is still accepted", old)
		}
		if err := x.Close(); err != nil {
			t.Error(err)
		}
	}
	if err := errors.Join(g.Close(), b.Close()); err != nil {
		t.Error(err)
	}
}

// Printing or logging the keys shows none of them.
func TestGossipKeysPrintAsNothing(t *testing.T) {
	var out bytes.Buffer
	keys := keysOf('K', 'L')
	slog.New(slog.NewJSONHandler(&out, nil)).Info("json", "keys", keys, "there", &keys)
	slog.New(slog.NewTextHandler(&out, nil)).Info("text", "keys", keys, "there", &keys)
	fmt.Fprintf(&out, "%v %+v %#v %s %x %v", keys, keys, keys, keys, keys, []any{&keys})
	for _, shown := range []string{"KK", "75 75", "0x4b", "4b4b", base64.StdEncoding.EncodeToString(keys.Keys[0])[:8]} {
		if strings.Contains(out.String(), shown) {
			t.Errorf("%q shows in %s", shown, out.String())
		}
	}
}
