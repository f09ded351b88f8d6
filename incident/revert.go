package incident

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/audit/auditevent"
	"github.com/conclave-secrets/conclave/internal/audit/auditlog"
	"github.com/conclave-secrets/conclave/internal/audit/undoapi"
)

// This file runs the steps for changes.

const forReview = "for a person: revert it or accept it, and then confirm the step with a reason"

// revert reverts each change of the step, even after one has failed.
func (x *attempt) revert() error {
	var failures []error
	for _, c := range x.step.changes() {
		if err := x.revertOne(c); x.API.Passing(err) || x.ctx.Err() != nil {
			return err
		} else if err != nil {
			failures = append(failures, fmt.Errorf("%s: %w", c.Path, err))
		}
	}
	if len(failures) > 1 {
		return fmt.Errorf("%d changes remain, such as %w", len(failures), failures[0])
	}
	return errors.Join(failures...)
}

func (x *attempt) revertOne(c Change) error {
	found, err := reversals(x.ctx, x.API, cmp.Or(c.Ticket, "unknown"))
	if err != nil {
		return err
	}
	r, verb, fields := found[0], engine.VerbWrite, map[string]any{}
	switch {
	case r.Pending && r.Manual != "":
		return errors.New(adviceFor(r.Manual, r))
	case r.Planned != undoapi.Digest(c.Path, c.By, c.What, c.At):
		return errors.New("the step does not match its ticket")
	case !r.Pending:
		return nil
	case x.incident.Drill && r.Created:
		return x.write(r.Path, nil, "delete")
	case x.incident.Drill:
		return x.write(r.Path, nil)
	case r.Created:
		verb, fields = engine.VerbDelete, nil
	}
	for name, value := range r.Fields {
		fields[name] = value
	}
	if err := x.API.Do(x.ctx, verb, r.Path, fields, nil); err != nil {
		return err
	}
	if found, err = reversals(x.ctx, x.API, c.Ticket); err == nil && found[0].Pending {
		err = errors.New("it still differs from its earlier state: " + found[0].Command)
	}
	return err
}

// addLateChanges adds steps for what the suspects have changed since the plan, once the last of them is locked out. Nobody has
// confirmed those steps, so they revert nothing.
func (x *attempt) addLateChanges() (lacksNode bool, _ error) {
	i, who := x.incident, suspects{}
	who.add("", i.Scope.Who, i.Scope.LogName)
	for n, s := range i.Steps {
		if s.Kind == Recheck {
			who.add("", s.Target)
		} else if n != x.n && s.LocksOut() && !s.Settled() && !s.HasRevoked() {
			return false, nil
		}
	}
	if i.Drill || len(i.Scope.Examined) == 0 {
		return false, nil
	}
	h := readHistory(x.ctx, x.API, i.Since, auditevent.Changing, "")
	if h.gaps != nil {
		x.result = strings.TrimPrefix(x.result+"; "+h.gaps[0], "; ")
	}
	var changed subjects
	for _, r := range h.records {
		if _, is := who.made(r); is && r.Seq > i.Scope.Examined[r.Node] {
			changed.note(r, "the plan did not have it; open an incident for whoever has gained access by it")
		}
	}
	p := &planner{Incident: &Incident{}, ctx: x.ctx, api: x.API}
	if h.lacksNode {
		p.add(searchStep(i.Scope.Who))
	}
	if err := p.addChangeSteps(changed.all); err != nil || !slices.ContainsFunc(p.Steps, func(s Step) bool { return !i.has(s) }) {
		return h.lacksNode, err
	}
	if err := p.addBeneficiaries(&Incident{Steps: slices.Concat(i.Steps, p.Steps)}); err != nil {
		return false, err
	}
	return h.lacksNode, x.extend(p.Incident)
}

const searched = "the logs of all nodes have been searched"

// searchStep is a review that settles itself once all nodes respond.
func searchStep(who string) Step {
	return Step{Kind: Review, Target: auditlog.StatusPath, Changes: &[]Change{{Path: auditlog.StatusPath, By: who,
		What: "may have made further changes, which only a missing audit log has", Advice: "bring its node back, or confirm this step to go on without it"}}}
}

func (s Step) searches() bool { return s.Kind == Review && s.Target == auditlog.StatusPath }

// review returns what the step waits for.
func (x *attempt) review() (waits string, _ error) {
	if !x.step.searches() || x.incident.Drill {
		return forReview, nil
	}
	if lacksNode, err := x.addLateChanges(); err != nil || lacksNode {
		return "for a node's audit log, or for a person to confirm the step without it", err
	}
	x.result = searched
	return "", nil
}

// OpenChanges reports whether the step has changes that may still let the attacker in.
func (s Step) OpenChanges() bool { return s.Changes != nil && !s.Settled() }

// LocksOut reports whether the step ends a suspect's access.
func (s Step) LocksOut() bool { return s.Kind == Freeze || s.Kind == RevokeToken }
