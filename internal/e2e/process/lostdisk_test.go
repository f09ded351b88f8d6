package process_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/testkit/testprocess"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
)

// quietTime is how long a cluster that must not elect a leader is watched: many times as
// long as an election takes.
const quietTime = 5 * time.Second

// loseData removes what a node that is down has beside its identity.
func loseData(t *testing.T, n *testprocess.Node) {
	t.Helper()
	for _, name := range []string{"raft", "state", "snapshots"} {
		if err := os.RemoveAll(filepath.Join(n.DataDir, name)); err != nil {
			t.Fatal(err)
		}
	}
}

// One node missed a write, another lost the disk that had it, and the third is down: the first two must not elect a leader. When
// the third returns, the write is there, and the node with the new disk recovers its data and its vote by itself.
func TestLostDisk(t *testing.T) {
	t.Parallel()
	c := startCluster(t, testprocess.Options{Nodes: 3})
	leader, err := c.Leader(testwait.Context(t))
	if err != nil {
		t.Fatal(err)
	}
	var others []*testprocess.Node
	for _, n := range c.Nodes {
		if n != leader {
			others = append(others, n)
		}
	}
	holder, lacks := others[0], others[1]
	if err := lacks.Kill(); err != nil {
		t.Fatal(err)
	}
	put := func(through *testprocess.Node, value string) {
		t.Helper()
		if _, err := clientOf(t, c, through).Secrets.Put(testwait.Context(t), "kept", client.Data{"v": client.Text(value)}, client.PutOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	put(leader, "acknowledged by two")
	for _, n := range []*testprocess.Node{holder, leader} {
		if err := n.Kill(); err != nil {
			t.Fatal(err)
		}
	}
	loseData(t, holder)
	for _, n := range []*testprocess.Node{holder, lacks} {
		if err := n.Start(); err != nil {
			t.Fatal(err)
		}
	}
	short, cancel := context.WithTimeout(context.Background(), quietTime)
	defer cancel()
	if l, err := c.Leader(short); err == nil {
		t.Fatalf("%s leads without the write", l.Name)
	}
	revive(t, leader)
	for _, n := range []*testprocess.Node{holder, lacks} {
		if err := n.Unseal(testwait.Context(t)); err != nil {
			t.Fatal(err)
		}
	}
	if err := c.AwaitVoters(testwait.Context(t), 3); err != nil {
		t.Fatal(err)
	}
	for _, n := range c.Nodes {
		got, err := clientOf(t, c, n).Secrets.Get(testwait.Context(t), "kept", client.GetOptions{})
		if err != nil || string(got.Data["v"].Reveal()) != "acknowledged by two" {
			t.Errorf("%s: the write is gone: %q, %v", n.Name, got.Data["v"].Reveal(), err)
		}
	}
	if err := leader.Kill(); err != nil {
		t.Fatal(err)
	}
	put(holder, fmt.Sprint("with the vote of ", holder.Name))
	revive(t, leader)
}
