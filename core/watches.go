package core

import (
	"context"
	"crypto/sha256"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/conclave-secrets/conclave/core/fault"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/network/backoff"
	"github.com/conclave-secrets/conclave/internal/network/progress"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// watches wakes each watch when something that it has read changes. One goroutine polls for all of them, and checks each guard
// once, however many watches share it. Safe for concurrent use.
type watches struct {
	ledger Ledger
	// view returns this node's local state. It fails if the node may not serve reads.
	view   func() (*fsm.View, error)
	behind func(time.Duration) bool // see Options.Behind

	mu        sync.Mutex
	waiting   map[*watcher]bool
	joined    bool               // a watch was added since the last poll began
	interrupt context.CancelFunc // ends the wait for the next entry; nil: the poller is not running
}

// watcher is a watch that waits until its basis has changed.
type watcher struct {
	*basis
	woken chan struct{} // closed by whoever removes the watcher from waiting
	// unchanged gets the index of each full poll that does not wake the watcher. It is nil unless the client wants progress.
	unchanged chan uint64
}

// basis is what a watched result depends on.
type basis struct {
	guards  []fsm.Guard // shared by all watches of the path, so they are checked after each entry
	own     []fsm.Guard // guards on the caller's token or a lease, which are checked at least every recheck
	passing txn.Passing // time-dependent conditions; checked together with own
	// folders have a digest of the secrets' keys below each prefix. They are checked after each entry, once for all watches.
	folders map[string][sha256.Size]byte
}

// maxFolderKeys limits the keys that a poll reads for one directory.
const maxFolderKeys = 2000

var errLargeFolder = errors.New("the directory has too many secrets to be compared after each entry")

// folderDigest returns a digest of the keys of the secrets below a prefix.
func folderDigest(view *fsm.View, prefix string) (digest [sha256.Size]byte, _ error) {
	hash, keys := sha256.New(), 0
	err := txn.Each(view, fsm.Secrets, fsm.Key(prefix), func(key fsm.Key) error {
		if keys++; keys > maxFolderKeys {
			return errLargeFolder
		}
		_, err := hash.Write(key)
		return err
	})
	hash.Sum(digest[:0])
	return digest, err
}

// recheck is how long a watch may take to notice a change that shared guards do not cover: its token is no longer valid, a
// version has expired, a large list has a new name, or the node is sealed.
const recheck = progress.Interval

// checkContact fails if this node may be missing changes. A client cannot tell such a watch from one of a value that stays the
// same, so the watch must end.
func (w *watches) checkContact() error {
	switch {
	case w.ledger.Silence() >= progress.MaxLag:
		return fault.Refuse(conclavev1.Reason_REASON_NO_LEADER, "this node has no contact with a leader, so it cannot report changes", "try another node")
	case w.behind != nil && w.behind(progress.MaxLag):
		return fault.Refuse(conclavev1.Reason_REASON_NO_LEADER, "this node does not keep up with a leader, so it cannot report changes", "try another node")
	}
	return nil
}

// between is the minimum pause between two polls, so that one poll covers many entries. Polling takes at most a tenth of the
// time, unless that would delay progress notifications.
const between = 10 * time.Millisecond

func newWatches(ledger Ledger, view func() (*fsm.View, error)) *watches {
	return &watches{ledger: ledger, view: view, waiting: map[*watcher]bool{}}
}

// wait blocks until the basis may have changed. It fails if ctx ends or the listener does.
func (w *watches) wait(ctx context.Context, l Listener, b *basis) error {
	me := &watcher{basis: b, woken: make(chan struct{})}
	if l.Progress != nil {
		me.unchanged = make(chan uint64, 1)
	}
	w.mu.Lock()
	w.waiting[me], w.joined = true, true
	if w.interrupt == nil {
		w.interrupt = func() {}
		go w.run()
	} else {
		w.interrupt() // a new poll catches changes since the guards were read
	}
	w.mu.Unlock()
	defer func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		delete(w.waiting, me)
	}()
	for {
		select {
		case index := <-me.unchanged:
			if err := l.Progress(index); err != nil {
				return err
			}
		case <-me.woken:
			return nil
		case <-l.Ending:
			return fault.Refuse(conclavev1.Reason_REASON_NO_LEADER, "this node is stopping", "try another node")
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// run polls after each entry, every recheck, and when the leader may have been silent for too long, until no watch is waiting.
func (w *watches) run() {
	var checked time.Time // time of the last full poll
	for {
		began := time.Now()
		whole := began.Sub(checked) >= recheck
		index, err := w.poll(whole)
		if err != nil { // the watches get that error when they read
			w.wake(func(*watcher) bool { return true })
		}
		if whole {
			checked = began
		}
		backoff.Sleep(context.Background(), min(max(between, 9*time.Since(began)), recheck/3))
		pause := min(recheck-time.Since(checked), progress.MaxLag-w.ledger.Silence())
		ctx, ok := w.next(time.Now().Add(pause))
		if !ok {
			return
		}
		if err := w.ledger.WaitApplied(ctx, index+1); err != nil && ctx.Err() == nil {
			backoff.Sleep(ctx, recheck)
		}
	}
}

// next returns the context for the next wait, which ends at until. ok is false if no watch is waiting.
func (w *watches) next(until time.Time) (ctx context.Context, ok bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.interrupt()
	if len(w.waiting) == 0 {
		w.interrupt = nil
		return nil, false
	}
	ctx, w.interrupt = context.WithDeadline(context.Background(), until)
	if w.joined {
		w.interrupt()
	}
	return ctx, true
}

// poll wakes the watches whose basis has changed, and returns the index that it checked. The per-watch conditions are checked
// only if whole is set.
func (w *watches) poll(whole bool) (index uint64, err error) {
	w.mu.Lock()
	w.joined = false
	w.mu.Unlock()
	if err := w.checkContact(); err != nil {
		return 0, err
	}
	view, err := w.view()
	if err != nil {
		return 0, err
	}
	defer closeView(view, &err)
	known := map[seenGuard]bool{}
	digests := map[string][sha256.Size]byte{}
	w.wake(func(one *watcher) bool {
		for prefix, was := range one.folders {
			if _, looked := digests[prefix]; !looked {
				digest, err := folderDigest(view, prefix)
				if err != nil {
					return true
				}
				digests[prefix] = digest
			}
			if digests[prefix] != was {
				return true
			}
		}
		for _, g := range one.guards {
			// A conversion inside the index expression does not allocate. Each garbage collection scans the stacks of all watches.
			still, looked := known[seenGuard{g.Kind, string(g.Key), g.Number, g.Revision, g.State}]
			if !looked {
				still = holds(view, g)
				known[seenGuard{g.Kind, string(g.Key), g.Number, g.Revision, g.State}] = still
			}
			if !still {
				return true
			}
		}
		return whole && one.recheck(view)
	})
	return view.Index(), nil
}

// recheck reports whether the watcher's own conditions have changed, and otherwise tells it that nothing has.
func (w *watcher) recheck(view *fsm.View) (changed bool) {
	if w.passing.Changed(view.Time()) || slices.ContainsFunc(w.own, func(g fsm.Guard) bool { return !holds(view, g) }) {
		return true
	}
	select {
	case w.unchanged <- view.Index():
	default: // its client wants no progress, or has not read the last one
	}
	return false
}

// holds reports whether a guard holds. On error it returns false, so that the watch reads again and gets that error.
func holds(view *fsm.View, g fsm.Guard) bool {
	ok, err := view.Holds(g)
	return ok && err == nil
}

// wake wakes and removes the watches for which should returns true.
func (w *watches) wake(should func(*watcher) bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for one := range w.waiting {
		if should(one) {
			close(one.woken)
			delete(w.waiting, one)
		}
	}
}

// seenGuard is a comparable form of a guard.
type seenGuard struct {
	kind     fsm.GuardKind
	key      string
	number   uint64
	revision fsm.Revision
	state    fsm.LeaseState
}
