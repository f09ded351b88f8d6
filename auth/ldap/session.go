package ldap

import (
	"encoding/hex"
	"errors"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/auth/ldap/wire"
)

// A session is an exchange with one server. Its errors are server failures; a rejected user is a normal result.
type session struct {
	conn *wire.Conn
	*config
}

// A directoryUser is the result of looking up a name.
type directoryUser struct {
	refused  string // why the login is rejected; then the rest is empty
	alias    string // as the directory spells it, or with username_as_alias as it was typed
	spelling string // see session.spelling
	status   status
	id       string // distinguishes the entry from a later one with the same name
	groups   []string
}

var errNoBindPass = &configError{"the configuration has binddn but no bindpass: an administrator must write it"}

// bindService binds as the account that searches, if there is one.
func (v session) bindService() error {
	if v.BindDN == "" {
		return nil
	}
	if v.BindPass == "" {
		return errNoBindPass
	}
	return during("bind as binddn", v.conn.Bind(string(v.BindDN), string(v.BindPass)))
}

func (v session) search(s wire.Search) ([]wire.Entry, error) {
	s.Deref = slices.Index(derefs, v.Deref)
	return v.conn.Search(s)
}

// find returns the entry of a name; nil: it has none, or several. With a dn, only that entry counts.
func (v session) find(name, dn string) (*wire.Entry, error) {
	s := wire.Search{Base: string(v.UserDN), Filter: v.userFilter(name), Limit: 16,
		Attributes: append([]string{v.nameAttribute(), "entryUUID", "objectGUID", "nsUniqueId"}, statusAttributes...)}
	if v.UPNDomain != "" {
		s.Attributes = append(s.Attributes, upnAttribute, samAttribute)
	}
	if dn != "" {
		s.Base, s.Alone = dn, true
	}
	found, err := v.search(s)
	if err != nil && !slices.Contains([]error{wire.NoSuchObject, wire.InvalidDN, wire.InsufficientAccess}, err) {
		return nil, during("search in userdn", err)
	}
	if len(found) != 1 {
		return nil, nil
	}
	return &found[0], nil
}

// locate returns the distinguished name of a user's entry; "": there is none.
func (v session) locate(name string) (string, error) {
	if err := v.bindService(); err != nil {
		return "", err
	}
	e, err := v.find(name, "")
	if e == nil {
		return "", err
	}
	return e.DN, nil
}

// bindErrors are the results of a bind that are about the user, and not about the server.
var bindErrors = []wire.Result{wire.InvalidCredentials, wire.NoSuchObject, wire.InvalidDN, wire.InappropriateAuth,
	wire.InsufficientAccess, wire.Unwilling, wire.ConstraintViolation}

// authenticate binds with a password, and returns its user.
func (v session) authenticate(name, principal, password string) (directoryUser, error) {
	rejected := directoryUser{refused: "the directory rejected the password"}
	if ok, err := v.checkPassword(principal, password); !ok {
		return rejected, err
	}
	dn := principal
	if v.UPNDomain != "" && !v.searches() {
		dn = ""
	}
	e, err := v.find(name, dn)
	if err != nil {
		return directoryUser{}, err
	}
	// NAME@DOMAIN may have bound another user, who has it as userPrincipalName and whom the search does not find.
	if e != nil && dn == "" && bool(v.SAMLogin) && !slices.ContainsFunc(e.Values(upnAttribute), sameName(principal)) {
		if ok, err := v.checkPassword(e.DN, password); !ok {
			return rejected, err
		}
	}
	return v.describe(name, e)
}

func sameName(a string) func(string) bool {
	return func(b string) bool { return lowerName(a) == lowerName(b) }
}

// checkPassword binds as a user, and then as the account that searches.
func (v session) checkPassword(principal, password string) (bool, error) {
	var result wire.Result
	if err := v.conn.Bind(principal, password); errors.As(err, &result) && slices.Contains(bindErrors, result) {
		return false, nil
	} else if err != nil {
		return false, during("bind as the user", err)
	}
	err := v.bindService()
	return err == nil, err
}

