package reports

import (
	"cmp"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/core/rights"
	"github.com/conclave-secrets/conclave/core/timed"
	"github.com/conclave-secrets/conclave/core/usage"
	"github.com/conclave-secrets/conclave/insight"
	"github.com/conclave-secrets/conclave/internal/format/humanize"
	"github.com/conclave-secrets/conclave/policy"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
)

type whoCanReadRequest struct {
	secretReportRequest
	rowLimit
}

func reportWhoCanRead(a *reportQuery, q *whoCanReadRequest) (*insight.Access, error) {
	p, item, err := a.findItem(q.Path)
	if err != nil {
		return nil, err
	}
	out, readers := &insight.Access{Path: q.Path}, &usage.Readers{}
	if p.mount != nil {
		out.Path, out.Missing = p.apiPath(), item == nil
		if readers, err = usage.CurrentReaders(a.Mounts, p.mount.ID, out.Path[len(p.mount.Path):]); err != nil {
			return nil, err
		}
	}
	j, err := a.accessCheckerFor(out.Path)
	if err != nil {
		return nil, err
	}
	holders, err := a.allPrincipals(a.storeReader)
	if err == nil {
		holders, err = a.withTemporaryAccess(holders)
	}
	groups, failure := a.tokensByIdentityAndPolicies()
	if err := errors.Join(err, failure); err != nil {
		return nil, err
	}
	read, can := lastReadTimes(readers), make(map[string]string, len(holders))
	found := topRows[insight.Holder]{order: func(a, b insight.Holder) int {
		return cmp.Or(b.LastRead.Compare(a.LastRead), cmp.Compare(a.Who, b.Who), cmp.Compare(a.Kind, b.Kind))
	}}
	holders = slices.Clip(holders) // the node's cache shares it
	for _, g := range groups {     // a token keeps the policies of its login, whatever has happened to its account since
		holders = append(holders,
			policyHolder{who: g.Who, kind: humanize.Count(g.Count, "token"), policies: g.Policies, alias: g.alias, terms: g.terms, tokens: &g})
	}
	for _, h := range holders {
		v, err := j.verdictWithTemporaryAccess(h)
		if err != nil {
			return nil, err
		}
		covers := func(account string) bool { return can[account] == plainRead || can[account] == v.Can }
		switch g := h.tokens; {
		case h.blocked && !a.Basis.Surveyed.IsZero():
			can[h.who] = plainRead // hides the tokens that an older survey still has
		case v.Can == "", a.denied.Account(h.who), g != nil && (v.Can == perhaps || !g.Own && (covers(g.Who) || covers(g.Role))):
		default:
			if g == nil && can[h.who] != plainRead {
				can[h.who] = v.Can
			}
			v.LastRead, v.Pattern = read[identityOrRole{h.who, h.role}], a.patternIfVisible(v.Policy, v.Pattern)
			found.add(v)
		}
	}
	destinations, err := a.syncDestinations(p)
	for _, d := range destinations {
		found.add(insight.Holder{Who: "sync/" + d.Sync, Kind: "sync", Can: "copies it to " + d.Place + ", as " + d.Author, LastRead: d.Delivered})
	}
	out.Basis, out.Holders = a.Basis, found.list().First(q.rows())
	return out, err
}

const (
	plainRead = "read"
	perhaps   = "perhaps: it depends on who logs in"
)

// An identityOrRole is a map key that stands for one identity, or for all users of a role.
type identityOrRole struct {
	who  string
	role bool
}

// qualifiedRoleName returns a role's name with the path of its auth method, as policyHolder names it.
func qualifiedRoleName(who, role string) string {
	login, _, _ := strings.Cut(who, "/")
	return login + "/" + strings.ToLower(role)
}

// recordLastSeen records a time for an identity and its role.
func recordLastSeen(times map[identityOrRole]time.Time, who, role string, at time.Time) {
	for _, key := range []identityOrRole{{who, false}, {qualifiedRoleName(who, role), true}} {
		times[key] = latestTime(times[key], at)
	}
}

func lastReadTimes(readers *usage.Readers) map[identityOrRole]time.Time {
	times := map[identityOrRole]time.Time{}
	for _, r := range readers.List {
		recordLastSeen(times, r.Who, r.Role, r.Last)
	}
	return times
}

// An accessChecker decides who can read one path. For speed, it ignores the policies that cannot match the path, and evaluates each
// remaining combination of policies once.
type accessChecker struct {
	storeReader
	path      string
	issuing   []string                // paths at which a write returns the same credentials
	matters   map[string]bool         // by policy
	templates map[string]policy.Grant // by policy: a rule with a template that may match
	verdicts  map[string]insight.Holder
	names     []string // verdict reuses it for each holder
}

