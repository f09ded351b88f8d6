// Package review has the types of the access review, in which a reviewer confirms or revokes each grant. The server, the web UI,
// the CLI and compliance reports share them; core/internal/feature/reviews has the routes. Start at Grant.
package review

import (
	"net/url"
	"strconv"
	"time"

	"github.com/conclave-secrets/conclave/internal/audit/auditevent"
)

// Base is the routes' path in the system mount.
const Base = "access-review/"

// DecisionsPath lists the stored decisions.
const DecisionsPath = "sys/" + Base + "decisions"

// Path returns the API path of "grants", "confirm" or "revoke": for the roles of a project or, with "", for the whole cluster.
func Path(project, route string) string {
	if project == "" {
		return "sys/" + Base + route
	}
	return "sys/" + Base + "projects/" + project + "/" + route
}

// Interval is how long a confirmation lasts.
const Interval = 90 * 24 * time.Hour

// MaxPage is the largest page of grants.
const MaxPage = 10_000

// A Subject says who has what: one policy, or the membership of one group.
type Subject struct {
	ID     string          `json:"id" doc:"the same for as long as the holder exists"`
	Kind   auditevent.Kind `json:"holder_type" doc:"user, entity, group or role"`
	Holder string          `json:"holder"`
	Policy string          `json:"policy,omitempty"`
	Group  string          `json:"group,omitempty" doc:"without policy: the holder is a member of it; with policy: only logins in this group of the provider get it"`
}

// Event returns an audit event about the grant.
func (s Subject) Event(action auditevent.Action) auditevent.Event {
	e := auditevent.Event{Action: action, Kind: s.Kind, Target: s.Holder, Group: s.Group}
	if s.Policy != "" {
		e.Policies = []string{s.Policy}
	}
	return e
}

// What describes the access in words, such as "the role admin".
func (s Subject) What() string {
	what := s.Event("").What()
	if s.Policy != "" && s.Group != "" {
		what += ", for the provider's group " + s.Group
	}
	return what
}

// A Grant is access that someone has been given directly, and that can be removed alone.
type Grant struct {
	Subject
	Logins    []string  `json:"logins,omitempty" doc:"of a holder that has several"`
	Gives     []string  `json:"gives,omitempty" doc:"for a membership: the policies of the group and its ancestors, unless they only deny"`
	Restricts []string  `json:"restricts,omitempty" doc:"the restrictions that revoking it would lift"`
	Confirmed *Decision `json:"confirmed,omitempty" doc:"the last confirmation"`
	Due       bool      `json:"due" doc:"nobody has confirmed it within 90 days, or it has changed since"`
	Own       bool      `json:"own,omitempty" doc:"it is the caller's, who cannot confirm it"`
}

// State is "due" or "confirmed".
func (g Grant) State() string {
	if g.Due {
		return "due"
	}
	return string(Confirmed)
}

// Grants is one page of the access review.
type Grants struct {
	Rows  []Grant `json:"grants" doc:"sorted by holder"`
	Total int     `json:"total" doc:"all grants in the review, regardless of filters"`
	Due   int     `json:"due" doc:"how many of those are due"`
	Next  string  `json:"next_after,omitempty" doc:"pass it as after to get the next page"`
}

// All joins all pages.
func All(read func(query url.Values, out *Grants) error) (*Grants, error) {
	all := &Grants{Rows: []Grant{}}
	for after, more := "", true; more; more = after != "" {
		var page Grants
		if err := read(url.Values{"limit": {strconv.Itoa(MaxPage)}, "after": {after}}, &page); err != nil {
			return nil, err
		}
		all.Rows, all.Total, all.Due, after = append(all.Rows, page.Rows...), page.Total, page.Due, page.Next
	}
	return all, nil
}

// A Verdict is what a reviewer has decided.
type Verdict string

// The verdicts.
const (
	Confirmed Verdict = "confirmed"
	Revoked   Verdict = "revoked"
)

// A Decision is the stored record of a verdict.
type Decision struct {
	Subject
	Verdict Verdict   `json:"decision" doc:"confirmed or revoked"`
	By      string    `json:"by"`
	At      time.Time `json:"at"`
	Note    string    `json:"note,omitempty"`
	Gives   []string  `json:"gives,omitempty" doc:"what a membership gave at that time"`
}

// Decisions has the last confirmation and the last revocation of each grant. The audit log has the earlier ones.
type Decisions struct {
	Rows []Decision `json:"decisions" doc:"newest first"`
}
