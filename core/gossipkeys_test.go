package core

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/core/custody"
	"github.com/conclave-secrets/conclave/duties"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/testkit/testenv"
)

// gossipCluster are a cluster's members, and the gossip keys that each has.
type gossipCluster struct {
	*testCore
	keys *duties.Duties
	seen duties.GossipWatch
	has  map[string]held // by member
	mute map[string]bool // members that do not respond
}

type held struct {
	revision fsm.Revision
	keys     [][]byte
}

func newGossipers(t *testing.T, level uint64) *gossipCluster {
	g := &gossipCluster{testCore: newHouse(t), has: map[string]held{}, mute: map[string]bool{}}
	g.keys = duties.New(g.pipeline, g.now, slog.New(slog.DiscardHandler))
	g.raise(level)
	g.has["n1"] = g.newest()
	return g
}

func (g *gossipCluster) now() time.Time { return g.ledger.Machine.Time().Time() }

func (g *gossipCluster) raise(level uint64) {
	g.t.Helper()
	if r, err := g.ledger.Propose(g.t.Context(), &fsm.Batch{Operations: []fsm.Operation{{Kind: fsm.OpSetFeatureLevel, Number: level}}}); err != nil ||
		r.Code != fsm.Applied {
		g.t.Fatalf("raising the level: %+v %v", r, err)
	}
}

func (g *gossipCluster) Members() []string { return slices.Sorted(maps.Keys(g.has)) }

func (g *gossipCluster) Revisions(context.Context) map[string]fsm.Revision {
	all := map[string]fsm.Revision{}
	for id, h := range g.has {
		if !g.mute[id] {
			all[id] = h.revision
		}
	}
	return all
}

// newest returns the keys in the ledger.
func (g *gossipCluster) newest() held {
	g.t.Helper()
	revision, keys, err := duties.GossipKeys(g.t.Context(), g.pipeline)
	if err != nil {
		g.t.Fatal(err)
	}
	return held{revision, keys}
}

// admit gives a new node the key that it starts with.
func (g *gossipCluster) admit(id string) {
	g.t.Helper()
	var keys [][]byte
	_, err := g.pipeline.submit(g.t.Context(), &request{name: "test", writes: true, route: func(t *tx) (*plan, error) {
		return &plan{open: true, handle: func() (reply, error) {
			var err error
			keys, err = t.Custody.GiveGossipKeys(id, g.now())
			return emptyReply(), err
		}}, nil
	}})
	if err != nil {
		g.t.Fatal(err)
	}
	g.has[id] = held{0, keys}
}

func (g *gossipCluster) look() {
	g.t.Helper()
	if err := g.keys.AdvanceGossipKey(g.t.Context(), g, &g.seen); err != nil {
		g.t.Fatal(err)
	}
}

func (g *gossipCluster) learn(ids ...string) {
	for _, id := range ids {
		g.has[id] = g.newest()
	}
}

// expect checks the number of keys, and whether the primary has changed.
func (g *gossipCluster) expect(when string, before held, keys int, same bool) held {
	g.t.Helper()
	now := g.newest()
	if len(now.keys) != keys || bytes.Equal(now.keys[0], before.keys[0]) != same {
		g.t.Errorf("%s: %d keys, and the first is the same: %v; want %d, %v", when, len(now.keys), bytes.Equal(now.keys[0], before.keys[0]), keys, same)
	}
	return now
}

// When a member is removed, the key is rotated. Each step waits until all members have adopted the previous one.
func TestGossipKeyChangesWhenANodeIsRemoved(t *testing.T) {
	t.Parallel()
	g := newGossipers(t, fsm.LevelGossipKeys)
	first := g.newest()
	g.admit("n2")
	g.admit("n3")
	g.learn("n1", "n2", "n3")
	g.ledger.Advance(custody.JoiningTime)
	g.look()
	g.expect("nobody is gone", first, 1, true)

	delete(g.has, "n3")
	g.look()
	drawn := g.expect("a node is removed", first, 2, true)
	g.learn("n1")
	g.look()
	g.expect("n2 does not know the new key", first, 2, true)
	g.learn("n2")
	g.look()
	used := g.expect("all know it", first, 2, false)
	if !bytes.Equal(used.keys[0], drawn.keys[1]) || !bytes.Equal(used.keys[1], first.keys[0]) {
		t.Error("the members do not go over from the first key to the one that was drawn")
	}
	g.learn("n1")
	g.look()
	g.expect("n2 sends with the old key", first, 2, false)
	g.learn("n2")
	g.look()
	g.expect("nobody sends with the old key", first, 1, false)
	g.learn("n1", "n2")
	g.look()
	if now := g.newest(); now.revision != g.has["n1"].revision {
		t.Error("the key changed again although nobody had gone")
	}
}

