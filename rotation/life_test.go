package rotation

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/engine/enginetest"
)

// keyhole is a target whose credentials are p1, p2 and so on. It records the calls to it.
type keyhole struct {
	drawn    int
	outdated map[string]bool
	single   bool // it supports only one credential at a time
	down     string
	acts     []string
}

func (k *keyhole) act(what string) (Act, error) {
	return func(context.Context) error {
		if k.down != "" {
			return &engine.OutsideError{System: "keyhole", Why: k.down}
		}
		k.acts = append(k.acts, what)
		return nil
	}, nil
}

func (k *keyhole) Generate(*engine.Call, *string) (string, error) {
	k.drawn++
	return fmt.Sprint("p", k.drawn), nil
}
func (k *keyhole) Outdated(_ *engine.Call, next string) (bool, error) { return k.outdated[next], nil }
func (k *keyhole) Install(_ *engine.Call, _ *string, next string) (Act, error) {
	return k.act("+" + next)
}
func (k *keyhole) Verify(_ *engine.Call, next string) (Act, error) { return k.act("?" + next) }
func (k *keyhole) Promoted(*engine.Call, string) error             { return nil }
func (k *keyhole) Revoke(_ *engine.Call, old string, _ *string) (Act, error) {
	return k.act("-" + old)
}
func (k *keyhole) Overlaps() bool                     { return !k.single }
func (k *keyhole) Terms(*engine.Call) (string, error) { return "x", nil }

// life drives a rotation as engines do, waking it at the times that it requests.
type life struct {
	t     *testing.T
	store *enginetest.Store
	r     Rotation[string]
	rule  Rule
	to    *keyhole
	wakes []time.Time
	// through, if set, wraps to.
	through Target[string]
}

var readersOfLife = Readers{"readers"}

func newLife(t *testing.T) *life {
	now := at(t, "2026-05-01 10:00")
	l := &life{t: t, store: enginetest.NewStore(now), to: &keyhole{outdated: map[string]bool{}},
		rule: Rule{Period: engine.Duration(24 * time.Hour), Grace: engine.Duration(time.Hour)}}
	l.r.Due = now
	return l
}

func (l *life) now() time.Time { return l.store.Begin("m").Now() }

// call is try for a handler that does not fail.
func (l *life) call(caller engine.Caller, handle func(*engine.Call) error) engine.Answer {
	l.t.Helper()
	answer, err := l.try(caller, handle)
	if err != nil {
		l.t.Fatal(err)
	}
	return answer
}

// try commits a handler and makes its external calls as core does. On failure nothing changes.
func (l *life) try(caller engine.Caller, handle func(*engine.Call) error) (engine.Answer, error) {
	l.t.Helper()
	tx := l.store.Begin("m")
	tx.Token = caller.TokenID
	c := &engine.Call{Tx: tx, Answers: &engine.Answers{}, Rand: rand.Reader, Caller: caller}
	kept := l.r
	for {
		l.r = kept
		answer, err := c.Run(func() (any, error) { return nil, handle(c) })
		if question, ok := errors.AsType[*engine.Question](err); ok {
			_ = question.Put(l.t.Context()) // the handler gets the error
			continue
		}
		if err != nil {
			l.r = kept
			return answer, err
		}
		if err := tx.Commit(); err != nil {
			l.t.Fatal(err)
		}
		for _, w := range answer.Wakes {
			l.wakes = append(l.wakes, tx.Now().Add(w.In))
		}
		return answer, nil
	}
}

// step takes one step, and reports whether the next is due immediately.
func (l *life) step() (again bool) {
	l.t.Helper()
	return l.call(engine.Caller{}, func(c *engine.Call) error {
		return l.r.Advance(c, engine.Wake{}, l.rule, cmp.Or[Target[string]](l.through, l.to), readersOfLife)
	}).Again
}

