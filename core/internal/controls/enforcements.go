package controls

import (
	"cmp"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/core/factors"
	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/core/people"
	"github.com/conclave-secrets/conclave/internal/compat/levels"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
	"github.com/conclave-secrets/conclave/policy"
)

// An MFA enforcement names auth methods and groups by id. When one is deleted, the enforcement remembers its label, and covers
// the next one that is created with this label. The label of an auth method is its path.

const enforcement = "MFA enforcement"

func groupLabel(name string) string { return "group " + strings.ToLower(name) }

// DeletedTarget returns the id in one of an enforcement's lists whose deleted auth method or group had the given path or name, or
// "".
func DeletedTarget(e *factors.Enforcement, list []string, name string) string {
	path := mounts.AuthPrefix + strings.Trim(strings.TrimPrefix(name, mounts.AuthPrefix), "/") + "/"
	return cmp.Or(where(list, func(id string) bool { return id == e.Deleted[path] || id == e.Deleted[groupLabel(name)] })...)
}

// editEnforcements stages the enforcements if edit changes any; edit also reports its findings. A check may call it only once.
func (k *Check) editEnforcements(edit func(*factors.Enforcement) (changed bool)) error {
	rules, err := k.Call.Factors.Rules()
	if err == nil && len(where(rules.Enforcements, edit)) > 0 {
		k.found = append(k.found, manifest.Reference{Write: func() error { return k.Call.Factors.PutRules(rules) }})
	}
	return err
}

// remember makes the enforcements that name a deleted id wait for its label to reappear.
func (k *Check) remember(label, id string) error {
	return k.editEnforcements(func(e *factors.Enforcement) bool {
		if !slices.Contains(e.Accessors, id) && !slices.Contains(e.Groups, id) {
			return false
		}
		if k.Call.Tokens.View.FeatureLevel() < levels.Revocation {
			k.Name(enforcement, e.Name, "does not apply if %s is created again: run 'conclave user mfa enable' then", label)
			return false
		}
		if e.Deleted == nil {
			e.Deleted = map[string]string{}
		}
		e.Deleted[label] = id
		k.Carry(nil, enforcement, e.Name, "applies again if %s is created again", label)
		return true
	})
}

// rebind makes the enforcements that wait for a label cover its new id.
func (k *Check) rebind(label, id string) error {
	return k.editEnforcements(func(e *factors.Enforcement) bool {
		old, waits := e.Deleted[label]
		if !waits {
			return false
		}
		list := &e.Groups
		if strings.HasPrefix(label, mounts.AuthPrefix) {
			list = &e.Accessors
		}
		*list = append(slices.DeleteFunc(*list, func(have string) bool { return have == old || have == id }), id)
		delete(e.Deleted, label)
		k.Carry(nil, enforcement, e.Name, "applies to %s, as it did to the deleted one", label)
		return true
	})
}

// UsersOfMount names the controls on the users of an auth method that is disabled.
func UsersOfMount(k *Check, c MountChange) error {
	m := c.Mount
	if !strings.HasPrefix(m.Path, mounts.AuthPrefix) {
		return nil
	}
	rules, errRules := k.Call.Factors.Rules()
	entities, errEntities := k.Call.People.Entities()
	groups, errGroups := k.Call.People.Groups()
	if err := cmp.Or(errRules, errEntities, errGroups); err != nil {
		return err
	}
	entities = where(entities, func(e *people.Entity) bool { return e.AliasAt(m.Accessor) != nil })
	users := membershipOf(groups, entities, where(groups.All, func(g *people.Group) bool { return g.Alias != nil && g.Alias.Accessor == m.Accessor }))
	who := "the users of a new auth method at " + m.Path
	for _, e := range rules.Enforcements {
		if slices.Contains(e.Accessors, m.Accessor) || slices.Contains(e.Types, m.Type) {
			k.Name(enforcement, e.Name, "%s must enroll again", who)
		} else if users.coveredBy(e) {
			k.Name(enforcement, e.Name, "does not cover %s until you add them to its groups or entities", who)
		}
	}
	for _, e := range where(entities, func(e *people.Entity) bool { return e.Disabled }) {
		k.Name("entity", e.Name, "is disabled, but that does not block %s at a new auth method", e.AliasAt(m.Accessor).Name)
	}
	if err := k.nameAdministrators(m, groups, entities); err != nil {
		return err
	}
	if err := k.remember(m.Path, m.Accessor); err != nil {
		return err
	}
	if err := k.lostPolicies(users.policies, who); err != nil {
		return err
	}
	return k.namePolicies("the template in %s names the accessor of this auth method, and no longer applies", func(b policy.Block) bool {
		return strings.Contains(b.Pattern, "identity.entity.aliases."+m.Accessor+".")
	})
}

// DeleteMethod is the deletion of an MFA method, or of the name that policies use for it.
func DeleteMethod(name string) Change {
	return func(k *Check) error {
		return k.namePolicies("%s requires this MFA method by its name, and denies every request without it", func(b policy.Block) bool {
			return slices.Contains(b.Factors, name)
		})
	}
}
