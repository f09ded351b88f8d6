package duties

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"path"
	"slices"
	"sync"
	"time"

	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/core/upkeep"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/leader/jobs"
	"github.com/conclave-secrets/conclave/internal/network/backoff"
	"github.com/conclave-secrets/conclave/internal/runtime/panics"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
)

// Undoer revokes the credentials of expired and revoked leases in external systems, and runs the wake-ups that backends have
// scheduled. The leader runs one.
//
// Each external system with pending work has its own goroutine, so a system that is down does not delay the others.
type Undoer struct {
	cluster EffectCluster
	now     func() time.Time // see Duties
	logger  *slog.Logger
	timing  Pace

	mu     sync.Mutex
	counts UndoCounts
}

// An EffectCluster is a cluster whose leases may have effects in external systems.
type EffectCluster interface {
	upkeep.Cluster
	// EndLease removes a lease whose effect was undone, unless it is already gone.
	EndLease(ctx context.Context, lease fsm.Key) error
	// Wake calls the backend that scheduled a wake-up with a lease, and removes the lease once the backend has done its work.
	Wake(ctx context.Context, lease fsm.Key, data *storev1.LeaseData) error
}

// Pace configures an Undoer. Zero means the stated default.
type Pace struct {
	Look     time.Duration // how often it polls for new work; 200 ms
	Parallel int           // how many effects of one system it undoes at once; 8
	Attempt  time.Duration // how long one attempt may take; 20 s
	// First and Most are the initial and maximum backoff after failures, which roughly doubles each time: 500 ms and 30 s.
	First, Most time.Duration
}

// UndoCounts are an Undoer's metrics since the process started.
type UndoCounts struct {
	Undone, Failed uint64
	// Failing is how many systems failed at their last attempt. Monitoring should alert on it.
	Failing int
}

// NewUndoer returns the Undoer of a cluster. now returns the current cluster time.
func NewUndoer(c EffectCluster, now func() time.Time, logger *slog.Logger, pace Pace) *Undoer {
	return &Undoer{cluster: c, now: now, logger: logger, timing: Pace{
		Look: cmp.Or(pace.Look, jobs.Revocation.Every), Parallel: cmp.Or(pace.Parallel, 8), Attempt: cmp.Or(pace.Attempt, 20*time.Second),
		First: cmp.Or(pace.First, 500*time.Millisecond), Most: cmp.Or(pace.Most, 30*time.Second),
	}}
}

// Counts returns the current counts.
func (u *Undoer) Counts() UndoCounts {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.counts
}

// Run works until ctx ends, and returns when every attempt has ended.
func (u *Undoer) Run(ctx context.Context) {
	r := &jobs.Runner{Cluster: u.cluster, Now: u.now, Logger: u.logger}
	steps, wait := u.steps(r)
	defer wait()
	r.Run(ctx, steps, jobs.Revocation.At(u.timing.Look), jobs.DisabledMounts.At(u.timing.Look))
}

// steps returns the Undoer's jobs. wait returns when every attempt has ended.
func (u *Undoer) steps(r *jobs.Runner) (_ jobs.Steps, wait func()) {
	var working sync.WaitGroup
	var busy sync.Map // systems with a goroutine
	start := func(ctx context.Context) error {
		systems, err := u.waiting(ctx)
		for _, system := range systems {
			if _, begun := busy.LoadOrStore(string(system), true); !begun {
				working.Go(func() {
					defer busy.Delete(string(system))
					panics.Restart(ctx, u.logger, func(ctx context.Context) { u.clear(ctx, r, system) })
				})
			}
		}
		return err
	}
	purge := func(ctx context.Context) error {
		return u.cluster.Commit(ctx, func(t *upkeep.Tx) error { return t.Leases.Mounts.PurgeEnding() })
	}
	return jobs.Steps{jobs.Revocation.Name: jobs.Plain(start), jobs.DisabledMounts.Name: jobs.Plain(purge)}, working.Wait
}

// waiting returns the external systems with pending revocations.
func (u *Undoer) waiting(ctx context.Context) (systems []fsm.Key, err error) {
	err = u.cluster.Look(ctx, func(t *upkeep.Tx) error {
		return txn.Each(t.View, fsm.Effects, nil, func(system fsm.Key) error {
			systems = append(systems, system)
			return nil
		})
	})
	return systems, err
}

