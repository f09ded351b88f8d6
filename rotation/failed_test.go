package rotation

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/engine/enginetest"
)

// advance takes a step for a caller, or after a wake-up.
func (l *life) advance(token string) (engine.Answer, error) {
	l.t.Helper()
	return l.try(engine.Caller{TokenID: token}, func(c *engine.Call) error {
		return l.r.Advance(c, engine.Wake{}, l.rule, l.to, readersOfLife)
	})
}

// atStep returns a life whose second rotation has taken the given number of steps.
func atStep(t *testing.T, steps int) *life {
	l := newLife(t)
	l.begins()
	l.store.Advance(24 * time.Hour)
	l.wakes = nil
	for range steps {
		l.step()
	}
	l.to.acts = nil
	return l
}

// If a step fails at the target, nothing that depends on it takes effect. The caller gets the reason, and so does the status.
// After a wake-up, recording it is left to the engine. The next attempt repeats the step and clears the reason.
func TestFailedSteps(t *testing.T) {
	for name, c := range map[string]struct {
		steps int
		then  string // the calls to the target once it works again
	}{"install": {1, "+p2"}, "verify": {2, "?p2"}} {
		for _, token := range []string{"somebody", ""} {
			l := atStep(t, c.steps)
			l.to.down = "no route to the server"
			answer, err := l.advance(token)
			if token == "" {
				if err == nil || l.r.Failure != "" {
					t.Errorf("%s after a wake-up: %v, and the status says %q", name, err, l.r.Failure)
				}
			} else if err != nil || answer.Refusal == nil || answer.Again || !strings.Contains(l.r.Failure, l.to.down) || !l.r.Failing.Equal(l.now()) {
				t.Errorf("%s for a caller: %v, refused with %v, and the status says %q since %v", name, err, answer.Refusal, l.r.Failure, l.r.Failing)
			}
			if l.r.Next == nil || *l.r.Next != "p2" || *l.r.Current != "p1" || l.r.Verified {
				t.Errorf("%s: a failure counts as a success: %+v", name, l.r)
			}
			l.to.down = ""
			l.r.Installed = c.steps == 2
			if !l.step() || strings.Join(l.to.acts, " ") != c.then || l.r.Failure != "" || !l.r.Failing.IsZero() {
				t.Errorf("%s, and again: did %q, want %q; the status says %q", name, l.to.acts, c.then, l.r.Failure)
			}
		}
	}
}

// A failure's reason is stored once, with the time of its first occurrence. A credential that cannot log in is installed again.
// If nothing is due, another node has taken the step, and no failure is recorded.
func TestFailuresAreNoted(t *testing.T) {
	now := at(t, "2026-05-01 10:00")
	before, after, earlier := now.Add(-1), now.Add(1), now.Add(-time.Hour)
	next := new("p2")
	for name, c := range map[string]struct {
		r         Rotation[string]
		noted     bool
		since     time.Time
		installed bool
	}{
		"nothing is due":                      {Rotation[string]{Due: after}, false, time.Time{}, false},
		"a rotation is due":                   {Rotation[string]{Due: now}, true, now, false},
		"the old credential lives":            {Rotation[string]{Due: after, Previous: next, Until: after}, false, time.Time{}, false},
		"the old credential should have gone": {Rotation[string]{Due: after, Previous: next, Until: now}, true, now, false},
		"it is to be installed":               {Rotation[string]{Due: after, Next: next}, true, now, false},
		"it does not log in":                  {Rotation[string]{Due: after, Next: next, Installed: true}, true, now, false},
		"it has logged in":                    {Rotation[string]{Due: after, Next: next, Installed: true, Verified: true}, true, now, true},
		"the same reason":                     {Rotation[string]{Due: before, Failure: "why", Failing: earlier}, false, earlier, false},
		"the same reason at a login": {Rotation[string]{Due: before, Next: next, Installed: true, Failure: "why", Failing: earlier},
			true, earlier, false},
		"the same while it is installed": {Rotation[string]{Due: before, Next: next, Failure: "why", Failing: earlier}, false, earlier, false},
		"another reason":                 {Rotation[string]{Due: before, Failure: "other", Failing: earlier}, true, earlier, false},
	} {
		r := c.r
		noted := r.Failed(now, "why")
		if noted != c.noted || !r.Failing.Equal(c.since) || r.Installed != c.installed || noted && r.Failure != "why" || !noted && r.Failure != c.r.Failure {
			t.Errorf("%s: noted %v, %q since %v, installed %v; want %v since %v, installed %v", name, noted, r.Failure,
				r.Failing, r.Installed, c.noted, c.since, c.installed)
		}
	}
}

