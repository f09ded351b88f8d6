package cluster

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"slices"

	"github.com/hashicorp/memberlist"
	"github.com/hashicorp/raft"

	"github.com/conclave-secrets/conclave/fsm"
)

// GossipKeys are what a node has of the keys that gossip is encrypted with.
type GossipKeys struct {
	//lint:ignore U1000 read by the codec
	_struct struct{} `codec:",toarray"`

	// Revision is the index of the entry that wrote them; 0: the cluster's first key.
	Revision uint64
	// Keys are accepted, each of 32 bytes. The first is sent with.
	Keys [][]byte
}

// Format implements fmt.Formatter: no error shows a key.
func (k GossipKeys) Format(s fmt.State, _ rune) {
	_, _ = fmt.Fprintf(s, "%d gossip keys of revision %d", len(k.Keys), k.Revision) // s keeps its errors
}

// LogValue implements slog.LogValuer: neither does a log.
func (k GossipKeys) LogValue() slog.Value { return slog.StringValue(fmt.Sprint(k)) }

const (
	gossipKeySize = 32
	// gossipKeysMost is how many keys there are at once: one that is coming, or one that is going.
	gossipKeysMost = 2
)

// Check tells what is wrong with the keys.
func (k GossipKeys) Check() error {
	if len(k.Keys) == 0 || len(k.Keys) > gossipKeysMost {
		return fmt.Errorf("%d gossip keys, want 1 to %d", len(k.Keys), gossipKeysMost)
	}
	for _, key := range k.Keys {
		if len(key) != gossipKeySize {
			return fmt.Errorf("a gossip key has %d bytes, want %d", len(key), gossipKeySize)
		}
	}
	return nil
}

// UseKeys sends with the first of the keys from now on, and accepts these alone. Calls must not overlap.
func (g *Gossip) UseKeys(k GossipKeys) error {
	if err := k.Check(); err != nil {
		return err
	}
	if err := g.keys.AddKey(k.Keys[0]); err != nil {
		return fmt.Errorf("taking a gossip key: %w", err)
	}
	if err := g.keys.UseKey(k.Keys[0]); err != nil {
		return fmt.Errorf("sending with a gossip key: %w", err)
	}
	dropped := func(key []byte) bool {
		return !slices.ContainsFunc(k.Keys, func(o []byte) bool { return bytes.Equal(o, key) })
	}
	// To remove a key the library moves those behind it, which others read meanwhile. So keys go
	// from the end, and one that stays is taken again.
	for had := g.keys.GetKeys(); slices.ContainsFunc(had, dropped); had = g.keys.GetKeys() {
		if err := g.keys.RemoveKey(had[len(had)-1]); err != nil {
			return fmt.Errorf("dropping a gossip key: %w", err)
		}
	}
	for _, key := range k.Keys[1:] {
		if err := g.keys.AddKey(key); err != nil {
			return fmt.Errorf("taking a gossip key: %w", err)
		}
	}
	return nil
}

func keyring(k GossipKeys) (*memberlist.Keyring, error) {
	if err := k.Check(); err != nil {
		return nil, err
	}
	return memberlist.NewKeyring(k.Keys, k.Keys[0])
}

// gossipKeys are those of this node.
func (n *Node) gossipKeys() GossipKeys {
	if n.cfg.GossipKeys == nil {
		return GossipKeys{}
	}
	return n.cfg.GossipKeys()
}

// HandleGossipKeys implements Handler. A removed node must not get the keys that were drawn because
// it was removed, and this node may have got them before it has heard of that. So it hands on only what it
// has applied, and with it every change of the membership that came before.
func (h handler) HandleGossipKeys(_ context.Context, from string) (GossipKeys, error) {
	n := h.n
	keys := n.gossipKeys()
	if !n.Belongs(from) || len(keys.Keys) == 0 || keys.Revision > n.marks.at() {
		return GossipKeys{}, fmt.Errorf("this node has no gossip keys for %s: %w", from, fsm.ErrNotDone)
	}
	return keys, nil
}

// Belongs tells whether a node is a member by the newest membership that this one has heard of.
func (n *Node) Belongs(id string) bool {
	latest := n.raft.GetConfiguration()
	servers := latest.Configuration().Servers
	if committed, at := n.roster.committed(); at > latest.Index() { // a snapshot is being taken in
		servers = committed.Servers
	}
	return slices.ContainsFunc(servers, func(s raft.Server) bool { return s.ID == raft.ServerID(id) })
}
