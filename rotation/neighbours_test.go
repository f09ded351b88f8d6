package rotation

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/engine"
)

// Rules are validated exactly at their limits: the last valid value is accepted, and the first invalid one rejected.
func TestRulesThatJustFit(t *testing.T) {
	const second = engine.Duration(time.Second)
	night := "0 3 * * *"
	for name, c := range map[string]struct{ fits, breaks Rule }{
		"the shortest period":      {Rule{Period: 5 * second}, Rule{Period: 5*second - 1}},
		"jitter in a period":       {Rule{Period: day, Jitter: day}, Rule{Period: day, Jitter: day + 1}},
		"jitter in a window":       {Rule{Schedule: night, Window: hour, Jitter: hour}, Rule{Schedule: night, Window: hour, Jitter: hour + 1}},
		"jitter in a schedule":     {Rule{Schedule: night, Jitter: day}, Rule{Schedule: night, Jitter: day + 1}},
		"grace before the next":    {Rule{Period: day, Grace: day - 10*second}, Rule{Period: day, Grace: day - 10*second + 1}},
		"patience before the next": {Rule{Period: day, Patience: day - 10*second}, Rule{Period: day, Patience: day - 10*second + 1}},
		"both before the next": {Rule{Period: day, Grace: hour, Patience: 23*hour - 10*second},
			Rule{Period: day, Grace: hour, Patience: 23*hour - 10*second + 1}},
		"a short period, no grace":  {Rule{Period: 6 * second}, Rule{Period: 6 * second, Grace: 1}},
		"no negative period":        {Rule{Schedule: night}, Rule{Schedule: night, Period: -day}},
		"no negative window":        {Rule{Schedule: night}, Rule{Schedule: night, Window: -1}},
		"no negative jitter":        {Rule{Schedule: night}, Rule{Schedule: night, Jitter: -1}},
		"no negative grace":         {Rule{Schedule: night}, Rule{Schedule: night, Grace: -1}},
		"no negative patience":      {Rule{Schedule: night}, Rule{Schedule: night, Patience: -1}},
		"a day that comes sometime": {Rule{Schedule: "0 0 29 2 *"}, Rule{Schedule: "0 0 30 2 *"}},
	} {
		now := time.Unix(1_800_000_000, 0)
		if err := c.fits.Check(now); err != nil {
			t.Errorf("%s: the last that fits: %v", name, err)
		}
		if err := c.breaks.Check(now); err == nil {
			t.Errorf("%s: the first that does not is taken", name)
		}
	}
}

// An update changes only the fields that were sent. The default grace period applies only where it fits and is useful.
func TestChangesOfRules(t *testing.T) {
	d := func(d engine.Duration) *engine.Duration { return &d }
	all := Rule{Period: day, Schedule: "0 3 * * *", Window: 2 * hour, Jitter: hour, Grace: 3 * hour, Patience: 4 * hour}
	with := func(change func(*Rule)) Rule { r := all; change(&r); return r }
	for name, c := range map[string]struct {
		q       Changes
		overlap bool
		want    Rule
		needs   bool
	}{
		"nothing":             {Changes{}, true, all, false},
		"the period":          {Changes{Period: d(2 * day)}, true, with(func(r *Rule) { r.Period = 2 * day }), false},
		"the schedule":        {Changes{Schedule: new(engine.Text("0 4 * * *"))}, true, with(func(r *Rule) { r.Schedule = "0 4 * * *" }), false},
		"the window":          {Changes{Window: d(hour)}, true, with(func(r *Rule) { r.Window = hour }), false},
		"the jitter":          {Changes{Jitter: d(0)}, true, with(func(r *Rule) { r.Jitter = 0 }), false},
		"the grace period":    {Changes{Grace: d(hour)}, true, with(func(r *Rule) { r.Grace = hour }), true},
		"none":                {Changes{Grace: d(0)}, true, with(func(r *Rule) { r.Grace = 0 }), false},
		"the patience":        {Changes{Patience: d(hour)}, true, with(func(r *Rule) { r.Patience = hour }), true},
		"no patience":         {Changes{Patience: d(0)}, true, with(func(r *Rule) { r.Patience = 0 }), false},
		"one password alone":  {Changes{}, false, with(func(r *Rule) { r.Grace, r.Patience = 0, 0 }), false},
		"no overlap, but yet": {Changes{Grace: d(hour), Patience: d(hour)}, false, with(func(r *Rule) { r.Grace, r.Patience = 0, 0 }), true},
	} {
		got := all
		c.q.Apply(&got, c.overlap)
		if got != c.want || c.q.NeedsOverlap() != c.needs {
			t.Errorf("%s: got %+v, needs overlap %v; want %+v, %v", name, got, c.q.NeedsOverlap(), c.want, c.needs)
		}
	}
	for period, want := range map[engine.Duration]engine.Duration{day: hour, 2 * hour: hour - 5*engine.Duration(time.Second),
		hour: hour/2 - 5*engine.Duration(time.Second)} {
		r := Rule{}
		(Changes{Period: &period}).Apply(&r, true)
		if r.Grace != want {
			t.Errorf("with a period of %v the usual grace period is %v, want %v", time.Duration(period), time.Duration(r.Grace), time.Duration(want))
		}
	}
}

