package process_test

import (
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/internal/testkit/testprocess"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
)

// A machine is cloned with its data directory, and both start. The clone exits with the cause, every member logs it, and writers
// are unaffected.
func TestCopiedDisk(t *testing.T) {
	t.Parallel()
	c := startCluster(t, testprocess.Options{Nodes: 3})
	l := startLoad(t, c)
	awaitWrites(t, l, 50)
	original := c.Nodes[1]
	if err := original.Terminate(); err != nil {
		t.Fatal(err)
	}
	dir := filepath.Join(t.TempDir(), "clone")
	if err := original.CopyData(dir); err != nil {
		t.Fatal(err)
	}
	clone, err := original.Twin(dir)
	if err != nil {
		t.Fatal(err)
	}
	revive(t, original)
	awaitWrites(t, l, l.acks.count()+50)

	if err := clone.Start(); err != nil {
		t.Fatal(err)
	}
	select {
	case <-clone.Exited():
	case <-time.After(testwait.Timeout):
		t.Error("the clone goes on")
		if err := clone.Kill(); err != nil {
			t.Fatal(err)
		}
	}
	if said := logOf(t, clone); !strings.Contains(said, "copy") || !strings.Contains(said, "hint: To add this machine") {
		t.Errorf("the clone said:\n%s", said)
	}
	awaitWrites(t, l, l.acks.count()+50)
	if err := l.stop(); err != nil {
		t.Error(err)
	}
	for _, n := range c.Nodes {
		if n != original && !strings.Contains(logOf(t, n), "rejected a second process with the same node identity") {
			t.Errorf("%s says nothing of it", n.Name)
		}
	}
	l.acks.verify(t, c)
}
