package reports

import (
	"path"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/core/internal/issuer"
	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/core/partners"
	"github.com/conclave-secrets/conclave/core/timed"
	"github.com/conclave-secrets/conclave/insight"
	"github.com/conclave-secrets/conclave/policy"
)

// withTemporaryAccess adds temporary grants and partner restrictions to the holders. A partner's paths replace all policies of its
// login, even after the partner's access has expired.
func (l storeReader) withTemporaryAccess(holders []policyHolder) ([]policyHolder, error) {
	table, err := l.Mounts.Table()
	if err != nil {
		return nil, err
	}
	all, err := partners.All(l.Tx)
	if err != nil {
		return nil, err
	}
	given, err := timed.InForce(l.Tx)
	if err != nil || len(all)+len(given) == 0 {
		return holders, err
	}
	holders = slices.Clone(holders)
	placed, err := l.annotateHoldersWithGrants(table, holders, all, given)
	if err != nil {
		return nil, err
	}
	// The remaining partners and grants belong to logins without a stored account, such as most SSO users. Add holders for them.
	outside := map[string]int{} // indexes into holders
	for _, p := range all {
		if who := p.Login.Who(table); !placed[p.Name] && who != "" {
			h, err := l.holderWithoutAccount(table, who)
			if err != nil {
				return nil, err
			}
			if err := l.applyPartnerTerms(&h, p); err != nil {
				return nil, err
			}
			outside[who], holders = len(holders), append(holders, h)
		}
	}
	for _, g := range given {
		if placed[g.Entity] {
			continue
		}
		who, err := l.granteeName(table, g)
		if err != nil {
			return nil, err
		}
		if m, _ := table.Find(mounts.AuthPrefix + who); m == nil || loginNeedsAccount(m) {
			continue
		}
		if _, known := outside[who]; !known {
			h, err := l.holderWithoutAccount(table, who)
			if err != nil {
				return nil, err
			}
			outside[who], holders = len(holders), append(holders, h)
		}
		if h := &holders[outside[who]]; h.terms == nil {
			h.grants = append(h.grants, g)
		}
	}
	return holders, nil
}

// annotateHoldersWithGrants gives each holder its partner restrictions and temporary grants, which it looks up as a request would. It
// returns the partner names and entity ids that it has assigned.
func (l storeReader) annotateHoldersWithGrants(table *mounts.Table, holders []policyHolder, all []*partners.Partner, given []timed.Grant) (placed map[string]bool, err error) {
	placed, likely := map[string]bool{}, map[string]bool{} // the lookup costs too much for each of 10,000 holders
	for _, p := range all {
		likely[path.Base(strings.ToLower(p.Login.Name))] = true
	}
	for _, g := range given {
		likely[path.Base(g.Who)], likely[g.Entity] = true, true
	}
	for i := range holders {
		h, e := &holders[i], holders[i].entity
		if !likely[path.Base(h.who)] &&
			(e == nil || !likely[e.ID] && !likely[path.Base(strings.ToLower(e.Aliases[0].Name))] && len(e.Aliases)+len(e.Merged) == 1) {
			continue
		}
		login := h.login
		if h.alias != nil {
			login = h.alias()
		}
		person, err := l.Rights.People.Of(login)
		if err != nil {
			return nil, err
		}
		if person == nil {
			continue
		}
		for _, id := range append([]string{person.ID}, person.Merged...) {
			placed[id] = true
		}
		if h.login != nil && (person.Partner != nil || person.Grants != nil) {
			h.who = loginName(table, h.login)
		}
		h.grants = person.Grants
		if person.Partner != nil {
			placed[person.Partner.Name] = true
			if err := l.applyPartnerTerms(h, person.Partner); err != nil {
				return nil, err
			}
		}
	}
	return placed, nil
}

// granteeName returns the current name of the login that requested a temporary grant, whose auth method may have moved since. It
// searches for an auth method in which that login belongs to the grant's entity. If it finds none, as for a login with capital
// letters, it translates the stored name with the former paths in the mount table.
func (l storeReader) granteeName(table *mounts.Table, g timed.Grant) (string, error) {
	_, name, _ := strings.Cut(g.Who, "/")
	for _, m := range table.ByPath {
		if method, is := strings.CutPrefix(m.Path, mounts.AuthPrefix); is {
			if e, err := l.Rights.People.ByAlias(m.Accessor, name); err != nil || e.ID == g.Entity {
				return method + name, err
			}
		}
	}
	return table.CurrentName(table.UsageName(g.Who)), nil
}

// holderWithoutAccount builds the policyHolder for a login that has neither a stored account nor a stored entity.
func (l storeReader) holderWithoutAccount(table *mounts.Table, who string) (policyHolder, error) {
	m, name := table.Find(mounts.AuthPrefix + who)
	off, err := l.Tokens.Off.Any(issuer.AccountKeys(m.Accessor, name))
	return policyHolder{who: who, kind: "login", blocked: off}, err
}

// applyPartnerTerms makes a holder a partner, whose allowed paths and end date replace its policies.
func (l storeReader) applyPartnerTerms(h *policyHolder, p *partners.Partner) error {
	rules, err := p.Policy()
	if err == nil {
		h.kind, h.until, h.blocked, h.terms = "partner "+p.Name, p.Until, h.blocked || p.Over(l.Tx), policy.Compile(rules)
	}
	return err
}

const kindApproved = "approved for a time"

func (l storeReader) activePartners() ([]insight.Partner, error) {
	table, err := l.Mounts.Table()
	if err != nil {
		return nil, err
	}
	all, err := partners.InForce(l.Tx)
	out := []insight.Partner{}
	for _, p := range all {
		out = append(out, insight.Partner{Name: p.Name, Who: p.Login.Who(table), Paths: p.Paths, Until: p.Until, Sponsor: p.Sponsor, Overdue: p.Overdue(l.Tx)})
	}
	return out, err
}
