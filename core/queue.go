package core

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/conclave-secrets/conclave/core/fault"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// queues limit how many requests of this node use each external system at once. When a system is saturated, requests wait here,
// where waiting is cheap: they hold no connection yet, and no lease that would have to be revoked. A request that would wait too
// long is rejected.
type queues struct {
	mu       sync.Mutex
	bySystem map[string]*queue

	maxWaiting    int    // in each queue
	message, hint string // of a rejection
}

// queue is the queue of one external system. Guarded by queues.mu.
type queue struct {
	active, limit int
	waiting       []*waiter // in arrival order
}

type waiter struct {
	since    time.Time
	admitted chan struct{} // closed when it gets a slot
}

const (
	// queueTimeout is the longest that a request waits. It also waits at most half of the time until its deadline, so that the
	// caller still learns that nothing was done.
	queueTimeout = 20 * time.Second
	// defaultConcurrency is how many requests one node sends to a system at once, unless the engine sets a limit.
	defaultConcurrency = 32
	// maxQueue limits the requests that wait for one system. It is a quarter of the requests that a node admits by default. A system's
	// lease renewals have a second queue of this length (package leases). The burstBudget limits the sum of all queues.
	maxQueue = 1024
)

func newQueues() *queues {
	return &queues{bySystem: map[string]*queue{}, maxWaiting: maxQueue, message: "too many requests are waiting for the external system",
		hint: "try again after the stated time, or raise max_open_connections in its config"}
}

// A queueSlot is a request's slot at an external system. It is not safe for concurrent use.
type queueSlot struct {
	queues *queues
	system string // "": no slot is held
}

// acquire gets a slot at a system, and reports whether it had to wait. room is the system's concurrency limit for this node; 0
// keeps the last one. A slot at another system is released.
func (p *queueSlot) acquire(ctx context.Context, system string, room int) (waited bool, err error) {
	if p.system == system {
		return false, nil
	}
	p.release()
	if waited, err = p.queues.enter(ctx, system, room); err == nil {
		p.system = system
	}
	return waited, err
}

// setLimit changes the limit of the queue in which p holds a slot.
func (p *queueSlot) setLimit(limit int) {
	p.queues.mu.Lock()
	defer p.queues.mu.Unlock()
	p.queues.bySystem[p.system].limit = limit
}

// release frees the slot for the next request. It does nothing if no slot is held.
func (p *queueSlot) release() {
	if p.system != "" {
		p.queues.leave(p.system)
		p.system = ""
	}
}

func (qs *queues) enter(ctx context.Context, system string, room int) (waited bool, err error) {
	qs.mu.Lock()
	q := qs.bySystem[system]
	if q == nil {
		q = &queue{limit: defaultConcurrency}
		qs.bySystem[system] = q
	}
	if room > 0 {
		q.limit = room
	}
	if len(q.waiting) == 0 && q.active < q.limit {
		q.active++
		qs.mu.Unlock()
		return false, nil
	}
	// A new request would wait at least about as long as the first one in the queue already has.
	if len(q.waiting) == qs.maxWaiting || q.longestWait() > queueTimeout/2 {
		defer qs.mu.Unlock()
		return false, qs.errFull(q.longestWait())
	}
	w := &waiter{time.Now(), make(chan struct{})}
	q.waiting = append(q.waiting, w)
	qs.mu.Unlock()
	most := queueTimeout
	if until, ok := ctx.Deadline(); ok {
		most = min(most, time.Until(until)/2)
	}
	timeout := time.NewTimer(most)
	defer timeout.Stop()
	select {
	case <-w.admitted:
		return true, nil
	case <-ctx.Done():
	case <-timeout.C:
	}
	qs.mu.Lock()
	defer qs.mu.Unlock()
	i := slices.Index(q.waiting, w)
	if i < 0 {
		return true, nil // admitted at the last moment
	}
	err = context.Cause(ctx)
	if err == nil {
		err = qs.errFull(q.longestWait())
	}
	q.waiting = slices.Delete(q.waiting, i, i+1)
	return false, err
}

func (q *queue) longestWait() time.Duration {
	if len(q.waiting) == 0 {
		return 0
	}
	return time.Since(q.waiting[0].since)
}

func (qs *queues) leave(system string) {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	q := qs.bySystem[system]
	q.active--
	for len(q.waiting) > 0 && q.active < q.limit {
		close(q.waiting[0].admitted)
		q.waiting[0] = nil
		q.waiting = q.waiting[1:]
		q.active++
	}
	if q.active == 0 { // then no request is waiting either
		delete(qs.bySystem, system)
	}
}

// Queued returns the number of this node's requests that are waiting for external systems.
func (p *Pipeline) Queued() (n int) {
	qs := p.queues
	qs.mu.Lock()
	defer qs.mu.Unlock()
	for _, q := range qs.bySystem {
		n += len(q.waiting)
	}
	return n
}

// errFull returns the error for a request that would wait too long. The retry hint grows with the queue's delay: each retry
// costs an evaluation and an audit record, and thousands a second would leave no CPU time for the requests that were admitted.
func (qs *queues) errFull(delay time.Duration) *Error {
	e := fault.Refuse(conclavev1.Reason_REASON_OVERLOADED, qs.message, qs.hint)
	e.RetryAfter = max(time.Second, min(delay, queueTimeout/2).Truncate(time.Second))
	return e
}
