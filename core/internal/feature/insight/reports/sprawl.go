package reports

import (
	"cmp"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/core/internal/issuer"
	"github.com/conclave-secrets/conclave/core/rights"
	"github.com/conclave-secrets/conclave/core/tokens"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/insight"
	"github.com/conclave-secrets/conclave/policy"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
)

// A tokenGroup counts the valid tokens of one identity that have the same policies.
type tokenGroup struct {
	Who      string   `json:"who"`
	Role     string   `json:"role,omitempty"` // in the form of qualifiedRoleName
	Own      bool     `json:"own,omitempty"`  // they do not come from a login
	Policies []string `json:"policies"`
	Count    int      `json:"count"`

	alias func() *storev1.Alias // for policy templates; missing in a stored survey
	terms *policy.ACL           // for a partner: replaces Policies; missing in a stored survey
}

// maxSprawlGroups limits the identities and paths that are counted separately.
const maxSprawlGroups = 20_000

// countsByIdentityOrPath counts tokens or leases by identity or path.
type countsByIdentityOrPath map[string]*insight.Pile

func (all countsByIdentityOrPath) add(of string, made, now time.Time) {
	if all[of] == nil && len(all) >= maxSprawlGroups {
		of = "all others"
	}
	p := all[of]
	if p == nil {
		p = &insight.Pile{Of: of, Oldest: made.UTC()}
		all[of] = p
	}
	p.Count++
	if made.Before(p.Oldest) {
		p.Oldest = made.UTC()
	}
	p.Day += oneIf(now.Sub(made) < 24*time.Hour)
}

func (all countsByIdentityOrPath) list() insight.List[insight.Pile] {
	t := topRows[insight.Pile]{order: func(a, b insight.Pile) int { return cmp.Or(cmp.Compare(b.Count, a.Count), cmp.Compare(a.Of, b.Of)) }}
	for _, p := range all {
		t.add(*p)
	}
	return t.list()
}

func (s *surveyScanner) walkTokens() error {
	all, groups := countsByIdentityOrPath{}, map[string]int{}
	err := s.views.forEachBatch(func(l storeReader, after fsm.Key) (fsm.Key, error) {
		table, err := l.Mounts.Table()
		if err != nil {
			return nil, err
		}
		return txn.Slice(l.View, fsm.Records, fsm.Key{byte(txn.SpaceToken)}, after, rowsPerView, func(key fsm.Key) error {
			found, err := l.Tokens.IdentityAt(key)
			if err != nil || found == nil {
				return err
			}
			who := found.Token.Bearer(table)
			s.Counts.Tokens++
			all.add(who, found.Token.CreatedAt.AsTime(), s.Began)
			if blocked, err := issuer.Blocked(l.Rights.People, found.Token.Issuers); err != nil || blocked {
				return err
			}
			s.countTokenInGroup(l, groups, who, found.Token)
			return nil
		})
	})
	s.TokenPiles = all.list()
	return err
}

// countTokenInGroup counts a token in the group of its identity and policies. locations maps each group to its index in the survey.
func (s *surveyScanner) countTokenInGroup(l storeReader, locations map[string]int, who string, token *tokens.Token) {
	if token.Person != nil && (token.Person.Disabled || token.Partner() != nil && token.Partner().Over(l.Tx)) { // their policies do not count
		return
	}
	g := tokenGroup{Who: who, Own: token.Alias == nil, Policies: token.AllPolicies()}
	if role := token.LoginRole(); role != "" {
		g.Role = qualifiedRoleName(who, role)
	}
	if p := token.Partner(); p != nil {
		g.Policies, g.terms = nil, p.ACL()
	}
	if alias := token.Alias; alias != nil {
		g.alias = func() *storev1.Alias { return alias }
	}
	key := who + "\x00" + rights.Joined(g.Policies)
	if _, known := locations[key]; !known && len(locations) >= maxSprawlGroups { // the policies matter more than the name
		g.Who, g.Role, g.Own, g.alias, g.terms, key = "others", "", true, nil, nil, rights.Joined(g.Policies)
	}
	if _, known := locations[key]; !known {
		locations[key], s.Tokens = len(s.Tokens), append(s.Tokens, g)
	}
	s.Tokens[locations[key]].Count++
}

func (s *surveyScanner) walkLeases() error {
	all := countsByIdentityOrPath{}
	err := s.views.forEachBatch(func(l storeReader, after fsm.Key) (fsm.Key, error) {
		return txn.Slice(l.View, fsm.Leases, fsm.Key{byte(txn.SpaceLease)}, after, rowsPerView, func(key fsm.Key) error {
			lease, usable, err := l.View.Lease(key)
			if err != nil || !usable {
				return err
			}
			id, err := l.Barrier.Unblind(txn.SpaceLease, key)
			if err != nil {
				return err
			}
			s.Counts.Leases++
			all.add(strings.Join(id[:len(id)-1], "/"), lease.Issued.Time(), s.Began)
			return nil
		})
	})
	s.LeasePiles = all.list()
	return err
}
