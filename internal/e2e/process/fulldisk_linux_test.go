package process_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/testkit/testprocess"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
)

// smallDisk returns a directory on a file system of its own.
func smallDisk(t *testing.T) string {
	t.Helper()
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
	return dir
}

// A nearly full node is not ready while another member can serve instead, and is ready again when there is space.
func TestFullDiskFailsReadiness(t *testing.T) {
	t.Parallel()
	small, large := smallDisk(t), t.TempDir()
	c := startCluster(t, testprocess.Options{Nodes: 3, DataDir: func(node int) string {
		if node == 2 {
			return filepath.Join(small, "data")
		}
		return filepath.Join(large, strconv.Itoa(node))
	}})
	ballast, full := filepath.Join(small, "ballast"), shellOf(t, c.Nodes[2], c.RootToken)
	fill(t, ballast, 1<<30)
	full.awaitOutput(3, "its disk is full", "status")
	shellOf(t, c.Nodes[0], c.RootToken).awaitOutput(0, "", "status")
	if err := os.Remove(ballast); err != nil {
		t.Fatal(err)
	}
	full.awaitOutput(0, "", "status")
	full.awaitOutput(0, "", "kv", "put", "after", "v=x")
}

// When the disk is nearly full, writes fail with a clear error and reads continue. Writes resume when space is freed, and nothing
// is lost.
func TestFullDisk(t *testing.T) {
	t.Parallel()
	dir := smallDisk(t)
	// The audit log is on another disk, because no response is sent without its record.
	c := startCluster(t, testprocess.Options{Nodes: 1, Dir: dir, Args: []string{"--audit-file", filepath.Join(t.TempDir(), "audit.log")}})
	cl := clientOf(t, c)
	mustPut(t, cl, "kept", "v")
	ballast := filepath.Join(dir, "ballast")
	fill(t, ballast, 96<<20)
	sh := shellOf(t, c.Nodes[0], c.RootToken)
	testwait.For(t, "writes are refused", func(ctx context.Context) error {
		_, err := cl.Secrets.Put(ctx, "other", client.Data{"v": client.Text("x")}, client.PutOptions{})
		if e := client.AsError(err); e == nil || e.Reason != client.ReasonDiskFull || e.Outcome != client.OutcomeNotDone {
			return errors.Join(errors.New("they are not"), err)
		}
		return nil
	})
	sh.run("kv", "put", "other", "v=x").wants(t, 2, "nearly full", "MiB")
	sh.run("status").wants(t, 0, "nearly full") // no other member has space, so it stays ready for reads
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
