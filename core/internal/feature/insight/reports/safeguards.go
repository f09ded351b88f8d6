package reports

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/approvals"
	"github.com/conclave-secrets/conclave/core/factors"
	"github.com/conclave-secrets/conclave/core/internal/principal"
	"github.com/conclave-secrets/conclave/core/internal/profile"
	"github.com/conclave-secrets/conclave/core/internal/roster"
	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/insight"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
)

// This file reports on MFA, approvals and suspensions.

func reportMFAAndApprovals(a *reportQuery, q *rowLimit) (*insight.Safeguards, error) {
	out := &insight.Safeguards{Basis: a.Basis}
	var failures [3]error
	if !a.denied.List("identity/mfa/login-enforcement/") {
		out.MFA, failures[0] = a.mfaCoverage(q.rows())
	}
	if !a.denied.Read("sys/" + core.ApprovalsPath + "offers") {
		out.Approvals, failures[1] = a.describeApprovalControls(q.rows())
	}
	if !a.denied.List("sys/identity/off/") {
		out.Suspended, failures[2] = a.listSuspensions(q.rows())
	}
	return out, errors.Join(failures[:]...)
}

// hasHumanUsers reports whether only users log in at a mount, as opposed to applications.
func hasHumanUsers(m *mounts.Mount) bool {
	return m != nil && m.Manifest.Login.Users == manifest.People
}

func (a *reportQuery) mfaCoverage(rows int) (*insight.MFA, error) {
	table, err := a.Mounts.Table()
	rules, failure := a.mfa.Rules()
	holders, unlisted := a.allPrincipals(a.storeReader)
	security, errProfile := profile.Get(a.Tx)
	if err := errors.Join(err, failure, unlisted, errProfile); err != nil {
		return nil, err
	}
	out := &insight.MFA{Methods: []insight.AuthMethod{}}
	audience := roster.NewAudience(a.Tokens)
	forPeople := map[string]bool{} // by accessor
	for _, m := range table.ByPath {
		if forPeople[m.Accessor], err = audience.HasPeople(m, ""); err != nil {
			return nil, err
		}
		if forPeople[m.Accessor] {
			out.Methods = append(out.Methods, insight.AuthMethod{Path: m.Path, Type: m.Type, Enforced: roster.Covered(rules, m, nil)})
		}
	}
	slices.SortFunc(out.Methods, func(a, b insight.AuthMethod) int { return strings.Compare(a.Path, b.Path) })
	users := topRows[insight.MFAUser]{order: func(a, b insight.MFAUser) int {
		return cmp.Or(oneIf(a.Enforced)-oneIf(b.Enforced), oneIf(a.Enrolled)-oneIf(b.Enrolled), strings.Compare(a.Who, b.Who))
	}}
	for _, h := range holders {
		login := h.login
		if h.alias != nil {
			login = h.alias()
		}
		if login == nil || h.blocked || !forPeople[login.MountAccessor] || a.denied.Account(h.who) {
			continue
		}
		m := table.ByAccessor(login.MountAccessor)
		u, err := a.mfaStatusOfUser(rules, m, login)
		if err != nil {
			return nil, err
		}
		strict, err := audience.CoveredByProfile(security, m, "", &storev1.Token{Policies: h.policies, Alias: login})
		if err != nil {
			return nil, err
		}
		u.Who, u.Enforced = h.who, u.Enforced || strict
		users.add(u)
		out.Enforced, out.Enrolled, out.Local = out.Enforced+oneIf(u.Enforced), out.Enrolled+oneIf(u.Enrolled), out.Local+oneIf(m.Manifest.Login.Passwords)
	}
	out.Users = users.list().First(rows)
	return out, nil
}

func (a *reportQuery) mfaStatusOfUser(rules *factors.Rules, m *mounts.Mount, login *storev1.Alias) (u insight.MFAUser, err error) {
	if len(rules.Methods) == 0 {
		return u, nil
	}
	person, err := a.Rights.People.Of(login)
	if err != nil {
		return u, err
	}
	u.Enforced = roster.Covered(rules, m, person)
	for _, method := range rules.Methods {
		e, err := a.mfa.Enrolment(method, person.ID)
		if err != nil {
			return u, err
		}
		u.Enrolled = u.Enrolled || e.Enrolled()
	}
	return u, nil
}

func (a *reportQuery) describeApprovalControls(rows int) (*insight.Approvals, error) {
	offers, err := approvals.Offers.All(a.Tx)
	policies, failure := a.allPolicies(a.storeReader)
	out := &insight.Approvals{Policies: []insight.ApprovalPolicy{}}
	for _, o := range offers {
		if !a.denied.Policy(o.Policy) {
			out.Policies = append(out.Policies,
				insight.ApprovalPolicy{Policy: o.Policy, Approvers: o.Approvers, Approvals: o.Approvals, Longest: int64(o.Longest / time.Second)})
		}
	}
	slices.SortFunc(out.Policies, func(a, b insight.ApprovalPolicy) int { return strings.Compare(a.Policy, b.Policy) })
	for _, name := range slices.Sorted(maps.Keys(policies)) {
		for _, g := range policies[name].value.grants {
			if g.Controlled && !a.denied.Policy(name) {
				out.Rules.Rows = append(out.Rules.Rows, insight.Controlled{Policy: name, Pattern: g.Pattern})
			}
		}
	}
	out.Rules = out.Rules.First(rows)
	return out, errors.Join(err, failure)
}

func (a *reportQuery) listSuspensions(rows int) (*insight.List[insight.Suspension], error) {
	d, err := principal.Load(a.Tokens, "")
	if err != nil {
		return nil, err
	}
	names, err := d.Suspended()
	var all insight.List[insight.Suspension]
	for _, name := range names {
		if err == nil && !a.denied.Account(name) && !a.denied.Read("sys/identity/off/"+name) {
			var since time.Time
			since, err = a.Tokens.Off.Since(name)
			all.Rows = append(all.Rows, insight.Suspension{Who: name, Since: since.UTC()})
		}
	}
	return new(all.First(rows)), err
}
