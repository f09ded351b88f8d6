package incidents

import (
	"cmp"
	"slices"

	"github.com/conclave-secrets/conclave/audit"
	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/deny"
	"github.com/conclave-secrets/conclave/incident"
	"github.com/conclave-secrets/conclave/insight"
	"github.com/conclave-secrets/conclave/internal/audit/assessment"
)

// A caller whose policies deny the target of an incident can neither see nor change the incident. If they deny another of its
// secrets, such as a copy, that step is masked and the caller can still take the others: a deny must not delay the response to a leak.

func hidesTarget(f deny.Filter, t incident.Target) bool {
	return t.Kind == incident.OfSecret && f.Secret(t.Name)
}

func hidesStep(f deny.Filter, s incident.Step) bool {
	return targetsPath(s) && f.Secret(s.Target)
}

// targetsPath reports whether a step's target is a path in a mount, as opposed to an identity or a token.
func targetsPath(s incident.Step) bool {
	return s.OnSecret() || s.OnCertificates() || s.Kind == incident.RevokeLeases
}

// checkTarget rejects a request for an incident about a hidden secret.
func checkTarget(c *core.Call, t incident.Target) error {
	f, err := deny.For(&c.Tokens)
	if err == nil && hidesTarget(f, t) {
		err = deny.ErrSecret
	}
	return err
}

// checkSteps rejects a request that adds or changes a step for a hidden secret.
func checkSteps(c *core.Call, steps ...incident.Step) error {
	f, err := deny.For(&c.Tokens)
	if err == nil && slices.ContainsFunc(steps, func(s incident.Step) bool { return hidesStep(f, s) }) {
		err = deny.ErrSecret
	}
	return err
}

// loadFor is loadEvaluation for a request.
func loadFor(c *core.Call, id string) (*evaluation, error) {
	e, err := loadEvaluation(c.Context, &c.Mounts, id)
	if err != nil {
		return nil, err
	}
	return e, checkTarget(c, e.Target)
}

func maskedLines(f deny.Filter, all []incident.Line) []incident.Line {
	all = without(all, func(l incident.Line) bool { return hidesTarget(f, l.Target) })
	for n := range all {
		all[n].Closed.Note = f.Text(all[n].Closed.Note)
	}
	return all
}

// masked returns a copy of an incident without the secrets that the caller's policies deny. Steps keep their numbers.
func masked(c *core.Call, whole *incident.Incident) (*incident.Incident, error) {
	f, err := deny.For(&c.Tokens)
	if err != nil || !f.Active() {
		return whole, err
	}
	i := *whole
	var hidden []string
	for _, s := range i.Steps {
		if hidesStep(f, s) && !slices.Contains(hidden, s.Target) {
			hidden = append(hidden, s.Target)
		}
	}
	slices.SortFunc(hidden, func(a, b string) int { return cmp.Compare(len(b), len(a)) }) // one may begin with another
	i.Steps = slices.Clone(i.Steps)
	for n, s := range i.Steps {
		s.Stamp.Note = f.Text(s.Stamp.Note)
		s.Asks = f.Text(s.Asks)
		if s.Of != "" && f.Secret(s.Of) {
			s.Of = deny.Mask
		}
		if hidesStep(f, s) { // a Runner leaves a step of this form to a user
			s = incident.Step{Kind: incident.Replace, ByValue: true, Target: deny.Mask, Of: s.Of, State: s.State, Stamp: s.Stamp}
			s.Stamp.Note = "your policies deny this secret, so somebody else must take this step"
		}
		i.Steps[n] = s
		if s.Changes != nil {
			i.Steps[n] = maskedChanges(f, s)
		}
	}
	i.Why, i.Closed.Note, i.Confirmed.Note = f.Text(i.Why, hidden...), f.Text(i.Closed.Note, hidden...), f.Text(i.Confirmed.Note, hidden...)
	i.Scope, i.StillValid = maskedScope(f, i.Scope, hidden), maskedReport(f, i.StillValid)
	if e := i.Evidence; e != nil {
		i.Evidence = &incident.Evidence{Taken: e.Taken, Gaps: maskedTexts(f, e.Gaps, hidden),
			Uses: without(e.Uses, func(u audit.Use) bool { return f.Request(u.Path) }),
			Acts: without(e.Acts, func(b audit.Brief) bool { return f.Request(b.Path) })}
	}
	return &i, nil
}

func maskedScope(f deny.Filter, s incident.Scope, hidden []string) incident.Scope {
	s.Leases, s.Gaps = without(s.Leases, f.Lease), maskedTexts(f, s.Gaps, hidden)
	if s.Coverage != nil {
		covered := *s.Coverage
		covered.NotExamined = nil
		for _, n := range s.Coverage.NotExamined {
			covered.NotExamined = append(covered.NotExamined, assessment.Note{Subject: f.Text(n.Subject, hidden...), Text: f.Text(n.Text, hidden...)})
		}
		s.Coverage = &covered
	}
	s.Secrets = without(s.Secrets, func(x insight.Secret) bool { return f.Secret(x.Path) })
	s.Readers = without(s.Readers, func(r incident.Reader) bool { return f.Secret(r.Secret) })
	for n := range s.Readers {
		r := &s.Readers[n]
		r.Also = without(r.Also, f.Secret)
		if f.Policy(r.Policy) {
			r.Pattern = ""
		}
	}
	return s
}

func maskedTexts(f deny.Filter, texts, hidden []string) (all []string) {
	for _, text := range texts {
		all = append(all, f.Text(text, hidden...))
	}
	return all
}

func without[T any](all []T, hidden func(T) bool) []T {
	return slices.DeleteFunc(slices.Clone(all), hidden)
}
