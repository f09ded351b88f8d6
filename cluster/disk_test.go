package cluster

import (
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/conclave-secrets/conclave/cluster/entries"
)

// diskClock is the bubble's time at an adjustable rate.
type diskClock struct {
	start time.Time
	rate  time.Duration
}

func (c *diskClock) Wall() time.Time { return time.Now() }

func (c *diskClock) Monotonic() time.Duration { return c.rate * time.Since(c.start) }

// halts records why a disk halted.
type halts struct {
	mu   sync.Mutex
	told []error
}

func (h *halts) note(err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.told = append(h.told, err)
}

func (h *halts) seen() []error {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.told
}

func newTestDisk(rate time.Duration) (*disk, *halts) {
	clock, h := &diskClock{start: time.Now(), rate: rate}, &halts{}
	cfg := &Config{Clock: clock}
	cfg.fill()
	return newDisk(cfg, h.note), h
}

// attempt runs a write that takes d on its own goroutine, and reports whether it was acknowledged.
func attempt(k *disk, d time.Duration) <-chan bool {
	done := make(chan bool, 1)
	go func() {
		acknowledged := false
		defer func() { done <- acknowledged }() // Goexit runs it, too
		k.write("storing entry 7", func() error { <-time.After(d); return nil })
		acknowledged = true
	}()
	return done
}

// L5: a slow but healthy disk is ignored; one that hangs for longer than slow counts as stalled until it responds.
func TestL5SlowDiskStallsAndRecovers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k, h := newTestDisk(1)
		quick := attempt(k, 1900*time.Millisecond)
		<-time.After(1800 * time.Millisecond)
		if k.stalled() {
			t.Error("a write of 1.8 s counts as stalled")
		}
		if !<-quick {
			t.Error("a write of 1.9 s was not acknowledged")
		}
		slow := attempt(k, 4900*time.Millisecond)
		<-time.After(2100 * time.Millisecond)
		if !k.stalled() {
			t.Error("not stalled 2.1 s into a write")
		}
		if !<-slow || k.stalled() {
			t.Error("a write of 4.9 s was not acknowledged, or the disk is stalled after it")
		}
		<-time.After(time.Minute)
		if reported := h.seen(); reported != nil {
			t.Errorf("halted for %v", reported)
		}
	})
}

// L5: however long a write hangs, the node does not halt, and the write is acknowledged when it returns. The beginning and the end
// of the stall are announced.
func TestL5HungDiskNeverHalts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k, h := newTestDisk(1)
		hung := attempt(k, 24*time.Hour)
		<-k.stallChanged
		if !k.stalled() {
			t.Error("a stall was announced before it began")
		}
		<-k.stallChanged
		if k.stalled() {
			t.Error("the end of the stall was announced too early")
		}
		if !<-hung || !<-attempt(k, 0) {
			t.Error("a write was not acknowledged after the disk had come back")
		}
		if reported := h.seen(); reported != nil {
			t.Errorf("halted for %v", reported)
		}
	})
}

// The clock decides, not the timer: with a clock twice as fast, the disk stalls in half the time.
func TestL5WatchdogGoesByTheClock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k, _ := newTestDisk(2)
		began := time.Now()
		hung := attempt(k, time.Minute)
		<-k.stallChanged
		if after := time.Since(began); after != time.Second+k.checkInterval() {
			t.Errorf("the stall was announced after %v of the bubble's time, want the first check after 1 s", after)
		}
		<-hung
	})
}

// A few slow appends do not change the sync time. The vote time follows the latest write, unless that has stalled.
func TestDiskSpeed(t *testing.T) {
	const ms = time.Millisecond
	var s diskSpeed
	for i, step := range []struct {
		kind       writeKind
		took       time.Duration
		stalled    bool
		sync, vote time.Duration
	}{
		{appendWrite, ms, false, 0, 0},
		{appendWrite, ms, false, 0, 0},
		{appendWrite, ms, false, 0, 0},
		{appendWrite, ms, false, ms, 0},
		{termWrite, 300 * ms, false, ms, 300 * ms},
		{voteWrite, 0, false, ms, 300 * ms},
		{appendWrite, 200 * ms, false, ms, 400 * ms},
		{appendWrite, time.Hour, true, ms, 400 * ms},
		{appendWrite, 200 * ms, false, ms, 400 * ms},
		{appendWrite, 200 * ms, false, 200 * ms, 400 * ms},
		{appendWrite, ms, false, 200 * ms, 0},
	} {
		s.observe(step.kind, step.took, step.stalled)
		if s.syncTime() != step.sync || s.voteTime() != step.vote {
			t.Errorf("step %d: sync time %v, vote time %v; want %v, %v", i, s.syncTime(), s.voteTime(), step.sync, step.vote)
		}
	}
}

// L8: the first error is reported, and fails every later write without attempting it.
func TestL8FirstErrorIsFinal(t *testing.T) {
	broken := errors.New("input/output error")
	k, h := newTestDisk(1)
	tried := 0
	for range 2 {
		done := make(chan struct{})
		go func() {
			defer close(done)
			k.write("storing entry 7", func() error { tried++; return broken })
			t.Error("a failed write returned")
		}()
		<-done
	}
	if reported := h.seen(); tried != 1 || len(reported) != 1 || !errors.Is(reported[0], broken) {
		t.Errorf("tried %d times, told %v", tried, reported)
	}
}

// A check that runs just after the write has finished reports nothing, however much time passes.
func TestLateLooksAtTheDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k, h := newTestDisk(1)
		w := k.begin(otherWrite, "storing entry 7")
		k.end(w)
		<-time.After(time.Minute)
		k.check(w)
		if len(k.stallChanged) > 0 {
			t.Error("a stall was announced")
		}
		if reported := h.seen(); reported != nil {
			t.Errorf("halted for %v", reported)
		}
	})
}

// ordered is a log that reports whether it is monotonic.
type ordered struct {
	raft.LogStore
	is bool
}

func (o ordered) IsMonotonic() bool { return o.is }

// Raft learns whether the underlying log is monotonic; otherwise it would append after a gap to a log that cannot take one.
func TestLogsSayWhetherTheyAreOrdered(t *testing.T) {
	for want, log := range map[bool]raft.LogStore{true: ordered{is: true}, false: ordered{}} {
		if e := entries.New(&watchedLog{LogStore: log}); e.IsMonotonic() != want {
			t.Errorf("it says %v, and the library hears %v", want, !want)
		}
	}
	if entries.New(&watchedLog{LogStore: struct{ raft.LogStore }{}}).IsMonotonic() || entries.New(struct{ raft.LogStore }{}).IsMonotonic() {
		t.Error("a log that says nothing is in order")
	}
}
