package testprocess_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/testprocess"
)

// When the disk is nearly full writes are refused with a clear error and reads
// go on; with room again writes do too. Nothing is lost.
func TestFullDisk(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	const size = "size=200m" // a little more than what a node wants to keep free
	if err := syscall.Mount("tmpfs", dir, "tmpfs", 0, size); err != nil {
		t.Skipf("a small file system cannot be mounted here (it takes root): %v", err)
	}
	t.Cleanup(func() {
		if err := syscall.Unmount(dir, syscall.MNT_DETACH); err != nil {
			t.Error(err)
		}
	})
	// The audit log lies elsewhere: without room for its record no answer leaves.
	c := startCluster(t, testprocess.Options{Nodes: 1, Dir: dir, Args: []string{"--audit-file", filepath.Join(t.TempDir(), "audit.log")}})
	cl := clientOf(t, c)
	mustPut(t, cl, "kept", "v")
	ballast := filepath.Join(dir, "ballast")
	fill(t, ballast, 96<<20)
	sh := shellOf(t, c.Nodes[0], c.RootToken)
	eventually(t, "writes are refused", func(ctx context.Context) error {
		_, err := cl.Secrets.Put(ctx, "other", client.Data{"v": client.Text("x")}, client.PutOptions{})
		if e := client.AsError(err); e == nil || e.Reason != client.ReasonDiskFull || e.Outcome != client.OutcomeNotDone {
			return errors.Join(errors.New("they are not"), err)
		}
		return nil
	})
	sh.run("kv", "put", "other", "v=x").wants(t, 2, "nearly full", "MiB")
	wantValue(t, cl, "kept", "v")

	t.Run("to the last byte", func(t *testing.T) {
		fill(t, filepath.Join(dir, "rest"), 1<<30)
		sh.t = t
		sh.run("kv", "put", "other", "v=x").wants(t, 2, "nearly full")
		wantValue(t, cl, "kept", "v")
		if err := c.Nodes[0].Terminate(); err != nil {
			t.Fatal(err)
		}
	})
	if err := errors.Join(os.Remove(ballast), os.Remove(filepath.Join(dir, "rest"))); err != nil {
		t.Fatal(err)
	}
	revive(t, c.Nodes[0])
	wantValue(t, cl, "kept", "v")
	mustPut(t, cl, "after", "v")
}
