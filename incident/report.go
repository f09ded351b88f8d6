package incident

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/audit"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/issued"
	"github.com/conclave-secrets/conclave/internal/audit/auditlog"
	"github.com/conclave-secrets/conclave/internal/format/humanize"
	"github.com/conclave-secrets/conclave/internal/format/sheet"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

// searchedSecrets limits the secrets for which the logs are searched, because each search may take ten seconds.
const searchedSecrets = 10

// Gather copies the audit records that concern an open incident from all nodes, and stores them with the incident. It also
// finds out which credentials still work.
func (r Runner) Gather(ctx context.Context, i *Incident) error {
	if !i.Open() {
		return nil
	}
	e := &Evidence{Uses: []audit.Use{}, Acts: []audit.Brief{}}
	if i.Scope.LogName != "" {
		r.search(ctx, e, i.Since, map[string]any{"who": i.Scope.LogName, "summary": true})
	}
	for n, s := range i.Scope.Secrets {
		if n == searchedSecrets {
			e.Gaps = append(e.Gaps, fmt.Sprintf("Reads by others are listed only for the first %d secrets.", n))
			break
		}
		r.search(ctx, e, i.Since, map[string]any{"path": s.Read, "summary": true})
	}
	actors := []string{i.Opened.By}
	for _, s := range i.Steps {
		actors = append(actors, s.Stamp.By)
	}
	for _, who := range sliceops.SortedSet(actors) {
		if who != "" {
			r.search(ctx, e, i.Opened.At.Add(-time.Minute), map[string]any{"who": who, "operation": "write"})
		}
	}
	e.tidy()
	if err := r.API.Do(ctx, engine.VerbWrite, i.Path()+"/evidence", map[string]any{"evidence": e}, e); err != nil {
		return err
	}
	i.Evidence = e
	return r.refresh(ctx, i)
}

// maxSearches limits the requests of one summary, each of which may take ten seconds.
const maxSearches = 30

// search adds the matching records, and what could not be searched.
func (r Runner) search(ctx context.Context, e *Evidence, since time.Time, fields map[string]any) {
	fields["since"], fields["all_nodes"] = since.Format(time.RFC3339), true
	for n := 1; ; n++ {
		var found auditlog.Search
		if err := r.API.Do(ctx, engine.VerbRead, auditlog.SearchPath, fields, &found); err != nil {
			e.Gaps = append(e.Gaps, "The audit log could not be searched: "+err.Error()+".")
			return
		}
		e.Uses = append(e.Uses, found.Uses...)
		e.Acts = append(e.Acts, found.Records...)
		covered := found.Result()
		continues := found.Next != "" && fields["summary"] != nil && n < maxSearches
		if continues {
			covered = auditlog.Without(covered, auditlog.Remainder)
		}
		for _, omission := range covered.Omissions() {
			e.Gaps = append(e.Gaps, "The search of the audit logs is incomplete: "+omission.String()+".")
		}
		if !continues {
			return
		}
		fields["after"] = found.Next
	}
}

// tidy drops duplicate records, and those of the incident's own bookkeeping.
func (e *Evidence) tidy() {
	seen := map[[5]string]bool{}
	e.Uses = slices.DeleteFunc(e.Uses, func(u audit.Use) bool {
		key := [5]string{u.Who, u.User, u.Operation, u.Path, u.Outcome}
		defer func() { seen[key] = true }()
		return seen[key]
	})
	e.Acts = slices.DeleteFunc(e.Acts, func(b audit.Brief) bool {
		return b.Outcome == "" || strings.HasPrefix(b.Path, Mount+"/") && !strings.HasSuffix(b.Path, "/close") || b.Path == "sys/capabilities-self"
	})
	if len(e.Uses) > MaxRecords || len(e.Acts) > MaxRecords {
		e.Gaps = append(e.Gaps, fmt.Sprintf("Only %d entries of each kind are kept.", MaxRecords))
	}
	e.Uses, e.Acts = sliceops.First(e.Uses, MaxRecords), sliceops.First(e.Acts, MaxRecords)
	e.Gaps = sliceops.SortedSet(e.Gaps)
}

// Sheet shows who and what is affected, and the steps.
func (i *Incident) Sheet() *sheet.Sheet {
	s := &sheet.Sheet{Title: i.Title(), Notes: slices.Clone(i.Scope.Gaps)}
	warnings := i.Warnings()
	s.Notes = slices.DeleteFunc(s.Notes, func(gap string) bool { return slices.Contains(warnings, notExamined+gap) })
	if i.StillValid != nil { // that list is current
		s.Notes = slices.DeleteFunc(s.Notes, issued.IsOfSummary)
	}
	s.Notes = append(s.Notes, warnings...)
	if i.Tracked && i.Open() && i.Left() > 0 {
		s.Notes = append(s.Notes, i.Continuation())
	}
	t := s.Add("", "")
	t.Row("leaked", i.Target.String())
	if i.Scope.Who != "" && i.Target.Kind != OfIdentity {
		t.Row("of", sheet.Identity(i.Scope.Who))
	}
	if i.Why != "" {
		t.Row("why", i.Why)
	}
	t.Row("assumed since", i.Since)
	if i.Scope.Tokens > 0 {
		t.Row("tokens to revoke", i.Scope.Tokens)
	}
	for _, stamp := range []struct {
		name string
		Stamp
	}{{"opened", i.Opened}, {"confirmed", i.Confirmed}, {"closed", i.Closed}} {
		if !stamp.At.IsZero() {
			t.Row(stamp.name, strings.TrimSuffix(fmt.Sprintf("%s by %s: %s", humanize.ShortStamp(stamp.At), stamp.By, stamp.Note), ": "))
		}
	}
	none := "No secret is known to have been read."
	if i.StillValid != nil && len(i.StillValid.Left) > 0 {
		none = "No stored secret is known to have been read, but see the credentials that still work."
	}
	t = s.Add("Secrets", none, "secret", "kind", "changed", "owner")
	for _, x := range i.Scope.Secrets {
		t.Row(sheet.Secret(x.Path), string(x.Kind), x.Changed, x.Owner)
	}
	i.readers(s.Add("Readers", "None is known.", "who", "secret", "last read", "tokens", "learns of a change", "has also read"))
	if len(i.Scope.Leases) > 0 {
		t = s.Add("Leases to revoke", "", "lease")
		for _, id := range i.Scope.Leases {
			t.Row(id)
		}
	}
	i.addChangeTable(s)
	t = s.Add("Steps", "There is nothing to do.", "step", "what", "state", "note")
	for n, step := range i.Steps {
		note := step.Stamp.Note
		if step.Unapproved() && !step.Settled() {
			note = "needs a decision, because " + step.Asks
		}
		t.Row(n+1, step.Words(), string(step.State), note)
	}
	if r := i.StillValid; r != nil {
		addStillValid(s, r)
	}
	return s
}

