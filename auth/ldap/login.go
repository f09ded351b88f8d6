package ldap

import (
	"context"
	"strings"

	"github.com/conclave-secrets/conclave/auth"
	"github.com/conclave-secrets/conclave/auth/lockout"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/plugin/safeguard"
)

type loginRequest struct {
	Name     string      `path:"username" doc:"name of the user"`
	Password engine.Text `json:"password" secret:"true" doc:"the password"`
}

// maxPasswordBytes bounds a password.
const maxPasswordBytes = 1024

// Keys in a token's metadata: the name to search for at renewal, the entry that it must resolve to, and its status.stamp.
const (
	nameKey  = "username"
	entryKey = "entry_id"
	stampKey = "password_set"
)

func (b *Backend) login(c *engine.Call, rule lockout.Rule, q *loginRequest) error {
	if q.Password == "" {
		return engine.Invalid("missing password")
	}
	name := canonicalName(q.Name)
	if name == "" || len(q.Password) > maxPasswordBytes {
		return refused("an invalid name, or a password that is too long", false)
	}
	a, err := b.accountOf(c, name)
	if err != nil {
		return err
	}
	attempt, err := rule.Begin(c, a.count, a.found)
	if err != nil {
		return err
	}
	attempt = attempt.Of(a.name)
	// Bind even if the name has no entry, so that timing does not reveal which users exist.
	p, err := engine.Work(c, bindAttempt{a.config, a.name, a.principal, engine.Secret(q.Password)}, b.authenticate)
	switch {
	case err != nil:
		return err
	case a.config.searches() && !a.found:
		return attempt.Fail(c, refused("userfilter does not find exactly one entry", false))
	case p.refused != "":
		return attempt.Fail(c, refused(p.refused, a.found))
	case !auth.Admits(a.config.BoundCIDRs, c.Caller.Address):
		return attempt.Fail(c, refused("the address is outside token_bound_cidrs", true))
	}
	l, err := p.login(c, a.config, a.name)
	if err != nil {
		return err
	}
	c.Login(*l)
	return attempt.Succeed(c)
}

func refused(why string, known bool) error {
	return &auth.CredentialError{Kind: auth.Invalid, Text: "invalid username or password", Why: why, Known: known}
}

// An account is what a name resolves to before the password is checked.
type account struct {
	config    *config
	name      string // as it was typed; in lower case, except with vault_names
	principal string // to bind as
	found     bool   // a search has found the entry
	count     string // the lockout key, which is the same for all names of an entry
}

func (b *Backend) accountOf(c *engine.Call, name string) (a account, err error) {
	if a.config, err = stored(c); err != nil {
		return a, err
	}
	if a.config == nil {
		return a, engine.Invalid("the auth method is not configured yet")
	}
	if !a.config.VaultNames {
		name = lowerName(name)
	}
	a.name, a.principal = name, a.config.principal(name)
	if a.config.searches() {
		dn, err := engine.Work(c, lookup{a.config, name}, b.locate)
		if err != nil {
			return a, err
		}
		if a.found = dn != ""; a.found {
			a.principal = dn
		}
	}
	a.count, err = c.Hash(lowerName(a.principal))
	return a, err
}

// The external calls to the directory.
type (
	lookup struct {
		config *config
		name   string
	}
	bindAttempt struct {
		config          *config
		name, principal string
		password        engine.Secret
	}
	recheck lookup
)

func (b *Backend) locate(ctx context.Context, q lookup) (string, error) {
	return tryServers(ctx, b.servers, q.config, func(v session) (string, error) { return v.locate(q.name) })
}

func (b *Backend) authenticate(ctx context.Context, q bindAttempt) (directoryUser, error) {
	return tryServers(ctx, b.servers, q.config, func(v session) (directoryUser, error) { return v.authenticate(q.name, q.principal, string(q.password)) })
}

func (b *Backend) recheckUser(ctx context.Context, q recheck) (directoryUser, error) {
	return tryServers(ctx, b.servers, q.config, func(v session) (directoryUser, error) { return v.recheckUser(q.name) })
}

func (p directoryUser) login(c *engine.Call, f *config, name string) (*engine.Login, error) {
	metadata := auth.Metadata{nameKey: name, entryKey: p.id, stampKey: p.status.stamp()}
	if err := metadata.Check(); err != nil {
		return nil, err
	}
	alias, record := lowerName(p.alias), p.recordName(f, name)
	l := &engine.Login{DisplayName: auth.DisplayName(c.Mount, record), Alias: alias, By: record, Groups: p.groups,
		Metadata: metadata, Vouched: map[string]string{"name": alias}, Token: f.TokenSettings}
	if f.VaultNames {
		l.DisplayName, l.Vouched["name"], l.Spelling = auth.DisplayName(c.Mount, name), name, p.spelling
	}
	if err := grant(c, f, l); err != nil {
		return nil, err
	}
	return l, nil
}

// recordName returns the user's name in users/: the alias without its domain, or the typed name.
func (p directoryUser) recordName(f *config, typed string) string {
	if f.namesUsersByLogin() {
		return f.recordName(typed)
	}
	if at := strings.LastIndexByte(p.alias, '@'); at >= 0 && f.UPNDomain != "" && sameName(p.alias[at+1:])(string(f.UPNDomain)) {
		return f.recordName(p.alias[:at])
	}
	return f.recordName(p.alias)
}

// Standing implements engine.Renewer.
func (b *Backend) Standing(c *engine.Call, bearer engine.Bearer) (*engine.Login, error) {
	f, err := stored(c)
	if err != nil {
		return nil, err
	}
	if f == nil {
		return nil, auth.Gone("directory")
	}
	name := bearer.Metadata[nameKey]
	p, err := engine.Ask(c, recheck{f, name}, b.recheckUser)
	switch {
	case err != nil:
		return nil, err
	case p.refused != "" && f.BindDN == "":
		rejection := engine.Invalid("the directory does not show the user to an anonymous search, so the token cannot be renewed: " +
			"log in again, or have an administrator set binddn")
		return nil, &safeguard.UndecidedError{Rejection: rejection}
	case p.refused != "" || lowerName(p.alias) != bearer.Alias || p.id != bearer.Metadata[entryKey]:
		return nil, auth.Gone("user")
	}
	if why := p.status.lapsed(c.Wall(b.servers.now), bearer.Metadata[stampKey], c.Now().Sub(bearer.Since)); why != "" {
		return nil, engine.Invalid("%s", why+", so the token cannot be renewed: log in again")
	}
	return p.login(c, f, name)
}

func (b *Backend) unlock(c *engine.Call, q *userName) (*struct{}, error) {
	name := canonicalName(q.Name)
	if name == "" {
		return nil, engine.Invalid("invalid user name")
	}
	a, err := b.accountOf(c, name)
	if err != nil {
		return nil, err
	}
	return nil, lockout.Forget(c, a.count)
}
