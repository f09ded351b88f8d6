package tokens

import (
	"bytes"
	"net/netip"
	"slices"
	"time"

	"github.com/conclave-secrets/conclave/core/internal/issuer"
	"github.com/conclave-secrets/conclave/core/partners"
	"github.com/conclave-secrets/conclave/core/people"
	"github.com/conclave-secrets/conclave/core/rights"
	"github.com/conclave-secrets/conclave/core/timed"
	"github.com/conclave-secrets/conclave/policy"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
)

// This file applies temporary access to tokens: policies granted through approvals, and the terms of partners.

// Partner returns the partner that the token belongs to, or nil.
func (t *Token) Partner() *partners.Partner {
	if t.Person == nil {
		return nil
	}
	return t.Person.Partner
}

// LastingPolicies is AllPolicies without temporary grants. It is empty for a partner.
func (t *Token) LastingPolicies() []string {
	switch {
	case t.Partner() != nil:
		return nil
	case t.Person == nil || len(t.Person.Grants) == 0:
		return t.AllPolicies()
	}
	return rights.Together(t.Policies, slices.DeleteFunc(slices.Clone(t.IdentityPolicies), func(name string) bool {
		return slices.ContainsFunc(t.Person.Grants, func(g timed.Grant) bool { return g.Policy == name })
	}))
}

var noPolicies = policy.Compile()

// applyTerms guards the expiry of the caller's temporary access, and removes all permissions from a partner that is not admitted.
// The partner stays identified, so that the audit log names it.
func applyTerms(t *Tx, who *Identity, from netip.Addr) {
	if who.Token.Person == nil {
		return
	}
	if all := who.Token.Person.Grants; len(all) > 0 {
		timed.GuardUntil(t.Tx, all[len(all)-1].Until)
	}
	if p := who.Token.Partner(); p != nil {
		if who.Barred = p.Admit(t.Tx, from); who.Barred != nil {
			who.ACL = noPolicies
		}
		if who.Owner == nil { // a batch token's credentials must expire with the partner too
			who.Owner = p.Lease
		}
	}
}

// AllowedBy records the policy that allowed the request. If that is a temporary grant, it sets Grant.
func (i *Identity) AllowedBy(name string) {
	if i.Token.Person == nil {
		return
	}
	for n, g := range i.Token.Person.Grants {
		if g.Policy == name && !slices.Contains(i.Token.Policies, name) {
			i.Grant = &i.Token.Person.Grants[n]
		}
	}
}

// bindToPartner makes the token of a partner's login expire with the partner, and returns its TTL.
func bindToPartner(t *Tx, s *TokenSpec, p *partners.Partner, ttl time.Duration) (time.Duration, error) {
	if p == nil || s.Owner != nil {
		return ttl, nil
	}
	s.Owner = p.Lease
	return min(ttl, p.Until.Sub(t.Now())), p.Admit(t.Tx, t.Caller.Address)
}

// Strays finds the tokens of a partner that its lease does not own, such as those that are older. They are not guarded.
func Strays(t *Tx, p *partners.Partner) (found []*Token, err error) {
	err = Each(t, func(token *Token) error {
		if err := t.meet(token); err != nil || token.Partner() == nil || token.Partner().Name != p.Name {
			return err
		}
		l, _, err := t.View.Lease(token.LeaseKey)
		if l != nil && !bytes.Equal(l.Owner, p.Lease) {
			found = append(found, token)
		}
		return err
	})
	return found, err
}

// Still returns the current Person with an alias, or nil if they have lost access since a time: one of their names was suspended,
// their entity is disabled, their auth method is gone, or they have become a partner. Guards cover this, and their number does
// not grow with repeated calls.
func Still(t *Tx, alias *storev1.Alias, since time.Time) (*people.Person, error) {
	token := &Token{Token: &storev1.Token{Alias: alias}}
	table, err := t.Mounts.Table()
	if err != nil || table.ByAccessor(alias.GetMountAccessor()) == nil {
		return nil, err
	}
	if err := t.meet(token); err != nil || token.Person.Disabled || token.Partner() != nil {
		return nil, err
	}
	if ended, err := issuer.RevokedSince(t.Tx, token.names(), since.UnixNano()); err != nil || ended {
		return nil, err
	}
	return token.Person, nil
}
