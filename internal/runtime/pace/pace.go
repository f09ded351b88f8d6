// Package pace keeps a burst of CPU-bound work from filling the Go scheduler's run queue.
//
// That queue is first come, first served. If a thousand TLS handshakes arrive at once, a Raft heartbeat waits behind all of them,
// and the followers start an election. A semaphore around the work does not help, because goroutines that are waiting to run have
// not reached it. So each goroutine yields once before its work, and only a few may do that at a time. The others block, and every
// other goroutine of the process runs once for each few that pass.
package pace

import (
	"runtime"
	"time"
)

// A Limiter admits a few goroutines for each pass of the scheduler through its run queue. Wait does not limit throughput: on an idle
// CPU, a pass takes no time. WaitLast does. Safe for concurrent use.
type Limiter struct{ yielding chan struct{} }

// New returns a Limiter that admits perCPU goroutines for each CPU in one pass.
func New(perCPU int) Limiter {
	return Limiter{make(chan struct{}, perCPU*runtime.GOMAXPROCS(0))}
}

// Wait returns when the caller may start its work. It waits for nothing but CPU time.
func (l Limiter) Wait() {
	l.yielding <- struct{}{}
	runtime.Gosched()
	<-l.yielding
}

// WaitLast is Wait for work that all other work comes before. A caller whose delay shows a large backlog sleeps instead of yielding. A
// scheduler that always has runnable goroutines polls the network only every 10 ms, and that would delay each message of each other request.
// A small backlog, such as the connections of one pool, is over before that matters.
func (l Limiter) WaitLast() {
	arrived := time.Now()
	l.yielding <- struct{}{}
	if time.Since(arrived) < backlogDelay {
		runtime.Gosched()
	} else {
		time.Sleep(backlogPause)
	}
	<-l.yielding
}

const backlogDelay, backlogPause = 100 * time.Millisecond, 2 * time.Millisecond