// The key is also rotated when it is too old, when an admitted node never became a member, and when a member was admitted by an
// earlier release, which kept no record.
func TestGossipKeyChangesForOtherReasons(t *testing.T) {
	t.Parallel()
	for name, happens := range map[string]func(*gossipCluster){
		"it is old":                func(g *gossipCluster) { g.ledger.Advance(custody.GossipKeyLife) },
		"a node never came":        func(g *gossipCluster) { g.admit("n2"); delete(g.has, "n2"); g.ledger.Advance(custody.JoiningTime) },
		"a member was not counted": func(g *gossipCluster) { g.has["n2"] = g.newest() },
	} {
		g := newGossipers(t, fsm.LevelGossipKeys)
		first := g.newest()
		g.look()
		g.expect("before: "+name, first, 1, true)
		happens(g)
		g.look()
		g.expect(name, first, 2, true)
	}
}

// While a member may run an earlier release, all keep the key that it knows.
func TestGossipKeyStaysInAMixedCluster(t *testing.T) {
	t.Parallel()
	g := newGossipers(t, fsm.LevelGossipKeys-1)
	first := g.newest()
	if !bytes.Equal(first.keys[0], g.founding.Authority.GossipKey) {
		t.Error("the first key is not the one that earlier releases read")
	}
	g.admit("n2")
	delete(g.has, "n2")
	g.ledger.Advance(2 * custody.GossipKeyLife)
	g.look()
	g.expect("at the level before", first, 1, true)
	g.raise(fsm.LevelGossipKeys)
	g.look()
	g.expect("when the last node is upgraded", first, 2, true)
}

// A cluster initialised by an earlier release has no record of the keys. New nodes get the key stored with the CA, and the first
// rotation replaces it.
func TestGossipKeyOfAnEarlierRelease(t *testing.T) {
	t.Parallel()
	g := newGossipers(t, fsm.LevelGossipKeys-1)
	if _, err := g.ledger.Propose(t.Context(), &fsm.Batch{Operations: []fsm.Operation{{Kind: fsm.OpDeleteRecord, Key: custody.GossipKeysKey}}}); err != nil {
		t.Fatal(err)
	}
	g.admit("n2")
	if now := g.newest(); now.revision != 0 || !bytes.Equal(g.has["n2"].keys[0], g.founding.Authority.GossipKey) {
		t.Errorf("revision %d, or the new node has another key than the others", now.revision)
	}
	g.raise(fsm.LevelGossipKeys)
	first := g.newest()
	for range 5 {
		g.look()
		g.learn("n1", "n2")
	}
	g.expect("after the upgrade", first, 1, false)
}

// Two nodes that both believe they lead generate only one key.
func TestGossipKeyIsDrawnOnce(t *testing.T) {
	t.Parallel()
	g := newGossipers(t, fsm.LevelGossipKeys)
	seen := g.newest()
	draw := func() held {
		t.Helper()
		if err := g.keys.CommitGossipKey(t.Context(), custody.DrawNext, seen.revision, []string{"n1"}, nil); err != nil {
			t.Fatal(err)
		}
		return g.expect("a leader has drawn", seen, 2, true)
	}
	if first, second := draw(), draw(); !bytes.Equal(first.keys[1], second.keys[1]) {
		t.Error("the second leader has drawn another key")
	}
}

