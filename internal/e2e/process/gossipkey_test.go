package process_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/conclave-secrets/conclave/internal/testkit/testport"
	"github.com/conclave-secrets/conclave/internal/testkit/testprocess"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
)

// A member misses a whole gossip key rotation, and returns at new addresses, so it cannot gossip with anyone. It still finds the
// others while sealed, without help.
func TestNodeReturnsAfterTheGossipKeyChanged(t *testing.T) {
	t.Parallel()
	c := startCluster(t, testprocess.Options{Nodes: 4})
	away, gone := c.Nodes[1], c.Nodes[3]
	if err := away.Terminate(); err != nil {
		t.Fatal(err)
	}
	before := filepath.Join(t.TempDir(), "before")
	if err := away.CopyData(before); err != nil {
		t.Fatal(err)
	}
	// It takes part in the change, for the others would wait minutes for one that is down. Then it
	// gets the data back that it had before.
	revive(t, away)
	if err := c.AwaitVoters(testwait.Context(t), 4); err != nil {
		t.Fatal(err)
	}
	key := identityOf(t, away)["gossip_key"]
	s, err := statusOf(testwait.Context(t), c, gone)
	if err != nil {
		t.Fatal(err)
	}
	if err := c.Remove(testwait.Context(t), gone, s.NodeID); err != nil {
		t.Fatal(err)
	}
	awaitGossipKey(t, key, c.Nodes[:3]...)
	if identityOf(t, gone)["gossip_key"] != key {
		t.Error("the removed node has another key")
	}
	if err := away.Terminate(); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(os.RemoveAll(away.DataDir), os.Rename(before, away.DataDir)); err != nil {
		t.Fatal(err)
	}
	if identityOf(t, away)["gossip_key"] != key {
		t.Fatal("it has not the key that it had before")
	}
	moved, err := testport.Free(4)
	if err != nil {
		t.Fatal(err)
	}
	away.API, away.Peer, away.Gossip, away.HTTP = moved[0], moved[1], moved[2], moved[3]
	if err := away.Start(); err != nil {
		t.Fatal(err)
	}
	awaitLeader(t, c, away)
	awaitGossipKey(t, key, c.Nodes[:3]...)
}

// awaitGossipKey waits until these nodes have one key of gossip, and that is not old.
func awaitGossipKey(t *testing.T, old any, nodes ...*testprocess.Node) {
	t.Helper()
	testwait.For(t, "all go over to a new key of gossip", func(context.Context) error {
		now := identityOf(t, nodes[0])["gossip_key"]
		for _, n := range nodes {
			if own := identityOf(t, n); own["gossip_key"] == old || own["gossip_key"] != now || own["gossip_accepted"] != nil {
				return fmt.Errorf("%s has not", n.Name)
			}
		}
		return nil
	})
}

// awaitLeader waits until a node, which may be sealed, hears the leader.
func awaitLeader(t *testing.T, c *testprocess.Cluster, n *testprocess.Node) {
	t.Helper()
	testwait.For(t, "the node hears a leader", func(ctx context.Context) error {
		s, err := statusOf(ctx, c, n)
		if err == nil && s.LeaderID == "" {
			err = errors.New("it knows none")
		}
		return err
	})
}

// exchangeGossipKey has a node that is stopped know only a key of gossip that the others have not.
func exchangeGossipKey(t *testing.T, n *testprocess.Node) {
	t.Helper()
	identity := identityOf(t, n)
	identity["gossip_key"] = make([]byte, 32)
	delete(identity, "gossip_revision")
	raw, err := json.Marshal(identity)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(n.DataDir, "identity.json"), raw, 0o600); err != nil {
		t.Fatal(err)
	}
}

// identityOf is what a node keeps in its identity file.
func identityOf(t *testing.T, n *testprocess.Node) map[string]any {
	t.Helper()
	raw, err := os.ReadFile(filepath.Join(n.DataDir, "identity.json"))
	if err != nil {
		t.Fatal(err)
	}
	identity := map[string]any{}
	if err := json.Unmarshal(raw, &identity); err != nil {
		t.Fatal(err)
	}
	return identity
}
