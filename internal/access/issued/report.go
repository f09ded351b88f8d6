package issued

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

// An Item is a credential in a Report.
type Item struct {
	Kind     Kind      `json:"kind"`
	Path     string    `json:"path" doc:"where it was issued, or is managed"`
	ID       string    `json:"id,omitempty" doc:"its accessor or name"`
	Issued   time.Time `json:"issued,omitzero"`
	Until    time.Time `json:"valid_until,omitzero" doc:"when it expires"`
	Why      string    `json:"why,omitempty" doc:"why it stays valid, and what to do"`
	Policies string    `json:"policies,omitempty" doc:"of a token, comma-separated"`
}

func (i Item) String() string {
	return strings.TrimSpace(fmt.Sprintf("%s %s %s", i.Kind, i.Path, i.ID))
}

// MaxItems bounds each list of a Report.
const MaxItems = 1000

// A Report says what a revocation does beyond the identity's own tokens.
type Report struct {
	Revoked []Item       `json:"revoked,omitempty" doc:"credentials that the identity issued and that are revoked"`
	Left    []Item       `json:"left,omitempty" doc:"credentials that the identity issued and that stay valid"`
	More    int          `json:"more_left,omitempty" doc:"how many more stay valid than the 1000 that are listed"`
	Pending []string     `json:"pending_leases,omitempty" doc:"revoked leases whose credentials the external system has not removed yet"`
	Unknown map[Kind]int `json:"unknown_issuer,omitempty" doc:"how many credentials stay valid because an earlier release did not record their issuer"`

	Stopped   []Item `json:"stopped,omitempty" doc:"syncs, rotators and connections that do nothing until someone writes them again"`
	NotListed []Item `json:"not_listed,omitempty" doc:"kinds of credentials that may stay valid, but of which the cluster has no record"`
	OnCopy    bool   `json:"on_copy,omitempty" doc:"the cluster is a restored copy, so pending leases wait until it is adopted"`
}

// PendingAdvice says what becomes of the pending leases.
func (r *Report) PendingAdvice() string {
	if r.OnCopy {
		return "this cluster is a restored copy, and removes nothing until you run 'conclave operator adopt'"
	}
	return "the leader retries: check that system, or remove the credential there"
}

// Remaining returns one sentence for each credential that stays valid, or is stopped.
func (r *Report) Remaining() (lines []string) {
	for _, i := range r.Left {
		if i.Policies != "" {
			i.Why += "; it has the policies " + i.Policies
		}
		if !i.Until.IsZero() {
			i.Why += "; valid until " + i.Until.UTC().Format(time.RFC3339)
		}
		lines = append(lines, fmt.Sprintf("Not revoked: %s (%s).", i, i.Why))
	}
	for _, id := range r.Pending {
		lines = append(lines, fmt.Sprintf("Not removed from its external system yet: lease %s (%s).", id, r.PendingAdvice()))
	}
	for _, i := range r.Stopped {
		lines = append(lines, fmt.Sprintf("Stops until someone writes it again: %s (%s).", i, i.Why))
	}
	return append(lines, r.Gaps()...)
}

// Gaps returns the part of Remaining that names no single credential.
func (r *Report) Gaps() (lines []string) {
	if r.More > 0 {
		lines = append(lines, fmt.Sprintf("Not revoked: %d more.", r.More))
	}
	for _, i := range r.NotListed {
		lines = append(lines, fmt.Sprintf("Neither revoked nor listed: any %s of %s (%s).", i.Kind, i.Path, i.Why))
	}
	for _, kind := range slices.Sorted(maps.Keys(r.Unknown)) {
		lines = append(lines,
			fmt.Sprintf("Issuer unknown, so not revoked: %d of type %q from an earlier release. The audit log shows who issued them.", r.Unknown[kind], kind))
	}
	return lines
}

// maxSummaryLines is the maximum number of lines of each kind in a Summary.
const maxSummaryLines = 20

// Summary returns the first lines of Revoked and Remaining, for an incident's response plan.
func (r *Report) Summary() []string {
	var revoked []string
	for _, i := range r.Revoked {
		if i.Kind != Lease { // the plan lists leases separately
			revoked = append(revoked, fmt.Sprintf("The steps also revoke what it issued: %s.", i))
		}
	}
	cut := func(lines []string) []string {
		if len(lines) > maxSummaryLines {
			return append(lines[:maxSummaryLines], fmt.Sprintf("And %d more: 'conclave user inspect' lists them.", len(lines)-maxSummaryLines))
		}
		return lines
	}
	return append(cut(revoked), cut(r.Remaining())...)
}

// IsOfSummary reports whether a line of Summary names a credential.
func IsOfSummary(line string) bool {
	return strings.HasPrefix(line, "The steps also revoke what it issued: ") || strings.HasPrefix(line, "Not revoked: ")
}

// WhyService is Item.Why for a service credential that a revocation has not included.
const WhyService = "a service credential: replace it, or revoke all of them with --service-credentials"

// A Suspension is the response of sys/identity/off.
type Suspension struct {
	Name       string         `json:"name"`
	Identities []string       `json:"identities" doc:"the display names of all identities that match; if empty, the name is blocked in advance"`
	Since      time.Time      `json:"since,omitzero" doc:"when the suspension began"`
	Ended      int            `json:"ended_tokens" doc:"how many tokens this request revoked, with their child tokens and leases"`
	Mounts     map[string]int `json:"mounts,omitempty" doc:"the number of revoked tokens per auth method"`
	Again      bool           `json:"again" doc:"whether tokens remain; nodes of earlier releases revoke in batches and return true until none is left"`
	Unlisted   string         `json:"unlisted,omitempty" doc:"kinds of credentials that may stay valid but cannot be listed"`
	Report
}