// A credential that the target loses before the test login is installed again, and is not handed out until the login succeeds.
func TestLostCredentialsAreInstalledAgain(t *testing.T) {
	l := atStep(t, 2)
	l.to.down = "the login is refused"
	_, err := l.advance("")
	if err == nil || !l.r.Failed(l.now(), err.Error()) {
		t.Fatalf("a login that fails: %v", err)
	}
	l.to.down = ""
	for l.step() {
	}
	if got := strings.Join(l.to.acts, " "); got != "+p2 ?p2" || *l.r.Current != "p2" {
		t.Errorf("did %q, and %s is current", got, *l.r.Current)
	}
}

// Revoking the old credential is retried until it succeeds, and no third one is created while it may be valid.
func TestRevocationIsTriedAgain(t *testing.T) {
	l := atStep(t, 0)
	l.wakes = append(l.wakes, l.now())
	l.expect(0, "0s +p2 ?p2")
	l.store.Advance(25 * time.Hour) // both the first credential's expiry and the third rotation are due
	l.to.down = "away"
	for range 3 {
		if _, err := l.advance(""); err == nil || l.r.Previous == nil || l.r.Next != nil {
			t.Fatalf("%v, and it goes on: %+v", err, l.r)
		}
	}
	l.to.down, l.wakes = "", []time.Time{l.now()}
	l.expect(0, "0s -p1 +p3 ?p3")
	if err := l.r.Begin(l.now(), false); !errors.As(err, new(*engine.InvalidError)) {
		t.Errorf("another rotation begins while two are valid: %v", err)
	}
}

// If the store fails during the check for late readers, no credential is revoked, and the error is returned.
func TestReadersThatCannotBeRead(t *testing.T) {
	l := newLife(t)
	l.rule.Patience = engine.Duration(3 * time.Hour)
	l.begins()
	l.reads("late")
	l.expect(24*time.Hour, "24h0m0s +p2 ?p2")
	l.expect(2*time.Hour, "")
	away := errors.New("sealed")
	for name, do := range map[string]func(*engine.Call, *Rotation[string]) error{
		"advance": func(c *engine.Call, r *Rotation[string]) error {
			return r.Advance(c, engine.Wake{}, l.rule, l.to, readersOfLife)
		},
		"read": func(c *engine.Call, r *Rotation[string]) error {
			return r.Read(c, engine.Wake{}, l.rule, readersOfLife)
		},
		"status": func(c *engine.Call, r *Rotation[string]) error { _, err := r.Status(c, readersOfLife); return err },
	} {
		run := func(failAt int) (*enginetest.Probe, error) {
			tx := l.store.Begin("m")
			tx.Token = "new"
			p, r := &enginetest.Probe{Tx: tx, FailAt: failAt, Err: away}, l.r
			c := &engine.Call{Tx: p, Answers: &engine.Answers{}, Caller: engine.Caller{TokenID: "new", Owns: true}}
			_, err := c.Run(func() (any, error) { return nil, do(c, &r) })
			return p, err
		}
		whole, err := run(0)
		if err != nil || whole.Calls == 0 {
			t.Errorf("%s: %v after %d calls", name, err, whole.Calls)
		}
		for at := 1; at <= whole.Calls; at++ {
			if p, err := run(at); !errors.Is(err, away) || p.Calls != at {
				t.Errorf("%s: call %d failed, and it ends with %v after %d", name, at, err, p.Calls)
			}
		}
	}
}
