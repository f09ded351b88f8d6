// Package roster lists the users, groups and machines of all auth methods, and the projects. It stores nothing: it reads accounts,
// entities, tokens and policies. Start at Load.
package roster

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/factors"
	"github.com/conclave-secrets/conclave/core/internal/deny"
	"github.com/conclave-secrets/conclave/core/internal/issuer"
	"github.com/conclave-secrets/conclave/core/internal/principal"
	"github.com/conclave-secrets/conclave/core/internal/profile"
	"github.com/conclave-secrets/conclave/core/internal/unguarded"
	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/core/people"
	"github.com/conclave-secrets/conclave/core/tokens"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/projects"
	"github.com/conclave-secrets/conclave/internal/access/users"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
	"github.com/conclave-secrets/conclave/internal/plugin/safeguard"
)

// A Roster is everyone who can log in. It omits what the caller's deny rules cover.
type Roster struct {
	users.Directory
	Names *principal.Directory // only for resolving names: its transaction may have ended
	// Principals are those of Directory.Users, in the same order.
	Principals []*principal.Principal
}

type loader struct {
	c        *core.Call
	table    *mounts.Table
	groups   *people.Groups
	rules    *factors.Rules
	denied   deny.Filter
	security safeguard.Profile
	audience *Audience
	// verifiesNames has, by accessor, whether each role of a mount names its users by a verified e-mail address.
	verifiesNames map[string]bool
}

// Load reads the roster, including the applications that have entities. It guards only entities, groups and mounts as a whole.
// Requests share the result, so callers must not change it.
func Load(c *core.Call) (*Roster, error) {
	denied, err := deny.For(&c.Tokens)
	if err != nil {
		return nil, err
	} else if c.Tokens.Writes || denied.Active() {
		return load(c, denied)
	}
	last, at := core.Remembered[atomic.Pointer[cached]](c), version{c.View.Index(), c.Now().Unix() / 60}
	if known := last.Load(); known != nil && known.version == at {
		return known.roster, nil
	}
	r, err := load(c, denied)
	if err == nil {
		last.Store(&cached{at, r})
	}
	return r, err
}

// A cached roster serves the next pages and filters, until something is written.
type cached struct {
	version
	roster *Roster
}

type version struct {
	index  uint64
	minute int64 // invitations expire without a write
}

func newLoader(c *core.Call, denied deny.Filter) (*loader, error) {
	l := &loader{c: c, denied: denied, audience: NewAudience(&c.Tokens), verifiesNames: map[string]bool{}}
	var errs [4]error
	l.table, errs[0] = c.Mounts.Table()
	l.groups, errs[1] = c.People.Groups()
	l.rules, errs[2] = c.Factors.Rules()
	l.security, errs[3] = profile.Get(c.Tokens.Tx)
	return l, cmp.Or(errs[:]...)
}

func load(c *core.Call, denied deny.Filter) (*Roster, error) {
	names, errNames := principal.Load(&c.Tokens, "")
	l, err := newLoader(c, denied)
	if err := cmp.Or(errNames, err); err != nil {
		return nil, err
	}
	r, err := l.describe(names, l.groups.All)
	if err != nil {
		return nil, err
	}
	defer unguarded.Read(l.c.Tokens.Tx, unguarded.TooMany)()
	if r.Machines, err = l.machines(); err != nil {
		return nil, err
	}
	l.addNamesakes(r)
	return r, nil
}

// describe returns a roster with the users of a directory, and some groups.
func (l *loader) describe(names *principal.Directory, groups []*people.Group) (*Roster, error) {
	defer unguarded.Read(l.c.Tokens.Tx, unguarded.TooMany)()
	r := &Roster{Names: names}
	all, members := map[*principal.Principal]*users.User{}, map[string]int{}
	for _, p := range r.Names.All() {
		if u, err := l.user(p); err != nil {
			return nil, err
		} else if u != nil {
			all[p] = u
		}
	}
	r.Principals = slices.SortedFunc(maps.Keys(all), func(a, b *principal.Principal) int {
		return cmp.Or(strings.Compare(all[a].Login, all[b].Login), strings.Compare(all[a].EntityID, all[b].EntityID))
	})
	for _, p := range r.Principals {
		r.Users = append(r.Users, *all[p])
		for _, name := range all[p].Groups {
			members[name]++
		}
	}
	r.Groups = l.describeGroups(groups, members)
	return r, nil
}

func below(m *mounts.Mount) string {
	return strings.Trim(strings.TrimPrefix(m.Path, mounts.AuthPrefix), "/")
}

