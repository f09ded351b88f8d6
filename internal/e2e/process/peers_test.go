package process_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/testkit/testprocess"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
)

// logs waits until the log of a node has these words.
func logs(t *testing.T, n *testprocess.Node, words string) {
	t.Helper()
	testwait.For(t, n.Name+" logs "+words, func(context.Context) error {
		text, err := os.ReadFile(n.LogFile)
		if err == nil && !strings.Contains(string(text), words) {
			err = errors.New("not yet")
		}
		return err
	})
}

func do(t *testing.T, steps ...error) {
	t.Helper()
	if err := errors.Join(steps...); err != nil {
		t.Fatal(err)
	}
}

// peersCluster starts three nodes that unseal one another, and has a secret in them.
func peersCluster(t *testing.T, o testprocess.Options) *testprocess.Cluster {
	t.Helper()
	o.Nodes = 3
	c := startCluster(t, o)
	_, err := clientOf(t, c).Secrets.Put(testwait.Context(t), "kept", client.Data{"v": client.Text("1")}, client.PutOptions{})
	do(t, err, c.AllowPeerUnseal(testwait.Context(t), client.PeerUnsealTerms{NewNodes: true, Addresses: []string{"127.0.0.1"}}))
	return c
}

// Nodes are restarted and killed in turn without anyone typing a share. An old disk copy that impersonates a node gets no keys,
// and neither does a node that was sealed deliberately.
func TestPeersUnseal(t *testing.T) {
	t.Parallel()
	key := filepath.Join(t.TempDir(), "unseal.key")
	do(t, os.WriteFile(key, []byte(strings.Repeat("5c", 32)), 0o600))
	c := peersCluster(t, testprocess.Options{NodeArgs: func(n *testprocess.Node) []string {
		if n.Name == "node2" {
			return []string{"--unseal-key-file", key, "--unseal-peers-only"}
		}
		return nil
	}})
	last := c.Nodes[2]
	ticket := filepath.Join(last.DataDir, "ticket.json")
	old, err := os.ReadFile(ticket)
	do(t, err)
	for _, n := range c.Nodes {
		do(t, n.Terminate(), n.Start())
		do(t, n.AwaitRead(testwait.Context(t), "kept"))
		do(t, n.Kill(), n.Start())
		do(t, n.AwaitRead(testwait.Context(t), "kept"))
	}
	if _, err := os.Stat(filepath.Join(c.Nodes[1].DataDir, "unseal.json")); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("a node that only its peers unseal has a copy of the root key: %v", err)
	}
	testwait.For(t, "the ticket is replaced", func(context.Context) error {
		now, err := os.ReadFile(ticket)
		if err == nil && (string(now) == string(old) || strings.Count(string(now), "public_key") != 1) {
			err = errors.New("not yet")
		}
		return err
	})
	do(t, last.Kill(), os.WriteFile(ticket, old, 0o600), last.Start())
	logs(t, last, "its data directory is a copy")
	do(t, last.Unseal(testwait.Context(t)), clientOf(t, c, last).Operator.Seal(testwait.Context(t)), last.Kill(), last.Start())
	logs(t, last, "it was sealed manually")
	if s, err := clientOf(t, c, last).Status(testwait.Context(t)); err != nil || !s.Sealed {
		t.Errorf("the node is sealed: %v, %v", s.Sealed, err)
	}
}

// members waits until the cluster has so many members, and so many voters among them.
func members(t *testing.T, c *testprocess.Cluster, through *testprocess.Node, want, voters int) {
	t.Helper()
	testwait.For(t, fmt.Sprintf("%d members, of which %d vote", want, voters), func(ctx context.Context) error {
		all, _, err := clientOf(t, c, through).Operator.Members(ctx)
		voting := 0
		for _, m := range all {
			if m.Voter {
				voting++
			}
		}
		if err == nil && (len(all) != want || voting != voters) {
			err = fmt.Errorf("there are %+v", all)
		}
		return err
	})
}

// launch starts new machines from one template, all at once, with the same token and no manual step.
func launch(t *testing.T, c *testprocess.Cluster, args ...[]string) (nodes []*testprocess.Node) {
	t.Helper()
	token, err := clientOf(t, c, c.Nodes[0]).Operator.CreateJoinTokenFor(testwait.Context(t), 20, 0)
	file := filepath.Join(t.TempDir(), "join.token")
	do(t, err, os.WriteFile(file, []byte(token.Token.Reveal()), 0o600))
	for _, own := range args {
		n, err := c.AddNode()
		do(t, err)
		n.Args = append([]string{"--join", strings.Join(c.Addresses()[:3], ","), "--join-token-file", file}, own...)
		do(t, n.Start())
		nodes = append(nodes, n)
	}
	for _, n := range nodes {
		do(t, n.AwaitRead(testwait.Context(t), "kept"))
	}
	return nodes
}

// Three nodes scale to seven, and back to three. A read replica leaves when it is stopped, and is removed when it is killed.
// Either way it rejoins when it restarts.
func TestReadersJoinAndLeave(t *testing.T) {
	t.Parallel()
	c := peersCluster(t, testprocess.Options{Args: []string{"--raft-dead-reader-threshold", "4s"}})
	first, reader := c.Nodes[0], []string{"--reader"}
	readers := launch(t, c, reader, reader, reader, reader)
	members(t, c, first, 7, 3)
	do(t, readers[0].Terminate(), readers[1].Terminate(), readers[2].Kill(), readers[3].Kill())
	logs(t, readers[0], "this node has left the cluster")
	for _, name := range []string{"state", "raft", "ticket.json"} {
		if _, err := os.Stat(filepath.Join(readers[0].DataDir, name)); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("a reader that has left still has %s: %v", name, err)
		}
	}
	members(t, c, first, 3, 3)
	do(t, readers[0].Start(), readers[2].Start())
	select {
	case <-readers[2].Exited():
	case <-testwait.Context(t).Done():
		t.Fatal("a reader that was removed goes on")
	}
	logs(t, readers[2], "it joins as a new read replica")
	do(t, readers[2].Start())
	do(t, readers[0].AwaitRead(testwait.Context(t), "kept"))
	do(t, readers[2].AwaitRead(testwait.Context(t), "kept"))
	members(t, c, first, 5, 3)
}

// All machines are replaced. The old ones stay until their successors are there, and then leave at once.
func TestMachinesAreReplaced(t *testing.T) {
	t.Parallel()
	c := peersCluster(t, testprocess.Options{NodeArgs: func(n *testprocess.Node) []string {
		return []string{"--zone", fmt.Sprint("zone-", n.Name[len(n.Name)-1]%3), "--raft-promote-after", "1s"}
	}})
	old := c.Nodes[:3]
	_, err := clientOf(t, c, old[0]).Operator.Leave(testwait.Context(t))
	if e := client.AsError(err); e == nil || e.Reason != client.ReasonUnsafe {
		t.Fatalf("a voter leaves without a successor: %v", err)
	}
	next := launch(t, c, nil, nil, nil)
	members(t, c, old[0], 6, 3)
	left := make(chan error)
	for _, n := range old {
		go func() { left <- n.Leave(testwait.Context(t)) }()
	}
	do(t, <-left, <-left, <-left)
	members(t, c, next[0], 3, 3)
	for _, n := range next {
		do(t, n.AwaitRead(testwait.Context(t), "kept"))
	}
}
