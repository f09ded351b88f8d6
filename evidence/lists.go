package evidence

import (
	"archive/zip"
	"io"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/insight"
	"github.com/conclave-secrets/conclave/internal/audit/assessment"
	"github.com/conclave-secrets/conclave/internal/format/sheet"
)

// A list is a table behind the figures of a control. build returns nil if its part of the report is missing.
type list struct {
	name, title string
	parts       []part
	build       func(*Report) *sheet.Section
}

var lists = []list{
	{"access-review", "Access review", []part{holdersPart},
		func(r *Report) *sheet.Section { return section(r.Holders, 0) }},
	{"policies", "What the policies allow", []part{holdersPart},
		func(r *Report) *sheet.Section { return section(r.Holders, 1) }},
	{"review-decisions", "Decisions of the access review", []part{reviewPart}, (*Report).decisionList},
	{"review-due", "Grants that await a review", []part{reviewPart}, (*Report).dueList},
	{"unused-grants", "Policy rules unused for 90 days", []part{unusedPart},
		func(r *Report) *sheet.Section { return r.unusedList(0) }},
	{"unused-accounts", "Accounts unused for 90 days", []part{unusedPart},
		func(r *Report) *sheet.Section { return r.unusedList(1) }},
	{"unused-secrets", "Secrets unread for 90 days", []part{unusedPart},
		func(r *Report) *sheet.Section { return r.unusedList(2) }},
	{"active-identities", "Active identities", []part{activePart},
		func(r *Report) *sheet.Section { return section(r.Active, 0) }},
	{"mfa", "Users and MFA", []part{mfaPart}, func(r *Report) *sheet.Section { return section(r.Safeguards, 0) }},
	{"approval-policies", "Approval policies", []part{approvalsPart},
		func(r *Report) *sheet.Section { return section(r.Safeguards, 2) }},
	{"approval-rules", "Paths that need an approval", []part{approvalsPart},
		func(r *Report) *sheet.Section { return section(r.Safeguards, 3) }},
	{"approvals", "Access requests and decisions", []part{writesPart},
		func(r *Report) *sheet.Section { return usesList(approving, r.Writes) }},
	{"suspended", "Suspended identities", []part{suspendedPart},
		func(r *Report) *sheet.Section { return section(r.Safeguards, 4) }},
	{"offboarding", "Suspensions made and lifted", []part{writesPart, deletionsPart},
		func(r *Report) *sheet.Section { return usesList(suspending, r.Writes, r.Deletions) }},
	{"administration", "Administrative changes", []part{writesPart, deletionsPart},
		func(r *Report) *sheet.Section { return usesList(administers, r.Writes, r.Deletions) }},
	{"access-changes", "Who got and lost access", []part{eventsPart},
		func(r *Report) *sheet.Section { return r.eventList("access") }},
	{"safeguards", "Safeguards", []part{safeguardsPart}, (*Report).safeguardList},
	{"key-ceremonies", "Who initialised, unsealed, and entered key shares", []part{safeguardsPart, eventsPart},
		(*Report).ceremonyList},
	{"policy-changes", "Changes to policies", []part{eventsPart},
		func(r *Report) *sheet.Section { return r.eventList("policy") }},
	{"approval-events", "Who approved what, and why", []part{eventsPart},
		func(r *Report) *sheet.Section { return r.eventList("approval") }},
	{"reads", "Secret reads", []part{readsPart, writesPart},
		func(r *Report) *sheet.Section { return usesList(anyPath, r.secretReads()) }},
	{"writes", "Writes in secrets engines", []part{writesPart},
		func(r *Report) *sheet.Section { return usesList(inEngine, r.Writes) }},
	{"deletions", "Deletions in secrets engines", []part{deletionsPart},
		func(r *Report) *sheet.Section { return usesList(inEngine, r.Deletions) }},
	{"denials", "Denied requests", []part{refusalsPart},
		func(r *Report) *sheet.Section { return usesList(anyPath, r.Refusals) }},
	{"changed-secrets", "Secrets that were rotated or changed", []part{changesPart},
		func(r *Report) *sheet.Section { return section(r.Changes, 0) }},
	{"rules", "Compliance rules", []part{rulesPart}, func(r *Report) *sheet.Section { return section(r.Rules, 0) }},
	{"violations", "Violations", []part{boundsPart}, (*Report).violationList},
	{"exceptions", "Exceptions", []part{rulesPart}, (*Report).exceptionList},
	{"audit-logs", "Hash chains of the audit logs", []part{chainsPart}, (*Report).chainList},
	{"alerts", "Alerts", []part{alertsPart}, (*Report).alertList},
	{"incidents", "Incidents", []part{incidentsPart},
		func(r *Report) *sheet.Section { return section(r.Incidents, 0) }},
	{"standby-sites", "Standby sites and their drills", []part{standbysPart}, (*Report).standbyList},
}