// user returns nil for a principal that is hidden, or is known only from its past.
func (l *loader) user(p *principal.Principal) (*users.User, error) {
	e := cmp.Or(p.Entity, &people.Entity{})
	u := &users.User{EntityID: e.ID, Email: e.Metadata["email"], Policies: append([]string{}, e.Policies...), Logins: []users.Login{}, Machine: true,
		Status: users.Offboarded, MFA: users.MFANone, Groups: []string{}}
	direct := slices.Clone(l.groups.Around(e.ID))
	for _, login := range slices.SortedFunc(slices.Values(p.Logins), func(a, b *principal.Login) int { return strings.Compare(a.Display, b.Display) }) {
		m := l.table.ByAccessor(login.MountAccessor)
		if m == nil || m.Row.Ending {
			continue
		} else if l.denied.Account(login.Display) {
			return nil, nil
		}
		if err := l.addLogin(u, m, login); err != nil {
			return nil, err
		}
		direct = append(direct, l.groups.Named(m.Accessor, login.Groups)...)
	}
	suspended, err := l.c.Tokens.Off.Any(p.Keys())
	if u.Status == users.Offboarded && !suspended && len(u.Logins) > 0 && (len(e.Policies)+len(direct) > 0 || !u.LastLogin.IsZero()) {
		u.Status = users.Deleted
	}
	if err != nil || !e.Stored && !suspended && u.Status == users.Offboarded || e.Stored && l.denied.Read("identity/entity/name/"+e.Name) {
		return nil, err
	}
	if (suspended || e.Disabled) && u.Status != users.Offboarded && u.Status != users.Deleted {
		u.Status = users.Suspended
	}
	u.Login, u.Name = e.Name, e.Name
	if len(u.Logins) > 0 {
		u.Login = u.Logins[0].String()
		if !e.Stored || strings.HasPrefix(e.Name, "entity_") {
			u.Name = u.Logins[0].Name
		}
	} else if !e.Stored {
		return nil, nil
	}
	u.Login, u.Name = cmp.Or(issuer.PersonName(l.table, e), u.Login), cmp.Or(e.Metadata["name"], u.Name)
	for _, g := range direct {
		if !l.hidden(g) {
			u.Groups = append(u.Groups, g.Name)
		}
	}
	slices.Sort(u.Groups)
	u.Groups = slices.Compact(u.Groups)
	return u, l.addMFA(u, p, &people.Person{Entity: e, Groups: l.groups.WithParents(direct)})
}

// storesUsers reports whether the accounts of an auth method are users, and not roles.
func storesUsers(m *mounts.Mount) bool {
	return m.Manifest.Accounts != nil && m.Manifest.Accounts.AccountDirs()[0].Noun == "user"
}

// addLogin also raises the user's status to that of the login.
func (l *loader) addLogin(u *users.User, m *mounts.Mount, login *principal.Login) error {
	out, status := users.Login{Mount: below(m), Type: m.Type, Name: cmp.Or(login.AppRole, login.Alias)}, users.Active
	if storesUsers(m) {
		var account engine.Account
		tx := l.c.Tokens.Engines.Enter(m.ID)
		found, err := engine.GetJSON(tx, engine.Path{m.Manifest.Accounts.AccountDirs()[0].Dir, strings.ToLower(out.Name)}, &account)
		if found {
			out.Account, out.Policies = m.Path+m.Manifest.Login.Accounts+out.Name, account.Policies
		}
		if inviter := m.Manifest.Inviter; inviter != nil && err == nil {
			status, err = l.passwordStatus(inviter, tx, out)
		}
		if err != nil {
			return err
		}
	}
	if slices.Index(users.Statuses(), status) < slices.Index(users.Statuses(), u.Status) {
		u.Status = status
	}
	u.Logins, u.Email = append(u.Logins, out), cmp.Or(u.Email, login.Email)
	u.Machine = u.Machine && m.Manifest.Login.Users != manifest.People && (m.Manifest.Login.Users != manifest.Mixed || u.Email == "")
	u.LastLogin = latest(u.LastLogin, login.Latest)
	u.LastActive = latest(u.LastActive, login.LastActive())
	return nil
}

func latest(times ...time.Time) time.Time { return slices.MaxFunc(times, time.Time.Compare) }

func (l *loader) passwordStatus(inviter manifest.Inviter, tx engine.Tx, login users.Login) (users.Status, error) {
	if login.Account == "" {
		return users.Offboarded, nil
	}
	until, hasPassword, _, err := inviter.Invited(tx, login.Name, "")
	switch {
	case hasPassword || until.IsZero():
		return users.Active, err
	case l.c.Now().Before(until):
		return users.Invited, err
	}
	return users.Expired, err
}