// recheckUser describes a user without the password.
func (v session) recheckUser(name string) (p directoryUser, _ error) {
	if err := v.bindService(); err != nil {
		return p, err
	}
	dn := ""
	if v.UPNDomain == "" && !v.searches() {
		dn = v.principal(name)
	}
	e, err := v.find(name, dn)
	if err == nil {
		p, err = v.describe(name, e)
	}
	if v.BindDN == "" && errors.As(err, new(wire.Result)) {
		return directoryUser{refused: "the directory does not allow anonymous searches"}, nil
	}
	return p, err
}

// describe returns the user of an entry, which may be nil.
func (v session) describe(typed string, e *wire.Entry) (directoryUser, error) {
	if e == nil {
		return directoryUser{refused: "userfilter does not find exactly one entry"}, nil
	}
	p := directoryUser{id: identify(e), status: statusOf(e)}
	if p.status.disabled {
		return directoryUser{refused: "the account is disabled"}, nil
	}
	own, err := v.nameIn(e)
	if err != nil {
		return directoryUser{}, err
	}
	p.alias = own
	if v.TypedAlias {
		p.alias = v.typedAlias(typed, own, e.DN)
	}
	if !usable(p.alias) || !usable(own) && !bool(v.VaultNames) {
		return directoryUser{refused: "the entry has no name in userattr, or the first of its names is also another entry's"}, nil
	}
	p.spelling = v.spelling(p.alias, own)
	p.groups, err = v.groupsOf(own, typed, e.DN)
	return p, err
}

// typedAlias returns the alias for username_as_alias.
func (v session) typedAlias(typed, own, dn string) string {
	if name, ok := wire.NameIn(dn, sameName(string(v.UserAttr))); ok && bool(v.VaultNames) {
		return v.recordName(name)
	}
	// Directories differ in which other letters they take as equal, so only a name in ASCII can be its own alias.
	if strings.ContainsFunc(typed, func(r rune) bool { return r > '~' }) && (!bool(v.VaultNames) || !sameName(typed)(own)) {
		return own
	}
	return v.recordName(typed)
}

// spelling returns the alias for policy templates. Its capitals are never the typed ones, which could evade a templated deny.
func (v session) spelling(alias, own string) string {
	if v.TypedAlias && v.CaseSensitive {
		if sameName(alias)(own) {
			return own
		}
		return lowerName(alias)
	}
	return alias
}

// nameIn returns the name of an entry, or "". Of several, it is the one in the distinguished name, or else the first; Vault always
// takes the first.
func (v session) nameIn(e *wire.Entry) (string, error) {
	attribute := v.nameAttribute()
	names := e.Values(attribute)
	first, name, ok := wire.FirstName(e.DN)
	switch sam := e.Values(samAttribute); {
	case len(names) == 1:
		return names[0], nil
	case ok && strings.EqualFold(first, attribute) && (len(names) == 0 || !bool(v.VaultNames) || names[0] == name):
		return name, nil
	case len(names) == 0 && len(sam) == 1 && bool(v.SAMLogin && !v.VaultNames): // the implicit userPrincipalName
		return v.principal(sam[0]), nil
	case len(names) == 0:
		return "", nil
	}
	// The login has only shown that the typed name is unique. A user must not get another's alias by adding it to their own names.
	found, err := v.search(wire.Search{Base: string(v.UserDN), Filter: equals(attribute, names[0]), Attributes: []string{wire.NoAttributes}, Limit: 16})
	if err != nil || len(found) != 1 {
		return "", during("search in userdn", err)
	}
	return names[0], nil
}

// identify returns the id that OpenLDAP, Active Directory or 389 gives an entry, or else its distinguished name.
func identify(e *wire.Entry) string {
	if ids := slices.Concat(e.Values("entryUUID"), e.Values("nsUniqueId")); len(ids) > 0 {
		return ids[0]
	}
	if ids := e.Values("objectGUID"); len(ids) > 0 {
		return hex.EncodeToString([]byte(ids[0]))
	}
	return e.DN
}
