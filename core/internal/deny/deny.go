// Package deny applies a caller's deny rules to routes that show or change something under a different path than its own:
// insight, compliance rules, incidents, alerts, findings and partners.
//
// Invariant: only a rule with the capability deny hides anything, and only where it has precedence. An auditor who has no rule for
// secret/ sees all of it in sys/insight.
//
// Start at Filter.Secret.
package deny

import (
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/core/tokens"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/format/kvapi"
	"github.com/conclave-secrets/conclave/policy"
)

// Mask replaces a hidden path where a response cannot omit it.
const Mask = "(denied)"

// ErrSecret rejects a request that names a hidden secret, whether or not that exists.
var ErrSecret error = &engine.DeniedError{Why: "permission denied: your policies deny this secret"}

// A Filter reports what a caller's policies deny. The zero value denies nothing.
type Filter struct {
	acl      *policy.ACL
	table    *mounts.Table
	patterns []string // of the deny rules
}

// For returns the filter of a transaction's caller.
func For(t *tokens.Tx) (Filter, error) {
	if t.Who == nil {
		return Filter{}, nil
	}
	table, err := t.Mounts.Table()
	return Filter{t.Who.ACL, table, t.Who.ACL.Denials()}, err
}

// Active reports whether the caller has a deny rule.
func (f Filter) Active() bool { return len(f.patterns) > 0 }

// Read reports whether reading an API path is denied.
func (f Filter) Read(path string) bool { return f.denied(path, policy.CapabilityRead) }

// List reports whether listing a directory is denied.
func (f Filter) List(dir string) bool { return f.denied(dir, policy.CapabilityList) }

func (f Filter) denied(path string, c policy.Capability) bool {
	return f.Active() && f.acl.Decide(policy.Request{Path: path, Capability: c}).Why == policy.Denied
}

// Overlaps reports whether a deny rule takes precedence for some of the paths that match a pattern.
func (f Filter) Overlaps(pattern string) bool {
	return slices.ContainsFunc(f.patterns, func(denied string) bool { return slices.ContainsFunc(policy.Examples(pattern, denied), f.Read) })
}

// Secret reports whether a secret or database role, such as secret/app/db, is hidden: a deny covers its values, its metadata, or a
// listing that shows a part of its name.
func (f Filter) Secret(path string) bool {
	if !f.Active() {
		return false
	}
	m, name := f.table.Find(path)
	if m == nil {
		return f.unmounted(path)
	}
	inventory := m.Manifest.Inventory
	if inventory == nil {
		return f.Read(path)
	}
	dir, rest := "", name
	if d := m.Manifest.Describer; d != nil {
		dir, rest = d.MetadataPath(m.Options, name)
	}
	return f.hides(m.Path+inventory.ReadPath(m.Options, name), m.Path+dir, rest)
}

func (f Filter) hides(values, dir, name string) bool {
	read := f.acl.Decide(policy.Request{Path: values, Capability: policy.CapabilityRead})
	if read.Why == policy.Denied || f.Read(dir+name) {
		return true
	}
	// A denied listing hides nothing that the caller's own rule names, such as team in secret/data/team/* next to a deny on
	// secret/*.
	spelled := strings.TrimSuffix(values, name)
	for segment := range strings.SplitSeq(name, "/") {
		if spelled += segment + "/"; !strings.HasPrefix(read.Pattern+"/", spelled) && f.List(dir) {
			return true
		}
		dir += segment + "/"
	}
	return false
}

// unmounted is Secret for a stored path whose mount was moved or disabled. Any part of it may have been a kv mount.
func (f Filter) unmounted(path string) bool {
	for i, c := range path {
		if mount, name := path[:i+1], path[i+1:]; c == '/' && f.hides(kvapi.DataPath(mount, name), mount+kvapi.Metadata, name) {
			return true
		}
	}
	return f.Read(path)
}

