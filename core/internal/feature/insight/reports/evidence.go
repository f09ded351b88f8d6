package reports

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/core/internal/accounts"
	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/core/partners"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/insight"
	"github.com/conclave-secrets/conclave/internal/access/policyholders"
	"github.com/conclave-secrets/conclave/internal/format/humanize"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
	"github.com/conclave-secrets/conclave/policy"
)

type policyHoldersRequest struct {
	rowLimit
	After string `json:"after" doc:"only identities whose name sorts after this one; see next_after in the response"`
}

// maxPolicyRules limits the rules of all policies in one response. Each policy gets at most maxRows, and at least a few.
const (
	maxPolicyRules = 20 * maxRows
	fewPolicyRules = 5
)

func reportPolicyHolders(a *reportQuery, q *policyHoldersRequest) (*insight.Holders, error) {
	table, err := a.Mounts.Table()
	if err != nil {
		return nil, err
	}
	grantsOf, err := policyRuleLookup(a)
	all, failure := allPolicyHolders(a)
	if err := errors.Join(err, failure); err != nil {
		return nil, err
	}
	slices.SortStableFunc(all, func(a, b insight.Holding) int { return strings.Compare(a.Who, b.Who) }) // this is quick, because the holders come sorted
	all = slices.DeleteFunc(all, func(h insight.Holding) bool { return q.After != "" && h.Who <= q.After || a.denied.Account(h.Who) })
	n := min(q.rows(), len(all))
	for n < len(all) && all[n].Who == all[n-1].Who { // the next page begins with another name
		n++
	}
	copyAndSortRows(all[:n])
	out := &insight.Holders{Basis: a.Basis, Holders: insight.List[insight.Holding]{Rows: all}.First(n), Policies: []insight.PolicyRules{}}
	for _, kind := range policyholders.Reported() {
		out.Kinds = append(out.Kinds, string(kind))
	}
	if n < len(all) {
		out.Next = all[n-1].Who
	}
	names, room := map[string]bool{}, maxPolicyRules
	for _, h := range out.Holders.Rows {
		for _, name := range h.Policies {
			names[name] = true
		}
	}
	for _, name := range slices.Sorted(maps.Keys(names)) {
		grants, known := grantsOf(name)
		p := insight.PolicyRules{Name: name, Missing: !known && name != "root"}
		if a.denied.Policy(name) {
			p.Rules.More = true
		} else if name == "root" {
			p.Rules.Rows = []insight.PolicyRule{{Pattern: "*", Capabilities: "all", Secrets: true}}
		} else {
			for _, g := range grants {
				p.Rules.Rows = append(p.Rules.Rows,
					insight.PolicyRule{Pattern: g.Pattern, Capabilities: g.Capabilities.String(), Secrets: allowsReadingSecrets(table, g)})
			}
		}
		p.Rules = p.Rules.First(max(min(room, maxRows), fewPolicyRules))
		out.Policies, room = append(out.Policies, p), room-len(p.Rules.Rows)
	}
	return out, nil
}

// copyAndSortRows sorts a page of rows. It first copies each row's list of policies, which is shared with the node's cache.
func copyAndSortRows(page []insight.Holding) {
	for i := range page {
		page[i].Policies = distinctNames(page[i].Policies)
	}
	slices.SortFunc(page, func(a, b insight.Holding) int {
		return cmp.Or(cmp.Compare(a.Who, b.Who), cmp.Compare(a.Kind, b.Kind), slices.Compare(a.Policies, b.Policies))
	})
}

// allPolicyHolders returns all users, roles, entities and groups with their policies. It adds the tokens that have policies which
// their identity lacks. Callers must not modify the lists of policies, which are shared with the cache.
func allPolicyHolders(a *reportQuery) (all []insight.Holding, err error) {
	holders, err := a.allPrincipals(a.storeReader)
	if err == nil {
		holders, err = a.withTemporaryAccess(holders)
	}
	groups, failure := a.tokensByIdentityAndPolicies()
	has := make(map[string][]string, len(holders))
	all = make([]insight.Holding, 0, len(holders))
	for _, h := range holders {
		if h.terms != nil {
			h.policies = []string{(&partners.Partner{Name: strings.TrimPrefix(h.kind, "partner ")}).PolicyName()}
		}
		if !h.until.IsZero() {
			h.kind += ", until " + humanize.ShortStamp(h.until)
		}
		if earlier, known := has[h.who]; known {
			has[h.who] = slices.Concat(earlier, h.policies)
		} else {
			has[h.who] = h.policies
		}
		all = append(all, insight.Holding{Who: h.who, Kind: h.kind, Policies: h.policies, Barred: h.blocked})
		for _, g := range h.grants {
			has[h.who] = append(slices.Clip(has[h.who]), g.Policy)
			all = append(all, insight.Holding{Who: h.who, Kind: kindApproved + ", until " + humanize.ShortStamp(g.Until),
				Policies: append(slices.Clip(h.policies), g.Policy), Barred: h.blocked})
		}
	}
	for _, g := range groups {
		byName := has[g.Who]
		more := func(name string) bool { return !slices.Contains(byName, name) && !slices.Contains(has[g.Role], name) }
		if g.Own || slices.ContainsFunc(g.Policies, more) {
			all = append(all, insight.Holding{Who: g.Who, Kind: humanize.Count(g.Count, "token"), Policies: g.Policies})
		}
	}
	if err := errors.Join(err, failure); err != nil {
		return nil, err
	}
	records, err := a.holdersWithoutAccounts()
	if err != nil {
		return nil, err
	}
	entities, err := a.entitiesWithoutLogins(holders)
	return slices.Concat(all, records, entities), err
}