// A leaked password and its predecessor are revoked, whenever the node that started replacing them dies.
func TestDeathsInAnUrgentRotation(t *testing.T) {
	for steps := 1; steps <= 6; steps++ {
		l := newLife(t)
		l.begins()
		l.expect(24*time.Hour+10*time.Minute, "24h0m0s +p2 ?p2")
		l.wakes = nil // the node that dies had them
		l.to.acts = nil
		if err := l.r.Begin(l.now(), true); err != nil {
			t.Fatal(err)
		}
		for range steps {
			l.step()
		}
		did := strings.Join(l.to.acts, " ")
		if later := l.pass(time.Minute); later != "" {
			_, later, _ = strings.Cut(later, " ")
			did = strings.TrimSpace(did + " " + later)
		}
		if did != "-p1 +p3 ?p3 -p2" || *l.r.Current != "p3" || l.r.Previous != nil || l.r.Urgent {
			t.Errorf("dead after step %d: did %q, and it is %+v", steps, did, l.r)
		}
	}
}

// The password policy can change repeatedly. No credential that may be valid is lost, and one that has logged in is used.
func TestPoliciesThatChangeTwice(t *testing.T) {
	l := atStep(t, 1)
	l.to.outdated["p2"] = true
	l.step()
	l.store.Advance(10 * time.Second)
	l.to.outdated["p3"] = true
	l.step()
	l.expect(2*time.Minute, "20s -p2; 50s -p3 +p4 ?p4")

	l = atStep(t, 3) // it has logged in
	l.to.outdated["p2"] = true
	l.wakes = []time.Time{l.now()}
	l.expect(time.Minute, "")
	if *l.r.Current != "p2" {
		t.Errorf("%s is current", *l.r.Current)
	}
}

// The status reports a rotation's step and time accurately.
func TestStatusOfEachStep(t *testing.T) {
	for steps, want := range []Step{Idle, Install, Verify, Verify, Grace} {
		l := atStep(t, steps)
		s, err := l.status()
		if err != nil || s.Step != want || l.r.Step() != want {
			t.Errorf("after %d steps it is at %s, %v, want %s", steps, s.Step, err, want)
		}
		if got := fmt.Sprint(s.Number); got != map[bool]string{true: "2", false: "1"}[want == Grace] {
			t.Errorf("after %d steps there were %s rotations", steps, got)
		}
	}
}

// An urgent rotation ends when the leaked credential is gone, also without overlap. The next rotation is a normal one.
func TestUrgencyEnds(t *testing.T) {
	l := newLife(t)
	l.to.single = true
	l.begins()
	l.store.Advance(time.Minute)
	l.urgent()
	l.expect(0, "0s +p2 ?p2")
	if l.r.Urgent {
		t.Error("the next rotation is urgent, too")
	}
}

// The first rotation, which replaces a credential that others know, does not wait for a schedule that is changed before it.
func TestTheFirstRotationWaitsForNoSchedule(t *testing.T) {
	l := newLife(t)
	l.call(engine.Caller{}, func(c *engine.Call) error {
		return l.r.Reschedule(c, engine.Wake{}, Rule{Schedule: "0 3 * * *"})
	})
	if !l.r.Due.Equal(l.now()) {
		t.Errorf("it is due at %v, and now is %v", l.r.Due, l.now())
	}
}

// A schedule without a next occurrence is an error, not a zero time.
func TestSchedulesThatEnd(t *testing.T) {
	r := Rule{Schedule: "0 0 29 2 *"} // 2100 has no such day
	if got, err := r.Next(at(t, "2095-01-01 00:00"), at(t, "2095-01-01 00:00"), nil); err != nil || !got.Equal(at(t, "2096-02-29 00:00")) {
		t.Errorf("got %v, %v", got, err)
	}
	if got, err := r.Next(at(t, "2096-03-01 00:00"), at(t, "2096-03-01 00:00"), nil); err == nil {
		t.Errorf("got %v", got)
	}
}
