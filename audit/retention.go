package audit

import (
	"fmt"
	"path/filepath"
	"slices"
	"time"
)

// retentionPolicy decides when to rotate, and how many rotated files to keep.
type retentionPolicy struct {
	maxSize int64
	maxAge  time.Duration
	files   int
	age     time.Duration
	short   func() bool      // see Options.Short
	held    func() time.Time // see Options.Held

	cleanupTime func(time.Time) (time.Time, bool) // see Options.CleanupTime

	rest   time.Time // no rotation is tried before, because the last one failed
	looked time.Time // when disk space was last checked
}

// follow takes the limits of o.
func (k *retentionPolicy) follow(o Options) {
	k.maxSize, k.maxAge, k.files, k.age = o.MaxSize, o.MaxAge, o.Keep, time.Duration(o.KeepDays)*24*time.Hour
	if k.maxSize <= 0 {
		k.maxSize = 100 << 20
	}
}

const (
	// shortEvery is how often a log checks for low disk space.
	shortEvery = 10 * time.Second
	// shedBytes is how much a log deletes at a time when disk space is low.
	shedBytes = 512 << 20
)

// isShort reports whether old files should be removed because disk space is low. It is always false if Keep or KeepDays is set:
// then the operator must provide the space.
func (k *retentionPolicy) isShort(clock func() time.Time) bool {
	if k.short == nil || k.files > 0 || k.age > 0 {
		return false
	}
	now := clock()
	if wait := now.Sub(k.looked); wait >= 0 && wait < shortEvery {
		return false
	}
	k.looked = now
	return k.short()
}

// rotationRest is how long a log waits before it retries a failed rotation.
const rotationRest = 10 * time.Second

// due reports whether n more bytes belong in a new file. age is negative after the clock was set back, which is
// no reason to rotate.
func (k *retentionPolicy) due(size, n int64, age time.Duration) bool {
	return size+n > k.maxSize || k.maxAge > 0 && age >= k.maxAge
}

// rotate begins a new file. If that fails and the old file is still in its place, no request fails for it: the
// failure is reported, and the rotation is tried again later.
func (c *file) rotate() error {
	now := c.now()
	if wait := c.policy.rest.Sub(now); wait > 0 && wait <= rotationRest || c.head.Seq == c.first {
		return nil // waiting to retry, or the file has only its header
	}
	err := c.begin(nil)
	if err == nil {
		return nil
	}
	if c.moved != "" {
		return c.fail(err)
	}
	c.policy.rest = now.Add(rotationRest)
	c.notify(Event{Kind: EventRotationFailed, Sink: fileSink, Err: err})
	return nil
}

// retention returns the oldest record to keep when a new file begins, and the files to remove.
func (c *file) retention() (kept uint64, doomed []string, err error) {
	ours, err := c.inventory()
	if err != nil {
		return 0, nil, err
	}
	var held time.Time
	if len(ours) > 0 {
		held = c.policy.heldSince()
	}
	short := c.short
	c.short = false
	now := c.now()
	n := c.policy.removable(ours, now, held, short)
	// The zero time makes no file old, so what remains is the limit on their number, which needs no clock.
	if surplus := c.policy.removable(ours, time.Time{}, held, short); n > surplus && c.policy.cleanupTime != nil {
		n = surplus
		if checked, ok := c.policy.cleanupTime(now); ok {
			n = c.policy.removable(ours, checked, held, short)
		}
	}
	for _, old := range ours[:n] {
		doomed = append(doomed, old.name)
	}
	kept = c.head.Seq + 1
	if n < len(ours) {
		kept = min(kept, ours[n].start)
	}
	return kept, doomed, nil
}

// removable returns how many of the oldest files can be removed at the time now.
func (k *retentionPolicy) removable(files []oldFile, now, held time.Time, short bool) int {
	var freed int64
	for i, old := range files {
		tooMany := k.files > 0 && len(files)-i > k.files
		tooOld := k.age > 0 && endedBefore(files[i:], now.Add(-k.age))
		spare := short && freed < shedBytes && endedBefore(files[i:], now.Add(-KeptDays*24*time.Hour))
		if isEvidence(files[i:], held) || !tooMany && !tooOld && !spare {
			return i
		}
		freed += old.Size
	}
	return len(files)
}

// endedBefore reports whether the first of files ended before t. It ended when the next began, and the last has not ended. A file
// that claims to have begun before the first is skipped, because one of the two was dated by a wrong clock.
func endedBefore(files []oldFile, t time.Time) bool {
	next := slices.IndexFunc(files[1:], func(f oldFile) bool { return !f.born.Before(files[0].born) })
	return next >= 0 && files[1+next].born.Before(t)
}

// sheds reports whether disk space is low and an old file can be removed. If so, the next retention run removes it.
func (c *file) sheds() bool {
	if !c.policy.isShort(c.now) {
		return false
	}
	c.short = true
	_, doomed, err := c.retention()
	c.short = err == nil && len(doomed) > 0
	if c.short {
		c.notify(Event{Kind: EventShed, Sink: fileSink,
			Detail: fmt.Sprintf("disk space is low; removing %d files older than %d days", len(doomed), KeptDays)})
	}
	return c.short
}

func (k *retentionPolicy) heldSince() (since time.Time) {
	if k.held != nil {
		since = k.held()
	}
	return since
}

// isEvidence reports whether the first of files has records that are on hold.
func isEvidence(files []oldFile, held time.Time) bool {
	return !held.IsZero() && !endedBefore(files, held)
}

// discard removes the files that retention chose. The header that says so is durable by then. A file that cannot be
// removed is tried again at the next rotation.
func (c *file) discard(doomed []string) {
	for _, name := range doomed {
		if name == c.path {
			continue // moved aside since it was listed; the next rotation finds it
		}
		if err := c.removeBothForms(name); err != nil {
			c.notify(Event{Kind: EventRotationFailed, Sink: fileSink, Err: fmt.Errorf("removing old audit file: %w", err)})
			continue
		}
		c.notify(Event{Kind: EventRemoved, Sink: fileSink, Detail: name})
	}
	if len(doomed) == 0 {
		return
	}
	if err := c.fs.SyncDir(filepath.Dir(c.path)); err != nil {
		c.notify(Event{Kind: EventRotationFailed, Sink: fileSink, Err: fmt.Errorf("removing old audit files: %w", err)})
	}
}
