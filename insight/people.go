package insight

import (
	"fmt"
	"net/netip"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/internal/format/humanize"
	"github.com/conclave-secrets/conclave/internal/format/sheet"
)

// Access lists who can read a path.
type Access struct {
	Basis
	Path    string       `json:"path" doc:"the path that was checked"`
	Missing bool         `json:"missing,omitempty" doc:"no secret exists at the path"`
	Holders List[Holder] `json:"holders"`
}

// A Holder is a principal with policies: a user, a role, an entity, a group, or tokens.
type Holder struct {
	Who      string    `json:"who"`
	Kind     string    `json:"kind"`
	Can      string    `json:"can" doc:"read, or on which condition"`
	Policy   string    `json:"policy"`
	Pattern  string    `json:"pattern"`
	Until    time.Time `json:"until,omitzero"`
	LastRead time.Time `json:"last_read,omitzero"`
}

func (a *Access) Sheet() *sheet.Sheet {
	s := a.sheet("Who can read " + a.Path)
	t := s.Add("", "Nobody can read it.", "who", "kind", "can", "policy", "rule", "last read")
	if a.Missing {
		t.Say("There is no secret at %s. These identities could read one there.", a.Path)
	}
	a.Holders.fill(t, func(h Holder) []any {
		if !h.Until.IsZero() {
			h.Can += " until " + humanize.ShortStamp(h.Until)
		}
		return []any{h.Who, h.Kind, h.Can, h.Policy, h.Pattern, a.ago(h.LastRead)}
	})
	s.Note("Anyone who can write policies, users or roles can give themselves access. Batch tokens are not stored, so only their roles are shown.")
	return s
}

// Unused lists the grants, accounts and secrets that have been unused for some time.
type Unused struct {
	Basis
	For      int64         `json:"for" doc:"in seconds"`
	Grants   List[Grant]   `json:"grants"`
	Accounts List[Account] `json:"accounts"`
	Secrets  List[Secret]  `json:"secrets"`
}

// A Grant is a rule of a policy.
type Grant struct {
	Policy  string    `json:"policy"`
	Pattern string    `json:"pattern"`
	Holders int       `json:"holders" doc:"users, roles, entities and groups that have the policy"`
	Last    time.Time `json:"last_use,omitzero"`
	Since   time.Time `json:"unused_since" doc:"the latest of its last use, the last change of its policy, and the start of usage recording"`
}

// An Account is a user or a role.
type Account struct {
	Who      string    `json:"who"`
	Kind     string    `json:"kind"`
	Policies []string  `json:"policies"`
	Last     time.Time `json:"last_use,omitzero"`
	Since    time.Time `json:"unused_since" doc:"as for a grant"`
}

func (a *Unused) Sheet() *sheet.Sheet {
	d := time.Duration(a.For) * time.Second
	s := a.sheet("Unused for " + humanize.Age(d))
	a.Grants.fill(s.Add("Grants", "None.", "policy", "rule", "holders", "last use", "unused for"), func(g Grant) []any {
		return []any{g.Policy, g.Pattern, g.Holders, a.ago(g.Last), a.age(g.Since)}
	})
	a.Accounts.fill(s.Add("Accounts", "None.", "who", "kind", "policies", "last use", "unused for"), func(x Account) []any {
		return []any{x.Who, x.Kind, strings.Join(x.Policies, " "), a.ago(x.Last), a.age(x.Since)}
	})
	a.secrets(s.Add("Secrets", "None."), a.Secrets)
	if a.UsesSince.IsZero() || a.Now.Sub(a.UsesSince) < d {
		s.Note("That is less than %s, so nothing can count as unused yet. --for 0 shows what was unused longest.", humanize.Age(d))
	}
	return s
}

// Broad lists over-privileged identities, which can read far more than they do.
type Broad struct {
	Basis
	Identities List[Reach] `json:"identities" doc:"largest gap first"`
}

// Reach compares what an identity can read with what it has read within 90 days.
type Reach struct {
	Who       string    `json:"who"`
	Can       int       `json:"can_read" doc:"the number of secrets that it may read"`
	Estimated bool      `json:"estimated,omitempty" doc:"can_read was counted in a sample of the secrets"`
	Does      int       `json:"has_read" doc:"the number of secrets that it has read"`
	Policies  []string  `json:"policies"`
	First     time.Time `json:"first_seen"`
}

func (a *Broad) Sheet() *sheet.Sheet {
	s := a.sheet("Over-privileged identities")
	a.Identities.fill(s.Add("", "No identity can read both ten more secrets than it has read, and five times as many.", "who",
		"can read", "has read", "seen for", "policies"), func(r Reach) []any {
		can := fmt.Sprint(r.Can)
		if r.Estimated {
			can = "about " + can
		}
		return []any{sheet.Identity(r.Who), can, r.Does, a.age(r.First), strings.Join(r.Policies, " ")}
	})
	s.Note("'conclave report identity WHO' generates a narrower policy.")
	return s
}