func (l *loader) addMFA(u *users.User, p *principal.Principal, person *people.Person) error {
	for _, method := range l.rules.Methods {
		if e, err := l.c.Factors.Enrolment(method, u.EntityID); err != nil || e.Enrolled() {
			u.MFA = users.MFAEnrolled
			return err
		}
	}
	for _, login := range p.Logins {
		m := l.table.ByAccessor(login.MountAccessor)
		if m == nil {
			continue
		}
		if strict, err := l.audience.CoveredByProfile(l.security, m, login.Role, login.NextToken()); err != nil {
			return err
		} else if strict || Covered(l.rules, m, person) {
			u.MFA = users.MFARequired
		}
	}
	return nil
}

func (l *loader) hidden(g *people.Group) bool {
	return l.denied.Active() && (l.denied.Read("identity/group/name/"+g.Name) || l.denied.Read("identity/group/id/"+g.ID))
}

func (l *loader) describeGroups(groups []*people.Group, members map[string]int) []users.Group {
	all := []users.Group{}
	for _, g := range groups {
		if l.hidden(g) {
			continue
		}
		out := users.Group{Name: g.Name, External: g.External, Members: members[g.Name], Policies: append([]string{}, g.Policies...)}
		if g.Alias != nil {
			if m := l.table.ByAccessor(g.Alias.Accessor); m != nil {
				out.Mount, out.Alias = below(m), cmp.Or(g.Alias.Spelling, g.Alias.Name)
			}
		}
		for _, parent := range l.groups.Around(g.ID) {
			if !l.hidden(parent) {
				out.Parents = append(out.Parents, parent.Name)
			}
		}
		all = append(all, out)
	}
	return all
}

// A loginRole is the record of an auth method's role. Only jwt and oidc have the fields after Account.
type loginRole struct {
	engine.Account
	Type      string                    `json:"role_type"`
	UserClaim string                    `json:"user_claim"`
	Claims    map[string]engine.Strings `json:"bound_claims"`
}

// machines also fills l.verifiesNames.
func (l *loader) machines() ([]users.Machine, error) {
	all := []users.Machine{}
	err := eachRole(&l.c.Tokens, func(m *mounts.Mount, machine users.Machine, role loginRole) {
		others, seen := l.verifiesNames[m.Accessor]
		l.verifiesNames[m.Accessor] = (others || !seen) && role.UserClaim == "email" && slices.Equal(role.Claims["email_verified"], engine.Strings{"true"})
		if machine.SSO && !slices.ContainsFunc(role.Policies, func(policy string) bool { _, is := projects.RoleOf(policy); return is }) {
			return
		}
		if !l.denied.Read(machine.Path) && !l.denied.List(m.Path+m.Manifest.Login.Accounts) {
			all = append(all, machine)
		}
	})
	slices.SortFunc(all, byName)
	return all, err
}

func byName(a, b users.Machine) int { return strings.Compare(a.Name, b.Name) }

// eachRole visits the login roles of all auth methods.
func eachRole(t *tokens.Tx, visit func(*mounts.Mount, users.Machine, loginRole)) error {
	table, err := t.Mounts.Table()
	if err != nil {
		return err
	}
	for _, id := range table.IDs() {
		m, tx := table.ByID[id], t.Engines.Enter(id)
		keeper := m.Manifest.Accounts
		if keeper == nil || m.Row.Ending || storesUsers(m) {
			continue
		}
		dir := keeper.AccountDirs()[0].Dir
		for name, err := range engine.RecordsIn(tx, engine.Path{dir}) {
			if err != nil {
				return err
			}
			var role loginRole
			if _, err := engine.GetJSON(tx, engine.Path{dir, name}, &role); err != nil {
				return err
			}
			visit(m, users.Machine{
				Name:     below(m) + "/" + name,
				Type:     m.Type,
				Path:     m.Path + m.Manifest.Login.Accounts + name,
				Policies: append([]string{}, role.Policies...),
				SSO:      role.Type == "oidc",
			}, role)
		}
	}
	return nil
}

// Machines returns the login roles of all auth methods, also those whom the caller is denied.
func Machines(t *tokens.Tx) (all []users.Machine, _ error) {
	defer unguarded.Read(t.Tx, unguarded.TooMany)()
	err := eachRole(t, func(_ *mounts.Mount, machine users.Machine, _ loginRole) {
		if !machine.SSO {
			all = append(all, machine)
		}
	})
	slices.SortFunc(all, byName)
	return all, err
}