func (a *reportQuery) accessCheckerFor(path string) (*accessChecker, error) {
	table, err := a.Mounts.Table()
	if err != nil {
		return nil, err
	}
	var issuing []string
	if m, rest := table.Find(path); m != nil {
		for _, other := range m.IssuingWrites(rest) {
			issuing = append(issuing, m.Path+other)
		}
	}
	j := &accessChecker{a.storeReader, path, issuing, map[string]bool{"root": true}, map[string]policy.Grant{}, map[string]insight.Holder{}, nil}
	policies, err := a.allPolicies(a.storeReader)
	for name, p := range policies {
		for _, g := range p.value.grants {
			if !strings.HasPrefix(path, g.Front) && !slices.ContainsFunc(issuing, func(other string) bool { return strings.HasPrefix(other, g.Front) }) {
				continue
			}
			j.matters[name] = true
			if g.Templated && g.Capabilities&(policy.CapabilityRead|policy.CapabilityDeny) != 0 {
				j.templates[name] = g
			}
		}
	}
	return j, err
}

// verdictWithTemporaryAccess is like verdict, but also considers the holder's temporary access, which may allow or deny the read.
func (j *accessChecker) verdictWithTemporaryAccess(h policyHolder) (insight.Holder, error) {
	v, err := j.verdict(h)
	if err == nil && len(h.grants) > 0 {
		standing, own := v, h.policies
		for _, g := range h.grants {
			h.policies = append(slices.Clip(h.policies), g.Policy)
		}
		if v, err = j.verdict(h); v.Can == standing.Can && slices.Contains(own, standing.Policy) {
			v = standing
		} else {
			deciding := slices.IndexFunc(h.grants, func(g timed.Grant) bool { return g.Policy == v.Policy })
			h.kind, h.until = kindApproved, h.grants[max(deciding, 0)].Until
		}
	}
	v.Who, v.Kind, v.Until = h.who, h.kind, h.until
	return v, err
}

// verdict reports whether a holder's policies allow reading the path, and which rule decides that. The result's field Can is empty if
// they do not.
func (j *accessChecker) verdict(h policyHolder) (v insight.Holder, err error) {
	names, template := j.names[:0], ""
	for _, name := range h.policies {
		if !j.matters[name] {
			continue
		}
		names = append(names, name)
		if _, has := j.templates[name]; has {
			template = name
		}
	}
	j.names = names
	switch {
	case h.terms != nil && !h.blocked:
		return j.verdictForACL(h.terms), nil
	case h.blocked || len(names) == 0:
		return v, nil
	case template != "" && h.alias != nil:
		return j.verdictForToken(&storev1.Token{Policies: slices.Clone(names), Alias: h.alias()})
	case template != "" && h.login != nil && !strings.Contains(j.templates[template].Pattern, ".aliases."): // an alias's metadata is known only at login
		return j.verdictForToken(&storev1.Token{Policies: slices.Clone(names), Alias: h.login})
	}
	key := rights.Joined(names)
	v, known := j.verdicts[key]
	if known {
		return v, nil
	}
	v, err = j.verdictForToken(&storev1.Token{Policies: slices.Clone(names), Root: slices.Contains(names, "root")})
	if g := j.templates[template]; v.Can == "" && g.Capabilities&policy.CapabilityRead != 0 {
		v = insight.Holder{Can: perhaps, Policy: template, Pattern: g.Pattern}
	}
	j.verdicts[key] = v
	return v, err
}

func (j *accessChecker) verdictForToken(token *storev1.Token) (insight.Holder, error) {
	acl, err := j.Rights.AccessOf(token)
	if err != nil {
		return insight.Holder{}, err
	}
	return j.verdictForACL(acl), nil
}

func (j *accessChecker) verdictForACL(acl *policy.ACL) insight.Holder {
	d := acl.Decide(policy.Request{Path: j.path, Capability: policy.CapabilityRead})
	for _, path := range j.issuing {
		for _, capability := range []policy.Capability{policy.CapabilityUpdate, policy.CapabilityRead} {
			if other := acl.Decide(policy.Request{Path: path, Capability: capability}); describeReadAccess(d.Why) == "" && describeReadAccess(other.Why) != "" {
				d = other
			}
		}
	}
	return insight.Holder{Can: describeReadAccess(d.Why), Policy: d.Policy, Pattern: d.Pattern}
}

// describeReadAccess turns a policy verdict into the text of a report, or "" for a denial. A read that only lacks a condition, such as
// MFA, counts as possible, because the reader can meet it.
func describeReadAccess(why policy.Verdict) string {
	switch why {
	case policy.Granted:
		return plainRead
	case policy.NoRule, policy.Denied, policy.CapabilityMissing:
		return ""
	case policy.ReasonRequired, policy.ReasonPattern:
		return "read with a reason"
	case policy.ApprovalRequired:
		return "read with approvals"
	case policy.FactorRequired:
		return "read with a second factor"
	}
	return "read on conditions"
}