func (i *Incident) addChangeTable(s *sheet.Sheet) {
	var t *sheet.Section
	for n, step := range i.Steps {
		for _, c := range step.changes() {
			if t == nil {
				t = s.Add("Changes", "", "step", "time", "who", "path", "what")
			}
			remark := c.Advice
			if step.Kind == Revert && step.State == Done && !step.WasConfirmed() && !i.Drill {
				remark = "reverted"
			}
			t.Row(n+1, c.At, sheet.Identity(c.By), c.Path, strings.TrimSuffix(c.What+" ("+remark+")", " ()"))
		}
	}
}

func addStillValid(s *sheet.Sheet, r *issued.Report) {
	t := s.Add("Credentials that still work", "None is known, apart from what unfinished or skipped steps cover.", "credential", "until", "what to do")
	for _, item := range r.Left {
		until := "it is revoked or replaced"
		if !item.Until.IsZero() {
			until = humanize.ShortStamp(item.Until)
		}
		t.Row(item.String(), until, item.Why)
	}
	for _, id := range r.Pending {
		t.Row("lease "+id, "its external system removes it", r.PendingAdvice())
	}
	if len(r.Stopped) > 0 {
		t = s.Add("Stopped until someone writes them again", "", "what", "what to do")
		for _, item := range r.Stopped {
			t.Row(item.String(), item.Why)
		}
	}
}

func (i *Incident) readers(t *sheet.Section) {
	for _, r := range i.Scope.Readers {
		also := strings.Join(r.Also, " ")
		if r.More > 0 {
			also += fmt.Sprintf(" and %d more", r.More)
		}
		t.Row(sheet.Identity(r.Who), r.Secret, r.Last, r.Tokens, r.How(), also)
	}
}

// outcome is the state of a step, unless a person has settled it without running it.
func (s Step) outcome() string {
	if s.WasConfirmed() && s.Kind != Replace && !s.IsAtProvider() {
		return "not run; " + s.Stamp.Note
	}
	return string(s.State)
}

// Report is the Sheet with a timeline.
func (i *Incident) Report() *sheet.Sheet {
	s := i.Sheet()
	t := s.Add("Timeline", "The audit log was not searched yet.", "time", "who", "what", "outcome", "record")
	e := cmp.Or(i.Evidence, &Evidence{})
	for _, u := range e.Uses {
		what := u.Operation + " " + u.Path
		if u.Times > 1 {
			what += fmt.Sprintf(", %d times until %s", u.Times, humanize.ShortStamp(u.Last))
		}
		t.Row(u.First, u.Who, what, u.Outcome, "")
	}
	for _, b := range e.Acts {
		t.Row(b.Time, b.Who, b.Operation+" "+b.Path, b.Outcome, fmt.Sprintf("%d at node %s", b.Seq, b.Node))
	}
	for n, step := range i.Steps {
		if step.Settled() {
			t.Row(step.Stamp.At, step.Stamp.By, fmt.Sprintf("step %d: %s", n+1, step.Words()), step.outcome(), "")
		}
	}
	slices.SortStableFunc(t.Rows, func(a, b []any) int { return a[0].(time.Time).Compare(b[0].(time.Time)) })
	if !e.Taken.IsZero() {
		t.Say("From the audit logs, as of %s. Each change names its record in a node's chain, which 'conclave audit verify' checks.",
			humanize.ShortStamp(e.Taken))
	}
	s.Notes = append(s.Notes, e.Gaps...)
	return s
}

// Sheet lists the incidents.
func (all *Lines) Sheet() *sheet.Sheet {
	s := &sheet.Sheet{Title: "Incidents"}
	t := s.Add("", "There are no incidents.", "id", "leaked", "opened", "by", "state")
	for _, l := range all.Incidents {
		state := fmt.Sprintf("open, %d of %s left", l.Left, humanize.Count(l.Steps, "step"))
		if l.Drill {
			state = "drill"
		} else if !l.Closed.At.IsZero() {
			state = "closed"
		}
		t.Row(sheet.Incident(l.ID), l.Target.String(), l.Opened.At, l.Opened.By, state)
	}
	return s
}
