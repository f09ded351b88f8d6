package child

import (
	"context"
	"time"
)

// Pacing delays restarts. It merges requests that follow each other, and then waits for a random time, so that the instances of a
// service do not all stop at once. The zero value delays nothing.
type Pacing struct {
	MinWait time.Duration // how long no further request must arrive
	MaxWait time.Duration // limits that wait, counted from the first request
	Splay   time.Duration // the upper limit of the random time that follows
}

// Longest returns the longest delay of a request.
func (p Pacing) Longest() time.Duration { return p.MaxWait + p.Splay }

// Run passes the merged requests to due when their delay is over, until ctx ends. random returns a number in [0, 1).
func (p Pacing) Run(ctx context.Context, requests <-chan Restart, random func() float64, due func(Restart)) {
	var waiting *batch
	var timer <-chan time.Time
	for {
		select {
		case <-ctx.Done():
			return
		case r := <-requests:
			now := time.Now()
			if waiting == nil {
				waiting = &batch{Pacing: p, share: random(), first: now, settled: now.Add(p.MinWait)}
			}
			waiting.add(r, now)
			timer = time.After(waiting.dueAt().Sub(now))
		case <-timer:
			due(waiting.merged())
			waiting = nil
		}
	}
}

// A batch holds the requests that one restart satisfies.
type batch struct {
	Pacing
	requests []Restart
	share    float64   // this instance's position within the splay
	first    time.Time // when the first request arrived
	settled  time.Time // when the wait ends, and the splay begins
	limit    time.Time // the earliest time that a deadline demands; zero: none
}

func (b *batch) add(r Restart, now time.Time) {
	b.requests = append(b.requests, r)
	if now.Before(b.settled) { // a request during the splay does not postpone the restart
		b.settled = b.first.Add(min(now.Sub(b.first)+b.MinWait, b.MaxWait))
	}
	if r.Deadline.IsZero() || r.Deadline.After(b.first.Add(b.Longest())) {
		return
	}
	// All instances have the same deadline, so they spread over the time that remains instead of restarting at its end.
	limit := now.Add(b.shareOf(r.Deadline.Sub(now)))
	if b.limit.IsZero() || limit.Before(b.limit) {
		b.limit = limit
	}
}

func (b *batch) shareOf(d time.Duration) time.Duration { return time.Duration(b.share * float64(d)) }

func (b *batch) dueAt() time.Time {
	at := b.settled.Add(b.shareOf(b.Splay))
	if !b.limit.IsZero() && b.limit.Before(at) {
		return b.limit
	}
	return at
}

// merged returns one request for the batch. A restart makes a signal unnecessary.
func (b *batch) merged() Restart {
	var restarts []Restart
	for _, r := range b.requests {
		if r.Instead == 0 {
			restarts = append(restarts, r)
		}
	}
	if restarts == nil {
		return b.requests[0]
	}
	return Restart{Started: func() {
		for _, r := range restarts {
			r.Started()
		}
	}}
}
