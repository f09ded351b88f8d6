// Package accounts reads which policies the records of an auth method grant: its users, roles, groups and settings. Audit events
// and the access review share it. Start at Of.
package accounts

import (
	"cmp"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/core/internal/issuer"
	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/core/people"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/access/policyholders"
	"github.com/conclave-secrets/conclave/seal"
)

// Dirs returns the directories of a mount whose records grant policies to logins. The API has them at the same paths.
func Dirs(m *mounts.Mount) []policyholders.Dir {
	if m.IsTokenStore() {
		return nil
	}
	return HolderDirs(m)
}

// HolderDirs is Dirs with the token roles.
func HolderDirs(m *mounts.Mount) []policyholders.Dir {
	if !strings.HasPrefix(m.Path, mounts.AuthPrefix) {
		return nil
	}
	return policyholders.Dirs(&m.Manifest)
}

// An Account is a record that grants policies.
type Account struct {
	policyholders.Record
	Groups []string `json:"groups"` // of a user, beside those at the provider

	MaxTTL         engine.Duration `json:"token_max_ttl"`
	ExplicitMaxTTL engine.Duration `json:"token_explicit_max_ttl"`
	Period         engine.Duration `json:"token_period"`

	Base string  `json:"-"` // its name in its directory
	Key  fsm.Key `json:"-"` // only from Each
	Path string  `json:"-"` // in the API
	// Name is the display name of a user, such as userpass/ann, and otherwise the path without auth/, such as jwt/role/ci.
	Name string `json:"-"`
	User bool   `json:"-"` // it stands for one login
}

// Of decodes the record at a path in a mount. value is nil for a record that does not exist. It returns nil if that is no account.
func Of(m *mounts.Mount, path string, value []byte) (*Account, error) {
	for _, dir := range Dirs(m) {
		if path == dir.Dir || strings.HasPrefix(path, dir.Dir+"/") {
			return decode(m, dir, path, value)
		}
	}
	return nil, nil
}

func decode(m *mounts.Mount, dir policyholders.Dir, path string, value []byte) (*Account, error) {
	rest := strings.TrimPrefix(path, dir.Dir)
	a := &Account{Base: strings.TrimPrefix(rest, "/"), Path: m.Path + dir.Path + rest, User: dir.Named}
	a.Name = strings.TrimPrefix(a.Path, mounts.AuthPrefix)
	if dir.Named {
		a.Name = strings.TrimPrefix(m.Path, mounts.AuthPrefix) + strings.ToLower(cmp.Or(a.Base, path))
	}
	if value == nil {
		return a, nil
	}
	return a, engine.DecodeJSON(value, a)
}

// All returns the accounts of a mount, without guards.
func All(t *txn.Tx, m *mounts.Mount) (all []*Account, _ error) {
	err := Each(t, m, func(a *Account) { all = append(all, a) })
	return all, err
}

// Each visits the accounts of a mount, without guards.
func Each(t *txn.Tx, m *mounts.Mount, visit func(*Account)) error {
	return EachIn(t, m, Dirs(m), visit)
}

// EachIn is Each for some of HolderDirs.
func EachIn(t *txn.Tx, m *mounts.Mount, dirs []policyholders.Dir, visit func(*Account)) error {
	for _, dir := range dirs {
		prefix, err := t.Barrier.BlindPrefix(txn.SpaceSecret, append([]string{m.ID}, strings.Split(dir.Dir, "/")...))
		if err != nil {
			return err
		}
		err = txn.Each(t.View, fsm.Records, prefix, func(key fsm.Key) error {
			a, err := at(t, m, dir, key)
			if a != nil && err == nil {
				a.Key = slices.Clone(key)
				visit(a)
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func at(t *txn.Tx, m *mounts.Mount, dir policyholders.Dir, key fsm.Key) (*Account, error) {
	r, err := t.View.Record(key)
	if err != nil || r == nil {
		return nil, err
	}
	segments, err := t.Barrier.Unblind(txn.SpaceSecret, key)
	if err != nil {
		return nil, err
	}
	value, err := t.OpenSealed(seal.TableRecord, key, 0, r.Value)
	if err != nil {
		return nil, err
	}
	return decode(m, dir, strings.Join(segments[1:], "/"), value)
}

// Names finds the display names of aliases.
type Names struct {
	Tx    *txn.Tx
	Table *mounts.Table
	Err   error // the first failure

	roles map[string]map[string]string // by accessor and role id
}

// Login returns the display name of an alias, such as userpass/ann. It never contains an alias that is a credential.
func (n *Names) Login(a people.Alias) string {
	m := n.Table.ByAccessor(a.Accessor)
	if m != nil && !m.Manifest.Login.ByRole {
		return issuer.DisplayKey(n.Table, issuer.LoginKey(a.Accessor, a.Name))
	}
	if m != nil && n.roles[a.Accessor] == nil {
		if n.roles == nil {
			n.roles = map[string]map[string]string{}
		}
		n.roles[a.Accessor] = map[string]string{}
		if n.Err == nil {
			n.Err = Each(n.Tx, m, func(role *Account) { n.roles[a.Accessor][role.RoleID] = role.Name })
		}
	}
	return cmp.Or(n.roles[a.Accessor][a.Name], "alias/"+a.ID) // its role or its auth method is gone
}
