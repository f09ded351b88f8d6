package process_test

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/testkit/testprocess"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
)

// An operator rotates the CA with two commands, while clients write to every node without losing a write. The rotation waits for
// a node that is down, and continues under a new leader. Afterwards clients with the old ca.pem are rejected, and all nodes can
// restart.
func TestAuthorityOfThreeNodesIsReplaced(t *testing.T) {
	t.Parallel()
	c := startCluster(t, testprocess.Options{Nodes: 3})
	mustPut(t, clientOf(t, c), "before", "v")
	old, err := os.ReadFile(c.CAFile())
	if err != nil {
		t.Fatal(err)
	}
	sh := shellOf(t, c.Nodes[0], c.RootToken)
	var begun struct {
		Change string `json:"authority_change"`
		CAPEM  string `json:"ca_pem"`
	}
	testwait.For(t, "all nodes know that the CA may be rotated", func(context.Context) error {
		got := sh.run("operator", "rotate-authority", "--format", "json")
		if got.code != 0 {
			return fmt.Errorf("exit code %d: %s", got.code, got.err)
		}
		return json.Unmarshal([]byte(got.out), &begun)
	})
	if begun.Change != client.AuthorityBegun {
		t.Errorf("the change is %q", begun.Change)
	}
	// Clients get the new ca.pem.
	if err := os.WriteFile(c.CAFile(), []byte(begun.CAPEM), 0o600); err != nil {
		t.Fatal(err)
	}
	awaitAuthorities(t, 2, c.Nodes...)
	sh.run("status").wants(t, 0)

	away := c.Nodes[2]
	if err := away.Terminate(); err != nil {
		t.Fatal(err)
	}
	stop, writers := writeOn(t, &testprocess.Cluster{Nodes: c.Nodes[:2], RootToken: c.RootToken})
	sh.run("operator", "rotate-authority", "--finish").wants(t, 0)
	testwait.For(t, "the command for members says who is missing", func(context.Context) error {
		if got := sh.run("operator", "members"); !bytes.Contains([]byte(got.out), []byte("start or remove it")) {
			return fmt.Errorf("it says %s", got.out)
		}
		return nil
	})
	revive(t, away)
	if got := shellOf(t, c.Nodes[1], c.RootToken).run("operator", "transfer"); got.code != 0 {
		t.Logf("the leader stays: %s", got.err)
	}
	awaitAuthorities(t, 1, c.Nodes...)
	mustPut(t, clientOf(t, c), "after", "v")
	stop()
	writers.Wait()

	stale := filepath.Join(t.TempDir(), "ca.pem")
	if err := os.WriteFile(stale, old, 0o600); err != nil {
		t.Fatal(err)
	}
	sh.with("CONCLAVE_CACERT="+stale).run("kv", "get", "before").wants(t, 2, "certificate")
	for _, n := range c.Nodes {
		if err := n.Terminate(); err != nil {
			t.Fatal(err)
		}
	}
	for _, n := range c.Nodes {
		revive(t, n)
	}
	for _, n := range c.Nodes {
		own := clientOf(t, c, n)
		wantValue(t, own, "before", "v")
		wantValue(t, own, "after", "v")
	}
}

// awaitAuthorities waits until the ca.pem of each node has so many.
func awaitAuthorities(t *testing.T, count int, nodes ...*testprocess.Node) {
	t.Helper()
	testwait.For(t, fmt.Sprintf("%d authorities", count), func(context.Context) error {
		for _, n := range nodes {
			now, err := os.ReadFile(filepath.Join(n.DataDir, "ca.pem"))
			if has := bytes.Count(now, []byte("BEGIN CERTIFICATE")); err != nil || has != count {
				return fmt.Errorf("%s has %d: %v", n.Name, has, err)
			}
		}
		return nil
	})
}
