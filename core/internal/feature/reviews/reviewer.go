package reviews

import (
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/accounts"
	"github.com/conclave-secrets/conclave/core/internal/issuer"
	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/core/people"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
)

// A reviewer is the caller, and each login that has led to the caller's token.
type reviewer struct {
	ids     map[string]bool // of their entities, and of the groups that contain those
	logins  []string
	token   *storev1.Token
	issuers issuer.Chain // the other logins
}

// issuersOf returns the logins that have led to a token, apart from its own.
func issuersOf(token *storev1.Token) issuer.Chain {
	self := issuer.Of(nil, token)
	return slices.DeleteFunc(slices.Clone(token.Issuers), func(i *storev1.Issuer) bool { return i.Alias == "" || issuer.SameLogin(i, self) })
}

func (l *lister) findReviewer() error {
	token := l.c.Tokens.Who.Token
	r := reviewer{ids: map[string]bool{}, logins: []string{token.LoginName(l.names.Table)}, token: token.Token, issuers: issuersOf(token.Token)}
	add := func(p *people.Person, further []*people.Group) {
		r.ids[p.ID] = true
		for _, g := range slices.Concat(p.Groups, l.groups.WithParents(further)) {
			r.ids[g.ID] = true
		}
		for _, a := range p.Aliases {
			r.logins = append(r.logins, l.names.Login(a))
		}
	}
	if token.Person != nil {
		add(token.Person, nil)
	}
	for _, i := range r.issuers {
		p, err := issuer.Person(l.c.Tokens.Rights.People, i)
		if err != nil {
			return err
		}
		// The provider's groups are not recorded with an issuer, so all of them count.
		add(p, slices.DeleteFunc(slices.Clone(l.groups.All), func(g *people.Group) bool { return g.Alias == nil || g.Alias.Accessor != i.MountAccessor }))
	}
	l.reviewer = r
	return nil
}

// gets reports whether the reviewer has a policy from an account: their own, or a role or mapping that their login has used.
func (r reviewer) gets(m *mounts.Mount, a *accounts.Account, policy string) bool {
	if a.User {
		return slices.Contains(r.logins, a.Name)
	}
	used := func(i *storev1.Issuer) bool {
		if i.MountAccessor != m.Accessor {
			return false
		}
		role, is := strings.CutPrefix(a.Path, m.Path+m.Manifest.Login.Accounts)
		return !is || m.Manifest.Login.Accounts == "" || strings.EqualFold(role, i.LoginBy)
	}
	return slices.ContainsFunc(r.issuers, used) || used(issuer.Of(nil, r.token)) && slices.Contains(r.token.Policies, policy)
}

// reviewerName also names who has issued a service credential.
func reviewerName(c *core.Call, table *mounts.Table) string {
	token := c.Tokens.Who.Token
	name := token.Bearer(table)
	if by := issuersOf(token.Token); len(by) > 0 && issuer.Display(table, by[0]) != token.LoginName(table) {
		name += " (issued by " + issuer.Display(table, by[0]) + ")"
	}
	return name
}
