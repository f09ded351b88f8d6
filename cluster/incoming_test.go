package cluster

import (
	"errors"
	"io"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/hashicorp/raft"
)

// A snapshot's progress is reported until the node has applied it or its sender is gone.
func TestArrivingSnapshotIsCounted(t *testing.T) {
	n := &snapshotTracker{applyWait: &applyWait{}, check: func(*raft.InstallSnapshotRequest) error { return nil }}
	want := func(when string, got, size int64) {
		t.Helper()
		if g, s := n.arrived(); g != got || s != size {
			t.Errorf("%s: %d of %d bytes, want %d of %d", when, g, s, got, size)
		}
	}
	receive := func(r io.Reader, size int64) io.Reader {
		return n.watchSnapshot(raft.RPC{Command: &raft.InstallSnapshotRequest{Size: size, LastLogIndex: 7}, Reader: r}).Reader
	}
	want("before any", 0, 0)
	whole := receive(strings.NewReader("0123456789"), 10)
	if _, err := io.CopyN(io.Discard, whole, 4); err != nil {
		t.Fatal(err)
	}
	want("on the way", 4, 10)
	if _, err := io.Copy(io.Discard, whole); err != nil {
		t.Fatal(err)
	}
	want("before it is applied", 10, 10)
	n.applyWait.advance(7)
	want("applied", 0, 0)

	n.applyWait = &applyWait{}
	broken := receive(io.MultiReader(strings.NewReader("01234"), iotest.ErrReader(errors.New("line cut"))), 10)
	if _, err := io.Copy(io.Discard, broken); err == nil {
		t.Fatal("the line was not cut")
	}
	want("after the line was cut", 0, 0)
}
