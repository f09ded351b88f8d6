package cluster

import (
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// The log is bounded by bytes as well as by entries, and one can have megabytes. After
// coveredBytes a snapshot is due, whatever Config.SnapshotThreshold says; behind it the log
// keeps what followers may still ask for, up to keptBytes.
const (
	coveredBytes = 8 << 20
	keptBytes    = 32 << 20
)

// coverPause is between two snapshots for the sake of bytes.
const coverPause = time.Second

// coverLog takes a snapshot whenever the log has grown by coveredBytes. Now and then it
// looks for contents of snapshots that nobody needs since the feature level rose.
func (n *Node) coverLog() {
	look := time.NewTicker(n.cfg.SnapshotInterval)
	defer look.Stop()
	for n.ctx.Err() == nil {
		select {
		case <-n.entries.tally.heavy:
		case <-look.C:
			n.images.settle()
		case <-n.ctx.Done():
			return
		}
		for n.ctx.Err() == nil && n.entries.tally.uncovered() >= coveredBytes {
			if err := n.trySnapshot(n.ctx); err != nil && !errors.Is(err, ErrClosed) {
				n.cfg.Logger.Debug("no snapshot yet for a log that grew", "error", err)
			}
			wait(n.ctx, coverPause)
		}
	}
}

// cut is up to where the log is cut when a snapshot holds everything up to covered. The
// library asks for all of it.
func (n *Node) cut(covered, last uint64) (uint64, error) {
	list, err := n.cfg.Snapshots.List()
	if err != nil {
		return 0, err
	}
	to := covered
	if len(list) > 0 { // each snapshot and the log make the whole state (L10)
		to = min(to, list[len(list)-1].Index)
	}
	reserve, err := n.entries.tail(keptBytes)
	if err != nil {
		return 0, err
	}
	if kept := n.cfg.SnapshotThreshold * uint64(n.cfg.SnapshotRetain); last > kept {
		reserve = max(reserve, last-kept)
	}
	to = min(to, reserve)
	// What follows a snapshot that somebody is being sent is worth as much as the snapshot.
	if next, size, ok := n.wire.wanted(); ok && next-2 < to {
		from, err := n.entries.tail(max(size, keptBytes))
		if err != nil {
			return 0, err
		}
		to = min(to, max(next-2, from)) // the entry before it is compared
	}
	return to, nil
}

// A tally knows how large the newest part of the log is, to about tallyStep.
type tally struct {
	heavy chan struct{} // capacity 1: a snapshot is due

	mu      sync.Mutex
	steps   []step // guarded by mu; in ascending order
	total   int64  // guarded by mu; what was stored since the start
	covered int64  // guarded by mu; total at the newest snapshot
}

const tallyStep = 1 << 20

// step: the entries up to index have total bytes, less what was there at the start.
type step struct {
	index uint64
	total int64
}

func newTally() *tally { return &tally{heavy: make(chan struct{}, 1)} }

// add counts entries that were stored.
func (t *tally) add(logs []*raft.Log) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, l := range logs {
		if len(t.steps) == 0 {
			t.steps = []step{{l.Index - 1, t.total}}
		}
		t.total += int64(room(l))
		if t.total-t.steps[len(t.steps)-1].total >= tallyStep {
			t.steps = append(t.steps, step{l.Index, t.total})
		}
	}
	if t.total-t.covered >= coveredBytes {
		poke(t.heavy)
	}
}

// cover notes that a snapshot was taken.
func (t *tally) cover() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.covered = t.total
}

func (t *tally) uncovered() int64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.total - t.covered
}

// forget takes note that the entries from to to are gone.
func (t *tally) forget(from, to uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.steps = slices.DeleteFunc(t.steps, func(s step) bool { return s.index >= from && s.index < to })
}

// after returns the lowest known index after which the log has no more than bytes, and how
// many are left of them. exact is false when entries before it may fit, too.
func (t *tally) after(bytes int64) (index uint64, left int64, exact bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for i, s := range t.steps {
		if left = bytes - (t.total - s.total); left >= 0 {
			return s.index, left, i > 0 || s.index == 0 // no entry is before the first
		}
	}
	if n := len(t.steps); n > 0 {
		return t.steps[n-1].index, 0, true
	}
	return 0, bytes, false
}

// before adds steps for entries that were there at the start. Their totals count from the
// lowest step that is known.
func (t *tally) before(older []step) {
	t.mu.Lock()
	defer t.mu.Unlock()
	base := t.total
	if len(t.steps) > 0 {
		base = t.steps[0].total
	}
	for i := range older {
		older[i].total += base
	}
	t.steps = append(older, t.steps...)
}

// tail returns the lowest index after which the log has no more than bytes. What was
// stored before this node started is read once.
func (e *entries) tail(bytes int64) (uint64, error) {
	index, left, exact := e.tally.after(bytes)
	if exact {
		return index, nil
	}
	first, err := e.FirstIndex()
	if err == nil && index == 0 {
		index, err = e.LastIndex()
	}
	if err != nil || first == 0 {
		return 0, err
	}
	var older []step // the newest first
	size, counted := int64(0), int64(0)
	for ; index >= first; index-- {
		var l raft.Log
		if err := e.LogStore.GetLog(index, &l); err != nil {
			return 0, err
		}
		if size += int64(room(&l)); size > left {
			break
		}
		if size-counted >= tallyStep || index == first {
			older, counted = append(older, step{index - 1, -size}), size
		}
	}
	slices.Reverse(older)
	e.tally.before(older)
	return index, nil
}
