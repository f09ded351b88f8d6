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
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
	"github.com/conclave-secrets/conclave/seal"
)

// settings is the record with the token settings of an auth method that has no roles.
const settings = "config"

// Dirs returns the directories of a mount whose records grant policies. The API has them at the same paths. An auth method that
// lists none maps names at its provider to policies, in the records that its manifest names.
func Dirs(m *mounts.Mount) (dirs []engine.AccountDir) {
	if keeper := m.Manifest.Accounts; keeper != nil {
		return keeper.AccountDirs()
	}
	if !strings.HasPrefix(m.Path, mounts.AuthPrefix) || m.IsTokenStore() {
		return nil
	}
	for _, d := range m.Manifest.Data {
		if dir := strings.Join(d.Dir, "/"); d.Class == manifest.Access && (d.Kind != "" || dir == settings) {
			dirs = append(dirs, engine.AccountDir{Dir: dir, Noun: d.Kind, Unseen: true})
		}
	}
	return dirs
}

// An Account is a record that grants policies.
type Account struct {
	engine.Account
	Mapped string   `json:"value"`  // the policies of a mapping, separated by commas
	Groups []string `json:"groups"` // of a user, beside those at the provider

	Key  fsm.Key `json:"-"` // only from Each
	Path string  `json:"-"` // in the API
	// Name is the display name of a user, such as userpass/ann, and otherwise the path without auth/, such as jwt/role/ci.
	Name string `json:"-"`
	User bool   `json:"-"` // it stands for one login
}

// Of decodes the record at a path in a mount. value is nil for a record that does not exist. It returns nil if that is no account.
func Of(m *mounts.Mount, path string, value []byte) (*Account, error) {
	for _, dir := range Dirs(m) {
		name, below := strings.CutPrefix(path, dir.Dir+"/")
		if !below && path != dir.Dir {
			continue
		}
		a, mount := &Account{Path: m.Path + path, User: dir.Named}, strings.TrimPrefix(m.Path, mounts.AuthPrefix)
		a.Name = mount + path
		if dir.Named {
			a.Name = mount + strings.ToLower(name)
		}
		if value == nil {
			return a, nil
		}
		return a, engine.DecodeJSON(value, a)
	}
	return nil, nil
}

// Own returns the sorted policies that it grants regardless of a login's groups.
func (a *Account) Own() []string {
	all := slices.Concat(a.Policies, a.Further, strings.FieldsFunc(strings.ToLower(a.Mapped), func(c rune) bool { return c == ',' }))
	for i := range all {
		all[i] = strings.TrimSpace(all[i])
	}
	return sliceops.SortedSet(sliceops.Remove(all, ""))
}

// Each visits the accounts of a mount, without guards.
func Each(t *txn.Tx, m *mounts.Mount, visit func(*Account)) error {
	for _, dir := range Dirs(m) {
		prefix, err := t.Barrier.BlindPrefix(txn.SpaceSecret, append([]string{m.ID}, strings.Split(dir.Dir, "/")...))
		if err != nil {
			return err
		}
		err = txn.Each(t.View, fsm.Records, prefix, func(key fsm.Key) error {
			a, err := at(t, m, key)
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

func at(t *txn.Tx, m *mounts.Mount, key fsm.Key) (*Account, error) {
	r, err := t.View.Record(key)
	if err != nil || r == nil {
		return nil, err
	}
	segments, errName := t.Barrier.Unblind(txn.SpaceSecret, key)
	value, err := t.OpenSealed(seal.TableRecord, key, 0, r.Value)
	if err := cmp.Or(errName, err); err != nil {
		return nil, err
	}
	return Of(m, strings.Join(segments[1:], "/"), value)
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
