package insight

import (
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/internal/format/humanize"
	"github.com/conclave-secrets/conclave/internal/format/sheet"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

// This file has the cluster-wide reports that an auditor asks for.

// Holders is the access review: who has which policies, and what those allow.
type Holders struct {
	Basis
	Holders  List[Holding] `json:"holders" doc:"sorted by name"`
	Policies []PolicyRules `json:"policies" doc:"the policies of these holders"`
	Next     string        `json:"next_after,omitempty" doc:"pass it as after to get the next page"`
	Kinds    []string      `json:"kinds,omitempty" doc:"the kinds of holders that the report covers"`
}

// A Holding is a user, a role, an entity, a group or tokens, with its policies.
type Holding struct {
	Who      string   `json:"who"`
	Kind     string   `json:"kind"`
	Policies []string `json:"policies" doc:"including those of its entity and groups"`
	Barred   bool     `json:"switched_off,omitempty" doc:"the identity is suspended"`
}

// PolicyRules are the rules of a policy, without their conditions.
type PolicyRules struct {
	Name    string           `json:"name"`
	Missing bool             `json:"missing,omitempty" doc:"no policy has this name, so it allows nothing"`
	Rules   List[PolicyRule] `json:"rules"`
}

// A PolicyRule allows or denies something on some paths.
type PolicyRule struct {
	Pattern      string `json:"pattern"`
	Capabilities string `json:"capabilities"`
	// Secrets is set if the rule allows reads, and some of its paths are in a mount that stores secrets.
	Secrets bool `json:"reads_secrets,omitempty" doc:"it allows reads in a mount that stores secrets"`
}

func (a *Holders) Sheet() *sheet.Sheet {
	s := a.sheet("Access review")
	reads := map[string][]string{}
	for _, p := range a.Policies {
		for _, r := range p.Rules.Rows {
			if r.Secrets {
				reads[p.Name] = append(reads[p.Name], r.Pattern)
			}
		}
	}
	t := s.Add("Holders", "Nobody has a policy.", "who", "kind", "policies", "may read secrets at")
	a.Holders.fill(t, func(h Holding) []any {
		const most = 8
		var at []string
		for _, name := range h.Policies {
			at = append(at, sliceops.First(reads[name], most+1)...)
		}
		if len(at) > most {
			at = append(at[:most], "and more")
		}
		if h.Barred {
			at = []string{"nowhere: it is suspended, has expired, or has a partner's terms instead"}
		}
		return []any{h.Who, h.Kind, strings.Join(h.Policies, " "), strings.Join(at, " ")}
	})
	t = s.Add("What their policies allow", "Nothing.", "policy", "path", "capabilities")
	for _, p := range a.Policies {
		for _, r := range p.Rules.Rows {
			t.Row(p.Name, r.Pattern, r.Capabilities)
		}
		if p.Missing {
			t.Row(p.Name, "", "none: there is no such policy")
		} else if left := p.Rules.Total - len(p.Rules.Rows); left > 0 {
			t.Row(p.Name, "", humanize.Count(left, "more rule")+", which 'conclave policy read' shows")
		}
	}
	s.Note("A deny rule, a more specific rule or a condition can override what another rule allows: 'conclave report access PATH' shows the result for one secret.")
	s.Note("Anyone who can write policies, users or roles can give themselves access. Batch tokens are not stored, so only their roles are shown.")
	return s
}

// Active are the identities that have made a request within 90 days.
type Active struct {
	Basis
	Identities List[Visitor] `json:"identities" doc:"most recent first"`
}

func (a *Active) Sheet() *sheet.Sheet {
	s := a.sheet("Active identities")
	a.Identities.fill(s.Add("", "No requests are recorded in the last 90 days.", "who", "first seen", "last seen",
		"secrets read in 90 days", "from", "policies"), func(v Visitor) []any {
		return []any{sheet.Identity(v.Who), v.First, v.Last, v.Read, networks(v.Networks), strings.Join(v.Policies, " ")}
	})
	s.Note("Times for identities are rounded down to the hour.")
	return s
}

// Changes are the most recently changed secrets.
type Changes struct {
	Basis
	Since   time.Time    `json:"since"`
	Secrets List[Secret] `json:"changed" doc:"most recent first"`
}

func (a *Changes) Sheet() *sheet.Sheet {
	s := a.sheet("Changed or rotated since " + humanize.ShortStamp(a.Since))
	a.Secrets.fill(s.Add("", "No secret has changed since "+humanize.ShortStamp(a.Since)+".", "secret", "kind", "version",
		"last change", "next rotation", "owner", "oldest credential", "its age"), func(x Secret) []any {
		return []any{sheet.Secret(x.Path), string(x.Kind), x.Version, x.LastChange, x.rotation(), x.Owner, x.OldestField, a.ageOf(x.Changed, x.AgeUnknown)}
	})
	s.Note("Only the last change of each secret is listed, and deleted secrets are omitted. In a secret with credentials, " +
		"only a new credential of known age counts as a change.")
	return s
}
