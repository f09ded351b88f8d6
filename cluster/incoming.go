package cluster

import (
	"io"
	"sync/atomic"

	"github.com/hashicorp/raft"
)

// An incoming is the snapshot that a leader sends this node. Meanwhile the node applies
// nothing, so operators are shown how much of it is here.
type incoming struct {
	io.Reader
	covers uint64 // the index that the node will have applied
	size   int64
	got    atomic.Int64
	broken atomic.Bool // the rest will not come
}

// Read implements io.Reader.
func (i *incoming) Read(p []byte) (int, error) {
	n, err := i.Reader.Read(p)
	i.got.Add(int64(n))
	if err != nil && i.got.Load() < i.size {
		i.broken.Store(true)
	}
	return n, err
}

// arrivals watches the snapshots that leaders send.
type arrivals struct {
	marks *marks

	incoming atomic.Pointer[incoming] // the last one; nil: none since the start
}

// watchSnapshot counts what arrives of the snapshot that rpc carries, if it does.
func (ar *arrivals) watchSnapshot(rpc raft.RPC) raft.RPC {
	if req, ok := rpc.Command.(*raft.InstallSnapshotRequest); ok {
		i := &incoming{Reader: rpc.Reader, covers: req.LastLogIndex, size: req.Size}
		ar.incoming.Store(i)
		rpc.Reader = i
	}
	return rpc
}

// arrived is how much is here of the snapshot that this node is getting, and its size;
// both are 0 when there is none.
func (ar *arrivals) arrived() (got, size int64) {
	i := ar.incoming.Load()
	if i == nil || i.broken.Load() || ar.marks.at() >= i.covers {
		return 0, 0
	}
	return i.got.Load(), i.size
}
