package incident

import (
	"fmt"
	"slices"

	"github.com/conclave-secrets/conclave/internal/audit/assessment"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

// This file records what a plan has examined, and derives the result of an incident from that and its steps.

// An incident with a suspect must account for these subjects.
const (
	subjectWrites = "the suspects' changes"
	subjectReads  = "the suspects' reads"
	subjectLogins = "the suspects' login credentials"
	subjectIssued = "what the suspects have issued"
)

// readsOf returns the part of subjectReads that concerns one identity.
func readsOf(who string) string { return "the reads of " + who }

// notExamined precedes the text of an omission among the warnings.
const notExamined = "Not examined: "

// omit records that a part of a subject was not examined. The text is a sentence with the next step. It is a gap too, because a cluster
// below feature level 11 stores only those.
func (p *planner) omit(subject, format string, args ...any) {
	p.coverage.Omit(subject, format, args...)
	p.gap(format, args...)
}

// finish orders the steps, and stores the coverage with the plan.
func (p *planner) finish() {
	p.order()
	p.Scope.Coverage = new(p.coverage.Summary())
}

// addCoverage adds the result of a later plan. A subject that it has examined completely loses its earlier omissions.
func (s *Scope) addCoverage(more *assessment.Summary) {
	if s.Coverage == nil || more == nil {
		return
	}
	all := assessment.Of()
	all.Examined(slices.Concat(s.Coverage.Examined, more.Examined)...)
	for _, n := range slices.Concat(s.Coverage.NotExamined, more.NotExamined) {
		if slices.Contains(more.Examined, n.Subject) {
			s.Gaps = sliceops.Remove(s.Gaps, n.Text)
		} else {
			all.Omit(n.Subject, "%s", n.Text)
		}
	}
	s.Coverage = new(all.Summary())
}

// gainsFrom reports whether a later plan has anything new for the incident.
func (i *Incident) gainsFrom(more *Incident) bool {
	if len(more.Scope.Secrets) > 0 || slices.ContainsFunc(more.Steps, func(s Step) bool { return !i.has(s) }) {
		return true
	}
	merged := Scope{Coverage: i.Scope.Coverage}
	merged.addCoverage(more.Scope.Coverage)
	return merged.Coverage != nil && !slices.Equal(merged.Coverage.NotExamined, i.Scope.Coverage.NotExamined)
}

// Assess returns the incident's result. Its findings are the steps that are left, and the leaked values and credentials that still work.
func (i *Incident) Assess() assessment.Result {
	r := assessment.Of()
	switch {
	case i.Scope.Coverage != nil:
		r.Include("the plan", i.Scope.Coverage.Result())
	case i.Target.Kind != OfSecret:
		r.Omit(subjectWrites, "The incident was opened before all nodes had feature level 11, so it covers only changes of settings and access. "+
			"'conclave audit query' lists all writes.")
	}
	for n, s := range i.Steps {
		step := fmt.Sprint("step ", n+1)
		switch {
		case !s.Settled():
			r.Fail(step, "it is not finished")
		case s.Leaked != "":
			r.Fail(step, "%s still has a leaked value in %s", s.Target, s.Leaked)
		case !i.Drill && s.unverified():
			r.Omit(s.Target, "Whether %s still has a leaked value is unknown, because the incident has no fingerprints for it.", s.Target)
		}
	}
	if valid := i.StillValid; valid != nil {
		for _, item := range valid.Left {
			r.Fail(item.String(), "it still works: %s", item.Why)
		}
		for _, gap := range valid.Gaps() {
			r.Omit(subjectIssued, "%s", gap)
		}
	}
	return r
}

// unverified reports whether the cluster could not compare the values that the step replaces with the leaked ones.
func (s Step) unverified() bool {
	replaces := s.Kind == Replace || s.Kind == Rotate || s.Kind == RotateNow
	return replaces && !s.ByValue && s.Stamp.Note != NoteDeleted && s.Stamp.Note != noteNewVersion
}
