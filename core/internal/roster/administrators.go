package roster

import (
	"cmp"
	"slices"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/factors"
	"github.com/conclave-secrets/conclave/core/internal/deny"
	"github.com/conclave-secrets/conclave/core/internal/profile"
	"github.com/conclave-secrets/conclave/core/internal/unguarded"
	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/core/people"
	"github.com/conclave-secrets/conclave/core/rights"
	"github.com/conclave-secrets/conclave/internal/access/users"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
	"github.com/conclave-secrets/conclave/internal/plugin/safeguard"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
)

// An Administrator is a person's login that may change policies.
type Administrator struct {
	Login    string
	NeedsMFA bool // an enforcement covers it
	Enrolled bool
}

// Covered reports whether an MFA enforcement covers a login at a mount. With a nil Person, it reports whether one covers every login there.
func Covered(rules *factors.Rules, m *mounts.Mount, p *people.Person) bool {
	return slices.ContainsFunc(rules.Enforcements, func(e *factors.Enforcement) bool { return e.Covers(m, p) })
}

// CoveredByProfile reports whether the security profile requires MFA of the login at a mount that would get this token.
func CoveredByProfile(security safeguard.Profile, t *rights.Tx, m *mounts.Mount, token *storev1.Token) (bool, error) {
	if m.Manifest.Login.Users != manifest.People || !security.Enforces(safeguard.AdminMFA, profile.Login(m.Path, token.Alias.Name)) {
		return false, nil
	}
	acl, err := t.AccessOf(token)
	return err == nil && profile.Administers(acl), err
}

// Administrators returns those who can log in, also those whom the caller is denied.
func Administrators(c *core.Call) (all []Administrator, _ error) {
	r, errRoster := load(c, deny.Filter{})
	l, err := newLoader(c, deny.Filter{})
	if err := cmp.Or(errRoster, err); err != nil {
		return nil, err
	}
	defer unguarded.Read(c.Tokens.Tx, unguarded.TooMany)()
	for i, u := range r.Users {
		for _, login := range r.Principals[i].Logins {
			m := l.table.ByAccessor(login.MountAccessor)
			if u.Status != users.Active || m == nil || m.Manifest.Login.Users != manifest.People {
				continue
			}
			token := login.NextToken()
			person, errPerson := c.People.Of(token.Alias)
			acl, err := c.Rights.AccessOf(token)
			if err := cmp.Or(errPerson, err); err != nil {
				return nil, err
			} else if profile.Administers(acl) {
				all = append(all, Administrator{profile.Login(m.Path, login.Alias), Covered(l.rules, m, person), u.MFA == users.MFAEnrolled})
			}
		}
	}
	return all, nil
}
