package cleanup

import (
	"log/slog"
	"strings"
	"testing"
	"time"
)

const year = 365 * 24 * time.Hour

// A testNode is a Guard with manual clocks.
type testNode struct {
	*Guard
	t             *testing.T
	log           strings.Builder
	wall, cluster time.Time
	uptime, skew  time.Duration
	alone         bool
}

func newNode(t *testing.T) *testNode {
	n := &testNode{t: t, wall: time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)}
	n.start(State{})
	n.runsAt(n.wall)
	return n
}

func (n *testNode) Wall() time.Time          { return n.wall }
func (n *testNode) Monotonic() time.Duration { return n.uptime }

// start sets cluster time from the wall clock, as a start of all nodes does.
func (n *testNode) start(last State) {
	n.uptime, n.cluster = 0, n.wall
	n.Guard = NewGuard(n, func() (time.Time, time.Duration, bool) { return n.cluster, n.skew, !n.alone }, last, slog.New(slog.NewTextHandler(&n.log, nil)))
}

func (n *testNode) restart(jump time.Duration) {
	last := n.Observe()
	n.wall = n.wall.Add(jump)
	n.start(last)
}

func (n *testNode) run(d time.Duration) {
	n.wall, n.cluster, n.uptime = n.wall.Add(d), n.cluster.Add(d), n.uptime+d
}

func (n *testNode) runsAt(want time.Time) {
	n.t.Helper()
	if got, ok := Time(n.Guard, "files", n.wall); !ok || !got.Equal(want) {
		n.t.Errorf("got %v, %v; want clean-up at %v\n%s", got, ok, want, &n.log)
	}
	if why := n.Waiting(); why != "" {
		n.t.Errorf("it reports waiting because of %s", why)
	}
}

func (n *testNode) waits(why string) {
	n.t.Helper()
	if _, ok := Time(n.Guard, "files", n.wall); ok || !strings.Contains(n.log.String(), `what=files why="`+why) {
		n.t.Errorf("clean-up runs: %v; want it to wait because %s\n%s", ok, why, &n.log)
	}
	if got := n.Waiting(); !strings.HasPrefix(explanations[got], why) {
		n.t.Errorf("it reports the reason %q, want that %s", got, why)
	}
}

func TestCleanupWaitsUntilClocksAgree(t *testing.T) {
	n := newNode(t)
	n.alone = true
	n.waits("this node has not compared")
	n.alone, n.skew = false, tolerance+1
	n.waits("the members' clocks disagree")
	n.run(year)
	n.waits("the members' clocks disagree")
	n.skew = tolerance
	n.runsAt(n.wall)
	if log := n.log.String(); strings.Count(log, "WARN") != 2 || strings.Count(log, "continues") != 1 {
		t.Errorf("each change must be logged once:\n%s", log)
	}
}

func TestCleanupWaitsAfterAJump(t *testing.T) {
	for _, c := range []struct{ jump, wait time.Duration }{{time.Hour, time.Hour}, {year, maxWait}, {-year, maxWait}} {
		n := newNode(t)
		n.wall = n.wall.Add(c.jump)
		n.waits("the wall clock has jumped")
		n.run(c.wait - 1)
		n.waits("the wall clock has jumped")
		n.run(1)
		n.runsAt(n.cluster.Add(min(c.jump, 0)))
	}
}

func TestAJumpAcrossRestarts(t *testing.T) {
	n := newNode(t)
	n.restart(tolerance)
	n.runsAt(n.wall)
	n.restart(year)
	n.waits("the wall clock has jumped")
	n.run(maxWait - time.Hour)
	n.restart(2 * tolerance) // neither ends the wait nor begins it again
	n.waits("the wall clock has jumped")
	n.run(time.Hour - 1)
	n.waits("the wall clock has jumped")
	n.run(1)
	n.runsAt(n.wall)
}

func TestACorrectionEndsTheWait(t *testing.T) {
	n := newNode(t)
	n.restart(year)
	n.waits("the wall clock has jumped")
	n.wall = n.wall.Add(-year + time.Second)
	n.runsAt(n.wall) // cluster time stays ahead
}

func TestDriftIsNoJump(t *testing.T) {
	n := newNode(t)
	for range 3 {
		n.wall = n.wall.Add(tolerance)
		n.runsAt(n.cluster)
	}
}

// A step that is too small to be a jump does not correct one either.
func TestSmallStepsDoNotEndTheWait(t *testing.T) {
	n := newNode(t)
	n.wall = n.wall.Add(2 * tolerance)
	n.waits("the wall clock has jumped")
	n.wall = n.wall.Add(-tolerance)
	n.waits("the wall clock has jumped")
}

// A jump that has been waited for does not count towards the next one.
func TestJumpIsForgottenAfterTheWait(t *testing.T) {
	n := newNode(t)
	n.restart(time.Hour)
	n.waits("the wall clock has jumped")
	n.run(time.Hour)
	n.runsAt(n.wall)
	n.wall = n.wall.Add(-time.Hour)
	n.waits("the wall clock has jumped")
}

func TestOnlyJumpsAreLogged(t *testing.T) {
	n := newNode(t)
	n.wall = n.wall.Add(time.Hour)
	n.Observe()
	n.wall = n.wall.Add(-time.Hour)
	n.Observe()
	if strings.Count(n.log.String(), "has jumped") != 1 {
		t.Errorf("want the jump, and not its correction:\n%s", &n.log)
	}
}

func TestCleanupUsesTheEarliestTime(t *testing.T) {
	for _, earliest := range []string{"caller", "wall", "cluster"} {
		n := newNode(t)
		now, want := n.wall, n.wall.Add(-time.Second)
		*map[string]*time.Time{"caller": &now, "wall": &n.wall, "cluster": &n.cluster}[earliest] = want
		if got, ok := Time(n.Guard, "files", now); !ok || !got.Equal(want) {
			t.Errorf("%s: got %v, %v; want %v", earliest, got, ok, want)
		}
	}
}

func TestCleanupRunsOutsideANode(t *testing.T) {
	now := time.Unix(1, 0)
	Deleted(nil, "files", []string{"a"})
	if got, ok := Time(nil, "files", now); !ok || !got.Equal(now) {
		t.Errorf("got %v, %v; want %v", got, ok, now)
	}
}

func TestDeletionsAreLogged(t *testing.T) {
	n := newNode(t)
	Deleted(n.Guard, "files", nil)
	Deleted(n.Guard, "files", []string{"a", "b"})
	if log := n.log.String(); strings.Count(log, "\n") != 1 || !strings.Contains(log, `what=files count=2 names="[a b]"`) {
		t.Errorf("got %s", log)
	}
}
