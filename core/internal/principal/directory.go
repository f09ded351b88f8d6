package principal

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/auth"
	"github.com/conclave-secrets/conclave/core/internal/issuer"
	"github.com/conclave-secrets/conclave/core/internal/unguarded"
	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/core/people"
	"github.com/conclave-secrets/conclave/core/tokens"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/core/usage"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
)

// A Directory has every identity that a view knows of. A login stores no entity, so they are collected from accounts, tokens,
// entities, usage and suspensions.
type Directory struct {
	t          *tokens.Tx
	table      *mounts.Table
	principals map[string]*Principal // by entity id, role key or display name
	logins     map[[2]string]Match   // by accessor and alias
	byName     map[string][]Match
	complete   bool // the tokens were read
}

// fewTokens is how many tokens are always read. Usage knows the same identities after about 20 seconds, apart from their addresses.
const fewTokens = 10_000

// Load reads the directory as far as it is needed to resolve a text, which may be empty. It is for administrative requests.
func Load(t *tokens.Tx, text string) (*Directory, error) {
	table, err := t.Mounts.Table()
	if err != nil {
		return nil, err
	}
	if _, err := t.GuardSpace(txn.SpaceEntity); err != nil {
		return nil, err
	}
	n, err := tokens.CountTokens(t.View)
	if err != nil {
		return nil, err
	}
	d := &Directory{t: t, table: table, complete: n <= fewTokens}
	if err := d.read(); err != nil {
		return nil, err
	}
	return d, d.Include(text)
}

// Exact returns the entity of the login with exactly this alias, if that login is a user of the mount or belongs to a stored entity. It
// reads nothing else. Otherwise it returns nil, and only a Directory can resolve the name. mount may be nil.
func Exact(t *tokens.Tx, mount *mounts.Mount, alias string) (*people.Entity, error) {
	if mount == nil || alias == "" {
		return nil, nil
	}
	if _, err := t.GuardSpace(txn.SpaceEntity); err != nil {
		return nil, err
	}
	defer unguarded.Read(t.Tx, unguarded.TooMany)()
	for _, dir := range accountDirs(mount) {
		if !dir.Named || strings.Contains(alias, "/") {
			continue
		}
		var account engine.Account
		if found, err := engine.GetJSON(t.Engines.Enter(mount.ID), engine.Path{dir.Dir, alias}, &account); err != nil {
			return nil, err
		} else if found {
			return t.Rights.People.ByAlias(mount.Accessor, cmp.Or(account.RoleID, alias))
		}
	}
	e, err := t.Rights.People.ByAlias(mount.Accessor, alias)
	if err != nil || !e.Stored {
		return nil, err
	}
	return e, nil
}

// OfUsers returns a directory of some entities alone, without their tokens and usage. It returns nil if one of them has a login that
// its account does not describe completely.
func OfUsers(t *tokens.Tx, entities []*people.Entity) (*Directory, error) {
	table, err := t.Mounts.Table()
	if err != nil {
		return nil, err
	}
	defer unguarded.Read(t.Tx, unguarded.TooMany)()
	d := &Directory{t: t, table: table, complete: true}
	d.clear()
	for _, e := range entities {
		d.entity(e)
		for _, a := range e.Aliases {
			m := table.ByAccessor(a.Accessor)
			if m == nil || !m.Manifest.Login.Local || m.Manifest.Login.ByRole || len(accountDirs(m)) != 1 || !accountDirs(m)[0].Named {
				return nil, nil
			}
			if _, err := d.loginOf(e, &storev1.Issuer{MountAccessor: a.Accessor, Alias: a.Name}, true); err != nil {
				return nil, err
			}
			if err := d.addAccount(t.Engines.Enter(m.ID), m, accountDirs(m)[0], a.Name); err != nil {
				return nil, err
			}
		}
	}
	return d, nil
}

func (d *Directory) clear() {
	d.principals, d.logins, d.byName = map[string]*Principal{}, map[[2]string]Match{}, map[string][]Match{}
}