// A job is one effect to undo.
type job struct {
	lease fsm.Key
	act   func(context.Context) error
	again time.Duration // undo the effect again after this time; 0: once is enough
	err   error         // why it could not be prepared, or why its last attempt failed
	wakes bool          // it is a wake-up, not a revocation
	path  string        // path of the lease, for the log; without the secret last segment
	about jobs.Subject
}

// lingerLooks is how often the goroutine of a system looks for more work in the interval after a revocation.
const lingerLooks = 40

// clear undoes all pending effects at one system.
func (u *Undoer) clear(ctx context.Context, r *jobs.Runner, system fsm.Key) {
	pauses := &backoff.Exponential{First: u.timing.First, Max: u.timing.Most}
	apart := map[string]*postponed{} // leases that fail although the system works
	failing := false
	defer func() { u.note(0, 0, failing, false) }()
	// Each scan continues where the last one ended, so that failing leases do not block the others.
	var from fsm.Key
	passed := false // this round skipped a postponed lease
	// A client that revokes leases one by one waits for each, so the next one is looked for more often than Pace.Look.
	var lingersUntil time.Time
	for ctx.Err() == nil {
		l, err := u.scan(ctx, system, from, apart)
		if err != nil {
			return
		}
		passed = passed || l.passed
		if len(l.jobs) == 0 && l.next == nil {
			switch {
			case passed:
				backoff.Sleep(ctx, u.timing.First)
			case from == nil && time.Now().Before(lingersUntil):
				backoff.Sleep(ctx, u.timing.Look/lingerLooks)
			case from == nil:
				return
			}
			from, passed = nil, false
			continue
		}
		if from = l.next; from == nil {
			passed = false
		}
		if len(l.jobs) == 0 {
			continue
		}
		done, down := u.attempt(ctx, l.jobs)
		u.note(done, len(l.jobs)-done, failing, done == 0)
		failing = done == 0
		if slices.ContainsFunc(l.jobs, func(j *job) bool { return j.err == nil && !j.wakes }) {
			lingersUntil = time.Now().Add(u.timing.Look)
		}
		if ctx.Err() != nil {
			return
		}
		for _, j := range l.jobs {
			r.Report(ctx, j.about, string(j.lease), j.err)
		}
		if down {
			u.logger.Warn("an external system is failing, so its dynamic users are not revoked and its passwords not rotated; "+
				"check that it is running and accepts the configured login; retrying", "failed", len(l.jobs), "path", l.jobs[0].path, "error", l.jobs[0].err)
			backoff.Sleep(ctx, pauses.Next())
			continue
		}
		pauses.Reset()
		for _, j := range l.jobs {
			u.postpone(apart, j)
		}
	}
}

// A postponed lease has its own backoff.
type postponed struct {
	backoff.Exponential
	until time.Time
}

// postpone gives a lease its own backoff if it must be undone again. The system's other leases continue.
func (u *Undoer) postpone(apart map[string]*postponed, j *job) {
	id := string(j.lease)
	b := apart[id]
	if b == nil {
		b = &postponed{First: u.timing.First, Max: u.timing.Most}
	}
	switch {
	case j.err != nil && j.wakes:
		b.until = time.Now().Add(b.Next())
		u.logger.Warn("a delivery, a rotation or another scheduled task has failed; retrying; "+
			"'conclave sync list' and 'conclave rotation status' show which", "job", j.about.Job, "mount", j.about.Mount, "error", j.err)
	case j.err != nil:
		b.until = time.Now().Add(b.Next())
		u.logger.Warn("the credential of a lease cannot be revoked; retrying until it succeeds, or the lease is removed with sys/leases/revoke-force",
			"path", j.path, "error", j.err)
	case j.again > 0:
		b.until = time.Now().Add(min(j.again, u.timing.Most))
	default:
		delete(apart, id)
		return
	}
	apart[id] = b
}

// maxPostponed limits the postponed leases that one scan skips.
const maxPostponed = 4096

