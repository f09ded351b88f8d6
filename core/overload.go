package core

import (
	"runtime"
	"sync"
	"time"
)

// An overloadControl limits how many logins and issuing requests may be in progress, by the queueing delay of reads. Running
// applications mostly read, so they come first: while their reads are delayed, the limit halves in each interval. A few requests can
// still saturate a CPU, so at the lowest limit, those that were queued also pause before they begin. Without delays, the pause shrinks
// and then the limit grows. Both are bounded, so new instances always make progress.
//
// The delay of a read is its wait for the quorum, which passes through the run queues of two nodes and does not depend on what is
// read. Twice the shortest recent wait does not count, because a read may have to wait for the previous round too. So a distant leader
// is no overload. As in CoDel, neither is a single slow read: more than a quarter of an interval's reads must be late. Nor are reads that
// are late while too few requests are in progress for any limit to matter, or the next burst would start at the lowest limit.
//
// The zero value is ready. It is safe for concurrent use.
type overloadControl struct {
	mu          sync.Mutex
	least, most int // the range of limit
	limit       int
	pause       time.Duration
	used        time.Time // when a request last found the lowest limit reached

	began       time.Time // of the interval
	reads, late int       // in the interval

	shortest [2]time.Duration // in this period and in the previous one; 0: there was no read
	period   time.Time
}

const (
	targetDelay     = 15 * time.Millisecond
	controlInterval = 100 * time.Millisecond
	maxPause        = 100 * time.Millisecond
	shortestPeriod  = time.Minute
	burstEnd        = time.Second // since overloadControl.used
)

// The range of the limit, for each CPU. The maximum fills a batch of the Raft log.
const leastPerCPU, mostPerCPU = 4, 64

// observe records a read whose wait has ended now.
func (c *overloadControl) observe(now time.Time, waited time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.advance(now)
	if now.Sub(c.period) >= shortestPeriod {
		c.period, c.shortest = now, [2]time.Duration{0, c.shortest[0]}
	}
	if c.shortest[0] == 0 || waited < c.shortest[0] {
		c.shortest[0] = max(waited, 1)
	}
	usual := c.shortest[0]
	if c.shortest[1] > 0 {
		usual = min(usual, c.shortest[1])
	}
	c.reads++
	if waited-2*usual > targetDelay {
		c.late++
	}
}

// current returns the limit and the pause for a request that has arrived behind others of its class.
func (c *overloadControl) current(now time.Time, others int) (limit int, pause time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.advance(now)
	if others >= c.least {
		c.used = now
	}
	return c.limit, c.pause
}

// advance ends the intervals that have passed. c.mu is held.
func (c *overloadControl) advance(now time.Time) {
	if c.limit == 0 {
		cpus := runtime.GOMAXPROCS(0)
		c.least, c.most, c.limit = leastPerCPU*cpus, mostPerCPU*cpus, mostPerCPU*cpus
	}
	passed := now.Sub(c.began) / controlInterval
	if passed <= 0 {
		return
	}
	if 4*c.late > c.reads && c.began.Sub(c.used) < burstEnd {
		passed--
		if c.limit == c.least {
			c.pause = min(maxPause, c.pause+maxPause/5)
		}
		c.limit = max(c.least, c.limit/2)
	}
	for ; passed > 0 && c.limit < c.most; passed-- {
		if c.pause > 0 {
			c.pause = max(0, c.pause-maxPause/50)
		} else {
			c.limit = min(c.most, c.limit+1+c.limit/16)
		}
	}
	c.began, c.reads, c.late = now, 0, 0
}
