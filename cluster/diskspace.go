package cluster

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/conclave-secrets/conclave/fsm"
)

// A failed log write halts the replica (L8), and an unsealed node loses its keys with it. So a write that would not fit is
// rejected before it reaches Raft: a leader with a full disk proposes nothing, and a follower with a full disk accepts no
// entries. Both still answer heartbeats, so leadership and linearizable reads, which write nothing, keep working.

// errDiskFull is the response of a follower with a full disk to entries and vote requests.
var errDiskFull = errors.New("this node's disk is full, so it cannot append to its log")

// spaceMargin is the extra disk space that an entry needs: the pages that bbolt copies, and the state store's write-ahead log.
const spaceMargin = 64 << 10

// essentialBytes is an upper bound on the size of a leader's own entries: the first entry of its term, and those that advance
// cluster time. Entries up to this size may use the last free space.
const essentialBytes = 256

// writeSize is the size of a write.
type writeSize struct {
	bytes int
	large bool // at least one entry exceeds essentialBytes
}

func (b *writeSize) add(chunk int) {
	b.bytes += chunk
	b.large = b.large || chunk > essentialBytes
}

// diskSpace decides which writes fit on the disk.
type diskSpace struct {
	cfg *Config
}

// hasSpace reports whether b fits on the disk, in both the log and the state store.
func (sp *diskSpace) hasSpace(b writeSize) bool {
	return sp.cfg.Room == nil || sp.cfg.Room(int64(b.bytes)*2+spaceMargin, !b.large)
}

// full reports whether the disk has no space for client writes.
func (sp *diskSpace) full() bool { return !sp.hasSpace(writeSize{large: true}) }

// exhausted reports whether even essential entries do not fit.
func (sp *diskSpace) exhausted() bool { return !sp.hasSpace(writeSize{}) }

// fits reports whether the disk has space for what an incoming RPC would write.
func (sp *diskSpace) fits(rpc raft.RPC) bool {
	if sp.cfg.Room == nil {
		return true
	}
	switch c := rpc.Command.(type) {
	case *raft.AppendEntriesRequest:
		var b writeSize
		for _, e := range c.Entries {
			b.add(len(e.Data) + len(e.Extensions))
		}
		return len(c.Entries) == 0 || sp.hasSpace(b)
	case *raft.InstallSnapshotRequest:
		return sp.cfg.Room(2*c.Size+spaceMargin, false) // the snapshot file, plus the state that is built from it
	}
	return !isVoteRequest(rpc) || !sp.exhausted()
}

// timeStalledAfter is the lag at which cluster time counts as stalled. Each confirmed read advances it once it lags by
// maxTimeLag, so a larger lag means that no entry can be written.
const timeStalledAfter = 3 * maxTimeLag

// Present returns the time that reads must use while the applied cluster time is stalled, because no entry can be written or none
// arrives. Otherwise it returns 0. Without it, an expired token would stay valid for as long as a disk is full or the node is
// partitioned.
func (n *Node) Present() fsm.LogTime {
	if n.clusterTime.stalled() {
		return n.Now()
	}
	if silent := n.Silence(); silent >= timeStalledAfter {
		return n.cfg.Machine.Time().Add(silent)
	}
	return 0
}

// noteTime records whether cluster time is stalled. It is called right after a read is confirmed.
func (lt *clusterClock) noteTime() { lt.isStalled.Store(lt.farBehind()) }

// stalled reports whether cluster time was far behind after the last confirmed read, and still is.
func (lt *clusterClock) stalled() bool { return lt.isStalled.Load() && lt.farBehind() }

func (lt *clusterClock) farBehind() bool {
	return time.Duration(lt.now()-lt.cfg.Machine.Time()) >= timeStalledAfter
}

// catchUp waits until the state machine has applied a confirmed index. A node with a full disk cannot get there, so it fails
// early and the client can try another node.
func (rs *reads) catchUp(ctx context.Context, index uint64) error {
	if rs.applyWait.at() >= index || !rs.space.full() {
		return rs.waitApplied(ctx, index)
	}
	soon, cancel := context.WithTimeout(ctx, rs.cfg.HeartbeatTimeout)
	defer cancel()
	if err := rs.waitApplied(soon, index); err != nil {
		return fmt.Errorf("reading at index %d: %w", index, errors.Join(ErrNoRoom, err))
	}
	return nil
}

// diskFullPause is how long the leader waits before it retries one of its own entries on a full disk.
const diskFullPause = time.Second
