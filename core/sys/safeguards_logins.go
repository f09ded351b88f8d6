package sys

import (
	"cmp"
	"slices"
	"time"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/factors"
	"github.com/conclave-secrets/conclave/core/internal/accounts"
	"github.com/conclave-secrets/conclave/core/internal/feature"
	"github.com/conclave-secrets/conclave/core/internal/profile"
	"github.com/conclave-secrets/conclave/core/internal/roster"
	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/core/people"
	"github.com/conclave-secrets/conclave/core/rights"
	"github.com/conclave-secrets/conclave/core/tokens"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/issued"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
	"github.com/conclave-secrets/conclave/internal/plugin/safeguard"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
)

// This file and safeguards_demoted.go have the safeguards that concern every auth method. They go by its manifest, never by its type.

// eachAuthMethod examines the auth methods whose manifests say who logs in. The others stay uncovered, and so does one that fails.
func eachAuthMethod(c *core.Call, f *safeguard.Findings, examine func(*mounts.Mount) error) error {
	table, err := c.Mounts.Table()
	if err != nil {
		return err
	}
	for _, m := range table.ByPath {
		if m.Manifest.Login.Users == 0 {
			continue
		}
		if err := examine(m); err != nil {
			f.Fail(m.Path, err)
		} else {
			f.Cover(m.Path)
		}
	}
	return nil
}

// admitsPeople reports whether people may log in at an auth method.
func admitsPeople(m *mounts.Mount) bool {
	users := m.Manifest.Login.Users
	return users == manifest.People || users == manifest.Mixed
}

// An mfaCheck finds the ways in which an administrator can log in without MFA.
type mfaCheck struct {
	c        *core.Call
	found    *safeguard.Findings
	rules    *factors.Rules
	groups   *people.Groups
	known    []roster.Administrator
	audience *roster.Audience
}

func findAdministratorsWithoutMFA(c *core.Call, f *safeguard.Findings) (err error) {
	k := &mfaCheck{c: c, found: f, audience: roster.NewAudience(&c.Tokens)}
	if k.rules, err = c.Factors.Rules(); err != nil {
		return err
	}
	if k.groups, err = c.People.Groups(); err != nil {
		return err
	}
	if k.known, err = roster.Administrators(c); err != nil {
		return err
	}
	return eachAuthMethod(c, f, k.examine)
}

// examine looks at the records and groups too, because an SSO user is unknown until their first login.
func (k *mfaCheck) examine(m *mounts.Mount) error {
	if !admitsPeople(m) || roster.Covered(k.rules, m, nil) {
		return nil
	}
	groups, err := k.administratorGroups(m)
	if err != nil {
		return err
	}
	hasPeople, err := k.audience.HasPeople(m, "")
	if err != nil {
		return err
	}
	names, anyRole := []string(nil), len(groups) > 0
	if hasPeople {
		names = groups
	}
	for _, a := range k.known {
		if a.Mount.ID != m.ID || a.NeedsMFA {
			continue
		}
		anyRole = anyRole || a.Personal
		if a.Person || a.Personal && hasPeople {
			names = append(names, a.Login)
		}
	}
	for _, name := range names {
		k.found.Add(safeguard.Item{Subject: m.Path, Name: name})
	}
	return k.examineRecords(m, anyRole)
}

// administratorGroups returns the paths of the groups whose members at a mount's provider are administrators, and need no MFA.
func (k *mfaCheck) administratorGroups(m *mounts.Mount) (paths []string, _ error) {
	for _, g := range k.groups.All {
		if g.Alias == nil || g.Alias.Accessor != m.Accessor {
			continue
		}
		member := &people.Person{Entity: &people.Entity{}, Groups: k.groups.WithParents([]*people.Group{g})}
		token := &storev1.Token{}
		for _, group := range member.Groups {
			token.Policies = rights.Together(token.Policies, group.Policies)
		}
		administers, err := roster.Administers(&k.c.Tokens, token)
		if err != nil {
			return nil, err
		}
		if administers && !roster.Covered(k.rules, m, member) {
			paths = append(paths, "identity/group/name/"+g.Name)
		}
	}
	return paths, nil
}

