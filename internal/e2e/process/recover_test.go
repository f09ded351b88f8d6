package process_test

import (
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/testkit/testprocess"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
)

// Two of three voters are lost for good. The third continues alone with everything it had received, and others join it.
func TestMajorityIsLost(t *testing.T) {
	t.Parallel()
	c := startCluster(t, testprocess.Options{Nodes: 3})
	cl := clientOf(t, c)
	put := func(path string) error {
		return second(cl.Secrets.Put(testwait.Context(t), path, client.Data{"v": client.Text(path)}, client.PutOptions{}))
	}
	for _, path := range []string{"a", "b", "c"} {
		if err := put(path); err != nil {
			t.Fatal(err)
		}
	}
	kept := c.Nodes[0]
	// What all have acknowledged, the kept one has, too.
	if _, err := clientOf(t, c, kept).Secrets.Get(testwait.Context(t), "c", client.GetOptions{}); err != nil {
		t.Fatal(err)
	}
	operator := shellOf(t, kept, c.RootToken)
	operator.run("operator", "recover", "--data-dir", kept.DataDir, "--yes").wants(t, 2, "in use by another process", "hint: Stop the other conclave server")
	for _, n := range c.Nodes {
		if err := n.Kill(); err != nil {
			t.Fatal(err)
		}
		if n != kept {
			if err := os.RemoveAll(n.DataDir); err != nil {
				t.Fatal(err)
			}
		}
	}

	for _, step := range []struct{ flag, says string }{{"--dry-run", "other member"}, {"--yes", "the only member now"}} {
		if got := operator.run("operator", "recover", "--data-dir", kept.DataDir, step.flag); got.code != 0 || !strings.Contains(got.out, step.says) {
			t.Fatalf("%s: %+v", step.flag, got)
		}
	}
	revive(t, kept)
	c.Nodes = []*testprocess.Node{kept}
	cl = clientOf(t, c)
	if err := put("d"); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		n, err := c.AddNode()
		if err = errors.Join(err, c.Join(testwait.Context(t), n)); err != nil {
			t.Fatal(err)
		}
	}
	if err := c.AwaitVoters(testwait.Context(t), 3); err != nil {
		t.Fatal(err)
	}
	for _, n := range c.Nodes {
		for _, path := range []string{"a", "b", "c", "d"} {
			if got, err := clientOf(t, c, n).Secrets.Get(testwait.Context(t), path, client.GetOptions{}); err != nil || string(got.Data["v"].Reveal()) != path {
				t.Errorf("%s: %s: %v", n.Name, path, err)
			}
		}
	}
}
