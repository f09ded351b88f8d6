package server

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/conclave-secrets/conclave/cluster"
	"github.com/conclave-secrets/conclave/cluster/gossip"
	"github.com/conclave-secrets/conclave/internal/testkit/testenv"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
)

// keysOf returns the gossip keys that a node uses.
func keysOf(n *Node) cluster.GossipKeys { return n.member.identity.currentGossipKeys() }

// changed waits until these nodes all use one key other than old.
func (f *testCluster) changed(old []byte, nodes ...*Node) {
	f.t.Helper()
	testwait.For(f.t, "the key of gossip changes", func(context.Context) error {
		newest := keysOf(nodes[0])
		for _, n := range nodes {
			if k := keysOf(n); len(k.Keys) != 1 || bytes.Equal(k.Keys[0], old) || k.Revision != newest.Revision {
				return fmt.Errorf("%s has %d keys of revision %d", n.id.NodeID, len(k.Keys), k.Revision)
			}
		}
		return nil
	})
}

// hears waits until a node hears exactly these others.
func (f *testCluster) hears(n *Node, others ...*Node) {
	f.t.Helper()
	want := []string{n.id.NodeID}
	for _, o := range others {
		want = append(want, o.id.NodeID)
	}
	slices.Sort(want)
	testwait.For(f.t, "gossip of the others", func(context.Context) error {
		if heard := n.member.gossip.Heard(); !slices.Equal(heard, want) {
			return fmt.Errorf("%s hears %v, want %v", n.id.NodeID, heard, want)
		}
		return nil
	})
}

// outsider tries to join gossip with a key.
func (f *testCluster) outsider(key []byte, n *Node) error {
	f.t.Helper()
	g, err := gossip.Start(gossip.Config{Meta: gossip.Meta{ID: "outsider"}, Keys: cluster.GossipKeys{Keys: [][]byte{key}}, Bind: "127.0.0.1:0"})
	if err != nil {
		f.t.Fatal(err)
	}
	return errors.Join(g.Join(f.ctx, []string{n.listeners.gossip.address}), g.Close())
}

// When a node is removed, the others switch to a new key, even while sealed, and keep it across a restart. The old key no longer
// works, and the removed node does not get the new one. A member that was down meanwhile, with only the old key, finds the others
// again.
func TestGossipKeyFollowsMembership(t *testing.T) {
	testenv.Extended(t)
	t.Parallel()
	f := foundCluster(t)
	sealed, removed := f.join(), f.join()
	f.hears(f.first, sealed, removed)
	old := keysOf(f.first).Keys[0]
	if err := f.outsider(old, f.first); err != nil {
		t.Errorf("before: %v", err)
	}
	before, err := os.ReadFile(filepath.Join(sealed.cfg.DataDir, identityFile))
	if err != nil {
		t.Fatal(err)
	}
	testwait.For(t, "it is removed", func(context.Context) error {
		return f.first.RemoveMember(f.ctx, callerOf(f.made.RootToken), removed.id.NodeID)
	})
	f.changed(old, f.first, sealed)
	f.hears(f.first, sealed)
	f.hears(sealed, f.first)
	record, err := os.ReadFile(f.first.cfg.Audit.File)
	if n := bytes.Count(record, []byte(`"path":"sys/members/gossip-key"`)); err != nil || n < 3 {
		t.Errorf("the audit log has %d records of the three steps: %v", n, err)
	}
	if err := f.outsider(old, f.first); err == nil {
		t.Error("the old key still lets somebody in")
	}
	first := cluster.Peer{ID: f.first.id.NodeID, Address: f.first.listeners.peer.Addr().String()}
	if k, err := removed.member.transport.GossipKeys(f.ctx, first); err == nil {
		t.Errorf("the removed node was given %d keys", len(k.Keys))
	}
	if k := keysOf(removed); !bytes.Equal(k.Keys[0], old) || len(k.Keys) != 1 {
		t.Error("the removed node has a new key")
	}

	now := keysOf(sealed)
	if err := sealed.Close(); err != nil {
		t.Fatal(err)
	}
	again := startNode(t, restarted(sealed))
	if k := keysOf(again); k.Revision != now.Revision || !bytes.Equal(k.Keys[0], now.Keys[0]) {
		t.Error("it has not kept the key over a restart")
	}
	if err := again.Close(); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(sealed.cfg.DataDir, identityFile), before, 0o600); err != nil {
		t.Fatal(err)
	}
	back := startNode(t, restarted(sealed))
	f.changed(old, f.first, back)
	f.hears(back, f.first)
	f.hears(f.first, back)
	info, err := os.Stat(filepath.Join(sealed.cfg.DataDir, identityFile))
	if err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("the identity file: %v, %v", info.Mode(), err)
	}
}
