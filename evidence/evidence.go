// Package evidence builds compliance reports: it collects what an auditor asks for, and judges it by control. The CLI and the
// web UI both use it.
//
// Invariant: a report has no permissions of its own. It uses the caller's token.
//
// Invariant: a report claims no more than was measured. Each control begins with the parts that its topics are based on, and has
// "no gap found" only if each was read in full, for the whole period. Anything else is listed in the report's Limits, and a missing
// part never looks like an empty one.
//
// Start at Gather, then read parts.go, control.go, frameworks.go, topics.go and Report.Sheet.
package evidence

import (
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/audit"
	"github.com/conclave-secrets/conclave/incident"
	"github.com/conclave-secrets/conclave/insight"
	"github.com/conclave-secrets/conclave/internal/access/review"
	"github.com/conclave-secrets/conclave/internal/audit/assessment"
	"github.com/conclave-secrets/conclave/internal/audit/auditlog"
	"github.com/conclave-secrets/conclave/internal/audit/sharelog"
	"github.com/conclave-secrets/conclave/internal/plugin/safeguard"
	"github.com/conclave-secrets/conclave/rule"
)

// Ask reads an API path, and decodes the response's data into out.
type Ask func(path string, query url.Values, out any) error

// A Report is a compliance report. A part that could not be read is nil.
type Report struct {
	For string `json:"for"`
	// Cluster is the cluster's id and the address that was used. The caller of Gather sets it.
	Cluster string    `json:"cluster"`
	Since   time.Time `json:"since"`
	Until   time.Time `json:"until"`
	Limits  []string  `json:"limits"`
	// Failed counts the parts that could not be read.
	Failed int `json:"parts_missing"`
	// Coverage says which audit records of the period, and which other existing data, could not be examined. It has no findings, and
	// leaves out what a cluster cannot measure at all: the controls have those.
	Coverage assessment.Summary `json:"coverage"`

	Summary   *insight.Summary `json:"summary"`
	Holders   *insight.Holders `json:"holders"`
	Unused    *insight.Unused  `json:"unused"`
	Active    *insight.Active  `json:"active"`
	Changes   *insight.Changes `json:"changed"`
	Rules     *insight.Rules   `json:"rules"`
	Bounds    *insight.Bounds  `json:"bounds"`
	Incidents *incident.Lines  `json:"incidents"`

	Reads     *Search   `json:"audit_reads"`
	Writes    *Search   `json:"audit_writes"`
	Deletions *Search   `json:"audit_deletions"`
	Refusals  *Search   `json:"audit_refusals"`
	Events    *eventLog `json:"audit_events"`

	// Grants are the current ones, and Decisions those of the period.
	Grants    *review.Grants    `json:"grants"`
	Decisions []review.Decision `json:"review_decisions"`

	Alerts     *Alerts             `json:"alerts"`
	Safeguards *insight.Safeguards `json:"safeguards"`
	Security   *safeguard.Report   `json:"security"`
	KeyHolders *sharelog.Holders   `json:"key_holders"`
	Chains     *auditlog.Status    `json:"audit_chains"`
	// Findings counts the unresolved findings of secret scanning by risk. It is nil if the caller can read no findings mount.
	Findings map[string]int `json:"findings"`
	// Standbys is nil until CiteStandbys is called.
	Standbys []Standby `json:"standby_sites"`

	Controls []Control `json:"controls"`

	parts map[part]*partCoverage
}

// Alerts are those that are open, or occurred in the period.
type Alerts struct {
	All []Alert `json:"alerts"` // the most urgent first
}

// An Alert is an anomaly, a read of a honeytoken, or an expiry.
type Alert struct {
	ID             uint64    `json:"id"`
	Kind           string    `json:"kind"`
	Severity       string    `json:"severity"`
	State          string    `json:"state"`
	Time           time.Time `json:"time"`
	Sentence       string    `json:"sentence"`
	AcknowledgedBy string    `json:"acknowledged_by,omitempty"`
	Note           string    `json:"note,omitempty"`
}

// open returns the open alerts of a severity.
func (a *Alerts) open(severity string) []Alert {
	return where(a.All, func(x Alert) bool { return x.State == "open" && x.Severity == severity })
}

func where[T any](all []T, wanted func(T) bool) []T {
	return slices.DeleteFunc(slices.Clone(all), func(x T) bool { return !wanted(x) })
}

// maxHolders limits the number of entries that the access review fetches.
const maxHolders = 50_000

type collector struct {
	*Report
	ask      Ask
	answered bool
	first    error
}

