package throttle

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/conclave-secrets/conclave/internal/network/backoff"
)

// A Clock replaces real time in tests.
type Clock interface {
	Now() time.Time
	Sleep(ctx context.Context, d time.Duration) error
}

// A Gate has the pause and the rates of one account at a provider. The zero value is ready, and allows any rate until a request is throttled.
type Gate struct {
	Clock Clock // nil: real time

	mu    sync.Mutex
	until time.Time // the end of the pause
	lanes map[string]*lane
}

// A lane has the requests of one Quota.
type lane struct {
	// waiting is sorted by deadline, so that under overload the oldest task gets all its requests through, and not each task a few.
	waiting []*waiter
	first   *waiter // it waits for the next slot; nil: nobody does

	paid     time.Time     // until when the documented rate is used up
	last     time.Time     // of the last request, or of the last slowdown
	interval time.Duration // the learned time between two requests
	slowed   int           // counts the slowdowns
	streak   int           // requests that were not throttled since the last one
}

const (
	// maxWait is how long a request waits for the gate. maxPause limits the damage of a wrong header.
	maxWait, maxPause = 10 * time.Second, time.Hour
	// A throttled request lengthens the interval by half, within these bounds. Each other one shortens it by recovery more than the
	// one before, so about one request in twelve tests whether the limit still holds.
	minInterval, maxInterval = 20 * time.Millisecond, 2 * time.Second
	recovery                 = 0.005
	// idle is the time without requests after which a learned rate is forgotten.
	idle = time.Minute
)

// Now returns the time of the gate's clock.
func (g *Gate) Now() time.Time {
	if g.Clock != nil {
		return g.Clock.Now()
	}
	return time.Now()
}

func (g *Gate) sleep(ctx context.Context, d time.Duration) error {
	if g.Clock != nil {
		return g.Clock.Sleep(ctx, d)
	}
	return backoff.Sleep(ctx, d)
}

// Paused returns what is left of the provider's pause, and its end. Background work should be scheduled for then.
func (g *Gate) Paused() (left time.Duration, until time.Time) {
	g.mu.Lock()
	defer g.mu.Unlock()
	return max(g.until.Sub(g.Now()), 0), g.until
}

// A waiter is a request, with its repeats.
type waiter struct {
	gate     *Gate
	quota    Quota
	deadline time.Time // in real time, as that of a context
	giveUp   time.Time
	turn     chan struct{}
	lane     *lane
	slowed   int // that of the lane, when the request was sent
}

func (g *Gate) newWaiter(ctx context.Context, q Quota) *waiter {
	deadline := time.Now().Add(2 * maxWait)
	if own, ok := ctx.Deadline(); ok && own.Before(deadline) {
		deadline = own
	}
	return &waiter{gate: g, quota: q, deadline: deadline, giveUp: g.Now().Add(time.Until(deadline) / 2)}
}

// wait returns nil when the request may be sent.
func (w *waiter) wait(ctx context.Context) error {
	w.enqueue()
	defer w.leave()
	select {
	case <-w.turn:
	default:
		timer := time.NewTimer(w.giveUp.Sub(w.gate.Now()))
		defer timer.Stop()
		select {
		case <-w.turn:
		case <-timer.C:
			return w.gate.rejection()
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	for { // a response may extend the pause meanwhile
		slot, taken := w.take()
		if taken {
			return nil
		} else if slot.After(w.giveUp) {
			return w.gate.rejection()
		} else if err := w.gate.sleep(ctx, slot.Sub(w.gate.Now())); err != nil {
			return err
		}
	}
}

func (g *Gate) rejection() error {
	if left, until := g.Paused(); left > 0 {
		return &Error{until}
	}
	return &Error{}
}

func (w *waiter) enqueue() {
	g := w.gate
	g.mu.Lock()
	defer g.mu.Unlock()
	maps.DeleteFunc(g.lanes, func(_ string, l *lane) bool { return l.first == nil && g.Now().Sub(l.last) > idle })
	if g.lanes == nil {
		g.lanes = map[string]*lane{}
	}
	if g.lanes[w.quota.Name] == nil {
		g.lanes[w.quota.Name] = &lane{}
	}
	l := g.lanes[w.quota.Name]
	w.lane, w.turn = l, make(chan struct{})
	at := len(l.waiting)
	for at > 0 && l.waiting[at-1].deadline.After(w.deadline) {
		at--
	}
	l.waiting = slices.Insert(l.waiting, at, w)
	l.advance()
}

func (w *waiter) leave() {
	w.gate.mu.Lock()
	defer w.gate.mu.Unlock()
	l := w.lane
	if l.first == w {
		l.first = nil
	} else if at := slices.Index(l.waiting, w); at >= 0 {
		l.waiting = slices.Delete(l.waiting, at, at+1)
	}
	l.advance()
}

func (l *lane) advance() {
	if l.first == nil && len(l.waiting) > 0 {
		l.first, l.waiting = l.waiting[0], l.waiting[1:]
		close(l.first.turn)
	}
}

// take takes the next slot if that has come, and otherwise returns its time.
func (w *waiter) take() (slot time.Time, taken bool) {
	g, l := w.gate, w.lane
	g.mu.Lock()
	defer g.mu.Unlock()
	now := g.Now()
	if slot = latest(g.until, l.last.Add(l.interval), l.paid.Add(w.quota.Cost-w.quota.Burst)); slot.After(now) {
		return slot, false
	}
	l.last, l.paid, w.slowed = now, latest(l.paid, now).Add(w.quota.Cost), l.slowed
	return now, true
}

func latest(times ...time.Time) time.Time { return slices.MaxFunc(times, time.Time.Compare) }

// report adapts the gate to the response.
func (w *waiter) report(throttled bool, pause time.Duration) {
	g, l := w.gate, w.lane
	g.mu.Lock()
	defer g.mu.Unlock()
	g.until = latest(g.until, g.Now().Add(min(pause, maxPause)))
	switch {
	case w.slowed != l.slowed: // it was sent at a rate that is already corrected
	case throttled:
		l.interval, l.last, l.streak = min(max(l.interval*3/2, minInterval), maxInterval), g.Now(), 0
		l.slowed++
	default:
		l.streak++
		l.interval = time.Duration(float64(l.interval) * max(1-recovery*float64(l.streak), 0))
	}
}
