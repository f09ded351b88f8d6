package core

import (
	"fmt"
	"testing"
	"time"
)

// A node remembers the failures of so many addresses and no more. Who is known does not push others out.
func TestFailuresOfManyHosts(t *testing.T) {
	t.Parallel()
	s := newStrangers(&handClock{}, 1)
	for i := range maxHosts {
		if err := s.enter(fmt.Sprint("host", i)); err != nil {
			t.Fatal(err)
		}
	}
	if err := s.enter("host0"); err != nil || len(s.byHost) != maxHosts {
		t.Errorf("%d hosts are remembered after a known one came back (%v), want %d", len(s.byHost), err, maxHosts)
	}
	if err := s.enter("another"); err != nil || len(s.byHost) != 1 {
		t.Errorf("%d hosts are remembered after one too many (%v)", len(s.byHost), err)
	}
}

// A host that fails all the time may fail so often at once, and then once for each share of a second; another one is not in its way.
func TestPaceOfFailures(t *testing.T) {
	t.Parallel()
	clock := &handClock{}
	s := newStrangers(clock, 10)
	failures := 0
	for s.enter("a") == nil {
		failures++
	}
	if failures != 10*failuresAtOnce {
		t.Errorf("a host may fail %d times at once, want %d", failures, 10*failuresAtOnce)
	}
	clock.advance(100 * time.Millisecond)
	if first, second := s.enter("a"), s.enter("a"); first != nil || second == nil {
		t.Errorf("after a tenth of a second: %v, %v", first, second)
	}
	s.forgive("a")
	if s.enter("a") != nil || s.enter("a") == nil || s.enter("b") != nil {
		t.Error("a call that did not fail takes the place of a failure, or one host has those of another")
	}
}
