// Package profile stores the security profile. A restore into a running cluster keeps it.
package profile

import (
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
	"github.com/conclave-secrets/conclave/internal/plugin/safeguard"
	"github.com/conclave-secrets/conclave/policy"
)

var key = fsm.Key{byte(txn.SpaceAuthority), txn.RecordProfile}

// Get reads and guards the profile.
func Get(t *txn.Tx) (safeguard.Profile, error) {
	r, value, err := t.Read(key)
	if err != nil || r == nil {
		return safeguard.Profile{Name: safeguard.Standard}, err
	}
	var p safeguard.Profile
	err = engine.DecodeJSON(value, &p)
	return p, err
}

// Put stages the profile.
func Put(t *txn.Tx, p safeguard.Profile) error {
	value, err := t.Encode(&p)
	if err != nil {
		return err
	}
	return t.Put(key, value, nil)
}

// Administers reports whether an ACL is an administrator's: it can change the policy that everybody has or the profile, or give a group or
// entity any policy.
func Administers(acl *policy.ACL) bool {
	paths := []string{"sys/policies/acl/default", "sys/policy/default", safeguard.ProfilePath,
		"identity/group", "identity/group/name/any", "identity/group/id/any", "identity/entity", "identity/entity/name/any", "identity/entity/id/any"}
	return slices.ContainsFunc(paths, func(path string) bool {
		why := acl.Decide(policy.Request{Path: path, Capability: policy.CapabilityUpdate}).Why
		return why != policy.NoRule && why != policy.Denied && why != policy.CapabilityMissing
	})
}

// Login returns the item of safeguard.AdminMFA for an alias at an auth method.
func Login(mount, alias string) string {
	return strings.TrimPrefix(mount, "auth/") + strings.ToLower(alias)
}

// LifetimeItem returns the item of safeguard.TokenLifetime for the people who log in with a role. That is the mount, unless machines
// log in there too.
func LifetimeItem(m *mounts.Mount, role string) string {
	if m.Manifest.Login.Users == manifest.People {
		return m.Path
	}
	return m.Path + m.Manifest.Login.Accounts + role
}