// pass advances the time, and returns the calls to the target with their times.
func (l *life) pass(d time.Duration) string {
	l.t.Helper()
	end, start := l.now().Add(d), l.now()
	var told []string
	for {
		slices.SortFunc(l.wakes, time.Time.Compare)
		if len(l.wakes) == 0 || l.wakes[0].After(end) {
			break
		}
		next := l.wakes[0]
		l.wakes = l.wakes[1:]
		if next.After(l.now()) {
			l.store.Advance(next.Sub(l.now()))
		}
		l.to.acts = nil
		for l.step() {
		}
		if len(l.to.acts) > 0 {
			told = append(told, fmt.Sprintf("%v %s", l.now().Sub(start), strings.Join(l.to.acts, " ")))
		}
	}
	if end.After(l.now()) {
		l.store.Advance(end.Sub(l.now()))
	}
	return strings.Join(told, "; ")
}

// begins makes the rotation create its first credential.
func (l *life) begins() {
	l.t.Helper()
	l.wakes = append(l.wakes, l.now())
	if got := l.pass(0); got != "0s +p1 ?p1" {
		l.t.Fatalf("the first rotation did %q", got)
	}
}

func (l *life) expect(d time.Duration, want string) {
	l.t.Helper()
	if got := l.pass(d); got != want {
		l.t.Errorf("got %q, want %q", got, want)
	}
}

func (l *life) reads(token string) {
	l.t.Helper()
	l.call(engine.Caller{TokenID: token, DisplayName: token, Owns: true}, func(c *engine.Call) error {
		return l.r.Read(c, engine.Wake{}, l.rule, readersOfLife)
	})
}

// A credential lives for a period, and is valid for the grace period after it was replaced.
func TestPeriodsAndGrace(t *testing.T) {
	l := newLife(t)
	l.begins()
	l.expect(24*time.Hour-time.Nanosecond, "")
	l.expect(time.Nanosecond, "1ns +p2 ?p2")
	if l.r.Step() != Grace || *l.r.Previous != "p1" || *l.r.Current != "p2" || l.r.Number != 2 {
		t.Errorf("after the second: %s, %d", l.r.Step(), l.r.Number)
	}
	l.expect(time.Hour-time.Nanosecond, "")
	l.expect(time.Nanosecond, "1ns -p1")
	l.expect(48*time.Hour, "23h0m0s +p3 ?p3; 24h0m0s -p2; 47h0m0s +p4 ?p4; 48h0m0s -p3")
}

// A target with only one credential at a time has nothing to revoke.
func TestOneCredentialAtATime(t *testing.T) {
	l := newLife(t)
	l.to.single = true
	l.begins()
	l.expect(48*time.Hour, "24h0m0s +p2 ?p2; 48h0m0s +p3 ?p3")
	if l.r.Previous != nil {
		t.Error("there is a previous credential")
	}
}

// An urgent rotation immediately revokes both the leaked credential and its predecessor. The next rotation has a grace period
// again.
func TestUrgentRotation(t *testing.T) {
	l := newLife(t)
	l.begins()
	l.expect(24*time.Hour+10*time.Minute, "24h0m0s +p2 ?p2")
	if err := l.r.Begin(l.now(), true); err != nil {
		t.Fatal(err)
	}
	l.wakes = append(l.wakes, l.now())
	l.expect(0, "0s -p1 +p3 ?p3 -p2")
	if l.r.Urgent || l.r.Previous != nil {
		t.Errorf("it goes on: %+v", l.r)
	}
	l.expect(25*time.Hour, "24h0m0s +p4 ?p4; 25h0m0s -p3")
}

