package process_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/internal/testkit/testprocess"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
)

// The leader's machine gets a termination notice. The node steps down, waits for a successor, and leaves. A node that starts with
// a stale notice file stays, and one whose notice arrives with SIGTERM leaves.
func TestTerminationNotice(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	file := filepath.Join(dir, "node1")
	c := peersCluster(t, testprocess.Options{NodeArgs: func(n *testprocess.Node) []string {
		return []string{"--termination-source", "file", "--termination-file", filepath.Join(dir, n.Name)}
	}})
	doomed, other := c.Nodes[0], c.Nodes[1]
	do(t, doomed.Lead(testwait.Context(t)))
	logs(t, doomed, "watching for termination notices")
	do(t, os.WriteFile(file, nil, 0o600), os.WriteFile(filepath.Join(dir, "node4"), nil, 0o600))
	logs(t, doomed, "too few unsealed voters would remain")
	logs(t, doomed, "has transferred leadership")
	next := launch(t, c, nil, nil)
	select {
	case <-doomed.Exited():
	case <-testwait.Context(t).Done():
		t.Fatal("the node goes on although it has a successor")
	}
	do(t, doomed.Kill()) // which only notes that it is down
	logs(t, doomed, "this node has left the cluster")
	records, err := os.ReadFile(filepath.Join(doomed.DataDir, "audit", "audit.log"))
	if n := strings.Count(string(records), "termination notice: the file"); n != 1 || err != nil {
		t.Errorf("the audit log has %d records of the notice, want 1: %v", n, err)
	}
	logs(t, next[0], "ignoring a termination notice")
	logs(t, next[1], "watching for termination notices")
	do(t, os.WriteFile(filepath.Join(dir, "node5"), nil, 0o600), next[1].Terminate())
	logs(t, next[1], "this node has left the cluster")
	members(t, c, other, 3, 3)
}
