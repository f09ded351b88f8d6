package userpass

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/conclave-secrets/conclave/auth"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

// queue limits concurrent callers. The others wait, and are served round-robin by address. So an address that floods the queue
// delays each other caller by only one hash. It is safe for concurrent use.
type queue struct {
	turns int // concurrent callers
	most  int // maximum number of waiting callers

	mu      sync.Mutex
	inside  int
	waiting int
	lines   []*hostQueue // none is empty; the first has the next turn
}

// hostQueue holds the waiting callers from one address, in arrival order.
type hostQueue struct {
	host string
	all  []chan error
}

// enter returns nil when it is the caller's turn. The caller must call leave afterwards. If too many wait, the
// last caller of the address with the most of them gets an error.
func (q *queue) enter(ctx context.Context, host string) error {
	q.mu.Lock()
	if q.inside < q.turns {
		q.inside++
		q.mu.Unlock()
		return nil
	}
	if q.waiting >= q.most && !q.evict(host) {
		q.mu.Unlock()
		return errQueueFull()
	}
	told := make(chan error, 1) // nil: it is your turn
	own := q.queueOf(host)
	if own == nil {
		own = &hostQueue{host: host}
		q.lines = append(q.lines, own)
	}
	own.all = append(own.all, told)
	q.waiting++
	q.mu.Unlock()
	select {
	case err := <-told:
		return err
	case <-ctx.Done():
	}
	q.mu.Lock()
	if i := slices.Index(own.all, told); i >= 0 {
		q.remove(own, i)
		q.mu.Unlock()
		return ctx.Err()
	}
	q.mu.Unlock()
	if <-told == nil { // its turn came in the same moment
		q.leave()
	}
	return ctx.Err()
}

// leave gives the turn to the next one.
func (q *queue) leave() {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.lines) == 0 {
		q.inside--
		return
	}
	first := q.lines[0]
	first.all[0] <- nil
	q.lines = append(q.lines[1:], first)
	q.remove(first, 0)
}

// evict rejects the last caller in the longest queue. It returns false and rejects no one if host's queue would then be the
// longest.
func (q *queue) evict(host string) bool {
	if len(q.lines) == 0 {
		return false
	}
	longest := slices.MaxFunc(q.lines, func(a, b *hostQueue) int { return len(a.all) - len(b.all) })
	own := 0
	if l := q.queueOf(host); l != nil {
		own = len(l.all)
	}
	last := len(longest.all) - 1
	if last <= own {
		return false
	}
	longest.all[last] <- errQueueFull()
	q.remove(longest, last)
	return true
}

func (q *queue) queueOf(host string) *hostQueue {
	if i := slices.IndexFunc(q.lines, func(l *hostQueue) bool { return l.host == host }); i >= 0 {
		return q.lines[i]
	}
	return nil
}

func (q *queue) remove(l *hostQueue, i int) {
	l.all = slices.Delete(l.all, i, i+1)
	q.waiting--
	if len(l.all) == 0 {
		q.lines = sliceops.Remove(q.lines, l)
	}
}

func errQueueFull() error {
	return &auth.UnavailableError{What: "too many logins are waiting", Retry: time.Second}
}