// Request reports whether the API path of a recorded request, such as secret/metadata/app/db, names a hidden secret.
func (f Filter) Request(path string) bool {
	if !f.Active() {
		return false
	}
	m, rest := f.table.Find(path)
	switch {
	case m == nil:
		return f.unmounted(path)
	case m.Path == mounts.SystemPath: // such as sys/insight/secret/secret/app/db
		for more := true; more; _, rest, more = strings.Cut(rest, "/") {
			if f.Mentions(rest) {
				return true
			}
		}
		return false
	case !m.KeepsItems():
		return false
	case m.Manifest.Versioned:
		_, rest, _ = strings.Cut(rest, "/")
	}
	return f.Read(path) || f.Secret(m.Path+rest)
}

// Mentions reports whether a text is a hidden secret of an existing mount, by its name or by an API path.
func (f Filter) Mentions(text string) bool {
	if !f.Active() {
		return false
	}
	m, rest := f.table.Find(text)
	return m != nil && m.KeepsItems() && rest != "" && (f.Secret(text) || m.ItemAt(rest) != "" && f.Request(text))
}

// Text masks the hidden secrets in a sentence. It finds those whose path is one word, and those among known.
func (f Filter) Text(text string, known ...string) string {
	if !f.Active() {
		return text
	}
	for _, path := range known {
		text = strings.ReplaceAll(text, path, Mask)
	}
	words := strings.Split(text, " ")
	for i, word := range words {
		if path := strings.Trim(word, `.,:;'"()`); strings.Contains(path, "/") && (f.Mentions(path) || f.formerly(path)) {
			words[i] = strings.Replace(word, path, Mask, 1)
		}
	}
	return f.withoutVariables(strings.Join(words, " "))
}

// formerly is Mentions for a mount that was moved or disabled. An identity, such as userpass/ann, does not count as such a path.
func (f Filter) formerly(text string) bool {
	m, _ := f.table.Find(text)
	method, _ := f.table.Find(mounts.AuthPrefix + text)
	return m == nil && method == nil && f.unmounted(text)
}

// Policy reports whether the rules of a policy are hidden.
func (f Filter) Policy(name string) bool { return f.Active() && f.Read("sys/policies/acl/"+name) }

// Account reports whether a user or role, such as userpass/ann, is hidden: a deny covers its record or its listing.
func (f Filter) Account(who string) bool {
	if !f.Active() {
		return false
	}
	m, name := f.table.Find(mounts.AuthPrefix + who)
	if m == nil {
		return false
	}
	keeper := m.Manifest.Accounts
	return keeper != nil && slices.ContainsFunc(keeper.AccountDirs(), func(d engine.AccountDir) bool {
		return f.Read(m.Path+d.Dir+"/"+name) || f.List(m.Path+d.Dir+"/")
	})
}

// Leases reports whether the leases of a path, such as database/creds/web, are hidden.
func (f Filter) Leases(path string) bool {
	return f.List("sys/leases/lookup/"+path+"/") || f.Request(path)
}

// Lease is Leases for the id of one lease.
func (f Filter) Lease(id string) bool { return f.Leases(id[:max(strings.LastIndexByte(id, '/'), 0)]) }

// Finding reports whether a finding of a scan is hidden.
func (f Filter) Finding(l engine.Leak) bool {
	return f.Active() && slices.ContainsFunc(f.table.ByPath, func(m *mounts.Mount) bool {
		return m.Manifest.Leaks != nil && f.Read(m.Path+"finding/"+l.Source+"/"+l.ID)
	})
}

// HidesSecrets reports whether a deny rule covers anything in a secret engine. That does not depend on what is stored there, so a
// response may reveal it.
func (f Filter) HidesSecrets() bool {
	return f.Active() && slices.ContainsFunc(f.table.ByPath, func(m *mounts.Mount) bool { return m.KeepsItems() && f.Overlaps(m.Path+"*") })
}