// Include reads all tokens unless a text is a known id or name.
func (d *Directory) Include(text string) error {
	if best, _ := d.Find(text); d.complete || text == "" || len(best) > 0 && best[0].rank <= byName {
		return nil
	}
	d.complete = true
	return d.read()
}

func (d *Directory) read() error {
	defer unguarded.Read(d.t.Tx, unguarded.TooMany)()
	d.clear()
	for _, add := range []func() error{d.addAccounts, d.addTokens, d.addRemembered, d.addEntities, d.addUsage, d.addSuspended} {
		if err := add(); err != nil {
			return err
		}
	}
	return nil
}

// All returns the principals that have a login or an entity, in no order.
func (d *Directory) All() (all []*Principal) {
	for _, p := range d.principals {
		if len(p.Logins) > 0 || p.Entity != nil {
			all = append(all, p)
		}
	}
	return all
}

func (d *Directory) index(m Match, r rank, texts ...string) {
	m.rank = r
	for _, text := range texts {
		if text = strings.ToLower(text); text != "" && !slices.Contains(d.byName[text], m) {
			d.byName[text] = append(d.byName[text], m)
		}
	}
}

func prefix(m *mounts.Mount) string { return strings.TrimPrefix(m.Path, mounts.AuthPrefix) }

func (d *Directory) principal(key, name string) *Principal {
	if d.principals[key] == nil {
		d.principals[key] = &Principal{name: name}
	}
	return d.principals[key]
}

func (d *Directory) entity(e *people.Entity) *Principal {
	p := d.principal(e.ID, e.Name)
	if p.Entity == nil {
		p.Entity = e
		d.index(Match{Principal: p}, byID, append([]string{e.ID}, e.Merged...)...)
		d.index(Match{Principal: p}, byOther, people.NameOf("entity", e.ID))
		if len(e.Aliases) == 0 {
			d.index(Match{Principal: p}, byEmpty, e.Name)
			return p
		}
		d.index(Match{Principal: p}, byDisplay, e.Name)
		d.index(Match{Principal: p}, byName, e.Metadata["email"])
	}
	return p
}

// login adds a login. exact is false if the alias may have lost its case, so that its entity is unknown.
func (d *Directory) login(i *storev1.Issuer, exact bool) (Match, error) {
	return d.loginOf(nil, i, exact)
}

// loginOf is login for a caller that may already have the login's entity.
func (d *Directory) loginOf(e *people.Entity, i *storev1.Issuer, exact bool) (_ Match, err error) {
	mount := d.table.ByAccessor(i.MountAccessor)
	m, known := d.logins[[2]string{i.MountAccessor, i.Alias}]
	if !known {
		m.Login = &Login{Issuer: &storev1.Issuer{MountAccessor: i.MountAccessor, Alias: i.Alias, AppRole: i.AppRole}, Display: issuer.Display(d.table, i)}
		if e == nil {
			if e, err = d.t.Rights.People.ByAlias(i.MountAccessor, i.Alias); err != nil {
				return m, err
			}
		}
		if exact {
			m.Principal = d.entity(e)
			d.index(m, byID, e.AliasAt(i.MountAccessor).ID)
		} else {
			m.Principal = d.principal(m.Login.Display, "")
		}
		m.Logins, d.logins[[2]string{i.MountAccessor, i.Alias}] = append(m.Logins, m.Login), m
		d.index(m, byDisplay, m.Login.Display, issuer.LoginKey(i.MountAccessor, issuer.Name(i)))
		d.index(m, byName, issuer.Name(i))
		if i.AppRole != "" {
			d.index(m, byID, i.Alias, issuer.DisplayKey(d.table, issuer.LoginKey(i.MountAccessor, i.Alias)))
		}
		if mount != nil {
			d.index(m, byOther, auth.DisplayName(mount.Mount, issuer.Name(i)))
		}
	}
	if mount == nil {
		return m, nil
	}
	if i.Email != "" {
		m.Login.Email = i.Email
		d.index(m, byName, i.Email)
		d.index(m, byOther, prefix(mount)+i.Email)
	}
	d.usedBy(m, mount, i.LoginBy)
	return m, nil
}