// A member that is down delays a step for a while. One that responds but lacks the keys blocks it indefinitely, even if some of
// its responses are lost.
func TestGossipKeyWaitsForMembers(t *testing.T) {
	t.Parallel()
	g := newGossipers(t, fsm.LevelGossipKeys)
	first := g.newest()
	g.admit("down")
	g.admit("slow")
	g.learn("n1", "down", "slow")
	g.ledger.Advance(custody.GossipKeyLife)
	g.look()
	g.learn("n1")
	g.mute["down"] = true
	for i := range 3 * duties.GossipPatience {
		g.mute["slow"] = i%7 == 0
		g.look()
	}
	g.expect("one lacks it", first, 2, true)
	g.learn("slow")
	g.mute["slow"] = false
	g.look()
	g.expect("only one that is down lacks it", first, 2, false)
	g.learn("n1", "slow")
	g.look()
	g.expect("one has just fallen silent", first, 2, false)
	for range duties.GossipPatience {
		g.look()
	}
	g.expect("it stays silent", first, 1, false)
}

// The rotation waits for a joining node that was given the old key.
func TestGossipKeyWaitsForNewcomers(t *testing.T) {
	t.Parallel()
	g := newGossipers(t, fsm.LevelGossipKeys)
	first := g.newest()
	g.ledger.Advance(custody.GossipKeyLife)
	g.admit("late")
	late := g.has["late"]
	delete(g.has, "late")
	g.look()
	g.learn("n1")
	g.look()
	g.expect("it is not here yet", first, 2, true)
	g.has["late"] = late
	g.look()
	g.expect("it is here, and lacks the new key", first, 2, true)
	g.learn("late")
	g.look()
	g.expect("it has that", first, 2, false)
}

// Whatever happens to members, any two live ones accept each other's messages. A node that was given the keys may take a while to
// join, and one that cannot reach the leader asks another member in time.
func TestGossipKeySplitsNobody(t *testing.T) {
	t.Parallel()
	if testenv.Short(t) {
		t.Skip("a long sweep of requests, one at a time")
	}
	const asks = 20 // rounds after which a member that hears no leader has asked another one
	for seed := range uint64(20) {
		g := newGossipers(t, fsm.LevelGossipKeys)
		dice := rand.New(rand.NewPCG(seed, 1))
		down, silent, changes := map[string]bool{}, map[string]int{}, 0
		type newcomer struct {
			held
			rounds int
		}
		coming := map[string]newcomer{}
		last := g.newest()
		for round := range 3000 {
			g.ledger.Advance(time.Second)
			ids := g.Members()
			id := ids[dice.IntN(len(ids))]
			switch n := dice.IntN(1000); {
			case n < 4 && len(ids) < 6:
				late := fmt.Sprint("late", round)
				g.admit(late)
				coming[late] = newcomer{g.has[late], dice.IntN(15)}
				delete(g.has, late)
			case n < 8 && len(ids) > 2:
				delete(g.has, id)
			case n < 14:
				down[id], g.mute[id] = true, true
			case n < 20:
				g.mute[id] = true // it is up, and the leader does not hear it
			case n < 60:
				if down[id] { // it fetches the keys before it counts as up
					g.learn(id)
				}
				down[id], g.mute[id], silent[id] = false, false, 0
			case n < 500 && !g.mute[id]:
				g.learn(id)
			}
			for id, c := range coming {
				if c.rounds--; c.rounds > 0 {
					coming[id] = c
					continue
				}
				g.has[id] = c.held
				delete(coming, id)
			}
			for _, id := range g.Members() {
				silent[id]++
				if !g.mute[id] {
					silent[id] = 0
				}
				if silent[id]%asks == asks-1 && !down[id] {
					g.learn(id)
				}
			}
			g.look()
			if now := g.newest(); !bytes.Equal(now.keys[0], last.keys[0]) {
				changes, last = changes+1, now
			}
			for a, sends := range g.has {
				for b, accepts := range g.has {
					if !down[a] && !down[b] && !slices.ContainsFunc(accepts.keys, func(k []byte) bool { return bytes.Equal(k, sends.keys[0]) }) {
						t.Fatalf("seed %d, round %d: %s does not understand %s", seed, round, b, a)
					}
				}
			}
		}
		if changes == 0 {
			t.Errorf("seed %d: the key never changed", seed)
		}
	}
}