// examineRecords examines the roles, mappings and settings of a mount. anyRole means that an identity is an administrator there,
// whichever role it logs in with.
func (k *mfaCheck) examineRecords(m *mounts.Mount, anyRole bool) error {
	all, err := accounts.All(k.c.Tokens.Tx, m)
	if err != nil {
		return err
	}
	for _, a := range all {
		if a.User { // the roster has it
			continue
		}
		grants, err := k.grantsAdministration(a)
		if err != nil {
			return err
		}
		forPeople, err := k.audience.HasPeople(m, a.Base)
		if err != nil {
			return err
		}
		switch {
		case forPeople && grants:
			k.found.Add(safeguard.Item{Subject: m.Path, Name: a.Path})
		case !forPeople && (grants || anyRole):
			k.found.Omit(m.Path, a.Path, "an administrator can log in with this role without MFA, and the cluster cannot tell whether people use it. "+
				"If only machines do, run '"+safeguard.ExceptCommand(safeguard.AdminMFA, a.Path)+"'")
		}
	}
	return nil
}

// grantsAdministration tries each combination by itself, because the deny of one group does not restrict the members of another.
func (k *mfaCheck) grantsAdministration(a *accounts.Account) (bool, error) {
	for _, policies := range a.Combinations() {
		if is, err := roster.Administers(&k.c.Tokens, &storev1.Token{Policies: policies}); err != nil || is {
			return is, err
		}
	}
	return false, nil
}

// findLongLogins finds the settings that give people long tokens, and the long tokens that they have.
func findLongLogins(c *core.Call, f *safeguard.Findings) error {
	security, err := profile.Get(c.Tokens.Tx)
	if err != nil {
		return err
	}
	audience := roster.NewAudience(&c.Tokens)
	if err := eachAuthMethod(c, f, func(m *mounts.Mount) error { return findLongSettings(c, f, audience, m) }); err != nil {
		return err
	}
	// While a setting is reported or accepted, it stands for the tokens that come from it.
	listed := map[string]bool{}
	for _, setting := range f.Items {
		listed[setting.Name] = !security.Enforces(safeguard.TokenLifetime, setting.Name)
	}
	table, err := c.Mounts.Table()
	if err != nil {
		return err
	}
	return tokens.Each(&c.Tokens, func(token *tokens.Token) error {
		m := table.ByID[token.Mount]
		if m == nil || !admitsPeople(m) {
			return nil
		}
		if listed[profile.LifetimeItem(m, roleOf(token))] {
			return nil
		}
		return examineLifetime(c, f, audience, m, token)
	})
}

// roleOf returns the user or role of a token's login.
func roleOf(token *tokens.Token) string { return cmp.Or(token.LoginBy, token.LoginRole()) }

func examineLifetime(c *core.Call, f *safeguard.Findings, audience *roster.Audience, m *mounts.Mount, token *tokens.Token) error {
	if long, err := outlastsLifetime(c, token); err != nil || !long {
		return err
	}
	person, err := audience.HasPeople(m, roleOf(token))
	if err != nil {
		f.Fail(m.Path, err)
		return nil
	}
	if person {
		return addToken(c, f, m.Path, token)
	}
	if token.Email != "" {
		item := profile.LifetimeItem(m, roleOf(token))
		f.Omit(m.Path, item, "a long token of this role has an e-mail address, and the cluster cannot tell whether it is a person's. "+
			"If only machines use the role, run '"+safeguard.ExceptCommand(safeguard.TokenLifetime, item)+"'")
	}
	return nil
}

