package core

import (
	"context"
	"math"
	"runtime"
	"sync/atomic"

	"google.golang.org/protobuf/proto"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/pace"
)

// A node's goroutines and the Raft log are first come, first served. If a node admitted thousands of logins or dozens of large
// values at once, every other request would wait behind them at each of its steps. So only a few writes of these classes are in
// progress at a time, enough to fill a batch. The others wait in a queue, where they delay nobody else.

// A writeClass is a kind of write whose concurrency is limited. The zero value is not limited.
type writeClass struct {
	name  string
	limit int
}

// largeWriteBytes is the size from which a request is large. Smaller ones cost more for their steps than for their bytes.
const largeWriteBytes = 32 << 10

// classOf returns the class of a request. A read has none, even if it commits something.
func classOf(route *engine.Route, q *Request) writeClass {
	if !route.Writes {
		return writeClass{}
	}
	size := len(q.Raw)
	if q.typed.message != nil {
		size = proto.Size(q.typed.message)
	}
	switch {
	case size >= 16*largeWriteBytes:
		return writeClass{"very large", 1}
	case size >= largeWriteBytes:
		return writeClass{"large", 8}
	case route.Open:
		return writeClass{"unauthenticated", 64 * runtime.GOMAXPROCS(0)}
	}
	return writeClass{}
}

// newThrottles returns the queues of the classes. The transports limit how many requests can wait.
func newThrottles() *queues {
	return &queues{bySystem: map[string]*queue{}, maxWaiting: math.MaxInt, message: "too many logins or large writes are waiting at this node",
		hint: "try again after the stated time, or try another node"}
}

// enterThrottle waits until the request may begin.
func (w *writeOp) enterThrottle(ctx context.Context) error {
	if w.r.class == (writeClass{}) {
		return nil
	}
	w.trail.leave() // the audit log must not wait for a queued request
	defer w.trail.enter()
	w.throttle.queues = w.p.throttles
	_, err := w.throttle.acquire(ctx, w.r.class.name, w.r.class.limit)
	return err
}

// A requestPacer paces new requests of all kinds while the node has many in progress, so that Raft's goroutines get their turns.
type requestPacer struct {
	limiter  pace.Limiter
	inFlight atomic.Int64
}

// unpacedRequests is too few to delay a heartbeat, and spares a node with little load the cost of yielding.
const unpacedRequests = 64

func newRequestPacer() *requestPacer { return &requestPacer{limiter: pace.New(16)} }

// enter reports whether no other request is in progress.
func (p *requestPacer) enter() (alone bool) {
	n := p.inFlight.Add(1)
	if n > unpacedRequests {
		p.limiter.Wait()
	}
	return n == 1
}

func (p *requestPacer) leave() { p.inFlight.Add(-1) }
