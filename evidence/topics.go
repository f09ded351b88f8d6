package evidence

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/audit"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/incident"
	"github.com/conclave-secrets/conclave/insight"
	"github.com/conclave-secrets/conclave/internal/audit/auditlog"
	"github.com/conclave-secrets/conclave/internal/format/humanize"
	"github.com/conclave-secrets/conclave/rule"
)

// A topic is one kind of evidence.
type topic int

const (
	whoCan topic = iota
	unused
	whoDid
	refused
	changed
	rules
	bounds
	exceptions
	incidents
	unusedAccounts
	mfa
	userPasswords
	approvals
	offboarding
	administration
	integrity
	alerts
	leaks
	recovery
	security
)

// topics has what each topic adds to a control, and what that is based on: its lists, and any parts that those do not have.
var topics = map[topic]struct {
	name   string
	assess func(assessor)
	lists  []string
	parts  []part
}{
	whoCan:         {"access review", assessor.access, []string{"access-review", "policies", "review-decisions", "review-due"}, nil},
	unused:         {"least privilege", assessor.privileges, []string{"unused-grants", "unused-secrets"}, []part{summaryPart}},
	unusedAccounts: {"unused accounts", assessor.accounts, []string{"unused-accounts"}, nil},
	whoDid:         {"reads and logins", assessor.activity, []string{"reads", "active-identities"}, nil},
	refused:        {"denials", assessor.denials, []string{"denials"}, nil},
	changed:        {"rotations and changes", assessor.changes, []string{"changed-secrets", "writes", "deletions"}, []part{summaryPart}},
	rules:          {"rules", assessor.rules, []string{"rules"}, []part{boundsPart}},
	bounds:         {"violations", assessor.violations, []string{"violations"}, nil},
	exceptions:     {"exceptions", assessor.exceptions, []string{"exceptions"}, nil},
	incidents:      {"incidents", assessor.incidents, []string{"incidents"}, nil},
	mfa:            {"MFA", assessor.mfa, []string{"mfa"}, nil},
	userPasswords:  {"users' passwords", assessor.userPasswords, nil, []part{mfaPart}},
	approvals: {"approvals", assessor.approvals, []string{"approval-policies", "approval-rules", "approvals", "approval-events"},
		[]part{deletionsPart}},
	offboarding:    {"offboarding", assessor.offboarding, []string{"suspended", "offboarding"}, []part{alertsPart}},
	administration: {"administrative changes", assessor.administration, []string{"access-changes", "policy-changes", "administration"}, nil},
	// A node's own verification covers the files that it has. A search verifies the archived ones.
	integrity: {"hash chains", assessor.integrity, []string{"audit-logs"}, []part{eventsPart}},
	alerts:    {"alerts", assessor.alerts, []string{"alerts"}, nil},
	leaks:     {"leaks", assessor.leaks, nil, []part{findingsPart, summaryPart}},
	security:  {"safeguards", assessor.security, []string{"safeguards", "key-ceremonies"}, nil},
	recovery:  {"standby sites", assessor.recovery, []string{"standby-sites"}, nil},
}

func (a assessor) hasCounts() bool { return a.has(a.Summary != nil && !a.Summary.Pending) }

// times counts the requests in an audit search whose paths match.
func (a assessor) times(what string, match func(path string) bool, searches ...*Search) {
	n := 0
	for _, s := range searches {
		if !a.has(s != nil) {
			return
		}
		for _, u := range usesOf(match, s) {
			n += u.Times
		}
	}
	a.count(what, n)
}

func usesOf(match func(path string) bool, searches ...*Search) (all []audit.Use) {
	for _, s := range searches {
		all = append(all, where(s.Uses, func(u audit.Use) bool { return match(u.Path) })...)
	}
	return all
}

// secretReads returns the requests that returned a secret, which the dashboard counts too, or nil.
func (r *Report) secretReads() *Search {
	if r.Reads == nil {
		return nil
	}
	s := *r.Reads
	s.Uses = where(s.Uses, func(u audit.Use) bool { return !u.NoSecret })
	if r.Writes != nil {
		s.Uses = append(s.Uses, where(r.Writes.Uses, func(u audit.Use) bool { return u.Reveals })...)
		s.More = s.More || r.Writes.More
	}
	return &s
}

func below(prefixes ...string) func(string) bool {
	return func(path string) bool {
		return slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(path, prefix) })
	}
}

var (
	anyPath    = below("")
	approving  = below("sys/control-group/access", "sys/control-group/authorize", "sys/control-group/refuse")
	suspending = below("sys/identity/off/")
)

func inEngine(path string) bool { return !below("sys/", "auth/", "identity/")(path) }

func isLogin(path string) bool {
	return below("auth/")(path) && (strings.Contains(path+"/", "/login/") || strings.HasSuffix(path, "/oidc/callback"))
}

