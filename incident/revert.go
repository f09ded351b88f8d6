package incident

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/environments"
	"github.com/conclave-secrets/conclave/internal/audit/auditlog"
	"github.com/conclave-secrets/conclave/internal/audit/undoapi"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

// This file runs the steps for changes.

const (
	forReview  = forPerson + "revert it or accept it, and then confirm the step with a reason"
	forRequest = "for an approval; then run: conclave env apply "
)

// revert reverts each change of the step, even after one has failed. It returns the change requests that it waits for.
func (x *attempt) revert() (waits string, _ error) {
	var failures []error
	var requests []string
	for _, c := range x.step.changes() {
		request, err := x.revertOne(c)
		switch {
		case x.API.Passing(err) || x.ctx.Err() != nil:
			return "", err
		case err != nil:
			failures = append(failures, fmt.Errorf("%s: %w", c.Path, err))
		case request != "":
			requests = sliceops.AppendNew(requests, request)
		}
	}
	if len(failures) > 1 {
		return "", fmt.Errorf("%d changes remain, such as %w", len(failures), failures[0])
	}
	if failures != nil || requests != nil || !x.step.hidesChanges() {
		return strings.Join(requests, "; "), errors.Join(failures...)
	}
	_, err := x.addLateChanges()
	return "", err
}

func (x *attempt) revertOne(c Change) (waits string, _ error) {
	found, err := reversals(x.ctx, x.API, cmp.Or(c.Ticket, "unknown"))
	if err != nil {
		return "", err
	}
	r := found[0]
	switch {
	case r.Pending && r.Manual != "":
		return "", errors.New(adviceFor(r.Manual, r))
	case r.Planned != undoapi.Digest(c.Path, c.By, c.What, c.At):
		return "", errors.New("the step does not match its ticket")
	case !r.Pending:
		return "", nil
	case r.Request != "" && strings.HasPrefix(x.step.Stamp.Note, forRequest):
		return x.step.Stamp.Note, nil
	}
	request, err := x.sendReversal(r)
	if err != nil || x.incident.Drill {
		return "", err
	}
	if request != "" {
		return forRequest + request, nil
	}
	found, err = reversals(x.ctx, x.API, c.Ticket)
	if err == nil && found[0].Pending {
		err = errors.New(strings.TrimSuffix("it still differs from its earlier state: "+found[0].Command, ": "))
	}
	return "", err
}

// sendReversal returns the id of the change request that it has made instead, if an environment is protected.
func (x *attempt) sendReversal(r undoapi.Reversal) (request string, _ error) {
	path := cmp.Or(r.Request, r.Path)
	switch {
	case x.incident.Drill && r.Created:
		return "", x.check(path, "delete")
	case x.incident.Drill:
		return "", x.check(path, "update")
	case r.Created:
		return "", x.API.Do(x.ctx, engine.VerbDelete, path, nil, nil)
	}
	fields := map[string]any{}
	for name, value := range r.Fields {
		fields[name] = value
	}
	if !strings.HasPrefix(path, undoapi.RevertFieldsPath) {
		return "", x.API.Do(x.ctx, engine.VerbWrite, path, fields, nil)
	}
	fields["reason"] = fmt.Sprintf("incident %d: this reverts a change by a suspect", x.incident.ID)
	var result environments.Result
	err := x.API.Do(x.ctx, engine.VerbWrite, path, fields, &result)
	return result.Request, err
}

// searchStep is a review that settles itself once all audit logs can be searched.
func searchStep(who string) Step {
	return Step{Kind: Review, Target: auditlog.StatusPath, Changes: &[]Change{{Path: auditlog.StatusPath, By: who,
		What:   "may have made further changes, which only missing audit records show",
		Advice: "make them available, or confirm this step to go on without them"}}}
}

func (s Step) searches() bool { return s.Kind == Review && s.Target == auditlog.StatusPath }

// review returns what the step waits for.
func (x *attempt) review() (waits string, _ error) {
	if !x.step.searches() || x.incident.Drill {
		return forReview, nil
	}
	since := x.incident.Since // a short search shows whether the whole one is worth repeating
	probe := readHistory(x.ctx, x.API, since, filter{"until": since.Add(time.Second).Format(time.RFC3339)})
	if len(probe.gaps) > 0 {
		return "for the missing audit records, or for a person to confirm the step without them: " + probe.gaps[0], nil
	}
	complete, err := x.addLateChanges()
	if err != nil || !complete {
		return forReview, err
	}
	x.result = "all audit logs have been searched"
	return "", nil
}

// MayAdmit reports whether the attacker may still have a way in, because the step is not finished.
func (s Step) MayAdmit() bool {
	return s.OpenChanges() || s.LocksOut() && !s.Settled() && !s.HasRevoked()
}

// OpenChanges reports whether the step has changes that may still let the attacker in.
func (s Step) OpenChanges() bool { return s.Changes != nil && !s.Settled() }

// LocksOut reports whether the step ends a suspect's access.
func (s Step) LocksOut() bool {
	return s.Kind == Freeze || s.Kind == RevokeToken || s.Kind == RevokeIssued
}
