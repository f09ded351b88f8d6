package evidence

import (
	"fmt"
	"slices"

	"github.com/conclave-secrets/conclave/internal/audit/assessment"
)

// A part is one source of a report's data. Topics and lists declare their parts, and each part counts as missing until it has been read.
type part string

const (
	summaryPart    part = "the summary"
	holdersPart    part = "the access review"
	reviewPart     part = "the decisions of the access review"
	unusedPart     part = "unused grants, accounts and secrets"
	activePart     part = "the active identities"
	changesPart    part = "the changed secrets"
	rulesPart      part = "the rules and exceptions"
	boundsPart     part = "the violations"
	incidentsPart  part = "the incidents"
	readsPart      part = "the audit records of reads"
	writesPart     part = "the audit records of writes"
	deletionsPart  part = "the audit records of deletions"
	refusalsPart   part = "the audit records of denials"
	eventsPart     part = "the audit events"
	chainsPart     part = "the verification of the audit logs"
	alertsPart     part = "the alerts"
	mfaPart        part = "the users and their MFA"
	approvalsPart  part = "the approval policies"
	suspendedPart  part = "the suspensions"
	safeguardsPart part = "the safeguards and key ceremonies"
	findingsPart   part = "the findings of secret scanning"
	standbysPart   part = "the standby sites"
)

// The sentences with which a control refers to the report's limits.
const (
	partMissing    = "This part is missing: see the limits of this report."
	recordsMissing = "Not all records were searched: see the limits of this report."
)

// partCoverage says how much of a part the report has.
type partCoverage struct {
	// result omits the data that could not be examined, although they exist or the audit log once had them.
	result assessment.Result
	// caveats are what each control that is based on the part says. They also have the limits that no operator can remove.
	caveats []string
}

func (r *Report) coverageOf(p part) *partCoverage {
	if r.parts == nil {
		r.parts = map[part]*partCoverage{}
	}
	if r.parts[p] == nil {
		r.parts[p] = &partCoverage{}
	}
	return r.parts[p]
}

// examined records that a part was read. That takes back no omission.
func (r *Report) examined(p part) { r.coverageOf(p).result.Examined(string(p)) }

// limit adds a sentence that concerns no control in particular.
func (r *Report) limit(format string, args ...any) {
	r.Limits = appendNew(r.Limits, fmt.Sprintf(format, args...))
}

// lack records that parts could not be read.
func (r *Report) lack(what, why string, parts ...part) {
	r.limit("The report lacks %s, because %s.", what, why)
	for _, p := range parts {
		c := r.coverageOf(p)
		c.result.Omit(string(p), "%s", why)
		c.caveats = appendNew(c.caveats, partMissing)
	}
}

// omit records that some data of a part could not be examined.
func (r *Report) omit(p part, format string, args ...any) {
	r.coverageOf(p).result.Omit(string(p), format, args...)
	r.qualify(p, format, args...)
}

// qualify records a limit of a part that repeating the report cannot remove. It affects the controls, but not Report.Coverage.
func (r *Report) qualify(p part, format string, args ...any) {
	r.limit(format, args...)
	c := r.coverageOf(p)
	c.caveats = appendNew(c.caveats, fmt.Sprintf(format, args...))
}

// include adds the omissions of a server's own result to a part. The controls get one caveat for all of them.
func (r *Report) include(p part, result assessment.Result, caveat string) {
	c := r.coverageOf(p)
	for _, note := range result.Omissions() {
		c.result.Omit(note.Subject, "%s", note.Text)
		c.caveats = appendNew(c.caveats, caveat)
	}
	r.Limits = appendNew(r.Limits, result.NotExamined()...)
}

// resultOf says what could not be examined of some parts.
func (r *Report) resultOf(parts []part) assessment.Result {
	all := assessment.Of()
	for _, p := range parts {
		c := r.parts[p]
		switch {
		case c == nil:
			all.Expect(string(p))
		case c.result.Verdict() == assessment.Passed:
			all.Examined(string(p))
		default:
			for _, note := range c.result.Omissions() {
				all.Omit(note.Subject, "%s", note.Text)
			}
		}
	}
	return all
}

func appendNew[T comparable](all []T, more ...T) []T {
	for _, one := range more {
		if !slices.Contains(all, one) {
			all = append(all, one)
		}
	}
	return all
}
