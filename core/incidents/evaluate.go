package incidents

import (
	"encoding/hex"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/incident"
)

// Invariant: after an evaluation, each secret that it has seen with a leaked value has a step that is open or was skipped.
// Every value of an affected secret has leaked, unless it is marked or confirmed as not secret (manual.go).

type evaluateRequest struct {
	byID
	After string `json:"after" doc:"next_after of the previous response"`
}

func evaluateIncident(c *core.Call, q *evaluateRequest) (*incident.Evaluation, error) {
	after, err := hex.DecodeString(q.After)
	if err != nil || len(after) > 0 && after[0] != byte(txn.SpaceSecret) {
		return nil, engine.Invalid("after is not the next_after of a response")
	}
	if len(after) == 0 {
		after = nil
	}
	e, err := loadFor(c, q.ID)
	if err != nil {
		return nil, err
	}
	c.Timely()
	next, err := e.evaluate(after)
	if err != nil {
		return nil, err
	}
	if err := e.save(); err != nil {
		return nil, err
	}
	i, err := e.response(c)
	return &incident.Evaluation{Incident: i, Next: hex.EncodeToString(next)}, err
}

// searchPage is how many secrets one evaluation searches for copies.
const searchPage = 1000

// evaluate checks all steps, and searches the page of secrets after a key. next is nil after the last page.
func (e *evaluation) evaluate(after fsm.Key) (next fsm.Key, err error) {
	if len(e.Prints) == 0 {
		return nil, e.checkSteps()
	}
	if err := e.checkSteps(); err != nil { // the search depends on which secrets are deleted
		return nil, err
	}
	if err := e.searchAffected(); err != nil {
		return nil, err
	}
	if err := e.addUnreplaced(); err != nil {
		return nil, err
	}
	if after == nil {
		if err := e.searchRecords(); err != nil {
			return nil, err
		}
	}
	next, err = txn.Slice(e.tx.View, fsm.Secrets, fsm.Key{byte(txn.SpaceSecret)}, after, searchPage, func(key fsm.Key) error {
		segments, err := e.tx.Barrier.Unblind(txn.SpaceSecret, key)
		if err != nil {
			return err
		}
		return e.addStepsFor(location{segments[0], strings.Join(segments[1:], "/")})
	})
	if err != nil {
		return next, err
	}
	return next, e.checkSteps()
}

// find returns the first step at a location that matches, or -1.
func (e *evaluation) find(at location, match func(incident.Step) bool) int {
	for n, other := range e.Locations {
		if other == at && match(e.Steps[n]) {
			return n
		}
	}
	return -1
}

func (e *evaluation) checkSteps() error {
	for n := range e.Locations {
		if err := e.checkStep(n); err != nil {
			return err
		}
	}
	return nil
}

// checkStep completes or reopens a step according to the values of its secret.
func (e *evaluation) checkStep(n int) error {
	step := &e.Steps[n]
	s, leaks, err := e.leaksOfStep(n)
	if err != nil {
		return err
	}
	step.Leaked = e.listOf(leaks)
	if step.State == incident.Skipped || step.State == incident.Undone {
		return nil
	}
	if step.State == incident.Done && (step.Leaked != "" || s != nil && step.Stamp.Note == incident.NoteDeleted) {
		e.reopen(n)
	}
	switch {
	case step.Kind != incident.Replace:
	case step.Leaked != "":
		note, err := e.instructions(n, s, leaks)
		if first := slices.IndexFunc(e.Steps, incident.Step.MayAdmit); first >= 0 {
			note = fmt.Sprint("for step ", first+1)
		}
		e.set(n, incident.Waiting, note)
		return err
	case step.ByValue && s == nil:
		e.set(n, incident.Done, incident.NoteDeleted)
	case step.ByValue && step.State != incident.Done:
		note, err := e.noteOfMarks(s)
		if err != nil {
			return err
		}
		e.set(n, incident.Done, note)
	}
	return nil
}

// leaksOfStep returns a step's secret, which may be nil, and the leaked values that the step must replace or revoke.
func (e *evaluation) leaksOfStep(n int) (*secret, []leak, error) {
	step := e.Steps[n]
	s, err := e.read(e.Locations[n])
	if err != nil || s == nil || !replaces(step) && step.Kind != incident.EndGrace {
		return s, nil, err
	}
	values := s.Values
	if step.Kind == incident.EndGrace {
		values = map[string][]byte{}
		for field, previous := range s.rotated {
			values[field] = []byte(previous)
		}
	}
	leaks, err := e.leaksIn(s, values)
	if err != nil {
		return nil, nil, err
	}
	rotated := len(leaks) > 0 && e.find(s.location, rotates) >= 0
	return s, slices.DeleteFunc(leaks, func(l leak) bool {
		automatic := rotated && s.rotates(l.Value)
		return automatic == (step.Kind == incident.Replace)
	}), nil
}

// maxListBytes is the room for the names of leaked values. The steps share it, so that an incident fits into its records.
const maxListBytes = 256 << 10

// listOf joins the names of leaked values.
func (e *evaluation) listOf(leaks []leak) string {
	var names []string
	for _, l := range leaks {
		names = append(names, l.Name)
	}
	names = slices.Compact(names)
	room := max(maxListBytes/len(e.Steps), 200)
	for n, name := range names {
		room -= len(name) + len(", ")
		if n > 0 && room < 0 {
			return fmt.Sprintf("%s and %d more", strings.Join(names[:n], ", "), len(names)-n)
		}
	}
	return strings.Join(names, ", ")
}

// reopen plans a step again, with the later ones for the same secret.
func (e *evaluation) reopen(first int) {
	for n := first; n < len(e.Steps); n++ {
		if s := e.Steps[n]; e.Locations[n] == e.Locations[first] && s.State == incident.Done && s.Kind != incident.RevokeEarlier {
			e.Steps[n].Version = 0
			e.set(n, incident.Planned, "the secret has a leaked value, although this step was done")
		}
	}
}

func (e *evaluation) set(n int, state incident.State, note string) {
	if s := &e.Steps[n]; s.State != state || s.Stamp.Note != note {
		s.State, s.Stamp = state, incident.Stamp{At: e.tx.Now().UTC(), By: incident.ByCluster, Note: note}
	}
}

// stepChanged follows a caller's change of a step's state. Values that were written before the attacker was locked out have leaked
// too, and so have those of a secret whose step is repeated.
func (e *evaluation) stepChanged(n int, before incident.Step) error {
	if !e.enabled {
		return nil
	}
	step := e.Steps[n]
	if isConfirmed(step) {
		if err := e.acceptAsNotSecret(n); err != nil {
			return err
		}
	}
	lockedOut := step.LocksOut() && step.HasRevoked() && !before.HasRevoked() || before.MayAdmit() && step.Settled()
	repeated := step.State == incident.Planned && before.State == incident.Done
	for other, s := range e.Steps {
		if s.ByValue && (lockedOut || repeated && other == n) && e.isSource(s) {
			if _, err := e.capture(other, time.Time{}); err != nil {
				return err
			}
		}
	}
	if lockedOut {
		return e.checkSteps()
	}
	return e.checkStep(n)
}

// lockedOutAt returns when the attacker lost the last way in, or zero if that is still to come.
func (e *evaluation) lockedOutAt() (last time.Time) {
	for _, s := range e.Steps {
		if s.LocksOut() && !s.HasRevoked() && !s.Unapproved() || s.MayAdmit() {
			return time.Time{}
		} else if (s.LocksOut() || s.Changes != nil) && s.Stamp.At.After(last) {
			last = s.Stamp.At
		}
	}
	return last
}
