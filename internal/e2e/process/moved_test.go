package process_test

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/testkit/testport"
	"github.com/conclave-secrets/conclave/internal/testkit/testprocess"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
)

// All nodes get new addresses at once, and one was down during a gossip key rotation. Started with --join and each other's API
// addresses, they find each other and lose nothing.
func TestAllNodesMove(t *testing.T) {
	t.Parallel()
	c := startCluster(t, testprocess.Options{Nodes: 3})
	if _, err := clientOf(t, c).Secrets.Put(testwait.Context(t), "kept", client.Data{"v": client.Text("1")}, client.PutOptions{}); err != nil {
		t.Fatal(err)
	}
	for _, n := range c.Nodes {
		if err := n.Terminate(); err != nil {
			t.Fatal(err)
		}
		moved, err := testport.Free(4)
		if err != nil {
			t.Fatal(err)
		}
		n.API, n.Peer, n.Gossip, n.HTTP = moved[0], moved[1], moved[2], moved[3]
	}
	exchangeGossipKey(t, c.Nodes[1])
	for i, n := range c.Nodes {
		n.Args = []string{"--join", c.Nodes[(i+1)%len(c.Nodes)].API}
		if err := n.Start(); err != nil {
			t.Fatal(err)
		}
	}
	awaitLeader(t, c, c.Nodes[1]) // while all are sealed
	for _, n := range c.Nodes {
		if err := n.Unseal(testwait.Context(t)); err != nil {
			t.Fatal(err)
		}
	}
	if err := c.AwaitVoters(testwait.Context(t), 3); err != nil {
		t.Fatal(err)
	}
	for _, n := range c.Nodes {
		if got, err := clientOf(t, c, n).Secrets.Get(testwait.Context(t), "kept", client.GetOptions{}); err != nil || string(got.Data["v"].Reveal()) != "1" {
			t.Errorf("%s: %v", n.Name, err)
		}
	}
	// The next start needs no help.
	for _, n := range c.Nodes {
		if err := n.Terminate(); err != nil {
			t.Fatal(err)
		}
		n.Args = nil
	}
	revive(t, c.Nodes...)
	if err := c.AwaitVoters(testwait.Context(t), 3); err != nil {
		t.Fatal(err)
	}
}

// A node comes back at another IP address, which its certificate does not name. Whoever
// names the node itself can unseal it from outside, and then its certificate has the address.
func TestMovedNodeIsUnsealedFromOutside(t *testing.T) {
	t.Parallel()
	c := startCluster(t, testprocess.Options{Nodes: 1, Host: func(int) string { return "127.77.1.1" }})
	n := c.Nodes[0]
	s, err := statusOf(testwait.Context(t), c, n)
	if err != nil {
		t.Fatal(err)
	}
	if err := n.Terminate(); err != nil {
		t.Fatal(err)
	}
	for _, address := range []*string{&n.API, &n.Peer, &n.Gossip, &n.HTTP} {
		*address = strings.Replace(*address, "127.77.1.1", "127.77.1.2", 1)
	}
	if err := n.Start(); err != nil {
		t.Fatal(err)
	}
	outside := shellOf(t, n, client.Token{})
	testwait.For(t, "the node answers who names it", func(context.Context) error {
		if got := outside.run("status", "--node-id", s.NodeID); got.code != 2 { // sealed
			return fmt.Errorf("%d: %s", got.code, got.err)
		}
		return nil
	})
	for what, args := range map[string][]string{
		"--node-id":      {"status"},
		"certificate is": {"status", "--node-id", "n000000000000"},
	} {
		// gRPC may report the end of the connection that it rejected, and not why.
		testwait.For(t, "the refusal says "+what, func(context.Context) error {
			if got := outside.run(args...); got.code != 1 || !strings.Contains(got.err, what) {
				return fmt.Errorf("%d: %s", got.code, got.err)
			}
			return nil
		})
	}
	for _, share := range c.Shares[:2] {
		if got := outside.input(share.Reveal()+"\n").run("operator", "unseal", "--node-id", s.NodeID); got.code != 0 {
			t.Fatalf("unsealing: %+v", got)
		}
	}
	testwait.For(t, "the certificate has the new address", func(context.Context) error {
		if got := outside.run("status"); got.code != 0 {
			return fmt.Errorf("%d: %s", got.code, got.err)
		}
		return nil
	})
}