// Readers that have not fetched the new credential extend the grace period, up to a limit. Once the last one has it, the old one
// is revoked.
func TestLateReaders(t *testing.T) {
	for name, c := range map[string]struct {
		do   func(*life)
		want string
	}{
		"one never comes":      {func(*life) {}, "2h0m0s -p1"},
		"it comes":             {func(l *life) { l.reads("late") }, "0s -p1"},
		"its token ends":       {func(l *life) { l.store.EndToken("late"); l.wakes = append(l.wakes, l.now()) }, "0s -p1"},
		"another one comes":    {func(l *life) { l.reads("other") }, "2h0m0s -p1"},
		"it leaked meanwhile":  {func(l *life) { l.urgent() }, "0s -p1 +p3 ?p3 -p2"},
		"somebody reads twice": {func(l *life) { l.reads("early") }, "2h0m0s -p1"},
	} {
		t.Run(name, func(t *testing.T) {
			l := newLife(t)
			l.rule.Patience = engine.Duration(3 * time.Hour)
			l.begins()
			l.reads("late")
			l.reads("early")
			l.expect(24*time.Hour, "24h0m0s +p2 ?p2")
			l.reads("early")
			l.expect(2*time.Hour, "") // the grace period ended an hour ago
			s, err := l.status()
			if err != nil || len(s.Late) != 1 || s.Late[0] != "late" {
				t.Errorf("%+v, %v", s, err)
			}
			c.do(l)
			l.expect(3*time.Hour, c.want)
		})
	}
}

func (l *life) urgent() {
	if err := l.r.Begin(l.now(), true); err != nil {
		l.t.Fatal(err)
	}
	l.wakes = append(l.wakes, l.now())
}

func (l *life) status() (s *Status, err error) {
	l.call(engine.Caller{}, func(c *engine.Call) error {
		s, err = l.r.Status(c, readersOfLife)
		return nil
	})
	return s, err
}

// If a node dies between any two steps, another resumes after half a minute and repeats nothing.
func TestDeathsBetweenSteps(t *testing.T) {
	for steps, want := range []string{ // generated, installed, verified, promoted
		1: "30s +p2 ?p2; 1h0m30s -p1", 2: "30s ?p2; 1h0m30s -p1", 3: "1h0m30s -p1", 4: "1h0m0s -p1",
	} {
		if steps == 0 {
			continue
		}
		l := newLife(t)
		l.begins()
		l.store.Advance(24 * time.Hour)
		l.wakes = nil // the node that dies had them
		for range steps {
			l.step()
		}
		if got := l.pass(2 * time.Hour); got != want {
			t.Errorf("dead after step %d: got %q, want %q", steps, got, want)
		}
	}
}

// If the password policy changes during a rotation, the credential already generated is not used. An interrupted request may
// still install it, so it is revoked half a minute later, before the new one is installed.
func TestAbandonedCredentials(t *testing.T) {
	for _, single := range []bool{false, true} {
		l := newLife(t)
		l.to.single = single
		l.begins()
		l.store.Advance(24 * time.Hour)
		l.wakes = nil
		l.step() // p2 is generated
		l.to.outdated["p2"] = true
		want := "30s -p2 +p3 ?p3"
		if single {
			want = "30s +p3 ?p3"
		}
		l.wakes = []time.Time{l.now()}
		l.expect(45*time.Second, want)
		if *l.r.Current != "p3" {
			t.Errorf("%s is current", *l.r.Current)
		}
	}
}

// The time in which the cluster was down counts neither as grace period nor as waiting for readers.
func TestDowntimeIsNotWaiting(t *testing.T) {
	for name, c := range map[string]struct {
		before  time.Duration
		expires bool
		want    string
	}{
		"in the grace period":        {time.Minute, false, "4h0m0s -p1 +p3 ?p3"},
		"in the wait":                {2 * time.Hour, false, "4h0m0s -p1 +p3 ?p3"},
		"the reader's token expires": {2 * time.Hour, true, "1h0m0s -p1 +p3 ?p3; 2h0m0s -p2"},
	} {
		t.Run(name, func(t *testing.T) {
			l := newLife(t)
			l.rule.Patience = engine.Duration(3 * time.Hour)
			l.begins()
			l.reads("late")
			l.expect(24*time.Hour+c.before, "24h0m0s +p2 ?p2")
			l.store.Advance(60 * time.Hour)
			if c.expires {
				l.store.EndToken("late")
			}
			l.expect(4*time.Hour, c.want)
		})
	}
}
