package cluster

import (
	"fmt"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// disk is the watchdog between hashicorp/raft and its stores, which have no timeouts.
//
// Invariant: only a write that fails halts the node. That write exits the calling goroutine, so that Raft never continues with
// state that is not on disk (L8). A write that takes longer than Config.DiskSlow stalls the disk until it returns. Meanwhile the
// node neither leads nor stands for election (L5), and keeps its keys.
//
// No goroutine runs while no write is in progress. Durations are measured with the node's clock.
type disk struct {
	cfg  *Config
	halt func(error)

	// stallChanged receives a value when a stall may have begun or ended. It has capacity 1.
	stallChanged chan struct{}

	failed atomic.Bool
	async  atomic.Pointer[asyncWrite] // nil: no asynchronous write is in progress
	speed  diskSpeed

	mu      sync.Mutex
	running map[*write]struct{} // writes come from several goroutines
}

func newDisk(cfg *Config, halt func(error)) *disk {
	return &disk{cfg: cfg, halt: halt, stallChanged: make(chan struct{}, 1), running: map[*write]struct{}{}}
}

// A writeKind says what a write stores.
type writeKind uint8

const (
	otherWrite  writeKind = iota
	appendWrite           // log entries
	termWrite             // the current term
	voteWrite             // a vote
)

// write is one write in progress.
type write struct {
	kind  writeKind
	what  string
	since time.Duration

	// These are guarded by disk.mu.
	watch  *time.Timer
	warned bool
}

// stalled reports whether a write has been running for longer than Config.DiskSlow.
func (d *disk) stalled() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	for w := range d.running {
		if d.age(w) > d.cfg.DiskSlow {
			return true
		}
	}
	return false
}

// DiskStalled reports whether a write of the Raft log has been running for longer than Config.DiskSlow.
func (n *Node) DiskStalled() bool { return n.disk.stalled() }

func (d *disk) age(w *write) time.Duration { return d.cfg.Clock.Monotonic() - w.since }

// writing reports whether a write of one of the kinds is in progress.
func (d *disk) writing(kinds ...writeKind) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	for w := range d.running {
		if slices.Contains(kinds, w.kind) {
			return true
		}
	}
	return false
}

// voting reports whether the node is storing a term or a vote, as it does during an election.
func (d *disk) voting() bool { return d.writing(termWrite, voteWrite) }

// checkInterval is how often the watchdog checks a write, until that has stalled.
func (d *disk) checkInterval() time.Duration { return max(d.cfg.DiskSlow/8, time.Millisecond) }

func (d *disk) begin(kind writeKind, what string) *write {
	w := &write{kind: kind, what: what, since: d.cfg.Clock.Monotonic()}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.running[w] = struct{}{}
	w.watch = time.AfterFunc(d.checkInterval(), func() { d.check(w) })
	return w
}

// check announces a stall once w has been running for too long.
func (d *disk) check(w *write) {
	if !d.markStalled(w) {
		return
	}
	d.announce() // before the log message, which may go to the same disk
	d.cfg.Logger.Warn("the disk does not respond, so this node neither leads nor serves until it does; check the storage of the data directory, "+
		"and do not restart the node, which would seal it", "write", w.what, "waited", d.cfg.DiskSlow)
}

// markStalled reports whether w has stalled. If w is merely still running, it schedules the next check.
func (d *disk) markStalled(w *write) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if _, running := d.running[w]; !running {
		return false
	}
	w.warned = d.age(w) > d.cfg.DiskSlow
	if !w.warned {
		w.watch.Reset(d.checkInterval())
	}
	return w.warned
}

func (d *disk) end(w *write) {
	d.mu.Lock()
	w.watch.Stop()
	delete(d.running, w)
	warned := w.warned
	d.mu.Unlock()

	took := d.age(w)
	stalled := took > d.cfg.DiskSlow
	d.speed.observe(w.kind, took, stalled)
	if w.kind == appendWrite && d.cfg.Synced != nil {
		d.cfg.Synced(took)
	}
	if stalled {
		d.announce()
	}
	if warned {
		d.cfg.Logger.Info("the disk responds again", "write", w.what, "took", took.Round(time.Millisecond))
	}
}

func (d *disk) announce() {
	select {
	case d.stallChanged <- struct{}{}:
	default: // a value is pending, and its receiver reads the current state
	}
}

// write is writeAs for the node's own records.
func (d *disk) write(what string, do func() error) { d.writeAs(otherWrite, what, do) }

// writeAs is like watch, but first waits for the asynchronous write (asyncwrite.go).
func (d *disk) writeAs(kind writeKind, what string, do func() error) {
	d.waitAsync()
	d.watch(kind, what, do)
}

// watch runs do under the watchdog. It returns only on success; otherwise it halts the node and exits this goroutine. Raft's
// deferred functions still run, and all of them respond "no" or "leadership lost". A write that returns after another has failed
// may be durable, but is not acknowledged.
func (d *disk) watch(kind writeKind, what string, do func() error) {
	if d.failed.Load() {
		runtime.Goexit()
	}
	w := d.begin(kind, what)
	err := do()
	d.end(w)
	if err != nil {
		d.fail(fmt.Errorf("%s: %w", what, err))
	}
	if d.failed.Load() {
		runtime.Goexit()
	}
}

func (d *disk) fail(err error) {
	d.failed.Store(true)
	d.halt(err)
}