// An Identity is one identity's activity. Times are rounded down to the hour.
type Identity struct {
	Basis
	Visitor
	Paths    List[Deed] `json:"paths" doc:"in mounts that store secrets, most recent first"`
	Narrower string     `json:"narrower_policy,omitempty" doc:"allows what the identity did within 90 days, and can replace all its policies except default"`
	WhyNot   string     `json:"no_narrower_policy,omitempty" doc:"why there is none"`
}

// A Visitor is an active identity: one that has made requests.
type Visitor struct {
	Who      string         `json:"who"`
	Name     string         `json:"display_name,omitempty" doc:"in the audit log"`
	Role     string         `json:"role,omitempty"`
	Entity   string         `json:"entity_id,omitempty"`
	Policies []string       `json:"policies"`
	First    time.Time      `json:"first_seen"`
	Last     time.Time      `json:"last_seen"`
	Networks []netip.Prefix `json:"networks"`
	Read     int            `json:"has_read" doc:"secrets within 90 days"`
}

// A Deed is an access event: an operation on a path.
type Deed struct {
	Path      string    `json:"path"`
	Operation string    `json:"operation"`
	Secret    string    `json:"secret,omitempty" doc:"the secret that the path returned"`
	Written   string    `json:"written,omitempty" doc:"the secret that it wrote there"`
	Last      time.Time `json:"last"`
}

func (a *Identity) Sheet() *sheet.Sheet {
	s := a.sheet(a.Who)
	t := s.Add("", "")
	t.Row("identity", a.Who)
	t.Row("in the audit log", a.Name)
	t.Row("policies", strings.Join(a.Policies, " "))
	t.Row("first seen", a.First)
	t.Row("last seen", a.Last)
	t.Row("from", networks(a.Networks))
	a.Paths.fill(s.Add("Operations on secrets", "Nothing.", "operation", "path", "last, to the hour"),
		func(d Deed) []any { return []any{d.Operation, d.Path, d.Last} })
	t = s.Add("A narrower policy", "")
	t.Note, t.Code = a.WhyNot, a.Narrower
	if a.Narrower != "" {
		t.Say("It allows the activity recorded in %s. Rarer needs, such as a yearly job, are missing. Use it in place of all policies except default:\n"+
			"  conclave report identity %s --policy | conclave policy write NAME -\n", humanize.Age(min(a.Now.Sub(a.First), a.Now.Sub(a.UsesSince), Quarter)),
			humanize.ShellWord(a.Who))
	}
	return s
}

// A Partner is a third party with restricted access.
type Partner struct {
	Name    string    `json:"name"`
	Who     string    `json:"who"`
	Paths   []string  `json:"paths"`
	Until   time.Time `json:"until"`
	Sponsor string    `json:"sponsor"`
	Overdue bool      `json:"review_overdue"`
}

// Outside lists external access: partners, and identities that connected from a public network.
type Outside struct {
	Basis
	Partners   []Partner     `json:"partners"`
	Identities List[Visitor] `json:"identities" doc:"with their external networks; most recent first"`
}

func (a *Outside) Sheet() *sheet.Sheet {
	s := a.sheet("External access")
	t := s.Add("Partners", "None.", "name", "who", "may read", "until", "sponsor", "review overdue")
	for _, p := range a.Partners {
		t.Row(p.Name, sheet.Identity(p.Who), strings.Join(p.Paths, " "), p.Until, p.Sponsor, humanize.YesNo(p.Overdue))
	}
	a.Identities.fill(s.Add("From public networks", "Nobody within 90 days.", "who", "from", "last seen", "has read", "policies"), func(v Visitor) []any {
		return []any{sheet.Identity(v.Who), networks(v.Networks), v.Last, v.Read, strings.Join(v.Policies, " ")}
	})
	s.Note("Behind a load balancer, the nodes must receive the clients' addresses, or all requests appear to be internal.")
	return s
}

// Piles reports token sprawl: the counts of tokens and leases.
type Piles struct {
	Basis
	Tokens List[Pile] `json:"tokens" doc:"by identity, highest count first"`
	Leases List[Pile] `json:"leases" doc:"by the path that issued them"`
}

// A Pile counts the active tokens of an identity, or the leases of a path.
type Pile struct {
	Of     string    `json:"of"`
	Count  int       `json:"count"`
	Day    int       `json:"of_last_day" doc:"how many were created within 24 hours"`
	Oldest time.Time `json:"oldest"`
}

func (a *Piles) Sheet() *sheet.Sheet {
	s := a.sheet("Tokens and leases")
	cells := func(p Pile) []any { return []any{p.Of, p.Count, p.Day, a.age(p.Oldest)} }
	a.Tokens.fill(s.Add("Tokens", "None.", "of", "alive", "made within a day", "oldest"), cells)
	a.Leases.fill(s.Add("Leases", "None.", "of", "alive", "made within a day", "oldest"), cells)
	s.Note("An application that logs in for each request accumulates tokens. Shorten its role's token_ttl, or use batch tokens.")
	return s
}
