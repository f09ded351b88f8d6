package jobs

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conclave-secrets/conclave/core/upkeep"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
	"github.com/conclave-secrets/conclave/internal/runtime/invariant"
	"github.com/conclave-secrets/conclave/internal/telemetry/metrics"
	"github.com/conclave-secrets/conclave/seal"
)

var (
	errAway = errors.New("no connection")
	example = manifest.Job{Name: "example", Reach: manifest.Inside, Every: time.Second}
)

// A failed or panicking step is logged and retried with a backoff. On a sealed node it is retried silently, and so is one whose items fail.
func TestPaceOfJobs(t *testing.T) {
	fails := func(err error) Step { return Plain(func(context.Context) error { return err }) }
	pauses := func(d time.Duration) Step { return func(context.Context) (time.Duration, error) { return d, nil } }
	for name, c := range map[string]struct {
		step        Step
		least, most int // runs in two minutes
		logged      string
	}{
		"it works":           {fails(nil), 120, 120, ""},
		"the node is sealed": {fails(fmt.Errorf("looking: %w", seal.ErrSealed)), 120, 120, ""},
		"its items fail":     {fails(ErrItems), 120, 120, ""},
		"it asks for pauses": {pauses(time.Minute), 2, 2, ""},
		"it is done":         {pauses(Done), 1, 1, ""},
		"it fails":           {fails(errAway), 8, 12, "job=example"},
		"it panics":          {func(context.Context) (time.Duration, error) { panic("a bug") }, 8, 12, "a panic with a string at jobs/jobs_test.go"},
	} {
		synctest.Test(t, func(t *testing.T) {
			var log bytes.Buffer
			ctx, stop := context.WithTimeout(t.Context(), 2*time.Minute+500*time.Millisecond)
			defer stop()
			runs, r := 0, &Runner{Now: time.Now, Logger: slog.New(slog.NewTextHandler(&log, nil))}
			r.RunOne(ctx, example, func(ctx context.Context) (time.Duration, error) {
				runs++
				return c.step(ctx)
			})
			if runs < c.least || runs > c.most || (log.Len() > 0) != (c.logged != "") || !strings.Contains(log.String(), c.logged) {
				t.Errorf("%s: %d runs, want %d to %d; the log has %q, want %q", name, runs, c.least, c.most, &log, c.logged)
			}
			if left := r.Metrics(); left != nil {
				t.Errorf("%s: a node that no longer leads reports %v", name, left)
			}
		})
	}
}

func TestDeclarationsAndStepsMatch(t *testing.T) {
	done := func(context.Context) (time.Duration, error) { return Done, nil }
	for name, steps := range map[string]Steps{"no step": {}, "another step": {"other": done}, "no declaration": {"example": done, "other": done}} {
		func() {
			defer func() {
				if _, broken := recover().(invariant.Violation); broken != invariant.Enabled {
					t.Errorf("%s: reported: %v", name, broken)
				}
			}()
			ended, end := context.WithCancel(t.Context())
			end()
			(&Runner{}).Run(ended, steps, example)
		}()
	}
}

// commits counts the attempts to raise an alert.
type commits struct {
	upkeep.Cluster
	n   int
	err error
}

func (c *commits) Commit(context.Context, func(*upkeep.Tx) error) error {
	c.n++
	return c.err
}

// Each script has one result per minute: a letter is the success of that item, and its capital a failure. S and s are the step itself.
func TestWhenAFailureLasts(t *testing.T) {
	for _, c := range []struct {
		script  string
		lost    error // of the alert's commit
		alerts  int
		minutes float64
	}{
		{script: strings.Repeat("S", 15), minutes: 14},
		{script: strings.Repeat("S", 100), alerts: 1, minutes: 99},
		{script: strings.Repeat("S", 18), lost: errAway, alerts: 3, minutes: 17},
		{script: strings.Repeat("S", 16+24*60), alerts: 2, minutes: 15 + 24*60},
		{script: "S...............S", alerts: 1, minutes: 16},
		{script: "SSSSSSSSSSsSSSSSSSSSS", minutes: 9},
		{script: "AbAbAbAbAbAbAbAbAb", alerts: 1, minutes: 17},
		{script: "ABbABbABbABbABbABb", alerts: 1, minutes: 17},
		{script: "AAAAAAAAAAa"},
		{script: "AAAAAAAAAA......"},
		{script: "AAAAAAAAAA......BB", minutes: 1},
	} {
		now, cluster := time.Unix(1e9, 0), &commits{err: c.lost}
		r := &Runner{Cluster: cluster, Now: func() time.Time { return now }, Logger: slog.New(slog.DiscardHandler)}
		var succeeded, failed float64
		for letter := range strings.SplitSeq(c.script, "") {
			now = now.Add(time.Minute)
			switch item := strings.Trim(strings.ToLower(letter), "s"); {
			case letter == ".":
			case letter == strings.ToLower(letter):
				r.Report(t.Context(), Subject{"example", "db/"}, item, nil)
				if r.Metrics().Sum(metrics.JobFailing) == 0 {
					succeeded = float64(now.Unix())
				}
			default:
				r.Report(t.Context(), Subject{"example", "db/"}, item, errAway)
				failed = float64(now.Unix())
			}
		}
		all := r.Metrics()
		if cluster.n != c.alerts || all.Sum(metrics.JobFailing, "example") != 60*c.minutes || all.Sum(metrics.JobSucceeded) != succeeded ||
			all.Sum(metrics.JobFailed) != failed {
			t.Errorf("%.30s: %d alerts and %v, want %d alerts after %v minutes", c.script, cluster.n, all, c.alerts, c.minutes)
		}
	}
}

// While an item fails, neither the poll nor another item is a success of the job.
func TestLastSuccessPrecedesAFailure(t *testing.T) {
	now := time.Unix(1000, 0)
	r := &Runner{Now: func() time.Time { return now }}
	for _, c := range []struct {
		about Subject
		item  string
		err   error
		want  float64
	}{
		{Subject{"example", ""}, "", nil, 1001},
		{Subject{"example", "db/"}, "a", errAway, 1001},
		{Subject{"example", ""}, "", nil, 1001},
		{Subject{"example", "db/"}, "b", nil, 1001},
		{Subject{"other", "db/"}, "a", errAway, 1001},
		{Subject{"example", "db/"}, "a", nil, 1006},
	} {
		now = now.Add(time.Second)
		r.Report(t.Context(), c.about, c.item, c.err)
		if r.Metrics().Sum(metrics.JobSucceeded, "example") != c.want {
			t.Errorf("after %+v: %v", c, r.Metrics())
		}
	}
}

// A step that fails because the node has lost leadership is neither logged nor repeated.
func TestLossOfLeadership(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log bytes.Buffer
		ctx, stop := context.WithTimeout(t.Context(), 2*time.Minute)
		defer stop()
		runs, r := 0, &Runner{Now: time.Now, Logger: slog.New(slog.NewTextHandler(&log, nil))}
		r.RunOne(ctx, example, Plain(func(ctx context.Context) error {
			runs++
			stop()
			return ctx.Err()
		}))
		if runs != 1 || log.Len() > 0 {
			t.Errorf("%d runs, want 1; the log has %q", runs, &log)
		}
	})
}
