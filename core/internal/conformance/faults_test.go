package conformance_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/testkit/testfault"
)

// interrupt uses and retires a credential once for each step at which something can go wrong. arm prepares a fault at the given step,
// and calls hit when that comes. After each, a new leader must hand out credentials that work, and leave no others behind.
func (w *world) interrupt(arm func(step int32, hit func(what string)), disarm func()) {
	for step := int32(1); ; step++ {
		live := w.count()
		var reached atomic.Pointer[string]
		arm(step, func(what string) { reached.Store(&what) })
		c, err := w.try()
		var failure error
		if err == nil && w.retire != nil {
			failure = w.retire(c)
			w.work(time.Second)
			w.work(35 * time.Second)
		}
		disarm()
		w.newLeader()
		if failure != nil && w.mustRepeat {
			w.must(w.retire(c))
		}
		w.settle()
		if err == nil && w.retire != nil && failure == nil && w.works(c) {
			w.T.Errorf("after a fault in step %d, the credential still works although its revocation has succeeded", step)
		}
		w.settle(7 * time.Hour)
		if reached.Load() == nil {
			return
		}
		w.noting(fmt.Sprintf("after a fault in step %d, %s", step, *reached.Load()), func() {
			w.replace(w.obtain())
			if w.count() != live {
				w.T.Fatalf("the counterpart has %d credentials, want %d", w.count(), live)
			}
		})
	}
}

// noting adds a note to the failures of check.
func (w *world) noting(note string, check func()) {
	defer func() {
		if w.T.Failed() {
			w.T.Log(note)
		}
	}()
	check()
}

func (w *world) rejectBatches(f func(*fsm.Batch) error) {
	w.Ledger.Mu.Lock()
	defer w.Ledger.Mu.Unlock()
	w.Ledger.Reject = f
}

// killLeaderAt makes the leader die at a commit, before it or after it.
func (w *world) killLeaderAt(step int32, committed bool, hit func(what string)) {
	var commits atomic.Int32
	die := w.cancel
	w.rejectBatches(func(b *fsm.Batch) (err error) {
		if n := commits.Add(1); n < step {
			return nil
		} else if n == step && committed {
			_, err = w.Ledger.Ledger.Propose(context.WithoutCancel(w.T.Context()), b)
		}
		hit("a commit")
		die()
		return fmt.Errorf("the leader has died (%v): %w", err, fsm.ErrUnknown)
	})
}

func TestLeaderChangeAtEachStep(t *testing.T) {
	t.Parallel()
	for name, committed := range map[string]bool{"before the commit": false, "after the commit": true} {
		t.Run(name, func(t *testing.T) {
			forAll(t, func(w *world) {
				w.setUp()
				w.interrupt(func(step int32, hit func(string)) { w.killLeaderAt(step, committed, hit) }, func() { w.rejectBatches(nil) })
			})
		})
	}
}

func TestFaultyResponseAtEachStep(t *testing.T) {
	t.Parallel()
	for name, fault := range map[string]testfault.Fault{"empty": testfault.Empty, "null": testfault.Null, "truncated": testfault.Truncated,
		"slow": testfault.Slow, "throttled": testfault.Throttled} {
		t.Run(name, func(t *testing.T) {
			forAll(t, func(w *world) {
				w.setUp()
				w.interrupt(func(step int32, hit func(what string)) {
					timeOut := w.cancel
					w.hook.Inject(func(action string) testfault.Fault {
						if step--; step != 0 {
							return testfault.Fault{}
						}
						hit(action)
						if fault == testfault.Slow {
							timeOut()
						}
						return fault
					})
				}, func() { w.hook.Inject(nil) })
			})
		})
	}
}
