package incident

import (
	"context"
	"fmt"
	"slices"

	"github.com/conclave-secrets/conclave/engine"
)

const (
	// ByCluster is the Stamp.By of a state that follows from the stored values.
	ByCluster = "conclave"
	// NoteDeleted is the note of a step that is done only as long as its secret does not exist.
	NoteDeleted = "it is deleted"
)

// An Evaluation is an incident after the cluster has checked it, and has searched one page of secrets for leaked values.
type Evaluation struct {
	Incident *Incident `json:"incident"`
	Next     string    `json:"next_after,omitempty" doc:"continues the search; absent after the last secret"`
}

// evaluate updates i from the stored values. It leaves i without open steps only if all secrets were searched.
func (r Runner) evaluate(ctx context.Context, i *Incident) error {
	for after := ""; i.Tracked; {
		var e Evaluation
		if err := r.API.Do(ctx, engine.VerbWrite, i.Path()+"/evaluate", map[string]any{"after": after}, &e); err != nil {
			return err
		}
		r.merge(i, e.Incident)
		if i.Left() == 0 && e.Incident.Left() > 0 {
			return errAdded
		}
		if after = e.Next; after == "" || i.Left() > 0 {
			break
		}
	}
	return nil
}

// merge adopts the stored steps, except for actions that another caller has added or reopened: this caller has not confirmed those.
func (r Runner) merge(i, stored *Incident) {
	i.Target, i.Scope = stored.Target, stored.Scope
	for n, s := range stored.Steps {
		if n == len(i.Steps) {
			if !s.passive() && !s.Settled() {
				return
			}
			i.Steps = append(i.Steps, Step{})
		}
		own := i.Steps[n]
		if own.Settled() && !s.passive() && (own.State != Done || s.Stamp.By != ByCluster) {
			s.Progress = own.Progress
		}
		i.Steps[n] = s
		if r.Tell != nil && s.State != Begun && (s.State != own.State || s.Stamp.Note != own.Stamp.Note) {
			r.Tell(n, s)
		}
	}
}

// passive reports whether the step only waits, and so needs no confirmation.
func (s Step) passive() bool { return s.Kind == Replace || s.Kind == Await || s.Kind == Review }

// manual reports whether a user performs the step, so that a Runner has nothing to try.
func (s Step) manual() bool {
	return s.Kind == Replace && s.ByValue || s.Kind == Review && s.State == Waiting && s.Stamp.Note == forReview
}

// Runnable reports whether a Runner has a step to try.
func (i *Incident) Runnable() bool {
	for n, s := range i.Steps {
		if !s.Settled() && !s.manual() && i.blocker(n) < 0 {
			return true
		}
	}
	return false
}

// Leaks reports whether a leaked value is known to be stored or valid.
func (i *Incident) Leaks() bool {
	return slices.ContainsFunc(i.Steps, func(s Step) bool { return s.Leaked != "" })
}

// Warnings says what the settled steps have not achieved.
func (i *Incident) Warnings() (all []string) {
	all = i.incompleteLogs()
	for n, s := range i.Steps {
		switch {
		case i.Drill || !s.Settled():
		case s.Kind == Freeze && s.State == Undone && i.Open():
			all = append(all, fmt.Sprintf("The suspension of %s is lifted, so whoever still has its login can read new values. "+
				"'conclave incident run %d --repeat %d' suspends it again.", s.Target, i.ID, n+1))
		case s.Leaked != "":
			all = append(all, fmt.Sprintf("Step %d is %s, and %s still has a leaked value in %s.", n+1, s.State, s.Target, s.Leaked))
		case s.Kind != Replace && s.Kind != Rotate && s.Kind != RotateNow:
		case s.Stamp.Note == NoteDeleted:
			all = append(all, fmt.Sprintf("%s is deleted. Its values stay valid until you revoke them at the provider.", s.Target))
		case !s.ByValue:
			all = append(all, fmt.Sprintf("Whether %s still has a leaked value is unknown, because the incident has no fingerprints for it.", s.Target))
		}
	}
	return all
}
