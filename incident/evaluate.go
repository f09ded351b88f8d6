package incident

import (
	"context"
	"fmt"
	"slices"
	"strings"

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
		s.Approved = s.Approved && (own.Approved || s.Settled())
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
func (s Step) passive() bool {
	return s.Kind == Replace || s.Kind == RevokeEarlier || s.Kind == Await || s.Kind == Review || s.Unapproved()
}

// NeedsPerson reports whether the step cannot be finished without a decision or manual work.
func (s Step) NeedsPerson() bool {
	waits := s.State == Waiting && (strings.HasPrefix(s.Stamp.Note, forPerson) || strings.HasPrefix(s.Stamp.Note, forRequest))
	return !s.Settled() && (s.Unapproved() || s.Kind == Review || s.Kind == Replace || waits)
}

// ConfirmedState returns the state of a step that a person settles with a reason, instead of running it.
func (s Step) ConfirmedState() State {
	if s.Changes != nil || s.Kind == Replace || s.IsAtProvider() {
		return Done
	}
	return Skipped
}

// IsAtProvider reports whether the step may need work in another system, which the cluster cannot check, so a person confirms it.
func (s Step) IsAtProvider() bool { return s.Kind == RevokeLogin || s.Kind == RevokeEarlier }

// WasConfirmed reports whether a person has settled the step with a reason.
func (s Step) WasConfirmed() bool {
	return s.Settled() && strings.HasPrefix(s.Stamp.Note, "confirmed: ")
}

// manual reports whether a user performs the step, so that a Runner has nothing to try.
func (i *Incident) manual(s Step) bool {
	if s.Kind == Replace && s.ByValue {
		return true
	}
	if s.Unapproved() && !i.Drill {
		return true
	}
	needsConfirmation := s.Kind == Review || s.IsAtProvider()
	return needsConfirmation && s.State == Waiting && strings.HasPrefix(s.Stamp.Note, forPerson)
}

// Runnable reports whether a Runner has a step to try.
func (i *Incident) Runnable() bool {
	for n, s := range i.Steps {
		if !s.Settled() && !i.manual(s) && i.blocker(n) < 0 {
			return true
		}
	}
	return false
}

// Leaks reports whether a leaked value is known to be stored or valid.
func (i *Incident) Leaks() bool {
	return slices.ContainsFunc(i.Steps, func(s Step) bool { return s.Leaked != "" })
}

// Warnings says what was not examined, and what the settled steps have not achieved.
func (i *Incident) Warnings() (all []string) {
	for _, omission := range i.Assess().Omissions() {
		all = append(all, notExamined+omission.Text)
	}
	for n, s := range i.Steps {
		switch {
		case i.Drill || !s.Settled():
		case s.Kind == Freeze && s.State == Undone && i.Open() && !i.revokedLogin(s.Target):
			all = append(all, fmt.Sprintf("The suspension of %s is lifted, so whoever still has its login can read new values. "+
				"'conclave incident run %d --repeat %d' suspends it again.", s.Target, i.ID, n+1))
		case s.Leaked != "":
			all = append(all, fmt.Sprintf("Step %d is %s, and %s still has a leaked value in %s.", n+1, s.State, s.Target, s.Leaked))
		case s.Kind != Replace && s.Kind != Rotate && s.Kind != RotateNow:
		case s.Stamp.Note == NoteDeleted:
			all = append(all, fmt.Sprintf("%s is deleted. Its values stay valid until you revoke them at the provider.", s.Target))
		}
	}
	return all
}

// revokedLogin reports whether the leaked credentials of an identity no longer work.
func (i *Incident) revokedLogin(who string) bool {
	return slices.ContainsFunc(i.Steps, func(s Step) bool { return s.Kind == RevokeLogin && s.Target == who && s.State == Done })
}
