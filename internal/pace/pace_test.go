package pace

import (
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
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
	if group.Wait(); done.Load() != burst {
		t.Errorf("%d of %d have run", done.Load(), burst)
	}
}
