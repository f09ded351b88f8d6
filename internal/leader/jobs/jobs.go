// Package jobs runs the leader's background jobs as the manifests declare them. A job is one step, and has no loop of its own: the
// Runner repeats it, contains its panics, backs off, skips it on a restored copy, and reports how it does. See duties/DESIGN.md.
package jobs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/conclave-secrets/conclave/core/alerts"
	"github.com/conclave-secrets/conclave/core/leases"
	"github.com/conclave-secrets/conclave/core/upkeep"
	"github.com/conclave-secrets/conclave/internal/compat/levels"
	"github.com/conclave-secrets/conclave/internal/network/backoff"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
	"github.com/conclave-secrets/conclave/internal/runtime/invariant"
	"github.com/conclave-secrets/conclave/internal/runtime/panics"
	"github.com/conclave-secrets/conclave/internal/telemetry/metrics"
	"github.com/conclave-secrets/conclave/seal"
)

// A Step is one run of a job. It may ask for a longer pause than the job's interval, or return Done.
type Step func(context.Context) (pause time.Duration, err error)

// Steps are the implementations of jobs, by name.
type Steps map[string]Step

// Done is the pause of a step that need not run again in this term.
const Done time.Duration = -1

// ErrItems is the result of a step that has worked, but whose items, such as alert channels, are failing. The items have their own
// backoff and log lines.
var ErrItems = errors.New("some items of the job are failing")

// Plain returns a Step that keeps the job's interval.
func Plain(step func(context.Context) error) Step {
	return func(ctx context.Context) (time.Duration, error) { return 0, step(ctx) }
}

const (
	maxBackoff = 30 * time.Second
	// A job that has failed for alertAfter raises an alert, and repeats it daily.
	alertAfter = 15 * time.Minute
	// An item is retried within a minute, so one that has not failed for forgetAfter is gone.
	forgetAfter = 5 * time.Minute
)

// A Runner runs jobs. Safe for concurrent use.
type Runner struct {
	Cluster upkeep.Cluster
	Now     func() time.Time // the current cluster time
	Logger  *slog.Logger

	mu      sync.Mutex
	results map[Subject]*results
}

// A Subject is what a result is about: a job, and for leases and wake-ups their mount's path.
type Subject struct{ Job, Mount string }

type results struct {
	succeeded, failed time.Time
	since             time.Time // the first failure of the current series; zero: there is none
	item              string    // what failed then; only its success ends the series
	alerted           time.Time
}

func (s *results) failingFor(now time.Time) time.Duration {
	if s.since.IsZero() || s.item != "" && now.Sub(s.failed) > forgetAfter {
		return 0
	}
	return max(now.Sub(s.since), 1)
}

// Run runs the polled ones of the declared jobs until ctx ends. Each needs a step, and each step a job.
func (r *Runner) Run(ctx context.Context, steps Steps, declared ...manifest.Job) {
	defer r.forget()
	var work sync.WaitGroup
	defer work.Wait()
	polled := slices.DeleteFunc(slices.Clone(declared), func(j manifest.Job) bool { return j.When != "" })
	invariant.Check(len(polled) == len(steps), "%d jobs are declared, but these are implemented: %q", len(polled), slices.Sorted(maps.Keys(steps)))
	for _, job := range polled {
		invariant.Check(steps[job.Name] != nil, "the job %s is not implemented", job.Name)
		work.Go(func() {
			panics.Restart(ctx, r.Logger, func(ctx context.Context) { r.repeat(ctx, job, steps[job.Name]) })
		})
	}
}

// RunOne is Run for one job.
func (r *Runner) RunOne(ctx context.Context, job manifest.Job, step Step) {
	r.Run(ctx, Steps{job.Name: step}, job)
}

func (r *Runner) repeat(ctx context.Context, job manifest.Job, step Step) {
	retries := backoff.Exponential{First: job.Every, Max: maxBackoff}
	pause := min(job.Every, time.Minute)
	if job.AtOnce {
		pause = 0
	}
	for backoff.Sleep(ctx, pause) == nil {
		var asked time.Duration
		runs, err := Runs(ctx, r.Cluster, job)
		if runs {
			asked, err = panics.Value(func() (time.Duration, error) { return step(ctx) })
		}
		pause = max(job.Every, asked)
		if runs || err != nil {
			r.Report(ctx, Subject{Job: job.Name}, "", err)
		}
		switch {
		case err == nil && asked == Done:
			return
		case err == nil || ctx.Err() != nil || errors.Is(err, seal.ErrSealed) || errors.Is(err, ErrItems):
			retries.Reset()
		default:
			r.Logger.Warn("a background job failed; retrying; if this persists, run 'conclave operator diagnose'", "job", job.Name, "error", err)
			pause += retries.Next()
		}
	}
}

