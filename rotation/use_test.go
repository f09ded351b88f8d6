package rotation

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/engine"
)

// watched is a keyhole that lists sessions, and can set a password again.
type watched struct {
	*keyhole
	sessions map[string][]Session
	failure  error
}

func (w *watched) Activity(_ *engine.Call, credential string) (Query, error) {
	return func(context.Context) (Activity, error) { return Activity{Sessions: w.sessions[credential]}, w.failure }, nil
}

func (w *watched) Reactivate(_ *engine.Call, old, _ string) (Act, error) { return w.act("+" + old) }

// inGrace returns a rotation that has just replaced p1. Its grace period is an hour, and it waits for three more.
func inGrace(t *testing.T) (*life, *watched) {
	l := newLife(t)
	w := &watched{keyhole: l.to, sessions: map[string][]Session{}}
	l.through, l.rule.Patience = w, engine.Duration(3*time.Hour)
	l.begins()
	l.expect(24*time.Hour, "24h0m0s +p2 ?p2")
	return l, w
}

func (l *life) wantWait(parts ...string) {
	l.t.Helper()
	if l.r.Wait == nil {
		l.t.Fatal("the rotation does not wait")
	}
	for _, part := range parts {
		if text, absent := strings.CutPrefix(part, "!"); strings.Contains(l.r.Wait.For, text) == absent {
			l.t.Errorf("it waits for %q, want %q", l.r.Wait.For, part)
		}
	}
}

func TestAQuietCredentialIsRevokedAfterItsGracePeriod(t *testing.T) {
	l, w := inGrace(t)
	w.sessions["p1"] = []Session{{ID: "1"}}
	l.expect(20*time.Minute, "")
	delete(w.sessions, "p1")
	l.expect(time.Hour, "40m0s -p1")
}

func TestAnOpenSessionDelaysTheRevocation(t *testing.T) {
	l, w := inGrace(t)
	w.sessions["p1"] = []Session{{ID: "1", Application: "shop", Host: "10.0.0.7"}}
	l.expect(2*time.Hour, "")
	l.wantWait("shop at 10.0.0.7 (1 session kept open)", "!leak")
	w.sessions["p1"] = append(w.sessions["p1"], Session{ID: "2", Application: "cron"})
	l.expect(time.Minute, "")
	l.wantWait("shop at 10.0.0.7 (1 session kept open)", "cron (1 session, new login", "an unknown copy or a leak")
	delete(w.sessions, "p1")
	l.expect(time.Hour, "31m0s -p1")
}

func TestALoginOfALateReaderIsNoSignOfALeak(t *testing.T) {
	l := newLife(t)
	w := &watched{keyhole: l.to, sessions: map[string][]Session{}}
	l.through, l.rule.Patience = w, engine.Duration(3*time.Hour)
	l.begins()
	l.reads("web")
	l.expect(26*time.Hour, "24h0m0s +p2 ?p2")
	w.sessions["p1"] = []Session{{ID: "1"}}
	l.expect(10*time.Minute, "")
	l.wantWait("(web)", "new login", "!leak")
}

func TestAFailedQueryWaitsUntilTheDeadline(t *testing.T) {
	l, w := inGrace(t)
	w.failure = errors.New("no route to the server")
	l.expect(2*time.Hour, "")
	l.wantWait("cannot tell", "!no route")
	l.expect(3*time.Hour, "2h0m0s -p1")
}

func TestATargetThatCannotTellDelaysNothing(t *testing.T) {
	l, w := inGrace(t)
	w.failure = CannotTell("keyhole", "it has no list")
	l.expect(2*time.Hour, "1h0m0s -p1")
}

func TestALeakedCredentialInUseIsRevokedForGood(t *testing.T) {
	l, w := inGrace(t)
	w.sessions["p1"], w.sessions["p2"] = []Session{{ID: "1"}}, []Session{{ID: "2"}}
	l.expect(2*time.Hour, "")
	l.urgent()
	l.expect(0, "0s -p1 +p3 ?p3 -p2")
	if err := l.undo(); err == nil {
		t.Error("it can be undone")
	}
}

// Whatever the target reports, the credential is revoked by the deadline, and before that only after half a grace period of empty lists.
func TestRevocationFollowsTheReports(t *testing.T) {
	for seed := range uint64(20) {
		l, w := inGrace(t)
		random, began := rand.New(rand.NewPCG(seed, 0)), l.now()
		doubt := began
		for l.r.Previous != nil {
			w.sessions, w.failure = map[string][]Session{}, nil
			switch random.IntN(4) {
			case 0:
				w.sessions["p1"] = []Session{{ID: fmt.Sprint(random.IntN(3))}}
			case 1:
				w.failure = errors.New("timeout")
			}
			quiet := len(w.sessions) == 0 && w.failure == nil
			for range 1 + random.IntN(25) {
				if l.r.Previous == nil {
					break
				}
				l.pass(time.Minute)
				if !quiet {
					doubt = l.now()
				}
			}
		}
		took := l.now().Sub(began)
		if took < time.Hour || took > 4*time.Hour || took < 4*time.Hour && l.now().Sub(doubt) < 30*time.Minute {
			t.Errorf("seed %d: revoked after %v, and %v after the last use or failure", seed, took, l.now().Sub(doubt))
		}
	}
}

func TestClientsCannotGrowTheRecord(t *testing.T) {
	var a Activity
	for i := range 2000 {
		a.Sessions = append(a.Sessions, Session{ID: fmt.Sprint(i), Application: fmt.Sprint(i, "\x1b[2J\n", strings.Repeat("x", 5000))})
	}
	o := observation{}.reported(at(t, "2026-05-01 10:00"), a, time.Hour)
	record, err := engine.EncodeJSON(o)
	if err != nil || len(record) > 4<<10 || strings.ContainsAny(o.String(), "\x1b\n") || o.State != InUse {
		t.Errorf("%d bytes, %v: %q", len(record), err, o.String())
	}
}

func (l *life) undo() error {
	_, err := l.try(engine.Caller{TokenID: "operator"}, func(c *engine.Call) error { return l.r.Undo(c, engine.Wake{}, l.rule) })
	return err
}

// The node that has committed an undo dies, and another completes it.
func TestUndoSurvivesACrash(t *testing.T) {
	l, _ := inGrace(t)
	if err := l.undo(); err == nil {
		t.Error("a valid credential was restored")
	}
	l.expect(2*time.Hour, "1h0m0s -p1")
	if err := l.undo(); err != nil || l.r.Step() != Restore {
		t.Fatalf("%v, at the step %s", err, l.r.Step())
	}
	l.expect(2*time.Hour, "30s +p1 ?p1; 1h0m0s -p1")
}

func TestUndoEndsWithTheNextRotation(t *testing.T) {
	l, _ := inGrace(t)
	l.expect(24*time.Hour, "1h0m0s -p1; 24h0m0s +p3 ?p3")
	if l.r.Revoked != nil {
		t.Errorf("%s is kept", l.r.Revoked.Credential)
	}
}
