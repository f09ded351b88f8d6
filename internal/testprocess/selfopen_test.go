package testprocess_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/testprocess"
)

// All nodes lose their power at once, at night. They serve again, and nobody types a share.
func TestNodesReturnWithoutCustodians(t *testing.T) {
	t.Parallel()
	key := filepath.Join(t.TempDir(), "unseal.key")
	if err := os.WriteFile(key, []byte(strings.Repeat("5c", 32)+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	c := startCluster(t, testprocess.Options{Nodes: 3, Args: []string{"--unseal-key-file", key}})
	if _, err := clientOf(t, c).Secrets.Put(within(t, patience), "kept", client.Data{"v": client.Text("1")}, client.PutOptions{}); err != nil {
		t.Fatal(err)
	}
	for _, n := range c.Nodes {
		eventually(t, n.Name+" has a copy of the root key", func(context.Context) error {
			_, err := os.Stat(filepath.Join(n.DataDir, "unseal.json"))
			return err
		})
	}
	for _, n := range c.Nodes {
		if err := n.Kill(); err != nil {
			t.Fatal(err)
		}
	}
	began := time.Now()
	for _, n := range c.Nodes {
		if err := n.Start(); err != nil {
			t.Fatal(err)
		}
	}
	eventually(t, "the cluster writes", func(ctx context.Context) error {
		_, err := clientOf(t, c).Secrets.Put(ctx, "kept", client.Data{"v": client.Text("2")}, client.PutOptions{})
		return err
	})
	t.Logf("the first write is done %.1f s after the power came back", time.Since(began).Seconds())
	for _, n := range c.Nodes {
		eventually(t, n.Name+" reads", func(ctx context.Context) error {
			got, err := clientOf(t, c, n).Secrets.Get(ctx, "kept", client.GetOptions{})
			if err == nil && string(got.Data["v"].Reveal()) != "2" {
				err = errors.New("it reads an older version")
			}
			return err
		})
	}
}
