package roster

import (
	"slices"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/factors"
	"github.com/conclave-secrets/conclave/core/internal/deny"
	"github.com/conclave-secrets/conclave/core/internal/principal"
	"github.com/conclave-secrets/conclave/core/internal/profile"
	"github.com/conclave-secrets/conclave/core/internal/unguarded"
	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/core/people"
	"github.com/conclave-secrets/conclave/core/tokens"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/users"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
	"github.com/conclave-secrets/conclave/internal/plugin/safeguard"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
)

// An Administrator is a login that may change policies.
type Administrator struct {
	Login    string
	Mount    *mounts.Mount
	Person   bool // it logs in with a role or an auth method for people
	Personal bool // its entity or its groups make it an administrator, whichever role it uses
	NeedsMFA bool // an enforcement covers it
	Enrolled bool
}

// Covered reports whether an MFA enforcement covers a login at a mount. With a nil Person, it reports whether one covers every login there.
func Covered(rules *factors.Rules, m *mounts.Mount, p *people.Person) bool {
	return slices.ContainsFunc(rules.Enforcements, func(e *factors.Enforcement) bool { return e.Covers(m, p) })
}

// An Audience says where people log in. It reads each role once, so it lasts only as long as its transaction.
type Audience struct {
	t     *tokens.Tx
	known map[[2]string]bool // by mount id and role
}

// NewAudience returns the Audience of a transaction.
func NewAudience(t *tokens.Tx) *Audience { return &Audience{t: t, known: map[[2]string]bool{}} }

// HasPeople reports whether a role of a mount is for people. Without a role, it reports whether any is.
func (a *Audience) HasPeople(m *mounts.Mount, role string) (bool, error) {
	login := m.Manifest.Login
	if login.Users == manifest.People || login.ForPeople == nil {
		return login.Users == manifest.People, nil
	}
	key := [2]string{m.ID, role}
	if has, known := a.known[key]; known {
		return has, nil
	}
	has, err := a.readRoles(m, role)
	if err != nil {
		return false, err
	}
	a.known[key] = has
	return has, nil
}

func (a *Audience) readRoles(m *mounts.Mount, role string) (bool, error) {
	defer unguarded.Read(a.t.Tx, unguarded.TooMany)()
	tx := a.t.Engines.Enter(m.ID)
	if role != "" {
		return m.Manifest.Login.ForPeople(tx, role)
	}
	for name, err := range engine.RecordsIn(tx, engine.Path{m.Manifest.Accounts.AccountDirs()[0].Dir}) {
		if err != nil {
			return false, err
		}
		if has, err := a.HasPeople(m, name); err != nil || has {
			return has, err
		}
	}
	return false, nil
}

// CoveredByProfile reports whether the security profile requires MFA of the login at a mount that would get this token. role is
// empty if it is not known.
func (a *Audience) CoveredByProfile(security safeguard.Profile, m *mounts.Mount, role string, token *storev1.Token) (bool, error) {
	if !security.Enforces(safeguard.AdminMFA, profile.Login(m.Path, token.Alias.Name)) {
		return false, nil
	}
	if person, err := a.HasPeople(m, role); err != nil || !person {
		return false, err
	}
	return Administers(a.t, token)
}

// Administers reports whether a token is an administrator's.
func Administers(t *tokens.Tx, token *storev1.Token) (bool, error) {
	acl, err := t.Rights.AccessOf(token)
	if err != nil {
		return false, err
	}
	return profile.Administers(acl), nil
}

// Administrators returns the known ones who can log in, also those whom the caller is denied.
func Administrators(c *core.Call) (all []Administrator, _ error) {
	r, err := load(c, deny.Filter{})
	if err != nil {
		return nil, err
	}
	l, err := newLoader(c, deny.Filter{})
	if err != nil {
		return nil, err
	}
	defer unguarded.Read(c.Tokens.Tx, unguarded.TooMany)()
	for i, u := range r.Users {
		for _, login := range r.Principals[i].Logins {
			m := l.table.ByAccessor(login.MountAccessor)
			if u.Status != users.Active || m == nil || m.Manifest.Login.Users == manifest.Machines {
				continue
			}
			a, err := l.administrator(m, login)
			if err != nil {
				return nil, err
			}
			if a != nil {
				a.Enrolled = u.MFA == users.MFAEnrolled
				all = append(all, *a)
			}
		}
	}
	return all, nil
}

// administrator returns nil if the login is none.
func (l *loader) administrator(m *mounts.Mount, login *principal.Login) (*Administrator, error) {
	token := login.NextToken()
	if is, err := Administers(&l.c.Tokens, token); err != nil || !is {
		return nil, err
	}
	person, err := l.c.People.Of(token.Alias)
	if err != nil {
		return nil, err
	}
	a := &Administrator{Login: profile.Login(m.Path, login.Alias), Mount: m, NeedsMFA: Covered(l.rules, m, person)}
	if a.Person, err = l.audience.HasPeople(m, login.Role); err != nil {
		return nil, err
	}
	if a.Personal, err = Administers(&l.c.Tokens, &storev1.Token{Alias: token.Alias}); err != nil {
		return nil, err
	}
	return a, nil
}
