package keeper

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/conclave-secrets/conclave/backup/target"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/core/upkeep"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
	"github.com/conclave-secrets/conclave/seal"
)

// A cluster that cannot be read, and counts the attempts.
type lost struct {
	upkeep.Cluster
	looks int
	fails error  // nil: errAway
	step  func() // runs with each step; or nil
}

func (l *lost) Look(context.Context, func(*upkeep.Tx) error) error {
	l.looks++
	return cmp.Or(l.fails, errAway)
}
func (l *lost) Step(context.Context, string, string, func(*upkeep.Tx) error) error {
	if l.step != nil {
		l.step()
	}
	return errAway
}

// The leader looks at the schedules for as long as it leads, with a backoff after it could not read them.
func TestSchedulesAreLookedAt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var said bytes.Buffer
		ledger := &lost{}
		k := &Keeper{Schedules: NewSchedules(ledger, time.Now), Logger: slog.New(slog.NewTextHandler(&said, nil))}
		ctx, end := context.WithTimeout(t.Context(), 12500*time.Millisecond) // the third look is after 9 to 12 seconds, and the fourth after 15 or more
		defer end()
		k.Run(ctx)
		if got := strings.Count(said.String(), "job=snapshots"); ledger.looks != 3 || got != 3 {
			t.Errorf("it looked %d times, and warned %d times, want 3", ledger.looks, got)
		}
	})
}

// A sealed node has nothing to do, which is no fault.
func TestSealedNodesHaveNothingDue(t *testing.T) {
	for fails, want := range map[error]error{fmt.Errorf("looking: %w", seal.ErrSealed): nil, errAway: errAway} {
		if due, err := NewSchedules(&lost{fails: fails}, time.Now).Due(t.Context()); len(due) > 0 || err != want {
			t.Errorf("%v: %v, %v, want %v", fails, due, err, want)
		}
	}
}

// A result that cannot be stored is logged, unless the node has lost leadership: then the next leader handles it.
func TestLedgerThatTakesNothing(t *testing.T) {
	for want, runs := range map[string]*storev1.SnapshotRuns{"cannot start a scheduled snapshot; retrying; if this persists, " +
		"run 'conclave operator diagnose'": nil, "cannot store the result of a scheduled snapshot; " +
		"it will be checked again": {File: "a", StartedAt: timestamppb.Now()}} {
		for _, leads := range []bool{true, false} {
			ctx, end := context.WithCancel(t.Context())
			ledger := &lost{}
			if !leads {
				ledger.step = end
			}
			var said bytes.Buffer
			k := &Keeper{Schedules: NewSchedules(ledger, time.Now), Logger: slog.New(slog.NewTextHandler(&said, nil)),
				Open: func(*storev1.SnapshotTarget) (target.Target, error) { return nil, errAway }}
			k.Make(ctx, &storev1.SnapshotSchedule{Name: "hourly", Target: &storev1.SnapshotTarget{}, Runs: runs})
			end()
			if strings.Contains(said.String(), want) != leads {
				t.Errorf("while it leads, %v, it says %s, want that it %s", leads, &said, want)
			}
		}
	}
}

// Wait waits for running snapshots, but not for one that hangs.
func TestAttemptsAreWaitedFor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for takes, warns := range map[time.Duration]bool{5 * time.Second: false, time.Hour: true} {
			var said bytes.Buffer
			k := &Keeper{Logger: slog.New(slog.NewTextHandler(&said, nil))}
			k.work.Go(func() { <-time.After(takes) })
			ctx, end := context.WithTimeout(t.Context(), 10*time.Second)
			begun := time.Now()
			k.Wait(ctx)
			end()
			if took := time.Since(begun); took != min(takes, 10*time.Second) || (said.Len() > 0) != warns {
				t.Errorf("for one that takes %v it waited %v, and said %q", takes, took, &said)
			}
			k.work.Wait()
		}
	})
}

// An open ledger has no barrier.
type open struct{ upkeep.Cluster }

func (open) Look(_ context.Context, read func(*upkeep.Tx) error) error {
	return read(&upkeep.Tx{Tx: &txn.Tx{}})
}

// A file that cannot be read back, or is not a snapshot, is reported as failed with the reason. Another node's attempt is
// abandoned only if its file is missing.
func TestFilesThatProveNothing(t *testing.T) {
	for name, c := range map[string]struct {
		ledger upkeep.Cluster
		at     *shelf
		want   string
	}{
		"the node was sealed":       {&lost{}, &shelf{fails: target.ErrMissing}, errAway.Error()},
		"the place does not answer": {open{}, &shelf{}, errAway.Error()},
		"it is gone":                {open{}, &shelf{fails: target.ErrMissing}, "the file is missing after it was written"},
		"it is no snapshot":         {open{}, &shelf{reads: "x"}, "reading it back: "},
	} {
		k := &Keeper{Schedules: NewSchedules(c.ledger, time.Now)}
		if good, err := k.verify(t.Context(), c.at, "a", nil); good != nil || err == nil || !strings.HasPrefix(err.Error(), c.want) {
			t.Errorf("%s: %v, %v, want %s", name, good, err, c.want)
		}
	}
	for name, c := range map[string]struct {
		at   *shelf
		want string
		left bool
	}{
		"there":              {&shelf{reads: "x"}, "", true},
		"the place is away":  {&shelf{}, errAway.Error(), true},
		"gone":               {&shelf{fails: target.ErrMissing}, "the node that was writing it stopped", false},
		"gone, and it stays": {&shelf{fails: target.ErrMissing, sticks: "a"}, "it could not be removed, and does not count", true},
	} {
		_, err := (&Keeper{}).resume(t.Context(), c.at, "a")
		if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) || (len(c.at.removed) == 0) != c.left {
			t.Errorf("%s: %v, %q are removed", name, err, c.at.removed)
		}
	}
}

// A panic is a failed attempt, whose result is stored.
func TestPanicInAnAttempt(t *testing.T) {
	var said bytes.Buffer
	stored := false
	k := &Keeper{Schedules: NewSchedules(&lost{step: func() { stored = true }}, time.Now), Logger: slog.New(slog.NewTextHandler(&said, nil)),
		Open: func(*storev1.SnapshotTarget) (target.Target, error) { panic("a bug") }}
	k.Make(t.Context(), &storev1.SnapshotSchedule{Name: "hourly", Runs: &storev1.SnapshotRuns{File: "a", StartedAt: timestamppb.Now()}})
	if !stored || !strings.Contains(said.String(), "a scheduled snapshot failed") || !strings.Contains(said.String(), "a panic") {
		t.Errorf("stored: %v; the log has %s", stored, &said)
	}
}