// administers reports whether a write changes accounts, credentials, permissions or mounts.
func administers(path string) bool {
	if below("auth/")(path) {
		return !isLogin(path) && !below("auth/token/lookup", "auth/token/renew")(path) && !strings.HasSuffix(path, "/oidc/auth_url")
	}
	return !below("identity/lookup/")(path) &&
		below("identity/", "sys/policies/", "sys/policy/", "sys/auth/", "sys/mounts/", "sys/remount", "sys/identity/", "sys/partners/",
			"sys/control-group/offers/", "sys/rules")(path)
}

func names[T any](all []T, name func(T) string) (names []string) {
	for _, x := range all {
		names = append(names, name(x))
	}
	return names
}

func (a assessor) access() {
	defer a.reviewed()
	if !a.has(a.Holders != nil) {
		return
	}
	who := func(h insight.Holding) string { return h.Who }
	roots := where(a.Holders.Holders.Rows, func(h insight.Holding) bool { return !h.Barred && slices.Contains(h.Policies, "root") })
	a.count("users, roles, groups and token holders", len(slices.Compact(names(a.Holders.Holders.Rows, who))))
	a.count("policies that they hold", len(a.Holders.Policies))
	a.gap(len(roots), "holder", "of a root token, which no policy restricts", names(roots, who)...)
}

// knowsUnused notes if it is too early to call anything unused.
func (a assessor) knowsUnused() bool {
	if a.has(a.Unused != nil) && !knowsUnused(&a.Unused.Basis) {
		a.unknown("Not known yet what is unused: usage has been recorded for less than 90 days.")
	}
	return a.Unused != nil && knowsUnused(&a.Unused.Basis)
}

func (a assessor) privileges() {
	if a.hasCounts() {
		a.count("over-privileged identities", a.Summary.Broad)
		a.gap(a.Summary.Broad, "account", "with access to far more secrets than were read")
	}
	if a.knowsUnused() {
		grants := a.Unused.Grants
		a.count("policy rules unused for 90 days", grants.Total)
		a.count("secrets unread for 90 days", a.Unused.Secrets.Total)
		a.gap(grants.Total, "policy rule", "unused for 90 days", names(grants.Rows, func(g insight.Grant) string { return g.Policy })...)
	}
}

func (a assessor) accounts() {
	if a.knowsUnused() {
		idle := a.Unused.Accounts
		a.count("accounts unused for 90 days", idle.Total)
		a.gap(idle.Total, "account", "unused for 90 days", names(idle.Rows, func(x insight.Account) string { return x.Who })...)
	}
}

func (a assessor) activity() {
	a.times("secret reads", anyPath, a.secretReads())
	a.times("login requests that succeeded", isLogin, a.Writes)
}

func (a assessor) denials() {
	a.times("denied requests", anyPath, a.Refusals)
	a.times("of which logins", isLogin, a.Refusals)
}

func (a assessor) changes() {
	if a.hasCounts() {
		s := a.Summary
		a.count("secrets that the cluster rotates", s.Kinds[engine.KindRotated])
		a.count("secrets older than 90 days", s.Older[90])
		a.gap(s.Older[365], "secret", "unchanged for more than a year")
		a.gap(s.Failing, "rotation", "failing")
	}
	a.times("writes in secrets engines", inEngine, a.Writes)
	a.times("deletions in secrets engines", inEngine, a.Deletions)
}

func (a assessor) rules() {
	if !a.has(a.Rules != nil) {
		return
	}
	a.count("compliance rules", len(a.Rules.Rules))
	if len(a.Rules.Rules) == 0 {
		a.fail("No compliance rule sets requirements for secrets.")
	} else if a.Bounds != nil {
		a.gap(a.Bounds.Unruled, "secret", "to which no rule applies")
	}
}

func (a assessor) violations() {
	if !a.has(a.Bounds != nil) {
		return
	}
	b := a.Bounds
	if len(b.Rules) == 0 {
		a.unknown("No secret was checked, because there are no compliance rules.")
		return
	}
	a.count("secrets checked against a rule", b.Seen-b.Unruled)
	a.count("violations", b.Broken.Total)
	for _, t := range b.Rules {
		if t.Unknown > 0 {
			a.unknown("The verdict of the rule %s is unknown for %s.", t.Rule, humanize.Count(t.Unknown, "secret"))
		}
	}
	a.gap(b.Broken.Total, "violation", "without an exception", names(b.Broken.Rows, func(v rule.Verdict) string { return v.Path })...)
}

// exceptionsKept is how long the cluster keeps an exception that has ended.
const exceptionsKept = 400 * 24 * time.Hour

func (a assessor) exceptions() {
	if a.Until.Sub(a.Since) > exceptionsKept {
		a.unknown("Exceptions that ended more than 400 days ago are no longer kept.")
	}
	if a.has(a.Rules != nil) {
		a.count("exceptions in effect during the period", len(where(a.Rules.Exceptions, func(e rule.Exception) bool { return e.Holds(a.Since) })))
	}
}