// Gather collects the evidence for the period from since to now. It fails only if nothing at all could be read.
func Gather(ask Ask, f *Framework, since, now time.Time) (*Report, error) {
	g := &collector{Report: &Report{For: f.Name, Since: since.UTC(), Until: now.UTC(), Limits: []string{}}, ask: ask}
	g.Summary = question[insight.Summary](g, "summary", summaryPart, nil)
	if g.Summary != nil {
		g.Until = g.Summary.Now
	}
	g.Chains = read[auditlog.Status](g, auditlog.StatusPath, string(chainsPart), nil, chainsPart)
	g.alerts()
	g.safeguards()
	g.findings()
	g.holders()
	g.review()
	g.Unused = question[insight.Unused](g, "unused", unusedPart, all())
	g.Active = question[insight.Active](g, "active", activePart, all())
	within := max(int64(g.Until.Sub(since)/time.Second), 1)
	g.Changes = question[insight.Changes](g, "changed", changesPart, all("within", fmt.Sprint(within)))
	g.Bounds = question[insight.Bounds](g, "bounds", boundsPart, all())
	g.Rules = read[insight.Rules](g, rule.Mount, string(rulesPart), nil, rulesPart)
	g.Incidents = read[incident.Lines](g, incident.Mount, string(incidentsPart), nil, incidentsPart)
	if g.Incidents != nil {
		g.Incidents.Incidents = slices.DeleteFunc(g.Incidents.Incidents,
			func(l incident.Line) bool { return !l.Closed.At.IsZero() && l.Closed.At.Before(since) })
	}
	g.Reads = g.search(readsPart, "read", audit.OutcomeOK)
	if g.Reads != nil {
		g.Reads.Uses = slices.DeleteFunc(g.Reads.Uses,
			func(u audit.Use) bool { return strings.HasPrefix(u.Path, "sys/") || strings.HasPrefix(u.Path, "auth/") })
	}
	g.Writes = g.search(writesPart, "write", audit.OutcomeOK)
	g.Deletions = g.search(deletionsPart, "delete", audit.OutcomeOK)
	g.Refusals = g.search(refusalsPart, "", audit.OutcomeDenied)
	g.security()
	g.events()
	if !g.answered {
		return nil, g.first
	}
	if g.Chains != nil && g.Chains.Running() { // the first request has started the verification of a large log
		g.Chains = read[auditlog.Status](g, auditlog.StatusPath, string(chainsPart), nil, chainsPart)
	}
	g.dropUnsurveyed()
	g.noteUnverified()
	g.noteUnchecked()
	g.noteSpans()
	g.noteCuts()
	g.assess(f)
	return g.Report, nil
}

// all returns the query for the maximum number of rows.
func all(more ...string) url.Values {
	query := url.Values{"limit": {"1000"}}
	for i := 0; i < len(more); i += 2 {
		query.Set(more[i], more[i+1])
	}
	return query
}

// read returns the response that has the data of some parts. If the request fails, it returns nil, and the report lacks them.
func read[A any](g *collector, path, what string, query url.Values, parts ...part) *A {
	answer := new(A)
	if err := g.ask(path, query, answer); err != nil {
		g.Failed++
		if g.first == nil {
			g.first = err
		}
		g.lack(what, fmt.Sprintf("reading %s failed: %v", path, err), parts...)
		return nil
	}
	g.answered = true
	for _, p := range parts {
		g.examined(p)
	}
	return answer
}

func question[A any](g *collector, name string, p part, query url.Values) *A {
	return read[A](g, insight.Find(name).Path(""), string(p), query, p)
}

// alertsKept is how many alerts a cluster keeps.
const alertsKept = 1000

func (g *collector) alerts() {
	g.Alerts = read[Alerts](g, "sys/alerts/search", string(alertsPart), url.Values{"state": {"all"}}, alertsPart)
	if g.Alerts == nil {
		return
	}
	if len(g.Alerts.All) >= alertsKept {
		g.qualify(alertsPart, "The cluster keeps only %d alerts, so less urgent ones of the period may be gone.", alertsKept)
	}
	g.Alerts.All = where(g.Alerts.All, func(a Alert) bool { return a.State == "open" || !a.Time.Before(g.Since) })
}

func (g *collector) safeguards() {
	path := insight.Find("safeguards").Path("")
	s := read[insight.Safeguards](g, path, "MFA, approvals and suspensions", all(), mfaPart, approvalsPart, suspendedPart)
	g.Safeguards = s
	if s == nil {
		return
	}
	expect := func(p part, present bool) {
		if !present {
			g.lack(string(p), "your policies deny the paths that show them", p)
		}
	}
	expect(mfaPart, s.MFA != nil)
	expect(approvalsPart, s.Approvals != nil)
	expect(suspendedPart, s.Suspended != nil)
}

func (g *collector) findings() {
	var mounts struct {
		Secret map[string]struct{ Type string }
	}
	if err := g.ask("sys/internal/ui/mounts", nil, &mounts); err != nil {
		g.lack(string(findingsPart), fmt.Sprintf("listing the mounts failed: %v", err), findingsPart)
		return
	}
	g.examined(findingsPart)
	for _, path := range slices.Sorted(maps.Keys(mounts.Secret)) {
		if mounts.Secret[path].Type != "findings" {
			continue
		}
		if sum := read[struct{ Risks map[string]int }](g, path+"summary", "the findings in "+path, nil, findingsPart); sum != nil {
			if g.Findings == nil {
				g.Findings = map[string]int{}
			}
			for risk, n := range sum.Risks {
				g.Findings[risk] += n
			}
		}
	}
}

func (g *collector) holders() {
	h := question[insight.Holders](g, "holders", holdersPart, all())
	for h != nil && h.Next != "" && len(h.Holders.Rows) < maxHolders {
		page := read[insight.Holders](g, insight.Find("holders").Path(""), "part of the access review", all("after", h.Next), holdersPart)
		if page == nil {
			break
		}
		h.Holders.Total = len(h.Holders.Rows) + page.Holders.Total
		h.Holders.Rows, h.Policies, h.Next = append(h.Holders.Rows, page.Holders.Rows...), append(h.Policies, page.Policies...), page.Next
	}
	g.Holders = h
	if h != nil {
		slices.SortStableFunc(h.Policies, func(a, b insight.PolicyRules) int { return strings.Compare(a.Name, b.Name) })
		h.Policies = slices.CompactFunc(h.Policies, func(a, b insight.PolicyRules) bool { return a.Name == b.Name })
	}
}
