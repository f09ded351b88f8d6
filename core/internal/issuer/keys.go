package issuer

import (
	"cmp"
	"encoding/hex"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/core/people"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
	"github.com/conclave-secrets/conclave/seal"
)

// Suspensions and revocations are stored under keys in lower case. A plain name applies at every auth method, and is the only
// form before feature level 8. The other forms have ids, so moving a mount does not affect them.

// LoginKey is the key of a name at one auth method.
func LoginKey(accessor, name string) string { return strings.ToLower(accessor + "/" + name) }

// RoleKey is the key of all logins with a role.
func RoleKey(accessor, role string) string { return LoginKey(accessor, "role/"+role) }

// AccountKeys returns the keys that suspend a name at an auth method, apart from those of its entity.
func AccountKeys(accessor, name string) []string {
	return []string{strings.ToLower(name), LoginKey(accessor, name)}
}

// TokenKey is the key of one token.
func TokenKey(key fsm.Key) string { return "\x00token/" + hex.EncodeToString(short(key)) }

// short returns the part of a token's key that its accessor contains.
func short(key fsm.Key) fsm.Key { return key[:min(len(key), 1+seal.MaskSize)] }

// SessionsKey is the key of the batch tokens of a user or role. It does not cover what they have issued.
func SessionsKey(mountID, by string) string { return "\x00sessions/" + mountID + "/" + by }

// Keys returns each key that suspends an issuer. e is its entity, and may be nil.
func Keys(i *storev1.Issuer, e *people.Entity) []string {
	keys := make([]string, 0, 6)
	add := func(key string) {
		if key != "" && !slices.Contains(keys, key) {
			keys = append(keys, key)
		}
	}
	// The alias counts beside the AppRole, because claims and annotations can put people.RoleKey into anyone's metadata.
	for _, name := range []string{i.AppRole, i.Alias} {
		if name != "" {
			add(strings.ToLower(name))
			add(LoginKey(i.MountAccessor, name))
		}
	}
	add(i.Email)
	if i.LoginBy != "" {
		add(RoleKey(i.MountAccessor, i.LoginBy))
	}
	if e != nil && e.Stored {
		for _, name := range e.Names() {
			add(name)
		}
		for _, a := range e.Aliases {
			add(LoginKey(a.Accessor, a.Name))
		}
	}
	return keys
}

// AllKeys is Keys with the current entity, and with the key of the token.
func AllKeys(t *people.Tx, i *storev1.Issuer) ([]string, error) {
	p, err := Person(t, i)
	if err != nil || p == nil {
		return []string{TokenKey(i.Token)}, err
	}
	return append(Keys(i, p.Entity), TokenKey(i.Token)), nil
}

// Name is an issuer's name at its auth method.
func Name(i *storev1.Issuer) string { return strings.ToLower(cmp.Or(i.AppRole, i.Alias)) }

// Display is the name of an issuer's login, such as userpass/ann, approle/web or token/root.
func Display(table *mounts.Table, i *storev1.Issuer) string {
	if i.Alias == "" {
		return "token/" + strings.TrimPrefix(i.DisplayName, "token-")
	}
	return DisplayKey(table, LoginKey(i.MountAccessor, Name(i)))
}

// PersonName returns the one display name of a person with several logins, which is that of their first login at an auth method for people.
// It returns "" for any other entity, whose logins go by their own names.
func PersonName(table *mounts.Table, e *people.Entity) string {
	if e == nil || len(e.Aliases) < 2 {
		return ""
	}
	for _, a := range e.Aliases {
		if m := table.ByAccessor(a.Accessor); m != nil && !m.Row.Ending && m.Manifest.Login.Users == manifest.People {
			return DisplayKey(table, LoginKey(a.Accessor, a.Name))
		}
	}
	return ""
}

// NameOf returns the display name of whoever has a login at a mount, given the login's own name and its entity, which may be nil. An
// application keeps its own name, even if it shares an entity with a person.
func NameOf(table *mounts.Table, e *people.Entity, accessor, login string) string {
	if name := PersonName(table, e); name != "" {
		if m := table.ByAccessor(accessor); m != nil && m.Manifest.Login.Users != manifest.Machines {
			return name
		}
	}
	return login
}

// PersonNames returns NameOf by the display name of a login, for all logins where the two differ.
func PersonNames(t *people.Tx, table *mounts.Table) (map[string]string, error) {
	all, err := t.Entities()
	names := map[string]string{}
	for _, e := range all {
		for _, a := range e.Aliases {
			login := DisplayKey(table, LoginKey(a.Accessor, a.Name))
			if name := NameOf(table, e, a.Accessor, login); name != login {
				names[login] = name
			}
		}
	}
	return names, err
}

// DisplayKey replaces the accessor in a key with the current path of its mount.
func DisplayKey(table *mounts.Table, key string) string {
	if accessor, name, scoped := strings.Cut(key, "/"); scoped {
		if m := table.ByAccessor(accessor); m != nil {
			return strings.TrimPrefix(m.Path, mounts.AuthPrefix) + name
		}
	}
	return key
}
