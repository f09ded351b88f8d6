// Package disk keeps a node running on a disk that fills up. A Guard tracks free space, decides which writes are still allowed,
// and holds a reserve. Trends estimate how fast the space is shrinking. The package knows nothing about the directories'
// contents.
package disk

import (
	"fmt"
	"log/slog"
	"path/filepath"
	"sync"
	"time"

	"github.com/conclave-secrets/conclave/core"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
	"github.com/conclave-secrets/conclave/storage/vfs"
)

// Free space thresholds, in bytes. The reserve counts as free. Audit records, votes, and the state store's writes that reclaim
// space have no threshold, and may use all of it.
const (
	// minFreeForWrites: below it, requests that add data are rejected. Deletes and revocations are allowed, because they free space.
	minFreeForWrites = 128 << 20
	// minFreeForEntries: below it, the node proposes and accepts only essential entries.
	minFreeForEntries = 32 << 20
	// minFreeForEssential is the threshold for essential entries: those that elect a leader or advance cluster time.
	minFreeForEssential = 16 << 20
)

// The disk space that a node reserves in case other programs fill the disk.
const (
	ReserveDir    = "reserve" // in the data directory; for an audit log on another disk, a suffix of the log's name
	reserveChunk  = 8 << 20
	reserveChunks = 8
	// maxReserve caps the reserve. The reserve grows with the audit log, so that a busy node can serve reads for hours on a full
	// disk.
	maxReserve = 1 << 30
	// spaceMargin is the space that writes need in addition to the reserve; with less, they are rejected.
	spaceMargin = minFreeForWrites - reserveChunks*reserveChunk
)

// checkInterval is how often the guard checks free space, and how often a write retries on a full disk.
const checkInterval = time.Second

// Guard tracks a disk's free space, and keeps some in reserve.
type Guard struct {
	dir     string
	holds   string // its contents, for messages: "data directory"
	free    vfs.SpaceChecker
	reserve *vfs.Reserve
	logger  *slog.Logger
	ended   chan struct{} // closed to release the writes that wait for space
	end     sync.Once
	// checking is held during each round of Run, so that Close can wait for it.
	checking sync.Mutex

	mu        sync.Mutex
	available int64 // as of the last check; later writes may still find the disk full
	total     int64
	scarce    bool  // writes are rejected
	recorded  int64 // bytes that the audit log has grown by since it was opened
}

// NewGuard returns a guard for the disk that holds the directory reserve. It releases some of the reserve if there is too little
// space to start.
func NewGuard(reserve, holds string, free vfs.SpaceChecker, logger *slog.Logger) *Guard {
	held, err := vfs.OpenReserve(reserve, reserveChunk)
	if err != nil {
		logger.Warn("the disk space reserve cannot be opened; check the disk of the data directory", "error", err)
	}
	d := &Guard{dir: filepath.Dir(reserve), holds: holds, free: free, reserve: held, logger: logger, ended: make(chan struct{})}
	for {
		free := d.check()
		if free >= reserveChunk || !d.Shrink() {
			return d
		}
	}
}

// Run monitors the disk until the guard is closed.
func (d *Guard) Run() {
	tick := time.NewTicker(checkInterval)
	defer tick.Stop()
	for d.round() {
		select {
		case <-tick.C:
		case <-d.ended:
			return
		}
	}
}

// round checks the disk and fills the reserve. It returns false if the guard is closed.
func (d *Guard) round() bool {
	d.checking.Lock()
	defer d.checking.Unlock()
	select {
	case <-d.ended:
		return false
	default:
		d.keepReserve(d.check())
		return true
	}
}

// Close fails the writes that are waiting for space. After it returns, Run no longer touches the disk.
func (d *Guard) Close() {
	d.end.Do(func() { close(d.ended) })
	d.checking.Lock()
	defer d.checking.Unlock()
}

