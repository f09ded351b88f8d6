package events

import (
	"slices"
	"strconv"
	"strings"

	"github.com/conclave-secrets/conclave/core/internal/incidentlist"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/incident"
	"github.com/conclave-secrets/conclave/internal/audit/auditevent"
	"github.com/conclave-secrets/conclave/seal"
)

// aboutIncident replaces the fields of a request with what the incident is about, and with the step and its new state. Free text may
// contain the leaked value, and the audit log hashes accessors, so it has neither.
func aboutIncident(t *txn.Tx, r Request, e event) ([]event, error) {
	id, rest, _ := strings.Cut(strings.TrimPrefix(r.Path, incident.Mount+"/"), "/")
	i, err := planOf(t, id, r.Path == incident.Mount)
	if err != nil || i == nil || r.HashAll {
		return []event{e}, err
	}
	about := "the " + i.Target.Kind + " " + i.Target.Name
	if i.Target.Kind == incident.OfToken {
		about = strings.TrimSuffix("a token of "+i.Scope.Who, " of ")
	}
	if i.Drill {
		about += " (a drill)"
	}
	e.Changes = []auditevent.Change{{Field: "incident " + strconv.Itoa(i.ID), To: about}}
	if n, err := strconv.Atoi(strings.TrimPrefix(rest, "steps/")); err == nil && n >= 1 && n <= len(i.Steps) {
		s := i.Steps[n-1]
		step := string(s.Kind)
		if s.Kind != incident.RevokeToken {
			step += " " + s.Target
		}
		e.Changes = append(e.Changes, auditevent.Change{Field: "step", To: step})
		for name, value := range r.Fields {
			if state, _ := value.(string); name == "state" && slices.Contains(incident.States, incident.State(state)) {
				e.Changes = append(e.Changes, auditevent.Change{Field: name, To: state})
			}
		}
	}
	return []event{e}, nil
}

// planOf returns the plan with an id, or with staged the one that the batch stores. It returns nil if there is none.
func planOf(t *txn.Tx, id string, staged bool) (*incident.Incident, error) {
	if !staged {
		return incidentlist.Plans.Peek(t, id)
	}
	for _, op := range t.Batch.Operations {
		if op.Kind == fsm.OpPutRecord && strings.HasPrefix(string(op.Key), string(incidentlist.Plans.Prefix())) {
			value, err := t.OpenSealed(seal.TableRecord, op.Key, 0, op.Value)
			if err != nil {
				return nil, err
			}
			i := &incident.Incident{}
			return i, engine.DecodeJSON(value, i)
		}
	}
	return nil, nil
}
