package alertjobs

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/conclave-secrets/conclave/anomaly"
	"github.com/conclave-secrets/conclave/core/alerts"
	"github.com/conclave-secrets/conclave/core/upkeep"
	"github.com/conclave-secrets/conclave/core/usage"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/leader/jobs"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
	"github.com/conclave-secrets/conclave/seal"
)

// A Detector raises alerts for unusual activity and for reads of honeytokens. It caches the baselines
// of identities in memory, and is valid for one leader term, because another leader may change the stored ones. Safe for
// concurrent use.
type Detector struct {
	jobDependencies

	mu        sync.Mutex // guards what follows
	watched   map[string]*cachedBaseline
	bytes     int             // approximate memory of watched
	chunk     string          // id of the last chunk seen
	evaluated bool            // its uses are in the baselines
	attempts  int             // how often it has failed
	waiting   []alerts.Report // not raised yet
	lastCheck time.Time       // when it last found no baseline to store; zero: one is due
	swept     time.Time
	sweepAt   fsm.Key
}

type cachedBaseline struct {
	profile anomaly.Profile
	due     int64 // when to store it, in Unix seconds; 0: it is stored and unchanged
	used    int64
}

func (w *cachedBaseline) isDue(now time.Time) bool { return w.due != 0 && w.due <= now.Unix() }

const (
	// A changed baseline is stored after this delay, or at once if it is new or has caused an alert. So a new leader lacks at most this
	// much of what the last one had learnt.
	storeAfter       = 4 * time.Hour
	profilesPerBatch = 100

	bytesPerBaseline = 1792 + 64 // apart from the name, including its share of the map
	maxCacheBytes    = 19 << 20  // bytes; about 10,500 identities

	maxAttempts = 3
	maxWaiting  = 200 + 2*usage.PieceIdentities // an identity causes at most two per chunk
)

// NewDetector returns a Detector for one leader term. now returns the current cluster time.
func NewDetector(c upkeep.Cluster, now func() time.Time, logger *slog.Logger) *Detector {
	return &Detector{jobDependencies: jobDependencies{c, now, logger}, watched: map[string]*cachedBaseline{}}
}

// See examines one chunk of the usage journal; it is a usagejob.Observer. It returns an error until the chunk's alerts are committed,
// so that the journal keeps the chunk and no alert is lost if the leader fails. After maxAttempts it returns nil anyway, and Tend
// retries the alerts.
func (d *Detector) See(ctx context.Context, p *usage.Piece) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.chunk != p.ID {
		d.chunk, d.evaluated, d.attempts = p.ID, false, 0
	}
	var err error
	if !d.evaluated {
		err = d.detectAnomalies(ctx, p)
	}
	if err = errors.Join(err, d.raiseWaitingAlerts(ctx)); err == nil || ctx.Err() != nil || errors.Is(err, seal.ErrSealed) {
		return err
	}
	if d.attempts++; d.attempts < maxAttempts {
		return err
	}
	d.logger.Error("anomaly detection skipped some requests, so alerts may be missing; the audit log has the requests", "error", err)
	return nil
}

func (d *Detector) detectAnomalies(ctx context.Context, p *usage.Piece) error {
	if err := d.evictBaselines(ctx); err != nil {
		return err
	}
	return d.cluster.Look(ctx, func(t *upkeep.Tx) error {
		all, reports, err := groupByIdentity(t, p)
		if err != nil {
			return err
		}
		for _, c := range all {
			if _, err := d.loadBaseline(t, c.id); err != nil {
				return err
			}
		}
		// Nothing below can fail, so a retry never adds the same use to a baseline twice.
		now := d.now().Unix()
		for _, c := range all {
			w := d.watched[c.id]
			isNew := w.profile.Empty()
			f := w.profile.Observe(c.who, c.uses)
			if f != nil {
				reports = append(reports, c.anomalyReport(f, p.ID))
			}
			w.due = cmp.Or(w.due, now+int64(storeAfter/time.Second))
			if isNew && !w.profile.Empty() || f != nil && f.Lesson != nil {
				w.due, d.lastCheck = now, time.Time{}
			}
		}
		d.evaluated, d.waiting = true, append(d.waiting, reports...)
		if over := len(d.waiting) - maxWaiting; over > 0 {
			d.waiting = slices.Delete(d.waiting, 0, over)
			d.logger.Error("alerts are lost, because they cannot be committed; run 'conclave operator diagnose'", "count", over)
		}
		return nil
	})
}

// loadBaseline returns the baseline of an identity, loading it if it is not in memory.
func (d *Detector) loadBaseline(t *upkeep.Tx, who string) (*cachedBaseline, error) {
	w := d.watched[who]
	if w == nil {
		w = &cachedBaseline{}
		if err := alerts.LoadProfile(t.Tx, who, &w.profile); errors.Is(err, anomaly.ErrFormat) {
			d.logger.Warn("the baseline of an identity cannot be read, so it is learnt again; no action is needed", "error", err)
		} else if err != nil {
			return nil, err
		}
		d.watched[who], d.bytes = w, d.bytes+bytesPerBaseline+len(who)
	}
	w.used = d.now().Unix()
	return w, nil
}