// holdersWithoutAccounts returns the records that grant policies and are no accounts, such as token roles.
func (a *reportQuery) holdersWithoutAccounts() (all []insight.Holding, _ error) {
	table, err := a.Mounts.Table()
	if err != nil {
		return nil, err
	}
	policies, err := a.allPolicies(a.storeReader)
	if err != nil {
		return nil, err
	}
	names := slices.Collect(maps.Keys(policies))
	for _, m := range table.ByPath {
		for _, dir := range accounts.HolderDirs(m) {
			if dir.Kind == policyholders.Accounts || a.denied.List(m.Path+dir.Path+"/") {
				continue
			}
			err := accounts.EachIn(a.Tx, m, []policyholders.Dir{dir}, func(record *accounts.Account) {
				if !a.denied.Read(record.Path) {
					kind := cmp.Or(dir.Noun, "everybody who logs in")
					all = append(all, insight.Holding{Who: record.Name, Kind: kind, Policies: record.Combinations(names...)[0]})
				}
			})
			if err != nil {
				return nil, err
			}
		}
	}
	return all, nil
}

// entitiesWithoutLogins returns the entities that have policies, and are none of the holders because they cannot log in yet.
func (a *reportQuery) entitiesWithoutLogins(holders []policyHolder) (all []insight.Holding, _ error) {
	listed := map[string]bool{}
	for _, h := range holders {
		if h.entity != nil {
			listed[h.entity.ID] = true
		}
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	index, err := a.loadIdentityIndex(a.storeReader)
	if err != nil {
		return nil, err
	}
	for _, e := range a.entities.value {
		if listed[e.ID] || a.denied.Read("identity/entity/name/"+e.Name) {
			continue
		}
		if policies := index.policiesOf(e); len(policies) > 0 {
			all = append(all, insight.Holding{Who: e.Name, Kind: "entity without a login", Policies: policies, Barred: index.isBlocked(e)})
		}
	}
	return all, nil
}

// policyRuleLookup returns a function that finds the rules of a policy by its name. For a name such as partner:acme, the function
// returns the paths that this partner may read.
func policyRuleLookup(a *reportQuery) (func(name string) ([]policy.Grant, bool), error) {
	policies, err := a.allPolicies(a.storeReader)
	guests, failure := partners.All(a.Tx)
	ofGuests := map[string][]policy.Grant{}
	for _, p := range guests {
		terms, err := p.Policy()
		if err != nil {
			return nil, err
		}
		ofGuests[p.PolicyName()] = terms.Grants()
	}
	return func(name string) ([]policy.Grant, bool) {
		grants, known := ofGuests[name]
		if p := policies[name]; !known && p != nil {
			return p.value.grants, true
		}
		return grants, known
	}, errors.Join(err, failure)
}

func distinctNames(names []string) []string {
	return append([]string{}, sliceops.SortedSet(names)...)
}

// allowsReadingSecrets reports whether a rule allows reading paths that may return a secret.
func allowsReadingSecrets(table *mounts.Table, g policy.Grant) bool {
	if g.Capabilities&policy.CapabilityRead == 0 || g.Capabilities&policy.CapabilityDeny != 0 {
		return false
	}
	for _, m := range table.ByPath {
		if !m.KeepsItems() {
			continue
		}
		inventory := itemLocation{mount: m}.mountInventory()
		if front := m.Path + inventory.ReadPath(m.Options, ""); strings.HasPrefix(g.Front, front) || g.Front != g.Pattern && strings.HasPrefix(front, g.Front) {
			return true
		}
	}
	return false
}

func reportActiveIdentities(a *reportQuery, q *rowLimit) (*insight.Active, error) {
	s, err := a.currentSurvey()
	return &insight.Active{Basis: a.Basis, Identities: s.Active.First(q.rows())}, err
}

type changesRequest struct {
	rowLimit
	Within engine.Duration `json:"within" doc:"only those that changed within this duration; default 90 days"`
}

func reportChangedSecrets(a *reportQuery, q *changesRequest) (*insight.Changes, error) {
	s, err := a.currentSurvey()
	since := a.Basis.Now.Add(-cmp.Or(time.Duration(q.Within), insight.Quarter))
	return &insight.Changes{Basis: a.Basis, Since: since,
		Secrets: s.Newest.Where(func(x insight.Secret) bool { return !x.LastChange.Before(since) }).First(q.rows())}, err
}

func byLastChange(a, b insight.Secret) int {
	return cmp.Or(b.LastChange.Compare(a.LastChange), cmp.Compare(a.Path, b.Path))
}
