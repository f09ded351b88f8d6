package core

import (
	"cmp"
	"context"
	"math"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/network/backoff"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
	"github.com/conclave-secrets/conclave/internal/runtime/pace"
)

// A node's goroutines and the Raft log are first come, first served. If a node admitted thousands of logins or dozens of large
// values at once, every other request would wait behind them at each of its steps. So only a few writes of these classes are in
// progress at a time, enough to fill a batch. The others wait in a queue, where they delay nobody else.

// A writeClass is a kind of write whose concurrency is limited. The zero value is not limited.
type writeClass struct {
	name  string
	limit int // 0: that of the overloadControl
}

// largeWriteBytes is the size from which a request is large. Smaller ones cost more for their steps than for their bytes.
const largeWriteBytes = 32 << 10

// classOf returns the class of a request. A read has none, even if it commits something.
func classOf(route *engine.Route, does manifest.RouteClass, q *Request) writeClass {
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
		return writeClass{name: "unauthenticated"}
	case route.Parallel && does&manifest.Issues != 0: // not renewals and revocations
		return writeClass{name: "issuing"}
	}
	return writeClass{}
}

// newThrottles returns the queues of the classes. Their length is limited by the burstBudget.
func newThrottles() *queues {
	return &queues{bySystem: map[string]*queue{}, maxWaiting: math.MaxInt,
		message: "too many logins, large writes or requests for credentials are waiting at this node",
		hint:    "try again after the stated time, or try another node"}
}

// enterThrottle waits until the request may begin.
func (x *execution) enterThrottle(ctx context.Context) error {
	if x.r.class == (writeClass{}) {
		return nil
	}
	x.trail.leave() // the audit log must not wait for a queued request
	defer x.trail.enter()
	x.throttle.queues = x.p.throttles
	limit, _ := x.p.views.overload.current(time.Now(), x.r.budget.ahead)
	waited, err := x.throttle.acquire(ctx, x.r.class.name, cmp.Or(x.r.class.limit, limit))
	if err == nil {
		err = ctx.Err() // nobody would receive the token or the credential
	}
	if err != nil || !waited || x.r.class.limit > 0 {
		return err
	}
	limit, pause := x.p.views.overload.current(time.Now(), x.r.budget.ahead)
	x.throttle.setLimit(limit)
	if pause == 0 {
		return nil
	}
	return backoff.Sleep(ctx, pause)
}

// A requestPacer paces new requests while the node has many in progress, so that Raft's goroutines get their turns. Writes of a
// class have their own limiter, so that no other request waits behind thousands of logins.
type requestPacer struct {
	others, classed pace.Limiter
	inFlight        atomic.Int64
}

// unpacedRequests is too few to delay a heartbeat, and spares a node with little load the cost of yielding.
const unpacedRequests = 64

// pacedPerCPU is how many requests each limiter admits in a pass. With 2, a node issued a tenth fewer certificates, and reads gained nothing.
const pacedPerCPU = 16

func newRequestPacer() *requestPacer {
	return &requestPacer{others: pace.New(pacedPerCPU), classed: pace.New(pacedPerCPU)}
}

// enter reports whether no other request is in progress.
func (p *requestPacer) enter(class writeClass) (alone bool) {
	n := p.inFlight.Add(1)
	switch {
	case n <= unpacedRequests:
	case class == writeClass{}:
		p.others.Wait()
	default:
		p.classed.Wait()
	}
	return n == 1
}

func (p *requestPacer) leave() { p.inFlight.Add(-1) }