// usedBy records the user or role that a login used.
func (d *Directory) usedBy(m Match, mount *mounts.Mount, by string) {
	switch {
	case by == "" || mount.IsTokenStore():
	case slices.ContainsFunc(accountDirs(mount), func(dir engine.AccountDir) bool { return dir.Named }):
		// LDAP's alias is an attribute, which need not be the name that the user types.
		if by != issuer.Name(m.Login.Issuer) {
			d.index(m, byDisplay, prefix(mount)+by)
			d.index(m, byName, by)
		}
	default:
		role := d.role(mount, by)
		if at, has := slices.BinarySearch(role.Members, m.Login.Display); !has {
			role.Members = slices.Insert(role.Members, at, m.Login.Display)
		}
	}
}

func (d *Directory) role(mount *mounts.Mount, name string) *Principal {
	key := issuer.RoleKey(mount.Accessor, name)
	p := d.principal(key, issuer.DisplayKey(d.table, key))
	if p.RoleKey == "" {
		p.RoleKey = key
		d.index(Match{Principal: p}, byDisplay, p.name, key)
		d.index(Match{Principal: p}, byOther, prefix(mount)+name)
		d.index(Match{Principal: p}, byBareRole, name)
	}
	return p
}

// withoutLogin adds the tokens that have a display name and no alias.
func (d *Directory) withoutLogin(display string) {
	m := Match{Principal: d.principal(display, display)}
	d.index(m, byDisplay, display)
	d.index(m, byEmpty, strings.TrimPrefix(display, "token/"), strings.Replace(display, "/", "-", 1))
}

func accountDirs(m *mounts.Mount) []engine.AccountDir {
	if keeper := m.Manifest.Accounts; keeper != nil && !m.Row.Ending {
		return slices.DeleteFunc(keeper.AccountDirs(), func(dir engine.AccountDir) bool { return dir.Unseen })
	}
	return nil
}

func (d *Directory) addAccounts() error {
	for _, id := range d.table.IDs() {
		mount, tx := d.table.ByID[id], d.t.Engines.Enter(id)
		for _, dir := range accountDirs(mount) {
			for name, err := range engine.RecordsIn(tx, engine.Path{dir.Dir}) {
				if err == nil {
					err = d.addAccount(tx, mount, dir, name)
				}
				if err != nil {
					return err
				}
			}
		}
	}
	return nil
}

func (d *Directory) addAccount(tx engine.Tx, mount *mounts.Mount, dir engine.AccountDir, name string) error {
	if !dir.Named {
		d.role(mount, name)
		return nil
	}
	var account engine.Account
	if found, err := engine.GetJSON(tx, engine.Path{dir.Dir, name}, &account); err != nil || !found {
		return err
	}
	i := &storev1.Issuer{MountAccessor: mount.Accessor, Alias: cmp.Or(account.RoleID, name)}
	if account.RoleID != "" {
		i.AppRole = name
	}
	m, err := d.login(i, true)
	if err == nil {
		m.Login.account, m.Login.policies = true, slices.Concat(account.Policies, account.Further)
	}
	d.index(m, byOther, prefix(mount)+dir.Dir+"/"+name)
	return err
}

