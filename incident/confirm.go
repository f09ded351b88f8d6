package incident

import (
	"context"
	"fmt"
	"time"

	"github.com/conclave-secrets/conclave/engine"
)

// Hold is how long the leader leaves an incident alone while a client runs its steps.
const Hold = 10 * time.Second

// Confirm is Run for steps that the caller has approved. The leader continues them with the caller's permissions once Confirm
// returns, or after Hold if the caller dies.
func (r Runner) Confirm(ctx context.Context, i *Incident) error {
	return r.holding(ctx, i, i.Tracked, func(before func() error) error { return r.run(ctx, i, before) })
}

// RunStep tries step n once, counting from 0, and no other step. If the leader was continuing the incident, it waits meanwhile, and then
// goes on with the caller's permissions.
func (r Runner) RunStep(ctx context.Context, i *Incident, n int) error {
	return r.holding(ctx, i, i.Tracked && i.Confirmed.By != "", func(before func() error) error {
		if err := before(); err != nil {
			return err
		}
		if err := r.evaluate(ctx, i); err != nil || i.Steps[n].Settled() || i.manual(i.Steps[n]) {
			return err
		}
		if _, err := r.try(ctx, i, n); err != nil || i.Left() > 0 {
			return err
		}
		return r.evaluate(ctx, i)
	})
}

// Skip skips step n, counting from 0, and runs no other step.
func (r Runner) Skip(ctx context.Context, i *Incident, n int) error {
	if err := r.Set(ctx, i, n, Skipped, ""); err != nil {
		return err
	}
	return r.RunStep(ctx, i, n) // for a settled step, it only evaluates the incident
}

// holding calls run. With leader set, it keeps the leader away for as long as run calls before, and then confirms the remaining steps.
func (r Runner) holding(ctx context.Context, i *Incident, leader bool, run func(before func() error) error) error {
	if !leader {
		return run(func() error { return nil })
	}
	confirm := func(hold bool) error {
		var stamp Stamp
		err := r.API.Do(ctx, engine.VerbWrite, i.Path()+"/confirm", map[string]any{"steps": i.Pending(), "hold": hold}, &stamp)
		if err == nil {
			i.Confirmed = stamp
		}
		return err
	}
	// The leader may have advanced i since it was read. Each pass begins by reading it again, so the hold must come first.
	var renewed time.Time
	err := run(func() error {
		if time.Since(renewed) < Hold/3 {
			return nil
		}
		err := confirm(true)
		if err == nil {
			renewed = time.Now()
		}
		return err
	})
	if err != nil {
		return err
	}
	return confirm(false)
}

// Pending has a character for each step: 1 if it is left to do and needs no further approval, and otherwise 0.
func (i *Incident) Pending() string {
	marks := make([]byte, len(i.Steps))
	for n, s := range i.Steps {
		marks[n] = '1'
		if s.Settled() || s.Unapproved() {
			marks[n] = '0'
		}
	}
	return string(marks)
}

// ApprovedBy reports whether an earlier result of Pending includes every action that is left.
func (i *Incident) ApprovedBy(steps string) bool {
	for n, s := range i.Steps {
		if !s.passive() && (n >= len(steps) || !s.Settled() && steps[n] != '1') {
			return false
		}
	}
	return true
}

// Continuation describes who runs the remaining steps.
func (i *Incident) Continuation() string {
	switch c := i.Confirmed; {
	case c.By == "":
		return fmt.Sprintf("The leader does not continue it: run 'conclave incident run %d'.", i.ID)
	case c.Note != "":
		return fmt.Sprintf("The leader cannot continue it as %s (%s): run 'conclave incident run %d'.", c.By, c.Note, i.ID)
	}
	return fmt.Sprintf("The leader continues it with the permissions of %s; 'conclave incident run %d' waits for the result.", i.Confirmed.By, i.ID)
}
