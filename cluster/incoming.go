package cluster

import (
	"io"
	"sync/atomic"

	"github.com/hashicorp/raft"
)

// An incomingSnapshot is a snapshot that this node is receiving from a leader. The node applies nothing meanwhile, so operators
// are shown the progress of the transfer.
type incomingSnapshot struct {
	io.Reader
	covers uint64 // the index that the node will have applied
	size   int64
	got    atomic.Int64
	broken atomic.Bool  // the transfer has failed
	check  func() error // runs before the first read; nil after that
}

// Read implements io.Reader.
func (i *incomingSnapshot) Read(p []byte) (int, error) {
	if check := i.check; check != nil {
		i.check = nil
		if err := check(); err != nil {
			i.broken.Store(true)
			return 0, err
		}
	}
	n, err := i.Reader.Read(p)
	i.got.Add(int64(n))
	if err != nil && i.got.Load() < i.size {
		i.broken.Store(true)
	}
	return n, err
}

// snapshotTracker tracks the progress of incoming snapshots.
type snapshotTracker struct {
	applyWait *applyWait
	check     func(*raft.InstallSnapshotRequest) error // may reject a snapshot when Raft begins to read it

	incoming atomic.Pointer[incomingSnapshot] // the last one; nil: none since the start
}

// watchSnapshot counts the bytes received if rpc carries a snapshot.
func (ar *snapshotTracker) watchSnapshot(rpc raft.RPC) raft.RPC {
	if req, ok := rpc.Command.(*raft.InstallSnapshotRequest); ok {
		i := &incomingSnapshot{Reader: rpc.Reader, covers: req.LastLogIndex, size: req.Size, check: func() error { return ar.check(req) }}
		ar.incoming.Store(i)
		rpc.Reader = i
	}
	return rpc
}

// arrived returns the bytes received of the incoming snapshot, and its size. Both are 0 if there is none.
func (ar *snapshotTracker) arrived() (got, size int64) {
	i := ar.incoming.Load()
	if i == nil || i.broken.Load() || ar.applyWait.at() >= i.covers {
		return 0, 0
	}
	return i.got.Load(), i.size
}