func (d *Directory) addTokens() error {
	if !d.complete {
		return nil
	}
	return txn.Each(d.t.View, fsm.Records, fsm.Key{byte(txn.SpaceToken)}, func(key fsm.Key) error {
		token := &tokens.Token{Token: &storev1.Token{}}
		if there, err := d.t.Peek(key, token.Token); err != nil || !there {
			return err
		}
		for _, i := range token.Issuers {
			if i.Alias != "" {
				if _, err := d.login(i, true); err != nil {
					return err
				}
			}
		}
		self := issuer.Of(key, token.Token)
		if self.Alias == "" {
			if issuer.Origin(token.Token) == nil {
				d.withoutLogin(issuer.Display(d.table, self))
			}
			return nil
		}
		mount := d.table.ByID[token.Mount]
		if mount == nil || mount.Accessor != self.MountAccessor { // the creator of a child token chooses its name and metadata
			self.LoginBy = ""
			_, err := d.login(self, true)
			return err
		}
		m, err := d.login(self, true)
		if err == nil {
			m.Login.loggedIn(token.Token)
		}
		d.logged(m, token.LogName())
		if mount.Manifest.Login.OtherNames != nil {
			d.index(m, byOther, mount.Manifest.Login.OtherNames(prefix(mount), token.Metadata)...)
		}
		return err
	})
}

// logged records a login's name in the audit log.
func (d *Directory) logged(m Match, name string) {
	if name != "token" && !strings.HasPrefix(name, "token-") {
		m.Login.LogName = cmp.Or(m.Login.LogName, name)
		d.index(m, byOther, name)
	}
}

func (d *Directory) addEntities() error {
	all, err := d.t.Rights.People.Entities()
	for _, e := range all {
		d.entity(e)
		for _, a := range e.Aliases {
			if _, err := d.loginOf(e, &storev1.Issuer{MountAccessor: a.Accessor, Alias: a.Name}, true); err != nil {
				return err
			}
		}
	}
	return err
}

// named returns the login with a lower-case name at a mount, and adds it if it is new. It is exact if one of the aliases
// leads to the entity with the given id.
func (d *Directory) named(mount *mounts.Mount, name, entityID string, aliases ...string) (Match, error) {
	for _, m := range d.byName[issuer.LoginKey(mount.Accessor, name)] {
		if m.Login != nil {
			return m, nil
		}
	}
	for _, alias := range aliases {
		if e, err := d.t.Rights.People.ByAlias(mount.Accessor, alias); err != nil {
			return Match{}, err
		} else if e.ID == entityID {
			return d.login(&storev1.Issuer{MountAccessor: mount.Accessor, Alias: alias}, true)
		}
	}
	m, err := d.login(&storev1.Issuer{MountAccessor: mount.Accessor, Alias: name}, false)
	if d.principals[entityID] == nil {
		d.index(m, byID, entityID)
	}
	return m, err
}

// addUsage adds identities known only from usage, whose tokens have expired or are batch tokens.
func (d *Directory) addUsage() error {
	return usage.Identities().Each(d.t.Tx, func(i *usage.Identity) error {
		i.FollowMoves(d.table)
		mount, name := d.table.Find(mounts.AuthPrefix + i.Who)
		if mount == nil || name == "" || mount.IsTokenStore() && i.Entity == "" {
			d.withoutLogin(i.Who)
			return nil
		}
		m, err := d.named(mount, name, i.Entity, name, i.Name[max(0, len(i.Name)-len(name)):])
		if err == nil {
			m.Login.Used, m.Login.usedPolicies = i.Last, i.Policies
			m.Login.Role = cmp.Or(m.Login.Role, i.Role)
			d.logged(m, i.Name)
			d.usedBy(m, mount, i.Role)
		}
		return err
	})
}

func (d *Directory) addRemembered() error {
	return remembered.Each(d.t.Tx, func(i *storev1.Issuer) error {
		m, err := d.login(i, true)
		d.logged(m, i.DisplayName)
		if i.At != 0 {
			m.Login.lastBeforeSuspension = time.Unix(0, i.At).UTC()
		}
		return err
	})
}

// addSuspended adds identities known only from their suspension.
func (d *Directory) addSuspended() error {
	keys, err := d.t.Off.Names()
	for _, key := range keys {
		accessor, name, _ := strings.Cut(key, "/")
		mount := d.table.ByAccessor(accessor)
		if mount == nil || name == "" {
			continue
		}
		if role, is := strings.CutPrefix(name, "role/"); is {
			d.role(mount, role)
		} else if _, err := d.named(mount, name, ""); err != nil {
			return err
		}
	}
	return err
}
