package duties

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
)

func newTestUndoer(p Pace) *Undoer {
	return NewUndoer(nil, time.Now, slog.New(slog.DiscardHandler), p)
}

// jobOf returns a job whose outcome is named by word.
func jobOf(word string) *job {
	j := &job{lease: fsm.Key(word), act: func(context.Context) error { return nil }}
	switch word {
	case "fails":
		j.act = func(context.Context) error { return errors.New("no connection") }
	case "refused":
		j.act = func(context.Context) error {
			return &engine.OutsideError{System: "pg", Why: "no such group", Refused: true}
		}
	case "panics":
		j.act = func(context.Context) error { panic("a bug") }
	case "unknown":
		j.err, j.act = errors.New("no engine knows it"), nil
	case "hangs":
		j.act = func(ctx context.Context) error { <-ctx.Done(); return ctx.Err() }
	}
	return j
}

// A system counts as down, and all its revocations wait, only if the maximum number was tried and all failed. An individual
// rejection says nothing about the others.
func TestWhenASystemIsDown(t *testing.T) {
	for _, c := range []struct {
		jobs string
		done int
		down bool
	}{
		{"done done done", 3, false}, {"done fails fails", 1, false}, {"fails fails fails", 0, true}, {"hangs hangs fails",
			0, true}, {"unknown fails fails", 0, true},
		{"fails fails", 0, false}, {"fails fails refused", 0, false}, {"refused refused refused", 0, false}, {"unknown done", 1, false},
		{"done panics done", 2, false}, {"panics panics panics", 0, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			var jobs []*job
			for word := range strings.FieldsSeq(c.jobs) {
				jobs = append(jobs, jobOf(word))
			}
			began := time.Now()
			done, down := newTestUndoer(Pace{Parallel: 3, Attempt: time.Minute}).attempt(t.Context(), jobs)
			if done != c.done || down != c.down {
				t.Errorf("%s: %d are done and the system is down: %v; want %d, %v", c.jobs, done, down, c.done, c.down)
			}
			if took := time.Since(began); took > time.Minute {
				t.Errorf("%s: it took %v, want a minute at most", c.jobs, took)
			}
		})
	}
}

// A lease that fails individually is retried with a growing backoff. One that must be revoked twice waits until its deadline.
// Once it is done, it is forgotten.
func TestPausesOfLeases(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		u, apart := newTestUndoer(Pace{First: time.Second, Most: time.Minute}), map[string]*postponed{}
		pause := func(j *job) time.Duration {
			j.lease = fsm.Key("a")
			u.postpone(apart, j)
			if apart["a"] == nil {
				return 0
			}
			return time.Until(apart["a"].until)
		}
		failed := &job{err: errors.New("no such group")}
		for i, last := 0, time.Duration(0); i < 10; i++ {
			got := pause(failed)
			if got <= 0 || got > time.Minute || i < 3 && got < last {
				t.Errorf("pause %d is %v, after one of %v", i+1, got, last)
			}
			last = got
		}
		for again, want := range map[time.Duration]time.Duration{30 * time.Second: 30 * time.Second, time.Hour: time.Minute, 0: 0} {
			if got := pause(&job{again: again}); got != want {
				t.Errorf("to be undone again in %v, it waits for %v, want %v", again, got, want)
			}
		}
		pause(&job{})
		if len(apart) > 0 {
			t.Errorf("what is done is remembered: %v", apart)
		}
	})
}

// outside is a cluster whose leases have external effects.
type outside struct{ *fakeCluster }

func (o outside) EndLease(context.Context, fsm.Key) error { return o.next("end") }
func (o outside) Wake(context.Context, fsm.Key, *storev1.LeaseData) error {
	return o.next("wake")
}

// A system without pending revocations is no longer polled.
func TestSystemsAreLeftAlone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, stop := context.WithTimeout(t.Context(), time.Minute)
		defer stop()
		ledger := &fakeCluster{}
		NewUndoer(outside{ledger}, time.Now, slog.New(slog.DiscardHandler), Pace{}).clear(ctx, nil, fsm.Key("pg"))
		if ledger.done != "look " || ctx.Err() != nil {
			t.Errorf("at a system without work it was asked to %q", ledger.done)
		}
	})
}

// The counts show how many systems are currently failing, and how many revocations succeeded and failed.
func TestCountsOfFailingSystems(t *testing.T) {
	u := newTestUndoer(Pace{})
	for _, s := range []struct {
		undone, failed int
		was, is        bool
		want           string
	}{{0, 3, false, true, "{0 3 1}"}, {0, 1, false, true, "{0 4 2}"}, {0, 3, true, true, "{0 7 2}"}, {2, 1, true, false,
		"{2 8 1}"}, {1, 0, false, false, "{3 8 1}"}, {0, 0, true, false, "{3 8 0}"}} {
		u.note(s.undone, s.failed, s.was, s.is)
		if got := fmt.Sprint(u.Counts()); got != s.want {
			t.Errorf("got %s, want %s", got, s.want)
		}
	}
}