// Runs reports whether a job may run. On a restored copy an external job may not, because the original cluster may still be running it.
func Runs(ctx context.Context, c upkeep.Cluster, job manifest.Job) (bool, error) {
	if job.Reach == manifest.Inside {
		return true, nil
	}
	var copied time.Time
	err := c.Look(ctx, func(t *upkeep.Tx) (err error) {
		copied, err = leases.CopiedAt(t.View)
		return err
	})
	return err == nil && copied.IsZero(), err
}

// Report records the result of a step, or of one item that a step has started. It raises an alert if the failure lasts. The alert
// does not quote the error, because its readers need no permission for the mount.
func (r *Runner) Report(ctx context.Context, about Subject, item string, failure error) {
	if ctx.Err() != nil || errors.Is(failure, seal.ErrSealed) {
		r.forget() // a sealed node must not keep names in memory
		return
	}
	now := r.Now()
	since, due := r.record(about, item, failure, now)
	if !due {
		return
	}
	what := about.Job
	if about.Mount != "" {
		what += " of " + about.Mount
	}
	report := alerts.Report{Kind: alerts.KindJob, Severity: alerts.High, Secret: cmp.Or(about.Mount, about.Job), Next: "conclave operator diagnose",
		Sentence: fmt.Sprintf("The background job %s has been failing since %s UTC. The leader's log has the reason.", what, since.UTC().Format(time.DateTime))}
	err := r.Cluster.Commit(ctx, func(t *upkeep.Tx) error {
		if t.View.FeatureLevel() < levels.People {
			return nil
		}
		return alerts.Raise(t.Tx, now, report)
	})
	r.mu.Lock()
	defer r.mu.Unlock()
	if s := r.results[about]; err != nil && s != nil {
		s.alerted = now.Add(time.Minute - 24*time.Hour) // try again in a minute
		r.Logger.Warn("the alert about a failing background job could not be raised; retrying", "job", about.Job, "error", err)
	}
}

// record returns since when the subject has been failing, and whether an alert is due.
func (r *Runner) record(about Subject, item string, failure error, now time.Time) (since time.Time, alert bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.results == nil {
		r.results = map[Subject]*results{}
	}
	s := cmp.Or(r.results[about], &results{})
	r.results[about] = s
	if failure == nil {
		if s.item == item {
			s.since = time.Time{}
		}
		for other, of := range r.results {
			if other.Job == about.Job && of.failingFor(now) > 0 { // the job as a whole has not succeeded
				return s.since, false
			}
		}
		s.succeeded = now
		return s.since, false
	}
	if s.failingFor(now) == 0 {
		s.since, s.item, s.alerted = now, item, time.Time{}
	}
	s.failed = now
	if alert = s.failingFor(now) >= alertAfter && now.Sub(s.alerted) >= 24*time.Hour; alert {
		s.alerted = now
	}
	return s.since, alert
}

func (r *Runner) forget() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.results = nil
}

// Metrics returns the results of the jobs that have run in this term. They name no mount.
func (r *Runner) Metrics() (all metrics.Samples) {
	now := r.Now()
	r.mu.Lock()
	defer r.mu.Unlock()
	succeeded, failed, failing := map[string]int64{}, map[string]int64{}, map[string]time.Duration{}
	for about, s := range r.results {
		name := about.Job
		succeeded[name], failed[name] = max(succeeded[name], s.succeeded.Unix()), max(failed[name], s.failed.Unix())
		failing[name] = max(failing[name], s.failingFor(now))
	}
	for _, name := range slices.Sorted(maps.Keys(failing)) {
		all = append(all, metrics.JobFailing.Is(failing[name].Seconds(), name))
		if succeeded[name] > 0 {
			all = append(all, metrics.JobSucceeded.Is(float64(succeeded[name]), name))
		}
		if failed[name] > 0 {
			all = append(all, metrics.JobFailed.Is(float64(failed[name]), name))
		}
	}
	return all
}
