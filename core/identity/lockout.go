package identity

import (
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/issuer"
	"github.com/conclave-secrets/conclave/core/internal/revoke"
	"github.com/conclave-secrets/conclave/core/people"
	"github.com/conclave-secrets/conclave/engine"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
)

// keepLockedOut ensures that no change of entities lets a blocked user in, or leaves a suspended entity with tokens. A login that
// leaves a disabled entity, or joins a suspended one, is suspended individually.
func keepLockedOut(c *core.Call, keep, remove []*people.Entity) error {
	var target revoke.Target
	for _, e := range slices.Concat(keep, remove) {
		old, err := c.People.Entity(e.ID)
		if err != nil {
			return err
		} else if old == nil {
			continue
		}
		for _, a := range old.Aliases {
			escapes, err := escapes(c, old, a, keep)
			if err != nil {
				return err
			} else if escapes {
				target.Keys = append(target.Keys, issuer.LoginKey(a.Accessor, a.Name))
			}
		}
	}
	for _, e := range keep {
		joined, err := joinedToSuspended(c, e)
		if err != nil {
			return err
		}
		target.Keys = append(target.Keys, joined...)
	}
	if len(target.Keys) == 0 {
		return nil
	}
	return suspendLogins(c, target)
}

// keysOf returns the keys that suspend a login while it belongs to an entity, which may be nil.
func keysOf(a people.Alias, e *people.Entity) []string {
	if e != nil {
		e = &people.Entity{About: e.About, Aliases: e.Aliases, Stored: true}
	}
	return issuer.Keys(&storev1.Issuer{MountAccessor: a.Accessor, Alias: a.Name}, e)
}

// escapes reports whether a login of a disabled or suspended entity would work after the change.
func escapes(c *core.Call, old *people.Entity, a people.Alias, keep []*people.Entity) (bool, error) {
	var next *people.Entity
	for _, e := range keep {
		if held := e.AliasAt(a.Accessor); held != nil && held.Name == a.Name {
			next = e
		}
	}
	if err := keepsSuspendedName(c, old, a, next); err != nil {
		return false, err
	}
	if off, err := c.Tokens.Off.Any(keysOf(a, next)); err != nil || off {
		return false, err
	}
	if old.Disabled && (next == nil || next.ID != old.ID && !next.Disabled) {
		return true, nil
	}
	return c.Tokens.Off.Any(keysOf(a, old))
}

// keepsSuspendedName rejects a change that separates a login from the name under which it was suspended.
func keepsSuspendedName(c *core.Call, old *people.Entity, a people.Alias, next *people.Entity) error {
	if off, err := c.Tokens.Off.Any(old.Names()); err != nil || !off {
		return err
	}
	names := []string{a.Name}
	if next != nil {
		names = next.Names()
	}
	if off, err := c.Tokens.Off.Any(names); err != nil || off {
		return err
	}
	return engine.Invalid("%s", "the entity "+old.ID+" is suspended under a name that its login at "+a.Accessor+
		" would lose: suspend the name of that alias first, with 'conclave user suspend'")
}

// joinedToSuspended returns the keys of the logins that the change of an entity suspends.
func joinedToSuspended(c *core.Call, e *people.Entity) (keys []string, err error) {
	if off, err := c.Tokens.Off.Any(keysOf(people.Alias{}, e)); err != nil || !off {
		return nil, err
	}
	for _, a := range e.Aliases {
		before, err := c.People.ByAlias(a.Accessor, a.Name)
		if err != nil {
			return nil, err
		}
		if off, err := c.Tokens.Off.Any(keysOf(a, before)); err != nil {
			return nil, err
		} else if !off {
			keys = append(keys, issuer.LoginKey(a.Accessor, a.Name))
		}
	}
	return keys, nil
}

// suspendLogins takes one step, before the commit, and leaves the rest to the leader. A token that a login creates meanwhile is denied through its entity.
func suspendLogins(c *core.Call, target revoke.Target) error {
	table, err := c.Mounts.Table()
	if err != nil {
		return err
	}
	var names []string
	for _, key := range target.Keys {
		names = append(names, issuer.DisplayKey(table, key))
	}
	if !issuer.Recorded(c.Tokens.Tx) {
		return engine.Invalid("%s", "the entity is suspended or disabled: first suspend "+strings.Join(names,
			" and ")+" by the name of the alias, with 'conclave user suspend'")
	}
	if slices.ContainsFunc(target.Keys, c.Tokens.Who.Token.IsOf) {
		return engine.Invalid("the entity is suspended, and you would lock yourself out")
	}
	c.Warn("%s is now suspended, because its entity is or was suspended or disabled: 'conclave user resume' lifts that", strings.Join(names, " and "))
	progress := &revoke.Progress{Target: target}
	done, err := progress.Step(&c.Leases)
	if err == nil && done == nil {
		err = progress.Begin(&c.Leases)
	}
	if err != nil {
		return err
	}
	return revoke.Suspend(&c.Leases, target)
}
