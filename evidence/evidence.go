// Package evidence builds compliance reports: it collects what an auditor asks for, and judges it by control. The CLI and the
// web UI both use it.
//
// Invariant: a report has no permissions of its own. It uses the caller's token.
//
// Invariant: a report claims no more than was measured. Anything that could not be read, was truncated, or does not cover the
// whole period is listed in its Limits, and a missing part never looks like an empty one.
//
// Start at Gather, then read frameworks.go, topics.go and Report.Sheet.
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
	"github.com/conclave-secrets/conclave/internal/audit/auditlog"
	"github.com/conclave-secrets/conclave/internal/audit/sharelog"
	"github.com/conclave-secrets/conclave/internal/format/humanize"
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

// A Search is a summary of the audit logs of all nodes.
type Search struct {
	Uses    []audit.Use       `json:"uses"`
	Back    time.Time         `json:"back_to,omitzero"`
	Begins  time.Time         `json:"begins_at,omitzero"`
	More    bool              `json:"more"`
	Damaged int               `json:"damaged"`
	Missing map[string]string `json:"missing,omitempty"`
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
	if g.Summary = question[insight.Summary](g, "summary", "the summary", nil); g.Summary != nil {
		g.Until = g.Summary.Now
	}
	g.Chains = part[auditlog.Status](g, auditlog.StatusPath, "the verification of the audit logs", nil)
	if g.Alerts = part[Alerts](g, "sys/alerts/search", "the alerts", url.Values{"state": {"all"}}); g.Alerts != nil {
		g.Alerts.All = where(g.Alerts.All, func(a Alert) bool { return a.State == "open" || !a.Time.Before(since) })
	}
	g.Safeguards = question[insight.Safeguards](g, "safeguards", "MFA, approvals and suspensions", all())
	g.findings()
	g.holders()
	g.review()
	g.Unused = question[insight.Unused](g, "unused", "unused grants, accounts and secrets", all())
	g.Active = question[insight.Active](g, "active", "the active identities", all())
	g.Changes = question[insight.Changes](g, "changed", "the changed secrets", all("within", fmt.Sprint(max(int64(g.Until.Sub(since)/time.Second), 1))))
	g.Bounds = question[insight.Bounds](g, "bounds", "the violations", all())
	g.Rules = part[insight.Rules](g, rule.Mount, "the rules and exceptions", nil)
	if g.Incidents = part[incident.Lines](g, incident.Mount, "the incidents", nil); g.Incidents != nil {
		g.Incidents.Incidents = slices.DeleteFunc(g.Incidents.Incidents,
			func(l incident.Line) bool { return !l.Closed.At.IsZero() && l.Closed.At.Before(since) })
	}
	if g.Reads = g.search("reads", "read", audit.OutcomeOK); g.Reads != nil {
		g.Reads.Uses = slices.DeleteFunc(g.Reads.Uses,
			func(u audit.Use) bool { return strings.HasPrefix(u.Path, "sys/") || strings.HasPrefix(u.Path, "auth/") })
	}
	g.Writes, g.Deletions, g.Refusals = g.search("writes", "write", audit.OutcomeOK), g.search("deletions", "delete",
		audit.OutcomeOK), g.search("refusals", "", audit.OutcomeDenied)
	g.security()
	g.events()
	if !g.answered {
		return nil, g.first
	}
	if g.Chains != nil && g.Chains.Running() { // the first request has started the verification of a large log
		g.Chains = part[auditlog.Status](g, auditlog.StatusPath, "the verification of the audit logs", nil)
	}
	g.dropUnsurveyed()
	g.noteSpans()
	g.noteCuts()
	g.Controls = g.assess(f)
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

func (g *collector) limit(format string, args ...any) {
	if said := fmt.Sprintf(format, args...); !slices.Contains(g.Limits, said) {
		g.Limits = append(g.Limits, said)
	}
}

func part[A any](g *collector, path, what string, query url.Values) *A {
	answer := new(A)
	err := g.ask(path, query, answer)
	if err == nil {
		g.answered = true
		return answer
	}
	g.Failed++
	if g.first == nil {
		g.first = err
	}
	g.limit("The report lacks %s, because reading %s failed: %v.", what, path, err)
	return nil
}

func question[A any](g *collector, name, what string, query url.Values) *A {
	return part[A](g, insight.Find(name).Path(""), what, query)
}

func (g *collector) findings() {
	var mounts struct {
		Secret map[string]struct{ Type string }
	}
	if err := g.ask("sys/internal/ui/mounts", nil, &mounts); err != nil {
		g.limit("The report lacks the findings of secret scanning, because listing the mounts failed: %v.", err)
	}
	for _, path := range slices.Sorted(maps.Keys(mounts.Secret)) {
		if mounts.Secret[path].Type != "findings" {
			continue
		}
		if sum := part[struct{ Risks map[string]int }](g, path+"summary", "the findings in "+path, nil); sum != nil {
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
	h := question[insight.Holders](g, "holders", "the access review", all())
	for h != nil && h.Next != "" && len(h.Holders.Rows) < maxHolders {
		page := question[insight.Holders](g, "holders", "part of the access review", all("after", h.Next))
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

func (g *collector) search(what, operation string, outcome audit.Outcome) *Search {
	s := part[Search](g, "sys/audit/search", "the audit logs",
		url.Values{"summary": {"true"}, "all_nodes": {"true"}, "since": {g.Since.Format(time.RFC3339)}, "operation": {operation}, "outcome": {string(outcome)}})
	if s == nil {
		return nil
	}
	for _, node := range slices.Sorted(maps.Keys(s.Missing)) {
		g.limit("The audit log of node %s is missing, because the node did not respond.", g.nameOf(node))
	}
	if !s.Begins.IsZero() {
		g.limit("The period is incomplete: %s.", auditlog.NotSearched(s.Begins))
	}
	if s.Damaged > 0 {
		g.limit("The audit logs have damaged lines: run 'conclave audit verify'.")
	}
	if s.More {
		g.limit("The search for %s stopped at records from %s, so earlier ones are not counted. 'conclave audit query' finds the rest.",
			what, humanize.ShortStamp(s.Back))
	}
	return s
}

func (r *Report) nameOf(node string) string {
	for i := 0; r.Chains != nil && i < len(r.Chains.Chains); i++ {
		if c := r.Chains.Chains[i]; c.ID == node {
			return c.Name
		}
	}
	return node
}

// dropUnsurveyed removes the parts that are empty only because a large cluster has had no inventory scan yet.
func (g *collector) dropUnsurveyed() {
	if g.Unused != nil && g.Unused.Pending || g.Active != nil && g.Active.Pending || g.Changes != nil && g.Changes.Pending ||
		g.Bounds != nil && g.Bounds.Pending {
		g.Unused, g.Active, g.Changes, g.Bounds, g.Failed = nil, nil, nil, nil, g.Failed+1
		g.limit("The report lacks the cluster-wide lists of secrets and identities, because the first inventory scan has not finished: " +
			"run 'conclave report refresh'.")
	}
}

// basis returns the freshness data of the insight reports, or nil if there are none.
func (r *Report) basis() *insight.Basis {
	switch {
	case r.Unused != nil:
		return &r.Unused.Basis
	case r.Active != nil:
		return &r.Active.Basis
	case r.Changes != nil:
		return &r.Changes.Basis
	case r.Bounds != nil:
		return &r.Bounds.Basis
	}
	return nil
}

// knowsUnused reports whether usage has been recorded for long enough to list anything as unused.
func knowsUnused(b *insight.Basis) bool {
	return !b.UsesSince.IsZero() && b.Now.Sub(b.UsesSince) >= insight.Quarter
}

// noteSpans records which parts do not cover the period.
func (g *collector) noteSpans() {
	if b := g.basis(); b != nil {
		if !b.Surveyed.IsZero() {
			g.limit("Cluster-wide counts and lists of secrets and identities are from an inventory scan that began at %s.", humanize.ShortStamp(b.Surveyed))
		}
		if b.UsesSince.IsZero() {
			g.limit("No usage has been recorded yet, so nothing is known to be used or unused.")
		} else if b.UsesSince.After(g.Since) {
			g.limit("Usage has been recorded only since %s, which is after the period began.", humanize.ShortStamp(b.UsesSince))
		}
		if !knowsUnused(b) {
			g.limit("Usage has been recorded for less than 90 days, so nothing can be listed as unused yet.")
		}
	}
	if g.Active != nil && g.Until.Sub(g.Since) > insight.Quarter+time.Hour {
		g.limit("The list of active identities covers the last 90 days, not the whole period.")
	}
	if g.Bounds != nil && g.Bounds.Outdated {
		g.limit("Rules or exceptions have changed since the secrets were checked.")
	}
	var earliest time.Time
	for _, s := range []*Search{g.Reads, g.Writes, g.Deletions, g.Refusals} {
		for i := 0; s != nil && i < len(s.Uses); i++ {
			if first := s.Uses[i].First; earliest.IsZero() || first.Before(earliest) {
				earliest = first
			}
		}
	}
	if !earliest.IsZero() {
		g.limit("The earliest audit record counted is from %s. Only the files that the current nodes still keep were searched.",
			humanize.ShortStamp(earliest))
	}
	g.limit("Policies, rules and violations are the current ones. The report does not show what they were earlier in the period.")
}

func (g *collector) noteCuts() {
	if s := g.Safeguards; s != nil && s.MFA != nil {
		cut(g, "users", s.MFA.Users)
	}
	if s := g.Safeguards; s != nil && s.Suspended != nil {
		cut(g, "suspensions", *s.Suspended)
	}
	if g.Holders != nil {
		cut(g, "holders", g.Holders.Holders)
		for _, p := range g.Holders.Policies {
			cut(g, "rules of the policy "+p.Name, p.Rules)
		}
	}
	if g.Unused != nil {
		cut(g, "unused grants", g.Unused.Grants)
		cut(g, "unused accounts", g.Unused.Accounts)
		cut(g, "unused secrets", g.Unused.Secrets)
	}
	if g.Active != nil {
		cut(g, "active identities", g.Active.Identities)
	}
	if g.Changes != nil {
		cut(g, "changed secrets", g.Changes.Secrets)
	}
	if g.Bounds != nil {
		cut(g, "violations", g.Bounds.Broken)
		cut(g, "violations that an exception allows", g.Bounds.Excepted)
	}
}

func cut[T any](g *collector, what string, l insight.List[T]) {
	if l.More {
		g.limit("The list of %s is truncated after %d, and there may be more.", what, len(l.Rows))
	} else if l.Total > len(l.Rows) {
		g.limit("The list of %s is truncated after %d of %d.", what, len(l.Rows), l.Total)
	}
}
