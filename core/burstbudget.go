package core

import (
	"cmp"
	"sync"
	"time"
)

// A burstBudget limits the writes that have a class to three quarters of the requests that a transport admits. The rest is reserved for
// reads, renewals and small writes. A request holds its slot at the transport wherever it waits, so it counts until its response.
//
// A request counts for a group: at first its class, and then the external system that it waits for. A group may hold twice as many slots
// as are still free. So one group gets about half of the transport's slots, and hung systems leave slots for the others.
//
// A request without a class, such as a lease renewal, counts only once it waits for an external system or a write lock. Such requests
// may also use a sixteenth of the transport's slots beyond the budget, so that a burst does not exclude them.
//
// It is safe for concurrent use.
type burstBudget struct {
	throttles *queues // they word the rejection
	onReject  func()  // may be nil
	extra     int     // the slots beyond the budget for requests without a class

	mu      sync.Mutex
	free    int
	byGroup map[string]int
}

// A budgetSlot is a request's part of the budget.
type budgetSlot struct {
	group string // "": the request holds no slot
	ahead int    // how many requests the group had before this one
	extra int    // how far it may exceed the budget
}

// lockWaiters is the group of the requests without a class that wait for any write lock.
const lockWaiters = "write lock"

// burstRetryAfter is about the time that a node needs for a full group of logins.
const burstRetryAfter = 2 * time.Second

func newBurstBudget(o Options, throttles *queues) *burstBudget {
	inFlight := cmp.Or(o.MaxInFlight, 4*maxQueue)
	return &burstBudget{throttles: throttles, onReject: o.Overloaded, extra: max(1, inFlight/16), free: inFlight - inFlight/4,
		byGroup: map[string]int{}}
}

// take counts a request for a group, instead of its previous one. The request must call release. A rejected request stays in its previous
// group, because it holds its slot at the transport until its audit record is on disk.
func (b *burstBudget) take(s *budgetSlot, group string) error {
	if b.tryTake(s, group) {
		return nil
	}
	if b.onReject != nil {
		b.onReject()
	}
	e := b.throttles.errFull(burstRetryAfter)
	if s.extra > 0 { // it is no part of a burst
		e.Message = "too many requests at this node are waiting for an external system, for other slow work, or for another write of the same data"
	}
	return e
}

func (b *burstBudget) tryTake(s *budgetSlot, group string) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	free := b.free + s.extra
	if s.group != "" {
		free++
	}
	n := b.byGroup[group]
	if n >= 2*free {
		return false
	}
	if s.group != "" {
		b.releaseLocked(s)
	}
	s.group, s.ahead = group, n
	b.byGroup[group]++
	b.free--
	return true
}

// admit is move for a request that responds at once if it may not wait. So it is not rejected, and gets none of the extra slots.
func (b *burstBudget) admit(s *budgetSlot, group string) bool {
	return s.group == group || b.tryTake(s, group)
}

// move is take for a request that is about to wait for an external system or a write lock.
func (b *burstBudget) move(s *budgetSlot, group string) error {
	if group == "" || s.group == group { // "": the request's mount was not known on arrival
		return nil
	}
	if s.group == "" {
		s.extra = b.extra
	}
	return b.take(s, group)
}

func (b *burstBudget) release(s *budgetSlot) {
	if s.group == "" { // most requests hold no slot, and need not take the lock
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.releaseLocked(s)
}

func (b *burstBudget) releaseLocked(s *budgetSlot) {
	b.free++
	b.byGroup[s.group]--
	if b.byGroup[s.group] == 0 {
		delete(b.byGroup, s.group)
	}
	s.group = ""
}
