package insight

import (
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/internal/format/humanize"
	"github.com/conclave-secrets/conclave/internal/format/sheet"
)

// Safeguards are the controls on users' access. A part is absent if the caller's policies deny the routes that configure it.
type Safeguards struct {
	Basis
	MFA       *MFA              `json:"mfa,omitempty"`
	Approvals *Approvals        `json:"approvals,omitempty"`
	Suspended *List[Suspension] `json:"suspended,omitempty"`
}

// MFA describes who must use multi-factor authentication. It covers the auth methods for people: userpass, LDAP, GitHub, and those with an OIDC role.
type MFA struct {
	Methods  []AuthMethod  `json:"auth_methods"`
	Users    List[MFAUser] `json:"users" doc:"those with an account or a stored entity, unless suspended; those without MFA first"`
	Enforced int           `json:"enforced" doc:"users who need MFA to log in"`
	Enrolled int           `json:"enrolled" doc:"users who have a second factor"`
	Local    int           `json:"with_password" doc:"users whose password the cluster checks itself"`
}

// An AuthMethod is a mount at which people log in.
type AuthMethod struct {
	Path     string `json:"path"`
	Type     string `json:"type"`
	Enforced bool   `json:"enforced" doc:"every login there needs MFA"`
}

// An MFAUser is one login of a user.
type MFAUser struct {
	Who      string `json:"who"`
	Enforced bool   `json:"enforced"`
	Enrolled bool   `json:"enrolled"`
}

// Approvals lists what needs another user's approval.
type Approvals struct {
	Policies []ApprovalPolicy `json:"policies" doc:"policies that users may request temporarily"`
	Rules    List[Controlled] `json:"rules" doc:"policy rules with a control_group"`
}

// An ApprovalPolicy lets users request a policy temporarily.
type ApprovalPolicy struct {
	Policy    string   `json:"policy"`
	Approvers []string `json:"approvers" doc:"groups"`
	Approvals int      `json:"approvals"`
	Longest   int64    `json:"longest" doc:"in seconds"`
}

// Controlled is a policy rule whose requests need approvals.
type Controlled struct {
	Policy  string `json:"policy"`
	Pattern string `json:"pattern"`
}

// A Suspension is a name that cannot log in.
type Suspension struct {
	Who   string    `json:"who"`
	Since time.Time `json:"since,omitzero"`
}

// Sheet implements Answer. Its sections are the users, the auth methods, the approval policies, the rules and the suspensions.
func (a *Safeguards) Sheet() *sheet.Sheet {
	const denied = "Your policies deny this part."
	s := &sheet.Sheet{Title: "MFA, approvals and suspensions"}
	users, methods := s.Add("Users", denied, "who", "MFA required", "enrolled in MFA"), s.Add("Auth methods", denied, "path", "type", "MFA required of all")
	if m := a.MFA; m != nil {
		users.Empty, methods.Empty = "There are no users.", "No auth method for users is enabled."
		m.Users.fill(users, func(u MFAUser) []any { return []any{u.Who, humanize.YesNo(u.Enforced), humanize.YesNo(u.Enrolled)} })
		for _, method := range m.Methods {
			methods.Row(method.Path, method.Type, humanize.YesNo(method.Enforced))
		}
	}
	offers, rules := s.Add("Approval policies", denied, "policy", "approvers", "approvals", "longest"), s.Add("Paths that need approval", denied, "policy", "path")
	if p := a.Approvals; p != nil {
		offers.Empty, rules.Empty = "No policy can be requested.", "No policy rule needs an approval."
		for _, o := range p.Policies {
			offers.Row(o.Policy, strings.Join(o.Approvers, " "), o.Approvals, humanize.Age(time.Duration(o.Longest)*time.Second))
		}
		p.Rules.fill(rules, func(c Controlled) []any { return []any{c.Policy, c.Pattern} })
	}
	t := s.Add("Suspended", denied, "who", "since")
	if a.Suspended != nil {
		t.Empty = "Nobody is suspended."
		a.Suspended.fill(t, func(x Suspension) []any { return []any{x.Who, x.Since} })
	}
	s.Note("An identity provider may require its own MFA, which the cluster cannot see.")
	return s
}
