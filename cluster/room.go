package cluster

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/conclave-secrets/conclave/fsm"
)

// A write of the log that fails ends the replica for good (L8), and with it the keys of an
// unsealed node. So a write that would not fit is refused before it reaches the library: a leader
// without room orders nothing, and a follower without room takes no entries. Both go on answering
// heartbeats, so leadership and linearizable reads, which write nothing, last.

// errNoRoom is what a follower without room answers to entries and to requests for a vote.
var errNoRoom = errors.New("this node's disk is full, so its log takes nothing new")

// roomBeside is room for what comes with an entry: the pages that bbolt copies, and the
// machine's own log.
const roomBeside = 64 << 10

// vitalBytes is more than what a leader writes of its own needs: the first entry of its
// term, and those that move log time on. An entry up to that size may use the last room.
const vitalBytes = 256

// bulk is the size of a write.
type bulk struct {
	bytes int
	large bool // one piece of it is
}

func (b *bulk) add(piece int) {
	b.bytes += piece
	b.large = b.large || piece > vitalBytes
}

// space tells what fits on the disk.
type space struct {
	cfg *Config
}

// hasRoom tells whether the disk can take it, in log and machine.
func (sp *space) hasRoom(b bulk) bool {
	return sp.cfg.Room == nil || sp.cfg.Room(int64(b.bytes)*2+roomBeside, !b.large)
}

// full tells whether the disk has no room for what callers write.
func (sp *space) full() bool { return !sp.hasRoom(bulk{large: true}) }

// exhausted tells whether even vital entries do not fit.
func (sp *space) exhausted() bool { return !sp.hasRoom(bulk{}) }

// fits tells whether this node's disk has room for what another node's message has it write.
func (sp *space) fits(rpc raft.RPC) bool {
	if sp.cfg.Room == nil {
		return true
	}
	switch c := rpc.Command.(type) {
	case *raft.AppendEntriesRequest:
		var b bulk
		for _, e := range c.Entries {
			b.add(len(e.Data) + len(e.Extensions))
		}
		return len(c.Entries) == 0 || sp.hasRoom(b)
	case *raft.InstallSnapshotRequest:
		return sp.cfg.Room(2*c.Size+roomBeside, false) // the file, and the machine that is made of it
	}
	return !asksForVote(rpc) || !sp.exhausted()
}

// preferRoom hands leadership from a node whose disk is full to one that can still write.
// With none, this node goes on: reads need a leader and no room.
func (sw *steward) preferRoom(ctx context.Context) {
	if !sw.space.full() {
		return
	}
	for _, m := range sw.members.all() {
		s, err := sw.fit(ctx, m)
		if err != nil || s.Full || sw.cfg.Unsealed() && !s.Unsealed {
			continue
		}
		sw.cfg.Logger.Warn("this leader's disk is full; handing leadership over; make room on its disk", "target", m.ID)
		err = sw.transferLeadership(ctx, m.ID)
		if err == nil || errors.Is(err, ErrTransferRunning) || ctx.Err() != nil {
			return
		}
		sw.cfg.Logger.Warn("handing leadership to a voter with room failed; the leader tries again by itself", "target", m.ID, "error", err)
	}
}

// timeStandsStill is how far log time lags at least when it cannot be moved on. Each
// confirmed read moves it on when it lags by maxTimeLag, so more means that no entry can
// be written.
const timeStandsStill = 3 * maxTimeLag

// Present is the log time that a reader must count from when log time itself stands still,
// because no entry can be written or none arrives; else 0. Without it, a token that has
// expired would be good for as long as a disk is full, or the node cut off.
func (n *Node) Present() fsm.LogTime {
	if n.logTime.standsStill() {
		return n.Now()
	}
	if silent := n.Silence(); silent >= timeStandsStill {
		return n.cfg.Machine.Time().Add(silent)
	}
	return 0
}

// noteTime finds out whether log time stands still, right after a read was confirmed.
func (lt *logTime) noteTime() { lt.stands.Store(lt.farBehind()) }

// standsStill tells whether log time was far behind after the last confirmed read, and still is.
func (lt *logTime) standsStill() bool { return lt.stands.Load() && lt.farBehind() }

func (lt *logTime) farBehind() bool {
	return time.Duration(lt.now()-lt.cfg.Machine.Time()) >= timeStandsStill
}

// catchUp waits until the machine has applied a confirmed index. A node that takes no
// entries will not get there: it says so soon, and another may be asked.
func (rs *reads) catchUp(ctx context.Context, index uint64) error {
	if rs.marks.at() >= index || !rs.space.full() {
		return rs.waitApplied(ctx, index)
	}
	soon, cancel := context.WithTimeout(ctx, rs.cfg.HeartbeatTimeout)
	defer cancel()
	if err := rs.waitApplied(soon, index); err != nil {
		return fmt.Errorf("reading at index %d: %w", index, errors.Join(ErrNoRoom, err))
	}
	return nil
}

// noRoomPause is how long the leader's own entries wait when there was no room for one.
const noRoomPause = time.Second
