// Package clocks has the times of a node: the system's, the log time that a leader stamps on entries (Office), the log time
// that a follower counts on (Keeper), and how wrong its wall clock is (Offset). It asks nobody; package cluster tells it what it hears.
package clocks

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/conclave-secrets/conclave/fsm"
)

// Clock is the node's time. Wall may jump; Monotonic never does: it is the time
// since a fixed moment, counted on.
type Clock interface {
	Wall() time.Time
	Monotonic() time.Duration
}

type systemClock struct{ start time.Time }

// System is the operating system's clock; Monotonic counts from this call.
func System() Clock { return systemClock{time.Now()} }

func (c systemClock) Wall() time.Time          { return time.Now() }
func (c systemClock) Monotonic() time.Duration { return time.Since(c.start) }

// An Office stamps entries during one term of office. It starts from the log time at
// which the leader took office, and then follows the monotonic clock, so that a wall clock that jumps
// moves no lease.
type Office struct {
	clock Clock
	base  atomic.Int64 // log time minus the monotonic clock

	mu   sync.Mutex
	last fsm.LogTime
}

// NewOffice is a clock that shows start now and stamps nothing at or before machine.
func NewOffice(clock Clock, start, machine fsm.LogTime) *Office {
	c := &Office{clock: clock, last: machine}
	c.Set(start)
	return c
}

// Set makes the clock show t now, or its last stamp if that is later.
func (c *Office) Set(t fsm.LogTime) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.base.Store(int64(max(t, c.last).Add(-c.clock.Monotonic())))
}

// Now is the present log time; it stamps nothing.
func (c *Office) Now() fsm.LogTime { return fsm.LogTime(c.base.Load()).Add(c.clock.Monotonic()) }

// Stamp is the time of the next entry: strictly above every earlier one.
func (c *Office) Stamp() fsm.LogTime {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.last = max(c.last+1, c.Now())
	return c.last
}

// A Keeper holds what one node knows of the present log time.
type Keeper struct {
	clock Clock

	mu    sync.Mutex
	heard fsm.LogTime   // guarded by mu; 0: nothing since this process started
	at    time.Duration // guarded by mu; monotonic, when that was so
}

// NewKeeper returns a Keeper that has heard no leader yet.
func NewKeeper(clock Clock) *Keeper { return &Keeper{clock: clock} }

// Hear takes the log time that a leader shows now.
func (k *Keeper) Hear(t fsm.LogTime) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.heard, k.at = t, k.clock.Monotonic()
}

// Now is the present log time, which is never before applied, the machine's. It is 0
// when this process has not heard a leader yet.
func (k *Keeper) Now(applied fsm.LogTime) fsm.LogTime {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.heard == 0 {
		return 0
	}
	now := k.clock.Monotonic()
	if t := k.heard.Add(now - k.at); t >= applied {
		return t
	}
	// This node's clock is slower than the leader's.
	k.heard, k.at = applied, now
	return applied
}

// Median is the middle of times, the earlier one of two: a lease that lives a little
// longer does less harm than one that ends early.
func Median(times []fsm.LogTime) fsm.LogTime {
	slices.Sort(times)
	return times[(len(times)-1)/2]
}
