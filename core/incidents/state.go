package incidents

import (
	"bytes"
	"cmp"
	"context"
	"maps"
	"slices"
	"strconv"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/leaked"
	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/incident"
	"github.com/conclave-secrets/conclave/internal/compat/levels"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

// An evaluation is an incident and its fingerprints within one transaction.
type evaluation struct {
	*incident.Incident
	tracking
	ctx     context.Context
	tx      *mounts.Tx
	table   *mounts.Table
	enabled bool     // false for a drill, a closed incident, and below levels.Revocation; tracking is then empty
	authors []string // see suspectAuthors

	configured map[string]map[string]*secret // by mount id; see configuredIn
	lostSecret *bool                         // see hasLostSecret
}

func newEvaluation(ctx context.Context, t *mounts.Tx, i *incident.Incident) (*evaluation, error) {
	table, err := t.Table()
	enabled := i.Open() && !i.Drill && t.View.FeatureLevel() >= levels.Revocation
	return &evaluation{Incident: i, Prints: map[string]int{}, ctx: ctx, tx: t, table: table, enabled: enabled,
		configured: map[string]map[string]*secret{}}, err
}

func loadEvaluation(ctx context.Context, t *mounts.Tx, id string) (*evaluation, error) {
	i, err := loadSteps(t.Tx, id)
	if err != nil {
		return nil, err
	}
	e, err := newEvaluation(ctx, t, i)
	if err != nil || !e.enabled {
		return e, err
	}
	stored, err := trackings.Get(t.Tx, id)
	if err != nil {
		return nil, err
	}
	if stored == nil { // opened before the upgrade, so the leaked values are derived from the versions
		return e, e.track(func(string) bool { return true }, i.Opened.At)
	}
	e.tracking = *stored
	e.followMounts()
	if !e.AllValues {
		return e, e.completePrints()
	}
	return e, nil
}

// followMounts rewrites the paths of secrets whose mount has moved.
func (e *evaluation) followMounts() {
	moved := map[string]string{}
	for n, at := range e.Locations {
		if m, s := e.table.ByID[at.Mount], &e.Steps[n]; m != nil && !m.Row.Ending && s.Target != m.Path+at.Name {
			moved[s.Target] = m.Path + at.Name
			s.Target = m.Path + at.Name
		}
	}
	follow := func(path *string) { *path = cmp.Or(moved[*path], *path) }
	if e.Target.Kind == incident.OfSecret {
		follow(&e.Target.Name)
	}
	for n := range e.Steps {
		follow(&e.Steps[n].Of)
	}
	for n := range e.Scope.Secrets {
		follow(&e.Scope.Secrets[n].Path)
	}
	for n := range e.Scope.Readers {
		follow(&e.Scope.Readers[n].Secret)
	}
}

// response adds what is not stored with the plan, and masks what the caller's policies deny.
func (e *evaluation) response(c *core.Call) (*incident.Incident, error) {
	record, err := confirmations.Get(e.tx.Tx, strconv.Itoa(e.ID))
	if err != nil {
		return nil, err
	}
	e.Tracked = e.enabled
	if record != nil {
		e.Confirmed = record.Stamp
	}
	i, err := masked(c, e.Incident)
	if err != nil {
		return nil, err
	}
	i.Result = new(i.Assess().Summary())
	return i, nil
}

// save stages the records that have changed.
func (e *evaluation) save() error {
	if err := e.saveRecords(); err != nil {
		return err
	}
	return relist(e.tx.Tx, e.Incident)
}

func (e *evaluation) saveRecords() error {
	t, id, plan := e.tx.Tx, strconv.Itoa(e.ID), *e.Incident
	plan.Steps = slices.Clone(plan.Steps)
	plan.Result = nil
	states := make([]incident.Progress, len(plan.Steps))
	for n, s := range e.Steps {
		states[n], plan.Steps[n].Progress = s.Progress, incident.Progress{State: incident.Planned}
	}
	if err := update(t, plans, id, &plan); err != nil {
		return err
	}
	if err := update(t, progress, id, &states); err != nil || !e.enabled {
		return err
	}
	kept := leaked.Incident{ID: e.ID, Prints: slices.Sorted(maps.Keys(e.Prints))}
	for _, at := range e.Locations {
		kept.Names = append(kept.Names, at.Name)
	}
	kept.Names = sliceops.SortedSet(kept.Names)
	if err := leaked.Keep(t, kept); err != nil {
		return err
	} else if !e.Open() {
		return trackings.Delete(t, id)
	}
	e.AllValues = t.View.FeatureLevel() >= levels.AllValues
	return update(t, trackings, id, &e.tracking)
}

// update stages a record unless it is stored already.
func update[R any](t *txn.Tx, table txn.Table[R], name string, row *R) error {
	key, err := table.Key(t, name)
	if err != nil {
		return err
	}
	_, stored, err := t.Read(key)
	if err != nil {
		return err
	}
	if value, err := txn.Encode(row); err != nil || bytes.Equal(value, stored) {
		return err
	}
	return table.Put(t, name, row)
}
