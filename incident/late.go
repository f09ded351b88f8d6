package incident

import (
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/audit"
)

// This file repeats the search of the audit logs once the suspects are locked out. Nobody has confirmed the steps that it adds, so
// each waits for a person.

// addLateChanges adds steps for the changes that the plan does not have. complete reports that all audit logs were searched.
func (x *attempt) addLateChanges() (complete bool, _ error) {
	i := x.incident
	for n, s := range i.Steps {
		if n != x.n && s.LocksOut() && s.MayAdmit() && !s.Unapproved() {
			return false, nil
		}
	}
	if i.Drill || i.Scope.Who == "" {
		return false, nil
	}
	p, err := newPlanner(x.ctx, x.API, i)
	if err != nil || !p.cluster.Decides && len(i.Scope.Examined) == 0 {
		return false, err
	}
	v := p.newInvestigation()
	v.suspects.add(suspicion{}, i.Scope.Who, i.Scope.LogName)
	for _, s := range i.Steps { // the search finds those again whom a suspect has set up
		if s.Kind == Recheck && s.Of == "" && !i.has(Step{Kind: Freeze, Target: s.Target}) {
			v.suspects.add(suspicion{}, s.Target)
		}
	}
	if err := v.run(i.Scope.Who); err != nil {
		return false, err
	}
	if err := p.addBeneficiaries(&Incident{Steps: slices.Concat(i.Steps, p.Steps)}); err != nil {
		return false, err
	}
	p.finish()
	if !i.gainsFrom(p.Incident) {
		return !p.lacksRecords, nil
	}
	return !p.lacksRecords, x.extend(p.Incident)
}

// hidesChanges reports whether a search may find more once the step is settled: the suspect stays active, or a deleted secret may be back.
func (s Step) hidesChanges() bool {
	return s.LocksOut() && s.State == Skipped && s.Asks == "" ||
		slices.ContainsFunc(s.changes(), func(c Change) bool { return c.What == "deleted "+c.Path || c.What == "destroyed "+c.Path })
}

// lateness returns why a step asks although it is harmless, or "".
func (p *planner) lateness() string {
	if p.earlier == nil {
		return ""
	}
	return "the plan did not have it"
}

// isKnown reports whether a repeated search finds nothing new about a subject.
func (p *planner) isKnown(s *subject) bool {
	if p.earlier == nil || s.last.Seq > p.earlier.Scope.Examined[s.last.Node] {
		return false
	}
	return slices.ContainsFunc(p.earlier.Steps, func(step Step) bool {
		return slices.ContainsFunc(step.changes(), func(c Change) bool {
			removed := step.Kind == Revert && step.Asks == "" && hasContents(c.Path) && strings.Contains(c.What, "created ")
			same := c.Path == s.Path && (s.writes != nil || c.What == s.What)
			return same || removed && strings.HasPrefix(s.Path, contentsOf(c.Path))
		})
	})
}

// wasListedOnly reports whether Wish.Review has kept the first search from following a request.
func (p *planner) wasListedOnly(r audit.Brief) bool {
	return p.earlier != nil && slices.ContainsFunc(p.earlier.Steps, func(step Step) bool {
		return slices.ContainsFunc(step.changes(), func(c Change) bool { return c.At.Equal(r.Time) && strings.HasPrefix(c.Advice, notReverted+askedFor) })
	})
}

// hasChange reports whether an incident, which may be nil, has a step for a change.
func (i *Incident) hasChange(c Change) bool {
	return i != nil && slices.ContainsFunc(i.Steps, func(step Step) bool {
		return slices.ContainsFunc(step.changes(), func(known Change) bool {
			return known.Path == c.Path && known.What == c.What && known.Advice == c.Advice
		})
	})
}
