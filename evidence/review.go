package evidence

import (
	"fmt"
	"net/url"
	"strings"

	"github.com/conclave-secrets/conclave/internal/access/review"
	"github.com/conclave-secrets/conclave/internal/format/sheet"
)

// review reads the current grants, and the decisions of the period. A policy from before 0.5.0 does not allow that, so a failure
// does not count in Report.Failed.
func (g *collector) review() {
	var decisions review.Decisions
	grants, err := review.All(func(query url.Values, out *review.Grants) error { return g.ask(review.Path("", "grants"), query, out) })
	if err == nil {
		err = g.ask(review.DecisionsPath, nil, &decisions)
	}
	if err != nil {
		g.lack(string(reviewPart), fmt.Sprintf("reading sys/%s failed: %v", review.Base, err), reviewPart)
		return
	}
	g.examined(reviewPart)
	g.Grants, g.Decisions = grants, where(decisions.Rows, func(d review.Decision) bool { return !d.At.Before(g.Since) })
}

func (a assessor) reviewed() {
	if !a.has(a.Grants != nil) {
		return
	}
	a.count("grants of roles, policies and group memberships", a.Grants.Total)
	for _, verdict := range []review.Verdict{review.Confirmed, review.Revoked} {
		a.count("grants "+string(verdict)+" in a review", len(where(a.Decisions, func(d review.Decision) bool { return d.Verdict == verdict })))
	}
	due := where(a.Grants.Rows, func(g review.Grant) bool { return g.Due })
	a.gap(len(due), "grant", "that no reviewer has confirmed within 90 days", names(due, func(g review.Grant) string { return g.Holder })...)
}

func (r *Report) decisionList() *sheet.Section {
	if r.Grants == nil {
		return nil
	}
	t := &sheet.Section{Columns: []string{"time", "reviewer", "decision", "holder", "access", "note", "grant"}}
	for _, d := range r.Decisions {
		t.Row(d.At, d.By, string(d.Verdict), d.Holder, d.What(), d.Note, d.ID)
	}
	return t
}

func (r *Report) dueList() *sheet.Section {
	if r.Grants == nil {
		return nil
	}
	t := &sheet.Section{Columns: []string{"holder", "type", "access", "gives", "grant"}}
	for _, g := range where(r.Grants.Rows, func(g review.Grant) bool { return g.Due }) {
		t.Row(g.Holder, string(g.Kind), g.What(), strings.Join(g.Gives, " "), g.ID)
	}
	return t
}
