package pace

import (
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// A goroutine that becomes runnable behind a burst runs before most of the burst's work is done.
func TestOthersRunDuringABurst(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	const burst = 2000
	l := New(2)
	var done atomic.Int64
	var group sync.WaitGroup
	for range burst {
		group.Go(func() {
			l.Wait()
			done.Add(1)
		})
	}
	before := done.Load()
	for range 3 { // as a heartbeat passes through several goroutines
		runtime.Gosched()
	}
	if ahead := done.Load() - before; ahead > burst/4 {
		t.Errorf("%d of the burst ran first", ahead)
	}
	group.Wait()
	if done.Load() != burst {
		t.Errorf("%d of %d have run", done.Load(), burst)
	}
}

// A large backlog leaves the scheduler idle between groups. A lone caller and a small backlog do not wait.
func TestOnlyABacklogSleeps(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, began := Limiter{make(chan struct{}, 1)}, time.Now()
		l.WaitLast()
		if time.Since(began) > 0 {
			t.Errorf("a lone caller waited for %v", time.Since(began))
		}
		for delay, want := range map[time.Duration]time.Duration{backlogDelay - 1: 0, backlogDelay: 10 * backlogPause} {
			l.yielding <- struct{}{}
			var group sync.WaitGroup
			for range 10 {
				group.Go(l.WaitLast)
			}
			began = <-time.After(delay)
			<-l.yielding
			group.Wait()
			if took := time.Since(began); took != want {
				t.Errorf("after a delay of %v, ten callers took %v, want %v", delay, took, want)
			}
		}
	})
}