func findLongSettings(c *core.Call, f *safeguard.Findings, audience *roster.Audience, m *mounts.Mount) error {
	if !admitsPeople(m) {
		return nil
	}
	if m.Manifest.Login.Users == manifest.People && m.MaxTTL > safeguard.Lifetime {
		f.Add(safeguard.Item{Subject: m.Path, Name: m.Path})
		return nil
	}
	all, err := accounts.All(c.Tokens.Tx, m)
	if err != nil {
		return err
	}
	for _, a := range all {
		forPeople, err := audience.HasPeople(m, a.Base)
		if err != nil {
			return err
		}
		if longest, limited := longestToken(m, a); forPeople && (!limited || longest > safeguard.Lifetime) {
			f.Add(safeguard.Item{Subject: m.Path, Name: profile.LifetimeItem(m, a.Base)})
		}
	}
	return nil
}

// longestToken returns how long renewals can keep a token of a user or role valid. Only an explicit maximum limits a periodic one.
func longestToken(m *mounts.Mount, a *accounts.Account) (longest time.Duration, limited bool) {
	limits := []time.Duration{time.Duration(a.ExplicitMaxTTL)}
	if a.Period == 0 {
		limits = append(limits, m.MaxTTL, time.Duration(a.MaxTTL))
	}
	if limits = sliceops.Remove(limits, 0); len(limits) == 0 {
		return 0, false
	}
	return slices.Min(limits), true
}

// outlastsLifetime reports whether renewals can keep a token valid for more than safeguard.Lifetime from now.
func outlastsLifetime(c *core.Call, token *tokens.Token) (bool, error) {
	lease, usable, err := c.View.Lease(token.LeaseKey)
	if err != nil || !usable {
		return false, err
	}
	return lease.MaxExpires == 0 || lease.MaxExpires > c.View.Time().Add(safeguard.Lifetime), nil
}

// machineCredentialsWhere finds the credentials that lack a safeguard, of those that auth methods issue for the logins of machines.
func machineCredentialsWhere(lacks func(*engine.Call, issued.Credential) bool) func(*engine.Call, *safeguard.Findings) error {
	return feature.Examine(func(c *core.Call, f *safeguard.Findings) error {
		return eachAuthMethod(c, f, func(m *mounts.Mount) error {
			switch {
			case m.IsTokenStore() || m.Manifest.Login.Users == manifest.People:
				return nil
			case m.Manifest.Lister != nil:
				return findMachineCredentials(c, f, m, lacks)
			case slices.ContainsFunc(m.Manifest.Credentials, isLoginCredential):
				f.Omit(m.Path, m.Path, "the auth method issues credentials, and cannot list them")
			}
			return nil
		})
	})
}

// isLoginCredential reports whether an auth method issues a kind of credential that is not the token of a login.
func isLoginCredential(kind manifest.Credential) bool {
	return kind.Name != issued.Token && len(kind.Routes) > 0 && kind.Cause != manifest.Unrecorded
}

func findMachineCredentials(c *core.Call, f *safeguard.Findings, m *mounts.Mount, lacks func(*engine.Call, issued.Credential) bool) error {
	call := c.Mounts.Call(c.Context, m)
	return m.Manifest.Lister.EachIssued(call, func(one issued.Credential) error {
		if !lacks(call, one) {
			return nil
		}
		if revoked, err := issued.Revoked(call, one.Issuers); err != nil || revoked {
			return err
		}
		item := safeguard.Item{Subject: m.Path, Name: m.Path + one.Path}
		if c.MayAt(item.Name+"/secret-id/", engine.VerbList) { // that route has the accessors
			item.ID = one.ID
		}
		f.Add(item)
		return nil
	})
}

func lacksRequester(_ *engine.Call, one issued.Credential) bool {
	return len(one.Issuers) == 0 && one.Author == nil
}

func lastsOverAYear(c *engine.Call, one issued.Credential) bool {
	return one.Uses == 0 && (one.Until.IsZero() || one.Until.Sub(c.Now()) > safeguard.MaxSecretIDLifetime)
}
