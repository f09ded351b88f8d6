package cluster

import (
	"bytes"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// stopwatch is a clock that stands still.
type stopwatch struct {
	monotonic time.Duration
	wall      time.Time
}

func (c *stopwatch) Monotonic() time.Duration { return c.monotonic }
func (c *stopwatch) Wall() time.Time          { return c.wall }

// newTestCleanup returns the dead server cleanup of a leader that has just started.
func newTestCleanup(log *bytes.Buffer) (*deadServerCleanup, *stopwatch) {
	clock := &stopwatch{monotonic: 100 * time.Second}
	cfg := Config{ID: "leader", Clock: clock, DutyInterval: time.Second, DeadAfter: time.Minute, Logger: slog.New(slog.NewTextHandler(log, nil))}
	w := &trackedTransport{catchingUp: map[raft.ServerID]catchUp{"fed": {sending: true}}}
	return newDeadServerCleanup(&memberManager{cfg: &cfg, members: &membership{cfg: &cfg}, transport: w}), clock
}

// Unreachability counts from a member's last response, and only while the leader itself was running. It restarts when the member
// responds or is being sent a snapshot.
func TestSilenceOfMembers(t *testing.T) {
	w, clock := newTestCleanup(&bytes.Buffer{})
	heard := func(id string, ago time.Duration) Member {
		return Member{ID: id, Known: true, Contact: ago}
	}
	never := func(id string) Member { return Member{ID: id} }
	for _, look := range []struct {
		what    string
		after   time.Duration
		members []Member
		want    string
	}{
		{"the first look", time.Second,
			[]Member{never("leader"), never("fed"), never("new"), heard("a", 0), heard("b", time.Second), heard("c", time.Second+1)}, "map[c:1s new:1s]"},
		{"the next look", time.Second, []Member{never("new"), heard("a", 1500*time.Millisecond), heard("b", 0), heard("c", 2*time.Second)},
			"map[a:1s c:2s new:2s]"},
		{"two intervals later", 2 * time.Second, []Member{never("new"), heard("a", time.Hour), heard("c", time.Hour)}, "map[a:3s c:4s new:4s]"},
		{"after the leader was stopped", time.Hour, []Member{never("new"), heard("a", 2*time.Hour), heard("c", 2*time.Hour)}, "map[a:5s c:6s new:6s]"},
		{"one is heard, and one was removed", time.Second, []Member{never("new"), heard("c", 0)}, "map[new:7s]"},
		{"it is silent again", time.Second, []Member{never("new"), heard("c", time.Minute)}, "map[c:1s new:8s]"},
	} {
		clock.monotonic += look.after
		w.count(clock.monotonic, look.members)
		if got := fmt.Sprint(w.silent); got != look.want {
			t.Errorf("%s: silent are %s, want %s", look.what, got, look.want)
		}
	}
	for silent, dead := range map[time.Duration]bool{time.Minute - 1: false, time.Minute: true} {
		w.silent["c"] = silent
		if w.isDead("c") != dead {
			t.Errorf("silent for %v, it is dead: %v, want %v", silent, w.isDead("c"), dead)
		}
	}
}

// Of several dead members, the one that has been unreachable longest is removed first.
func TestOrderOfTheDead(t *testing.T) {
	w, _ := newTestCleanup(&bytes.Buffer{})
	w.silent = map[string]time.Duration{"a": time.Minute, "b": time.Hour, "c": time.Second, "d": time.Hour}
	var order []string
	for _, m := range w.dead([]Member{{ID: "a"}, {ID: "d"}, {ID: "c"}, {ID: "b"}, {ID: "e"}}) {
		order = append(order, m.ID)
	}
	if got := fmt.Sprint(order); got != "[b d a]" {
		t.Errorf("they go in the order %s, want [b d a]", got)
	}
}

// Each reason for keeping a dead member is logged once, and again if the member responded in between.
func TestTheLogTellsOnceWhyTheDeadStay(t *testing.T) {
	var log bytes.Buffer
	w, clock := newTestCleanup(&log)
	gone := Member{ID: "gone", Known: true}
	for i, s := range []struct {
		why   error
		heard bool
		lines int
	}{{errManyDead, false, 1}, {errManyDead, false, 1}, {errQuorumAtRisk, false, 2}, {errFewLeft, false, 3}, {errFewLeft, false, 3}, {errFewLeft, true, 4}} {
		if s.heard {
			w.count(clock.monotonic, []Member{gone})
		}
		w.logKept(gone, fmt.Errorf("1 of 2: %w", s.why))
		if got := strings.Count(log.String(), "cannot be removed"); got != s.lines {
			t.Errorf("after reason %d: %d lines, want %d:\n%s", i+1, got, s.lines, &log)
		}
	}
}