// scanResult is the result of one scan of a system's leases.
type scanResult struct {
	jobs   []*job
	next   fsm.Key // where the next scan continues; nil: at the first lease
	passed bool    // it skipped a postponed lease
}

// scan finds the next effects to undo at a system, from a lease on.
func (u *Undoer) scan(ctx context.Context, system, from fsm.Key, apart map[string]*postponed) (l scanResult, err error) {
	err = u.cluster.Look(ctx, func(t *upkeep.Tx) error {
		waiting, err := t.View.Waiting(system)
		if err != nil {
			return err
		}
		passed := 0
		for more := waiting.Seek(from); more; more = waiting.Next() {
			key := waiting.Key()
			if len(l.jobs) == u.timing.Parallel || passed == maxPostponed {
				l.next = key
				break
			}
			if b := apart[string(key)]; b != nil && time.Now().Before(b.until) {
				passed++
				continue
			}
			j := &job{lease: key, about: jobs.Subject{Job: jobs.Revocation.Name}}
			j.err = panics.Catch(func() error { return u.prepare(ctx, t, j) })
			l.jobs = append(l.jobs, j)
		}
		l.passed = passed > 0
		return waiting.Close()
	})
	return l, err
}

// prepare sets what a job does: undo the effect of its lease and remove the lease, or wake a backend.
func (u *Undoer) prepare(ctx context.Context, t *upkeep.Tx, j *job) error {
	l, _, err := t.View.Lease(j.lease)
	if err != nil {
		return err
	}
	if l == nil {
		return errors.New("a lease that is waiting for revocation does not exist")
	}
	data, err := t.Leases.LeaseData(j.lease, l)
	if err != nil {
		return err
	}
	j.path, _ = path.Split(data.Id)
	table, err := t.Leases.Mounts.Table()
	if err != nil {
		return err
	}
	m := cmp.Or(table.ByID[data.Mount], &mounts.Mount{})
	j.about.Mount = m.Path
	if j.wakes = data.Wake != ""; j.wakes {
		j.about.Job = cmp.Or(m.Manifest.JobOf(data.Wake).Name, j.about.Job)
		j.act = func(ctx context.Context) error { return u.cluster.Wake(ctx, j.lease, data) }
		return nil
	}
	backend, call, err := t.Leases.Effects(ctx, data.Mount)
	if err != nil {
		return err
	}
	undo, err := backend.Undo(call, data.Undo)
	if err != nil {
		return err
	}
	if l.Generation == unconfirmed {
		j.again = max(0, time.Duration(l.Expires-fsm.LogTime(u.now().UnixNano())))
	}
	j.act = func(ctx context.Context) error {
		if err := undo(ctx); err != nil || j.again > 0 {
			return err
		}
		return u.cluster.EndLease(ctx, j.lease)
	}
	return nil
}

// unconfirmed is the generation of a lease that was revoked as an intent, before it became active. Its creator may still be
// acting, or its request may be in flight, so the effect can appear after it was undone. So the lease stays until its deadline,
// when neither is possible, and then its effect is undone once more.
const unconfirmed = 2

// attempt runs the jobs concurrently. It returns how many succeeded, and whether the system seems to be down: a full set was
// tried, all failed, and none was rejected individually or has panicked. If the removal of a lease does not commit, its effect is
// undone again, which is harmless.
func (u *Undoer) attempt(ctx context.Context, some []*job) (done int, down bool) {
	var all sync.WaitGroup
	for _, j := range some {
		if j.err != nil {
			continue
		}
		all.Go(func() {
			acting, cancel := context.WithTimeout(ctx, u.timing.Attempt)
			defer cancel()
			j.err = panics.Catch(func() error { return j.act(acting) })
		})
	}
	all.Wait()
	down = len(some) == u.timing.Parallel
	for _, j := range some {
		if j.err == nil {
			done++
		}
		down = down && j.err != nil && !engine.RefusedAlone(j.err) && !errors.As(j.err, new(*panics.Error))
	}
	return done, down
}

func (u *Undoer) note(undone, failed int, wasFailing, isFailing bool) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.counts.Undone += uint64(undone)
	u.counts.Failed += uint64(failed)
	if wasFailing {
		u.counts.Failing--
	}
	if isFailing {
		u.counts.Failing++
	}
}