func (a assessor) incidents() {
	if !a.has(a.Incidents != nil) {
		return
	}
	real := where(a.Incidents.Incidents, func(l incident.Line) bool { return !l.Drill })
	open := where(real, func(l incident.Line) bool { return l.Closed.At.IsZero() })
	a.count("incidents", len(real))
	a.count("drills", len(a.Incidents.Incidents)-len(real))
	a.gap(len(open), "incident", "still open", names(open, func(l incident.Line) string { return l.Target.String() })...)
}

func (a assessor) mfa() {
	if !a.has(a.Safeguards != nil && a.Safeguards.MFA != nil) {
		return
	}
	m := a.Safeguards.MFA
	a.count("users", m.Users.Total)
	a.count("users who need MFA to log in", m.Enforced)
	a.count("users enrolled in MFA", m.Enrolled)
	exempt := where(m.Users.Rows, func(u insight.MFAUser) bool { return !u.Enforced })
	a.gap(m.Users.Total-m.Enforced, "user", "who can log in without MFA", names(exempt, func(u insight.MFAUser) string { return u.Who })...)
	for _, method := range m.Methods {
		if !method.Enforced && method.Type != "userpass" {
			a.unknown("The cluster does not require MFA of every login at %s. Whether its identity provider does is unknown.", method.Path)
		}
	}
}

func (a assessor) userPasswords() {
	a.control.Note = "This requirement excludes application and system accounts, which 8.6.3 covers. So stored secrets are no evidence for it."
	if a.has(a.Safeguards != nil && a.Safeguards.MFA != nil) {
		a.count("users whose password the cluster checks", a.Safeguards.MFA.Local)
		a.unknown("The complexity of users' passwords cannot be measured: the cluster stores only hashes, and an identity provider has its own rules.")
	}
}

func (a assessor) approvals() {
	if a.has(a.Safeguards != nil && a.Safeguards.Approvals != nil) {
		p := a.Safeguards.Approvals
		a.count("approval policies for temporary access", len(p.Policies))
		a.count("policy rules that need an approval", p.Rules.Total)
		if len(p.Policies)+p.Rules.Total == 0 {
			a.fail("No access needs another user's approval.")
		}
	}
	a.times("requests for temporary access", below("sys/control-group/access"), a.Writes)
	a.times("approvals given", below("sys/control-group/authorize"), a.Writes)
	a.times("requests rejected", below("sys/control-group/refuse"), a.Writes)
	a.noteUntyped()
}

func (a assessor) offboarding() {
	if a.has(a.Safeguards != nil && a.Safeguards.Suspended != nil) {
		a.count("identities that are suspended", a.Safeguards.Suspended.Total)
	}
	a.times("suspensions in the period", suspending, a.Writes)
	a.times("suspensions lifted", suspending, a.Deletions)
	if a.has(a.Alerts != nil) {
		tried := where(a.Alerts.All, func(x Alert) bool { return x.Kind == "left" && x.State == "open" })
		a.gap(len(tried), "open alert", "about a suspended identity that tried its credentials")
	}
	a.control.Note = "The cluster does not know who has left: compare the suspensions with your personnel records."
}

func (a assessor) administration() {
	a.times("changes to accounts, tokens, policies, rules and mounts", administers, a.Writes, a.Deletions)
	a.accessChanges()
}

func (a assessor) integrity() {
	if !a.has(a.Chains != nil) {
		return
	}
	in := func(state auditlog.ChainState) []string {
		return names(where(a.Chains.Chains, func(c auditlog.Chain) bool { return c.State == state }), func(c auditlog.Chain) string { return c.Name })
	}
	a.count("nodes", len(a.Chains.Chains))
	a.count("audit logs whose hash chain verifies", len(in(auditlog.Verified)))
	a.gap(len(in(auditlog.Broken)), "audit log", "altered or damaged", in(auditlog.Broken)...)
}

func (a assessor) alerts() {
	if !a.has(a.Alerts != nil) {
		return
	}
	a.count("alerts", len(a.Alerts.All))
	a.count("alerts that were acknowledged", len(where(a.Alerts.All, func(x Alert) bool { return x.State != "open" })))
	for _, severity := range []string{"critical", "high"} {
		open := a.Alerts.open(severity)
		a.gap(len(open), severity+" alert", "still open", names(open, func(x Alert) string { return fmt.Sprint("alert ", x.ID) })...)
	}
}

func (a assessor) leaks() {
	if a.Findings == nil {
		a.unknown("No results of secret scanning are reported to the cluster, or you may not read them.")
	} else {
		unresolved := 0
		for _, n := range a.Findings {
			unresolved += n
		}
		a.count("unresolved findings of secret scanning", unresolved)
		a.gap(a.Findings["critical"]+a.Findings["high"], "unresolved finding", "of high or critical risk")
	}
	if a.hasCounts() {
		a.count("stored secrets that a reported scan found elsewhere", a.Summary.Leaked)
		a.gap(a.Summary.Leaked, "stored secret", "found in code, images or files")
		a.gap(a.Summary.Copied, "secret", "with the same password or key as another")
	}
}