// raiseWaitingAlerts commits the waiting alerts. It stores their identities' baselines first, so that a user who reads an alert can
// also read the baseline. If that fails, it still commits the alerts.
func (d *Detector) raiseWaitingAlerts(ctx context.Context) (errStore error) {
	for len(d.waiting) > 0 {
		some := sliceops.First(d.waiting, alerts.MaxReports)
		if names := d.baselinesDueAmong(some); len(names) > 0 {
			failure := d.storeBaselines(ctx, names)
			errStore = cmp.Or(errStore, failure)
		}
		if err := d.cluster.Commit(ctx, func(t *upkeep.Tx) error { return alerts.Raise(t.Tx, d.now(), some...) }); err != nil {
			return err
		}
		d.waiting = d.waiting[len(some):]
	}
	d.waiting = nil
	return errStore
}

// baselinesDueAmong returns those identities in the reports whose baselines are due to be stored.
func (d *Detector) baselinesDueAmong(reports []alerts.Report) (names []string) {
	for _, r := range reports {
		if w := d.watched[r.UsageName]; w != nil && w.isDue(d.now()) && !slices.Contains(names, r.UsageName) {
			names = append(names, r.UsageName)
		}
	}
	return names
}

// evictBaselines stores and drops the least recently used baselines, if there are too many.
func (d *Detector) evictBaselines(ctx context.Context) error {
	if d.bytes <= maxCacheBytes {
		return nil
	}
	all := slices.SortedFunc(maps.Keys(d.watched), func(a, b string) int { return cmp.Compare(d.watched[a].used, d.watched[b].used) })
	for idle := range slices.Chunk(all, profilesPerBatch) {
		if err := d.storeBaselines(ctx, idle); err != nil {
			return err
		}
		for _, who := range idle {
			delete(d.watched, who)
			d.bytes -= bytesPerBaseline + len(who)
		}
		if d.bytes <= maxCacheBytes {
			break
		}
	}
	return nil
}

func (d *Detector) storeBaselines(ctx context.Context, names []string) error {
	err := d.cluster.Commit(ctx, func(t *upkeep.Tx) error {
		for _, who := range names {
			if w := d.watched[who]; w.due != 0 {
				if err := alerts.PutProfile(t.Tx, who, &w.profile); err != nil {
					return err
				}
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	for _, who := range names {
		d.watched[who].due = 0
	}
	return nil
}

// Run calls Tend at the interval pace until ctx ends.
func (d *Detector) Run(ctx context.Context, pace time.Duration) {
	d.runner().RunOne(ctx, jobs.Baselines.At(pace), jobs.Plain(d.Tend))
}

// Tend does the detector's periodic work: it learns from false positives, stores baselines, and removes old ones.
func (d *Detector) Tend(ctx context.Context) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	err := d.learnFromFalsePositives(ctx)
	if errors.Is(err, seal.ErrSealed) { // a sealed node must not keep names in memory
		d.watched, d.bytes, d.chunk, d.waiting = map[string]*cachedBaseline{}, 0, "", nil
		return err
	}
	now := d.now()
	return errors.Join(err, d.raiseWaitingAlerts(ctx), d.storeBaselines(ctx, d.baselinesDue(now)), d.deleteExpiredRecords(ctx, now))
}

// baselinesDue returns some baselines that should be stored. After it finds none, it does not check again for a minute.
func (d *Detector) baselinesDue(now time.Time) (names []string) {
	if now.Sub(d.lastCheck).Abs() < time.Minute {
		return nil
	}
	for who, w := range d.watched {
		if w.isDue(now) {
			if names = append(names, who); len(names) == profilesPerBatch {
				break
			}
		}
	}
	if names == nil {
		d.lastCheck = now
	}
	return names
}

func (d *Detector) learnFromFalsePositives(ctx context.Context) error {
	var all []*alerts.Lesson
	err := d.cluster.Look(ctx, func(t *upkeep.Tx) (err error) {
		all, err = alerts.Lessons(t.Tx)
		return err
	})
	for _, lesson := range all {
		err = errors.Join(err, d.cluster.Commit(ctx, func(t *upkeep.Tx) error {
			w, err := d.loadBaseline(t, lesson.Identity)
			if err != nil {
				return err
			}
			w.profile.Learn(&lesson.Lesson)
			return errors.Join(alerts.PutProfile(t.Tx, lesson.Identity, &w.profile), lesson.Delete(t.Tx))
		}))
	}
	return err
}

// deleteExpiredRecords checks some stored records for expiry each minute.
func (d *Detector) deleteExpiredRecords(ctx context.Context, now time.Time) error {
	if now.Sub(d.swept) < time.Minute {
		return nil
	}
	from := d.sweepAt
	d.swept = now
	return d.cluster.Commit(ctx, func(t *upkeep.Tx) (err error) {
		d.sweepAt, err = alerts.Forget(t.Tx, from, now)
		return err
	})
}
