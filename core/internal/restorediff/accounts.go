package restorediff

import (
	"bytes"
	"cmp"
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/core/internal/issuer"
	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

// login is the display name of a user or role at an auth method.
func login(m *mounts.Mount, name string) string {
	return strings.TrimPrefix(m.Path, mounts.AuthPrefix) + name
}

func (c *comparison) authMethods() error {
	staying := map[string]bool{}
	for _, s := range c.plan.Stay {
		staying[string(s.Prefix)] = true
	}
	for _, m := range c.then.table.ByPath {
		if !strings.HasPrefix(m.Path, mounts.AuthPrefix) {
			continue
		}
		if err := c.authMethod(m); err != nil {
			return err
		}
		dirs := []engine.AccountDir{{Dir: "role"}} // of the token store
		if keeper := m.Manifest.Accounts; keeper != nil {
			dirs = keeper.AccountDirs()
		}
		for _, dir := range dirs {
			if err := c.newerAccounts(m, dir, staying); err != nil {
				return err
			}
			for name, err := range engine.RecordsIn(c.then.Engines.Enter(m.ID), engine.Path{dir.Dir}) {
				if err == nil {
					err = c.account(m, dir, name, staying)
				}
				if err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// newerAccounts names the users and roles that the restore removes from a mount of the snapshot.
func (c *comparison) newerAccounts(m *mounts.Mount, dir engine.AccountDir, staying map[string]bool) error {
	if m = c.now.table.ByID[m.ID]; m == nil {
		return nil
	}
	for name, err := range engine.RecordsIn(c.now.Engines.Enter(m.ID), engine.Path{dir.Dir}) {
		if err != nil {
			return err
		}
		key, errKey := c.now.Barrier.BlindPrefix(txn.SpaceSecret, []string{m.ID, dir.Dir, name})
		now, then, err := c.record(m, dir.Dir, name)
		if err := cmp.Or(errKey, err); err != nil {
			return err
		} else if now != nil && then == nil && !staying[string(key)] {
			c.data.add("login", m.Path+dir.Dir+"/"+name, isNewer)
		}
	}
	return nil
}

// record reads one record of a mount from the current state and from the snapshot. A missing one is nil.
func (c *comparison) record(m *mounts.Mount, path ...string) (now, then []byte, err error) {
	if then, err = c.then.Engines.Enter(m.ID).Record(path); err != nil || c.now.table.ByID[m.ID] == nil {
		return nil, then, err
	}
	now, err = c.now.Engines.Enter(m.ID).Record(path)
	return now, then, err
}

// authMethod compares what applies to all logins at a mount.
func (c *comparison) authMethod(m *mounts.Mount) error {
	if c.now.table.ByID[m.ID] == nil {
		c.add("auth-method", m.Path, "was disabled and returns, with the credentials of the snapshot")
		return nil
	}
	now, then, err := c.record(m, "config")
	if err != nil {
		return err
	}
	if then != nil && !bytes.Equal(now, then) {
		c.add("auth-method", m.Path, "gets its earlier configuration back")
	} else if then == nil && now != nil {
		c.data.add("login", m.Path+"config", isNewer)
	}
	return nil
}

// An account is the record of a user or role.
type account struct {
	policies []string
	password string                     // its hash
	settings map[string]json.RawMessage // the other fields
}

func accountOf(m *mounts.Mount, record []byte) (a account, _ error) {
	var granted engine.Account
	if err := engine.DecodeJSON(record, &granted); err != nil {
		return a, err
	}
	if err := engine.DecodeJSON(record, &a.settings); err != nil {
		return a, err
	}
	a.policies = sliceops.SortedSet(slices.Concat(granted.Policies, granted.Further))
	if m.Manifest.Stamper != nil {
		a.password = strings.Trim(string(a.settings["password"]), `"`)
	}
	for _, field := range []string{"token_policies", "policies", "password", "invitation"} {
		delete(a.settings, field)
	}
	return a, nil
}

// account compares a user or role of the snapshot. staying has the keys of the records that the restore does not change.
func (c *comparison) account(m *mounts.Mount, dir engine.AccountDir, name string, staying map[string]bool) error {
	kind, who := "role", login(m, name)
	if dir.Noun == "user" {
		kind = "user"
		e, err := c.then.Rights.People.ByAlias(m.Accessor, name)
		if err != nil {
			return err
		}
		c.names[e.ID] = who
	}
	present, old, err := c.record(m, dir.Dir, name)
	if err != nil || old == nil || bytes.Equal(present, old) {
		return err
	}
	key, errKey := c.now.Barrier.BlindPrefix(txn.SpaceSecret, []string{m.ID, dir.Dir, name})
	keys := []string{issuer.RoleKey(m.Accessor, name)}
	if dir.Named {
		keys = issuer.AccountKeys(m.Accessor, name)
	}
	suspended, errOff := c.now.Off.Any(keys)
	then, err := accountOf(m, old)
	if err = cmp.Or(errKey, errOff, err); err != nil || staying[string(key)] {
		return err
	}
	if present == nil {
		if suspended {
			c.add(kind, who, "was deleted and returns, but stays suspended")
		} else {
			c.add(kind, who, "was deleted and can log in again")
		}
		return nil
	}
	now, err := accountOf(m, present)
	if err != nil {
		return err
	}
	if then.password != "" && then.password != now.password {
		c.add("password", who, "the old password works again")
	}
	c.assigned(kind, who, now.policies, then.policies)
	changed := maps.Clone(now.settings)
	maps.Copy(changed, then.settings)
	maps.DeleteFunc(changed, func(field string, _ json.RawMessage) bool {
		return bytes.Equal(now.settings[field], then.settings[field])
	})
	if len(changed) > 0 {
		c.add(kind, who, "gets earlier settings back: %s", strings.Join(slices.Sorted(maps.Keys(changed)), ", "))
	}
	return nil
}