// check measures the free space, and returns the amount outside the reserve.
func (d *Guard) check() int64 {
	free, total, err := d.free(d.dir)
	if err != nil {
		// Unknown free space does not count as a full disk; a failing disk stops the log anyway.
		d.logger.Warn("cannot determine the free disk space; check the disk of the data directory", "error", err)
		free, total = 1<<62, 1<<62
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.available, d.total = int64(min(free, 1<<62))+d.reserve.Held(), int64(min(total, 1<<62))
	if scarce := d.available < minFreeForWrites || free < spaceMargin; scarce != d.scarce {
		d.scarce = scarce
		if scarce {
			d.logger.Error("the disk is nearly full: this node rejects new data, and still serves reads, deletions and revocations; "+
				"free space on the disk, or enlarge it",
				"directory", d.dir, "free_mib", free>>20, "reserve_mib", d.reserve.Held()>>20, "needed_mib", minFreeForWrites>>20)
		} else {
			d.logger.Info("the disk has free space again: this node accepts writes", "directory", d.dir, "room_mib", d.available>>20)
		}
	}
	return int64(min(free, 1<<62))
}

// keepReserve adds one chunk to an incomplete reserve if the disk has space. A small disk gets a small reserve, and the reserve
// never exceeds half of what was free.
func (d *Guard) keepReserve(free int64) {
	d.mu.Lock()
	want := max(min(reserveChunks*reserveChunk, d.total/16), min(d.recorded, d.total/100, maxReserve))
	d.mu.Unlock()
	for free-reserveChunk >= max(minFreeForWrites, d.reserve.Held()) && d.reserve.Held()+reserveChunk <= want {
		if err := d.reserve.Grow(); err != nil {
			d.logger.Warn("cannot reserve disk space; check the disk of the data directory", "error", err)
			return
		}
		free -= reserveChunk
	}
}

// Expect reports the growth of the audit log to the guard.
func (d *Guard) Expect(recorded uint64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.recorded = int64(min(recorded, maxReserve))
}

// Shrink releases one chunk of the reserve.
func (d *Guard) Shrink() bool {
	ok, err := d.reserve.Shrink()
	if err != nil {
		d.logger.Error("cannot release the disk space reserve; check the disk of the data directory", "error", err)
	}
	return ok
}

// releaseReserve is called by a write that found the disk full. It returns when the write may be retried: immediately while there
// is a reserve, and after that when space has been freed. The write fails only if the node is stopped meanwhile.
func (d *Guard) releaseReserve() {
	tick := time.NewTicker(checkInterval)
	defer tick.Stop()
	for !d.Shrink() {
		if d.check() >= reserveChunk {
			return
		}
		d.logger.Error("the disk is full, and the reserve is used up: this node waits for free space; free space on the disk, or enlarge it",
			"directory", d.dir)
		select {
		case <-tick.C:
		case <-d.ended:
			return
		}
	}
	d.check()
}

// HasRoom reports whether an entry fits. Package cluster calls it before each entry.
func (d *Guard) HasRoom(bytes int64, vital bool) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if vital {
		return d.available-bytes >= minFreeForEssential
	}
	return d.available-bytes >= minFreeForEntries
}

// Writable rejects requests that add data while the disk is nearly full.
func (d *Guard) Writable() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if !d.scarce {
		return nil
	}
	return &core.Error{Reason: conclavev1.Reason_REASON_DISK_FULL, Outcome: conclavev1.Outcome_OUTCOME_NOT_DONE,
		Message: fmt.Sprintf("this node's disk is nearly full, so it rejects new data: %d MiB are left", d.available>>20),
		Hint:    "free space in the file system of its " + d.holds + ", or delete and revoke what is not needed; this node resumes automatically"}
}

// Files returns the file system for the data directory, whose writes wait for free space.
func (d *Guard) Files() vfs.FS { return vfs.WhenFull(vfs.Default, d.releaseReserve) }

// OnDiskOf reports whether dir is on this disk.
func (d *Guard) OnDiskOf(dir string) (bool, error) {
	return vfs.SameDisk(d.dir, dir)
}
