package core

import (
	"context"
	"hash/maphash"
	"sync"
	"sync/atomic"
)

// writeLocks serialize this node's writes to each key. Writers of one secret guard its version number, so of several concurrent
// writers all but one would conflict. Between nodes, the guards still decide.
//
// Each lock also remembers the index of its last write. A follower learns of a commit slightly late, so if a client writes the
// same secret again at once, the node's view may not show the first write, and the second would conflict and be retried. To avoid
// that, a write's first view reflects the last write under its lock.
type writeLocks struct {
	seed maphash.Seed
	last [1 << 12]atomic.Uint64 // indexed by a hash of the lock's id: the log index, followed by other bits of the hash

	mu   sync.Mutex
	byID map[string]*writeLock // guarded by mu
}

type writeLock struct {
	held  chan struct{} // capacity 1: full while the lock is held
	users int           // guarded by writeLocks.mu
}

func newWriteLocks() *writeLocks {
	return &writeLocks{seed: maphash.MakeSeed(), byID: map[string]*writeLock{}}
}

// lockHandle is one request's handle on a write lock. It is not safe for concurrent use.
type lockHandle struct {
	locks *writeLocks
	id    string
	lock  *writeLock // nil: the request does not hold the lock
}

// acquire waits for the lock of id. An empty id takes no lock.
func (l *writeLocks) acquire(ctx context.Context, id string) (*lockHandle, error) {
	t := &lockHandle{locks: l, id: id}
	return t, t.reacquire(ctx)
}

// busy reports whether a request holds the lock of id.
func (l *writeLocks) busy(id string) bool {
	if id == "" {
		return false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.byID[id] != nil
}

// reacquire takes the lock again after release.
func (t *lockHandle) reacquire(ctx context.Context) error {
	if t.id == "" {
		return nil
	}
	l := t.locks.ref(t.id)
	select {
	case l.held <- struct{}{}:
		t.lock = l
		return nil
	case <-ctx.Done():
		t.locks.unref(t.id, l)
		return ctx.Err()
	}
}

// release releases the lock. Calling it twice is harmless.
func (t *lockHandle) release() {
	if t.lock != nil {
		<-t.lock.held
		t.locks.unref(t.id, t.lock)
		t.lock = nil
	}
}

// restBits of the hash distinguish locks that share a slot, so that no request waits for the index of another key's write.
const restBits = 20

// slot returns where the index of the lock's last write is kept, and the hash bits that identify this lock there. It returns nil
// for a request without a lock.
func (t *lockHandle) slot() (at *atomic.Uint64, rest uint64) {
	if t.id == "" {
		return nil, 0
	}
	l := t.locks
	hash := maphash.String(l.seed, t.id)
	return &l.last[hash%uint64(len(l.last))], hash >> (64 - restBits)
}

// wrote records the index at which a write under this lock committed.
func (t *lockHandle) wrote(index uint64) {
	if at, rest := t.slot(); at != nil {
		at.Store(index<<restBits | rest)
	}
}

// minIndex returns the index that the first view must reflect; 0: any view will do.
func (t *lockHandle) minIndex() uint64 {
	if at, rest := t.slot(); at != nil {
		if last := at.Load(); last&(1<<restBits-1) == rest {
			return last >> restBits
		}
	}
	return 0
}

// ref returns the lock of id and increments its reference count.
func (l *writeLocks) ref(id string) *writeLock {
	l.mu.Lock()
	defer l.mu.Unlock()
	n := l.byID[id]
	if n == nil {
		n = &writeLock{held: make(chan struct{}, 1)}
		l.byID[id] = n
	}
	n.users++
	return n
}

func (l *writeLocks) unref(id string, n *writeLock) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if n.users--; n.users == 0 {
		delete(l.byID, id)
	}
}
