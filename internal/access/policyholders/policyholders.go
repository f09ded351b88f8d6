// Package policyholders is the one enumeration of what can have a policy. The server's reports and checks, and the CLI's upgrade check,
// take from it the kinds of holders, and the records of an auth method that grant policies.
//
// Invariant: Read accounts for each of Kinds. A kind that it cannot read is not examined, and never counts as empty.
//
// Start at Kinds, then Dirs.
package policyholders

import (
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

// A Kind is a kind of policy holder. Responses have these texts, so they never change.
type Kind string

const (
	Accounts        Kind = "users and roles of auth methods"
	Mappings        Kind = "mappings of auth methods"
	TokenRoles      Kind = "token roles"
	Entities        Kind = "entities"
	Groups          Kind = "groups"
	Tokens          Kind = "tokens"
	BatchTokens     Kind = "batch tokens"
	TemporaryAccess Kind = "temporary access"
	Approvals       Kind = "approval policies"
)

// Kinds returns all kinds.
func Kinds() []Kind {
	return []Kind{Accounts, Mappings, TokenRoles, Entities, Groups, Tokens, BatchTokens, TemporaryAccess, Approvals}
}

// A Dir is a directory of an auth method whose records grant policies, or a single such record.
type Dir struct {
	engine.AccountDir
	Path string // in the API, below the mount
	Kind Kind
}

// settings is the record with the token settings of an auth method that has no roles.
const settings = "config"

// Dirs returns those of an auth method. One that lists no accounts maps names at its provider to policies, in the records that its
// manifest names.
func Dirs(m *manifest.Manifest) (dirs []Dir) {
	if m.Login.Users == manifest.Tokens {
		return []Dir{{engine.AccountDir{Dir: "role", Noun: "token role"}, "roles", TokenRoles}}
	}
	if m.Accounts != nil {
		for _, dir := range m.Accounts.AccountDirs() {
			dirs = append(dirs, Dir{dir, dir.Dir, Accounts})
		}
		return dirs
	}
	for _, d := range m.Data {
		if dir := strings.Join(d.Dir, "/"); d.Class == manifest.Access && (d.Kind != "" || dir == settings) {
			dirs = append(dirs, Dir{engine.AccountDir{Dir: dir, Noun: d.Kind, Unseen: true}, dir, Mappings})
		}
	}
	return dirs
}

// A Record is the part of a record in a Dir that grants policies. It decodes from storage, and from a response.
type Record struct {
	engine.Account
	Mapped string `json:"value"` // the policies of a mapping, separated by commas

	// Allowed and AllowedGlobs are those of a token role.
	Allowed      []string `json:"allowed_policies"`
	AllowedGlobs []string `json:"allowed_policies_glob"`
}

// Own returns the sorted policies that it names regardless of a login's groups.
func (r *Record) Own() []string {
	all := slices.Concat(r.Policies, r.Further, r.Allowed, strings.Split(strings.ToLower(r.Mapped), ","))
	for i := range all {
		all[i] = strings.TrimSpace(all[i])
	}
	return sliceops.SortedSet(sliceops.Remove(all, ""))
}

// Combinations returns the policies of a login with the record: first without a group, and then with each group that adds some.
// A token role's patterns are matched against existing.
func (r *Record) Combinations(existing ...string) [][]string {
	own := r.Own()
	for _, name := range existing {
		if slices.ContainsFunc(r.AllowedGlobs, func(glob string) bool { return matches(glob, name) }) {
			own = append(own, name)
		}
	}
	if !r.NoDefault {
		own = append(own, "default")
	}
	all := [][]string{sliceops.SortedSet(own)}
	for _, group := range slices.Sorted(maps.Keys(r.ByGroup)) {
		all = append(all, sliceops.SortedSet(slices.Concat(own, r.ByGroup[group])))
	}
	return all
}

// matches is false for a malformed pattern, as in the token store.
func matches(glob, name string) bool {
	ok, err := path.Match(glob, name)
	return err == nil && ok
}
