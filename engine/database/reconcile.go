package database

import (
	"context"
	"encoding/json"
	"slices"

	"github.com/conclave-secrets/conclave/engine"
)

// This file finds database users that have no lease: they were created by hand, by another cluster, or by this one before it was
// restored from an old snapshot.

type unknownUsers struct {
	Prefix string   `json:"prefix" doc:"the beginning of every user name that this config generates"`
	Names  []string `json:"unexplained" doc:"users in the database with that prefix, of which this cluster has no record"`
}

// findUnknownUsers lists these users. A lease is committed before its user is created. So the leases are read on a view that is
// newer than the database's listing, and cover every user that this cluster created.
func (b *Backend) findUnknownUsers(c *engine.Call, q *configName) (*unknownUsers, error) {
	by, err := existingConfig(c, q.Name)
	if err != nil {
		return nil, err
	}
	p, err := b.plugin(by.Plugin)
	if err != nil {
		return nil, err
	}
	template, err := by.names(p)
	if err != nil {
		return nil, err
	}
	prefix, err := template.Beginning(p.Usernames().MaxBytes)
	err = badTemplate(err)
	if err == nil && prefix == "" {
		err = &engine.InvalidError{Why: "username_template has no fixed prefix, so Conclave's users cannot be distinguished from others"}
	}
	if err != nil {
		return nil, err
	}
	names, err := engine.Ask(c, usersQuery{c.Mount, q.Name, by, prefix}, b.users)
	if err != nil {
		return nil, err
	}
	explained, err := b.explainedUsers(c)
	if err != nil {
		return nil, err
	}
	found := &unknownUsers{prefix, []string{}}
	for _, name := range names {
		if !explained[name] {
			found.Names = append(found.Names, name)
		}
	}
	slices.Sort(found.Names)
	return found, nil
}

// usersQuery asks which users a database has whose names begin with prefix.
type usersQuery struct {
	mount  engine.Mount
	config string
	by     *config
	prefix string
}

func (b *Backend) users(ctx context.Context, q usersQuery) (names []string, err error) {
	err = b.connected(ctx, q.mount, q.config, q.by, func(ctx context.Context, to Connection) error {
		names = nil // an earlier login may have listed some
		return to.Names(ctx, q.prefix, func(name string) error {
			names = append(names, name)
			return nil
		})
	})
	return names, err
}

// explainedUsers returns the users that a lease of any mount names, or a static role or a config of this mount.
func (b *Backend) explainedUsers(c *engine.Call) (map[string]bool, error) {
	explained := map[string]bool{}
	if host := c.Host(); host != nil {
		err := host.Undoing(func(undo []byte) {
			var m createdUser
			if json.Unmarshal(undo, &m) == nil { // otherwise it belongs to another type of engine
				explained[m.Name] = true
			}
		})
		if err != nil {
			return nil, err
		}
	}
	roles, err := engine.RecordNames(c, engine.Path{"static-role"})
	if err != nil {
		return nil, err
	}
	for _, name := range roles {
		r, _, err := b.statics().Load(c, name)
		if err != nil {
			return nil, err
		}
		if r != nil {
			explained[r.Username], explained[r.Second] = true, true
		}
	}
	for _, dir := range []string{"config", "retired"} {
		if err := b.explainLogins(c, dir, explained); err != nil {
			return nil, err
		}
	}
	return explained, nil
}

// explainLogins adds the root users of the configs, which must never be dropped.
func (b *Backend) explainLogins(c *engine.Call, dir string, explained map[string]bool) error {
	names, err := engine.RecordNames(c, engine.Path{dir})
	if err != nil {
		return err
	}
	for _, name := range names {
		by, err := configAt(c, engine.Path{dir, name})
		if err != nil {
			return err
		}
		for _, at := range append(by.Before, *by) {
			p, err := b.plugin(at.Plugin)
			if err != nil {
				return err
			}
			login, err := p.Check(at.settings(at.Password))
			if err != nil {
				return err
			}
			explained[login] = true
		}
	}
	return nil
}

type removeUnknownRequest struct {
	configName
	Names engine.Strings `json:"names" limit:"4MiB" doc:"users to remove, from the list that reading this path returns"`
}

// removeUnknownUsers drops the named users, if they still have no lease. It requires names, so that a caller drops only users
// that it has seen in the list.
func (b *Backend) removeUnknownUsers(c *engine.Call, q *removeUnknownRequest) (*unknownUsers, error) {
	if len(q.Names) == 0 {
		return nil, engine.Invalid("names is missing: read this path for the users that could be removed")
	}
	found, err := b.findUnknownUsers(c, &q.configName)
	if err != nil {
		return nil, err
	}
	for _, name := range q.Names {
		if !slices.Contains(found.Names, name) {
			return nil, engine.Invalid("names has a user who is not among the unexplained ones: read this path again")
		}
	}
	by, err := existingConfig(c, q.Name)
	if err != nil {
		return nil, err
	}
	mount := c.Mount
	c.Before(func(ctx context.Context) error {
		return b.connected(ctx, mount, q.Name, by, func(ctx context.Context, to Connection) error {
			for _, name := range q.Names {
				if err := to.Drop(ctx, name, nil); err != nil {
					return err
				}
			}
			return nil
		})
	})
	return &unknownUsers{found.Prefix, q.Names}, nil
}
