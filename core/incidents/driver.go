package incidents

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"slices"
	"strconv"
	"time"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/fault"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/core/upkeep"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/incident"
	"github.com/conclave-secrets/conclave/internal/compat/levels"
	"github.com/conclave-secrets/conclave/internal/leader/jobs"
	"github.com/conclave-secrets/conclave/internal/runtime/panics"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// A Driver is the leader's job that evaluates open incidents and continues confirmed ones. It keeps only its schedule in memory,
// so a new leader starts with a new Driver. Not safe for concurrent use.
type Driver struct {
	pipeline  *core.Pipeline
	now       func() time.Time
	schedules map[string]*schedule // by incident
}

type schedule struct {
	index uint64    // at which the last search began
	after fsm.Key   // where it continues; nil: it is complete
	ran   time.Time // when the steps were last tried
}

// NewDriver returns a Driver. now is the current cluster time.
func NewDriver(p *core.Pipeline, now func() time.Time) *Driver { return &Driver{pipeline: p, now: now} }

// Run works until ctx ends.
func (d *Driver) Run(ctx context.Context, logger *slog.Logger) {
	(&jobs.Runner{Cluster: d.pipeline, Now: d.now, Logger: logger}).RunOne(ctx, jobs.Incidents, d.Job())
}

// Job returns the job that Run repeats. It pauses for ten times as long as it has worked.
func (d *Driver) Job() jobs.Step {
	return func(ctx context.Context) (time.Duration, error) {
		began := time.Now()
		err := d.Step(ctx)
		return min(jobs.Incidents.Every+10*time.Since(began), 30*time.Second), err
	}
}

// Step does what is due for each open incident.
func (d *Driver) Step(ctx context.Context) error {
	open := map[string]*schedule{}
	err := d.pipeline.Look(ctx, func(t *upkeep.Tx) error {
		l, err := listIn(t.Tx)
		for _, line := range l.Lines {
			id := strconv.Itoa(line.ID)
			if line.Closed.At.IsZero() && !line.Drill && t.View.FeatureLevel() >= levels.Revocation {
				open[id] = cmp.Or(d.schedules[id], &schedule{})
			}
		}
		return err
	})
	d.schedules = open
	for id, s := range open {
		err = errors.Join(err, panics.Catch(func() error { return d.evaluate(ctx, id, s) }), panics.Catch(func() error { return d.runSteps(ctx, id, s) }))
	}
	return err
}

// evaluate searches one more page, unless nothing was committed since the last search began. Only a change is audited.
func (d *Driver) evaluate(ctx context.Context, id string, s *schedule) error {
	next, changed := *s, false
	stage := func(t *upkeep.Tx) error {
		if s.after == nil {
			if next.index = t.View.Index(); next.index == s.index {
				return nil
			}
		}
		e, err := loadEvaluation(ctx, t.Leases.Mounts, id)
		if err != nil {
			return err
		}
		next.after, err = e.evaluate(s.after)
		if err == nil {
			err = e.save()
		}
		changed = len(t.Batch.Operations) > 0
		return err
	}
	err := d.pipeline.Look(ctx, stage)
	if err == nil && changed {
		err = d.pipeline.Step(ctx, "evaluate", incident.Mount+"/"+id+"/evaluate", stage)
	}
	if err == nil {
		*s = next
	}
	return err
}

// runSteps tries the steps of a confirmed incident once, and stores why if it cannot.
func (d *Driver) runSteps(ctx context.Context, id string, s *schedule) error {
	var i *incident.Incident
	var c *confirmation
	err := d.pipeline.Look(ctx, func(t *upkeep.Tx) (err error) {
		if c, err = confirmations.Get(t.Tx, id); err == nil && c != nil {
			i, err = loadSteps(t.Tx, id)
		}
		return err
	})
	now := d.now()
	if err != nil || c == nil || c.held(i, now) || !i.Runnable() || now.Sub(s.ran) < interval(i, now) {
		return err
	}
	s.ran, i.Tracked = now, true
	api, note := delegate{d.pipeline, id, c}, ""
	if err := (incident.Runner{API: api}).Run(ctx, i); ctx.Err() != nil || api.Passing(err) {
		return err
	} else if err != nil {
		note = err.Error()
	}
	return d.pipeline.Commit(ctx, func(t *upkeep.Tx) error {
		stored, err := confirmations.Get(t.Tx, id)
		if err != nil || !c.equal(stored) {
			return err
		}
		stored.Stamp.Note = note
		return update(t.Tx, confirmations, id, stored)
	})
}

// interval grows to a minute while no step changes, because each attempt adds to the audit log.
func interval(i *incident.Incident, now time.Time) time.Duration {
	last := slices.MaxFunc(i.Steps, func(a, b incident.Step) int { return a.Stamp.At.Compare(b.Stamp.At) })
	return min(now.Sub(last.Stamp.At)/10, time.Minute)
}

// delegate is incident.API with the permissions of a confirmation, for as long as that is stored.
type delegate struct {
	pipeline *core.Pipeline
	id       string
	*confirmation
}

func (d delegate) valid(t *txn.Tx) error {
	stored, err := confirmations.Get(t, d.id)
	if err == nil && !d.equal(stored) {
		return fault.Denied("the confirmation was withdrawn or replaced")
	}
	return err
}

func (d delegate) Do(ctx context.Context, verb engine.Verb, path string, fields map[string]any, out any) (err error) {
	q := core.Request{Verb: verb, Path: path}
	if fields != nil {
		q.Raw, err = json.Marshal(fields)
		if err != nil {
			return err
		}
		if err := json.Unmarshal(q.Raw, &q.Input.Body); err != nil {
			return err
		}
	}
	reply, err := d.pipeline.ServeAs(ctx, d.Delegation, d.valid, q)
	if err != nil || out == nil {
		return err
	}
	raw, err := engine.MarshalJSON(reply.Data)
	if err != nil {
		return err
	}
	return json.Unmarshal(raw, out)
}

func hasReason(err error, reasons ...conclavev1.Reason) bool {
	var e *core.Error
	return errors.As(err, &e) && slices.Contains(reasons, e.Reason)
}

func (delegate) Missing(err error) bool { return hasReason(err, conclavev1.Reason_REASON_NOT_FOUND) }

func (delegate) Passing(err error) bool {
	return hasReason(err, conclavev1.Reason_REASON_NO_LEADER, conclavev1.Reason_REASON_OVERLOADED, conclavev1.Reason_REASON_UNKNOWN_OUTCOME,
		conclavev1.Reason_REASON_SEALED)
}
