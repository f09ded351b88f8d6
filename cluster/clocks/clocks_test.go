package clocks

import (
	"bytes"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/fsm"
)

// stopwatch is a manually advanced clock.
type stopwatch struct {
	monotonic time.Duration
	wall      time.Time
}

func (c *stopwatch) Monotonic() time.Duration { return c.monotonic }
func (c *stopwatch) Wall() time.Time          { return c.wall }

// A node extrapolates cluster time with its own clock. The estimate is never behind the applied cluster time, even if the clock
// is slow.
func TestNodesCountLogTimeOn(t *testing.T) {
	clock := &stopwatch{monotonic: time.Hour}
	k := &Keeper{clock: clock}
	if got := k.Now(1000); got != 0 {
		t.Errorf("before it has heard a leader, it takes the time to be %d, want 0 for unknown", got)
	}
	k.Hear(1000)
	for _, s := range []struct {
		passed        time.Duration
		applied, want fsm.LogTime
	}{{0, 0, 1000}, {10, 1000, 1010}, {0, 1010, 1010}, {10, 5000, 5000}, {10, 5000, 5010}, {0, 1, 5010}} {
		clock.monotonic += s.passed
		if got := k.Now(s.applied); got != s.want {
			t.Errorf("%v later, with %d applied: got %d, want %d", s.passed, s.applied, got, s.want)
		}
	}
}

// The node logs once that its wall clock is ahead or behind, and once that it is correct again.
func TestTheLogTellsOfWrongClocks(t *testing.T) {
	var log bytes.Buffer
	o := &Offset{Logger: slog.New(slog.NewTextHandler(&log, nil))}
	for _, s := range []struct {
		ahead time.Duration
		says  string // "": nothing
	}{{0, ""}, {tolerance, ""}, {tolerance + 1, "differs"}, {time.Hour, ""}, {-time.Hour, ""}, {-tolerance, "agrees"},
		{-tolerance - 1, "differs"}, {0, "agrees"}, {0, ""}} {
		log.Reset()
		o.Note(s.ahead)
		if got := log.String(); (got == "") != (s.says == "") || !strings.Contains(got, s.says) {
			t.Errorf("%v ahead, the log says %q, want %q", s.ahead, got, s.says)
		}
		if o.Last() != s.ahead {
			t.Errorf("the offset is %v, want %v", o.Last(), s.ahead)
		}
	}
}

// Cluster time strictly increases from entry to entry, even under a leader with a slow clock.
func TestStampsRise(t *testing.T) {
	clock := &stopwatch{monotonic: time.Minute}
	for _, c := range []struct {
		start, machine fsm.LogTime
		want           string
	}{{1000, 500, "1000 1001 1002 1052 1053"}, {500, 1000, "1001 1002 1003 1050 1051"}, {1000, 1000, "1001 1002 1003 1050 1051"}} {
		l := NewOffice(clock, c.start, c.machine)
		var got []string
		for _, later := range []time.Duration{0, 0, 0, 52, 0} {
			if c.start <= c.machine && later > 0 {
				later = 50
			}
			clock.monotonic += later
			got = append(got, fmt.Sprint(int64(l.Stamp())))
		}
		if strings.Join(got, " ") != c.want {
			t.Errorf("from %d on, after %d: %v, want %s", c.start, c.machine, got, c.want)
		}
	}
}

// The node logs when its clock becomes wrong and when it recovers, and nothing while it stays correct.
func TestWhenClocksAreBlamed(t *testing.T) {
	var log strings.Builder
	o := &Offset{Logger: slog.New(slog.NewTextHandler(&log, nil))}
	for i, c := range []struct {
		off  time.Duration
		told string
	}{{0, ""}, {tolerance, ""}, {0, ""}, {-tolerance - 1, "WARN"}, {tolerance + 1, ""}, {tolerance, "INFO"}, {tolerance + 1, "WARN"}, {0, "INFO"}} {
		log.Reset()
		o.Note(c.off)
		if c.told == "" && log.Len() > 0 || !strings.Contains(log.String(), c.told) || o.Last() != c.off {
			t.Errorf("step %d: off by %v, it tells %q, want %q", i+1, c.off, &log, c.told)
		}
	}
}
