package reports

import (
	"cmp"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/core/rights"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/core/usage"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/insight"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
	"github.com/conclave-secrets/conclave/policy"
)

// A privilegeAudit compares what identities may do with what they have done, to find unused permissions.
type privilegeAudit struct {
	*surveyScanner
	policies map[string]*cachedRecord[parsedPolicy]
	used     map[[2]string]time.Time // by policy and pattern
	seen     map[identityOrRole]time.Time
	reach    map[string]int // how many sampled secrets a set of policies can read
	broad    topRows[insight.Reach]
	outside  topRows[insight.Visitor]
	active   topRows[insight.Visitor]
}

func (s *surveyScanner) walkIdentities() error {
	w := &privilegeAudit{surveyScanner: s, used: map[[2]string]time.Time{}, seen: map[identityOrRole]time.Time{}, reach: map[string]int{}}
	w.outside.order, w.active.order = byLastSeen, byLastSeen
	w.broad.order = func(a, b insight.Reach) int {
		return cmp.Or(cmp.Compare(b.Can-b.Does, a.Can-a.Does), cmp.Compare(a.Who, b.Who))
	}
	var holders []policyHolder
	err := s.views(func(l storeReader) (err error) {
		if w.policies, err = s.memory.allPolicies(l); err == nil {
			holders, err = s.memory.allPrincipals(l)
		}
		return err
	})
	if err != nil {
		return err
	}
	err = s.views.forEachBatch(func(l storeReader, after fsm.Key) (fsm.Key, error) {
		return txn.Slice(l.View, fsm.Records, usage.Identities().Prefix(), after, rowsPerView, func(key fsm.Key) error {
			i, err := usage.Identities().At(l.Tx, key)
			if err != nil || i == nil {
				return err
			}
			return w.visit(l, i)
		})
	})
	s.Broad, s.Outside, s.Counts.Broad = w.broad.list(), w.outside.list(), w.broad.total
	s.Active = w.active.list()
	w.listUnusedPolicies(holders)
	return err
}

func (w *privilegeAudit) visit(l storeReader, i *usage.Identity) error {
	table, err := l.Mounts.Table()
	if err != nil {
		return err
	}
	i.FollowMoves(table)
	recordLastSeen(w.seen, i.Who, i.Role, i.Last)
	for _, r := range i.Rules {
		// The usage record names only the policy that decided. Count the use for each of the identity's policies that has the same pattern.
		for _, name := range append([]string{r.Policy}, i.Policies...) {
			if p := w.policies[name]; p != nil {
				w.markRulesUsed(p.value, r)
			}
		}
	}
	if w.Began.Sub(i.Last) >= insight.Quarter {
		return nil
	}
	w.Counts.Identities++
	v := summarizeIdentity(table, i, w.Began)
	w.active.add(v)
	if v.Networks = slices.DeleteFunc(slices.Clone(v.Networks), func(n netip.Prefix) bool { return !isPublicNetwork(n) }); len(v.Networks) > 0 {
		w.outside.add(v)
	}
	if i.More || slices.Contains(i.Policies, "root") {
		return nil
	}
	can, err := w.countReadableSecrets(l, i.Policies)
	if can >= v.Read+10 && can >= 5*v.Read {
		w.broad.add(insight.Reach{Who: i.Who, Can: can, Estimated: w.secrets > sampleSize, Does: v.Read, Policies: i.Policies, First: i.First})
	}
	return err
}

func (w *privilegeAudit) markRulesUsed(p parsedPolicy, r usage.Rule) {
	for _, g := range p.grants {
		if g.Pattern == r.Pattern || g.Templated && p.name == r.Policy && strings.HasPrefix(r.Pattern, g.Front) {
			key := [2]string{p.name, g.Pattern}
			w.used[key] = latestTime(w.used[key], r.Last)
		}
	}
}

// countReadableSecrets counts the secrets that some policies allow reading. Templated rules do not count, because they cover a user's own
// secrets.
func (w *privilegeAudit) countReadableSecrets(l storeReader, names []string) (int, error) {
	key := rights.Joined(names)
	n, known := w.reach[key]
	if !known {
		var parsed []*policy.Policy
		var fronts []string
		for _, name := range names {
			p, err := l.Rights.Policy(name)
			if err != nil {
				return 0, err
			}
			if p == nil {
				continue
			}
			parsed = append(parsed, p)
			for _, g := range p.Grants() {
				if g.Capabilities&policy.CapabilityRead != 0 {
					fronts = append(fronts, g.Front)
				}
			}
		}
		n = w.countReadableSamples(policy.Compile(parsed...), fronts)
		w.reach[key] = n
	}
	return n * w.secrets / max(len(w.sample), 1), nil
}

// countReadableSamples counts the paths in the survey's sample that an ACL allows reading. It checks only those that begin with one of
// the prefixes.
func (w *privilegeAudit) countReadableSamples(acl *policy.ACL, fronts []string) (n int) {
	slices.Sort(fronts)
	next := 0
	for _, front := range fronts {
		from, _ := slices.BinarySearch(w.sample, front)
		for next = max(next, from); next < len(w.sample) && strings.HasPrefix(w.sample[next], front); next++ {
			n += oneIf(describeReadAccess(acl.Decide(policy.Request{Path: w.sample[next], Capability: policy.CapabilityRead}).Why) != "")
		}
	}
	return n
}

// endOfHour returns the end of the hour that begins at t. An identity's usage is recorded by the hour, so a use at t may have happened
// until then.
func endOfHour(t time.Time) time.Time { return t.Add(time.Hour) }

func (w *privilegeAudit) listUnusedPolicies(holders []policyHolder) {
	since := func(last, written time.Time) time.Time { return latestTime(endOfHour(last), written, w.UsesSince) }
	held := map[string]int{}
	accounts := topRows[insight.Account]{order: func(a, b insight.Account) int { return cmp.Or(a.Since.Compare(b.Since), cmp.Compare(a.Who, b.Who)) }}
	for _, h := range holders {
		names := sliceops.SortedSet(h.policies)
		for _, name := range names {
			held[name]++
		}
		last := w.seen[identityOrRole{h.who, h.role}]
		if !h.written.IsZero() && !h.blocked {
			accounts.add(insight.Account{Who: h.who, Kind: h.kind, Policies: names, Last: last, Since: since(last, h.written)})
		}
	}
	grants := topRows[insight.Grant]{order: func(a, b insight.Grant) int {
		return cmp.Or(a.Since.Compare(b.Since), cmp.Compare(a.Policy, b.Policy), cmp.Compare(a.Pattern, b.Pattern))
	}}
	for name, p := range w.policies {
		for _, g := range p.value.grants {
			if name == defaultPolicy || g.Capabilities&policy.CapabilityDeny != 0 {
				continue
			}
			row := insight.Grant{Policy: name, Pattern: g.Pattern, Holders: held[name], Last: w.used[[2]string{name, g.Pattern}]}
			row.Since = since(row.Last, p.written)
			grants.add(row)
			w.Counts.Unused += oneIf(w.Began.Sub(row.Since) >= insight.Quarter)
		}
	}
	w.Grants, w.Accounts = grants.list(), accounts.list()
}