// ListNames returns the names of all lists.
func ListNames() []string { return names(lists, func(l list) string { return l.name }) }

// findList returns the list with a name, or nil.
func findList(name string) *list {
	i := slices.IndexFunc(lists, func(l list) bool { return l.name == name })
	if i < 0 {
		return nil
	}
	return &lists[i]
}

// List returns a list by its name. It returns nil if there is none, or the report lacks its data.
func (r *Report) List(name string) *sheet.Section {
	l := findList(name)
	if l == nil {
		return nil
	}
	t := l.build(r)
	if t == nil {
		return nil
	}
	t.Title, t.Empty = l.title, "None."
	if r.ListCoverage(name).Verdict != assessment.Passed {
		t.Empty = "None were found, but not everything was examined."
	}
	return t
}

// ListCoverage is like the field Coverage, for the data of one list.
func (r *Report) ListCoverage(name string) assessment.Summary {
	l := findList(name)
	if l == nil {
		return assessment.Result{}.Summary()
	}
	return r.resultOf(l.parts).Summary()
}

// WithLists returns the sheet followed by all lists.
func (r *Report) WithLists() *sheet.Sheet {
	s := r.compose(0)
	for _, l := range lists {
		if t := r.List(l.name); t != nil {
			s.Sections = append(s.Sections, t)
		}
	}
	return s
}

// Archive writes a ZIP file with the printable report, and each list as CSV.
func (r *Report) Archive(w io.Writer) error {
	archive := zip.NewWriter(w)
	add := func(name string, write func(io.Writer) error) error {
		file, err := archive.CreateHeader(&zip.FileHeader{Name: name, Method: zip.Deflate, Modified: r.Until})
		if err != nil {
			return err
		}
		return write(file)
	}
	if err := add("report.html", r.Sheet().HTML); err != nil {
		return err
	}
	for _, l := range lists {
		if t := r.List(l.name); t != nil {
			if err := add(l.name+".csv", t.CSV); err != nil {
				return err
			}
		}
	}
	return archive.Close()
}

func section[A any, P interface {
	*A
	insight.Answer
}](part P, i int) *sheet.Section {
	if part == nil {
		return nil
	}
	return part.Sheet().Sections[i]
}

func (r *Report) unusedList(i int) *sheet.Section {
	if r.Unused == nil || !knowsUnused(&r.Unused.Basis) {
		return nil
	}
	return section(r.Unused, i)
}

func usesList(match func(string) bool, searches ...*Search) *sheet.Section {
	if slices.Contains(searches, nil) {
		return nil
	}
	t := &sheet.Section{Columns: []string{"who", "operation", "path", "times", "first", "last", "reasons"}}
	for _, u := range usesOf(match, searches...) {
		t.Row(u.Caller(), u.Operation, u.Path, u.Times, u.First, u.Last, strings.Join(u.Reasons, "; "))
	}
	return t
}

func (r *Report) violationList() *sheet.Section {
	if r.Bounds == nil {
		return nil
	}
	t := &sheet.Section{Columns: []string{"secret", "rule", "check", "why", "owner"}}
	for _, v := range r.Bounds.Broken.Rows {
		t.Row(sheet.Secret(v.Path), v.Rule, string(v.Check), v.Why, v.Owner)
	}
	return t
}

func (r *Report) exceptionList() *sheet.Section {
	if r.Rules == nil {
		return nil
	}
	return r.Rules.ExceptionSheet(r.Since).Sections[0]
}

func (r *Report) chainList() *sheet.Section {
	if r.Chains == nil {
		return nil
	}
	return r.Chains.Sheet().Sections[0]
}

func (r *Report) alertList() *sheet.Section {
	if r.Alerts == nil {
		return nil
	}
	t := &sheet.Section{Columns: []string{"id", "severity", "time", "what happened", "state", "by", "note"}}
	for _, a := range r.Alerts.All {
		t.Row(a.ID, a.Severity, a.Time, a.Sentence, a.State, a.AcknowledgedBy, a.Note)
	}
	return t
}
