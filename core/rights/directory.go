// Package rights determines a token's permissions. It stores policies, compiles them into ACLs, and knows under which names a
// path is checked. It does not authenticate tokens. Start at Tx.AccessOf, then read canonical.go.
package rights

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"sync/atomic"

	"google.golang.org/protobuf/proto"

	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/core/people"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/access/projects"
	"github.com/conclave-secrets/conclave/internal/compat/levels"
	"github.com/conclave-secrets/conclave/internal/runtime/memo"
	"github.com/conclave-secrets/conclave/internal/runtime/version"
	"github.com/conclave-secrets/conclave/policy"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
)

// Tx is the policy part of a transaction.
type Tx struct {
	*txn.Tx
	Mounts *mounts.Tx
	People *people.Tx
	Lists  *Cache
}

// Cache is a node's cache of compiled ACLs.
type Cache = atomic.Pointer[accessTable]

// accessTable holds the compiled ACLs for one revision of the policies.
type accessTable struct {
	revision fsm.Revision
	lists    memo.Map[string, accessList]     // by the sorted policy names and, with templates, by identity
	parsed   memo.Map[string, *policy.Policy] // by name, so that the lists share their rules
	projects atomic.Pointer[[]projects.Project]
	// protection is the result of Tx.Protection.
	protection atomic.Pointer[policy.ACL]
}

// accessList is either a compiled ACL, or a set of templated policies, which must be compiled for each identity.
type accessList struct {
	acl       *policy.ACL
	templated []*policy.Policy // set where acl is nil
}

// policy returns a parsed policy. t must be at the table's revision.
func (a *accessTable) policy(t *Tx, name string) (*policy.Policy, error) {
	if p, known := a.parsed.Find(name); known {
		return p, nil
	}
	p, err := t.Policy(name)
	if p != nil {
		a.parsed.Keep(name, p, maxAccessLists)
	}
	return p, err
}

// maxAccessLists bounds the table. Tokens with the same policies share a list, so few combinations are in use.
const maxAccessLists = 4096

// table returns the cache for the policies as the transaction sees them. One guard covers all policies, so a change to any of them
// makes the batch conflict.
func (t *Tx) table() (*accessTable, error) {
	revision, err := t.GuardSpace(txn.SpacePolicy)
	if err != nil {
		return nil, err
	}
	table := t.Lists.Load()
	if table == nil || table.revision != revision {
		table = &accessTable{revision: revision}
		// A request with an older view may store an older table here. That does no harm: each table is right
		// for its revision, and the next request with a newer view replaces it.
		t.Lists.Store(table)
	}
	return table, nil
}

// acl compiles the named policies for a token's identity, and skips those that do not exist.
func (t *Tx) acl(names []string, of templateData) (*policy.ACL, error) {
	table, err := t.table()
	if err != nil {
		return nil, err
	}
	if !slices.IsSorted(names) {
		names = slices.Sorted(slices.Values(names))
	}
	key := Joined(names)
	list, ok := table.lists.Find(key)
	if !ok {
		if list, err = memo.Compute(table, key, func() (accessList, error) { return t.accessList(table, key, names) }); err != nil {
			return nil, err
		}
	}
	if list.acl != nil {
		return list.acl, nil
	}
	whose, err := proto.MarshalOptions{Deterministic: true}.Marshal(&storev1.Token{Alias: of.token.GetAlias(), Metadata: AliasMetadata(of.token)})
	if err != nil {
		return nil, fmt.Errorf("naming an access list: %w", err)
	}
	key += "\x00" + of.person.Mark() + string(whose) // Joined never contains a NUL right after a name
	own, ok := table.lists.Find(key)
	if !ok {
		own.acl = expand(list.templated, of)
		table.lists.Keep(key, own, maxAccessLists)
	}
	return own.acl, nil
}

// Joined encodes a list of names so that no two lists have the same text.
func Joined(names []string) string {
	b := make([]byte, 0, 128)
	for _, name := range names {
		b = append(append(strconv.AppendInt(b, int64(len(name)), 10), ':'), name...)
	}
	return string(b)
}

// accessList compiles the policies with the given names, unless the table has them under key by now.
func (t *Tx) accessList(table *accessTable, key string, names []string) (accessList, error) {
	list, known := table.lists.Find(key)
	if known {
		return list, nil
	}
	var policies []*policy.Policy
	templated := false
	for _, name := range names {
		p, err := table.policy(t, name)
		if err != nil {
			return list, err
		}
		if p != nil {
			policies = append(policies, p)
			templated = templated || p.Templated()
		}
	}
	if templated {
		list.templated = policies
	} else {
		list.acl = policy.Compile(policies...)
	}
	table.lists.Keep(key, list, maxAccessLists)
	return list, nil
}

func expand(policies []*policy.Policy, of templateData) *policy.ACL {
	filled := make([]*policy.Policy, len(policies))
	for i, p := range policies {
		filled[i] = p.Expand(of.value)
	}
	return policy.Compile(filled...)
}

// Policy reads and parses one policy. It returns nil if there is none of that name.
func (t *Tx) Policy(name string) (*policy.Policy, error) {
	stored, ok, err := t.storedPolicy(name)
	if err != nil || !ok {
		return nil, err
	}
	return t.parse(name, stored)
}

func (t *Tx) parse(name string, stored *storev1.Policy) (*policy.Policy, error) {
	p, err := policy.Parse(name, stored.Text)
	if err != nil {
		return nil, err
	}
	if stored.TemplateSlashes {
		p = p.WithSlashes()
	}
	if p.Role() {
		if overrides, err := t.RolesOverride(); err != nil || overrides {
			return p.Overriding(), err
		}
	}
	return p, nil
}

// AccessAfter returns the ACL that some policies will give a token without an identity, once ExtendPolicy has stored the given texts.
func (t *Tx) AccessAfter(names []string, texts map[string]string) (*policy.ACL, error) {
	of := templateData{token: &storev1.Token{}}
	if !slices.ContainsFunc(names, func(name string) bool { return texts[name] != "" }) {
		return t.acl(names, of)
	}
	var policies []*policy.Policy
	for _, name := range names {
		stored, exists, err := t.storedPolicy(name)
		if err != nil {
			return nil, err
		}
		if !exists {
			continue
		}
		stored.Text = cmp.Or(texts[name], stored.Text)
		p, err := t.parse(name, stored)
		if err != nil {
			return nil, err
		}
		policies = append(policies, p)
	}
	return expand(policies, of), nil
}

// TemplateSlashes reports whether the values of a policy's templates may contain slashes.
func (t *Tx) TemplateSlashes(name string) (bool, error) {
	p, _, err := t.storedPolicy(name)
	return p.GetTemplateSlashes(), err
}

// PolicyText returns a policy as it was written. One guard covers all policies, because a token may have more
// policies than a batch may have guards.
func (t *Tx) PolicyText(name string) (text string, ok bool, err error) {
	p, ok, err := t.storedPolicy(name)
	return p.GetText(), ok, err
}

func (t *Tx) storedPolicy(name string) (p *storev1.Policy, ok bool, err error) {
	key, err := t.Barrier.Blind(txn.SpacePolicy, []string{name})
	if err != nil {
		return nil, false, err
	}
	if _, err := t.GuardSpace(txn.SpacePolicy); err != nil {
		return nil, false, err
	}
	p = &storev1.Policy{}
	ok, err = t.Peek(key, p)
	return p, ok, err
}

// PolicyVersion returns and guards the revision of a policy, or 0 if it does not exist.
func (t *Tx) PolicyVersion(name string) (fsm.Revision, error) {
	key, err := t.Barrier.Blind(txn.SpacePolicy, []string{name})
	if err != nil {
		return 0, err
	}
	r, err := t.Row(key)
	if err != nil || r == nil {
		return 0, err
	}
	return r.Revision, nil
}

// PutPolicy stages a policy, which must parse. It counts as reviewed on this release once all nodes are upgraded.
func (t *Tx) PutPolicy(name, text string) error { return t.PutTemplatedPolicy(name, text, false) }

// PutTemplatedPolicy is PutPolicy with the setting that TemplateSlashes returns.
func (t *Tx) PutTemplatedPolicy(name, text string, slashes bool) error {
	return t.PutMigratedPolicy(name, text, slashes, false)
}

// PutMigratedPolicy is PutTemplatedPolicy with the setting that WrittenForVault returns.
func (t *Tx) PutMigratedPolicy(name, text string, slashes, vault bool) error {
	p := &storev1.Policy{Name: name, Text: text, TemplateSlashes: slashes}
	founding := t.View == nil
	if founding || t.View.FeatureLevel() >= levels.Revocation {
		p.ReviewedOn = version.Source
	}
	if vault {
		p.ReviewedOn = version.Source + forVault
	}
	if name == rolesSetting && founding {
		p.RolesOnlyAdd = true
	} else if name == rolesSetting && t.View.FeatureLevel() >= levels.RolesOnlyAdd {
		overrides, err := t.RolesOverride()
		if err != nil {
			return err
		}
		p.RolesOnlyAdd = !overrides
	}
	return t.PutNamed(txn.SpacePolicy, p, name)
}

// ExtendPolicy is PutPolicy for a change that the server makes itself, which does not count as a review.
func (t *Tx) ExtendPolicy(name, text string) error {
	p, _, err := t.storedPolicy(name)
	if err != nil {
		return err
	}
	p.Name, p.Text, p.RolesOnlyAdd = name, text, p.RolesOnlyAdd && t.View.FeatureLevel() >= levels.RolesOnlyAdd
	return t.PutNamed(txn.SpacePolicy, p, name)
}

// ReviewedOn returns the release on which an administrator last wrote a policy; "" means one before 0.4.0.
func (t *Tx) ReviewedOn(name string) (string, error) {
	p, _, err := t.storedPolicy(name)
	return p.GetReviewedOn(), err
}

func (t *Tx) DeletePolicy(name string) error { return t.DeleteNamed(txn.SpacePolicy, name) }

// Policies lists the names of the policies, sorted.
func (t *Tx) Policies() ([]string, error) { return t.NamesIn(txn.SpacePolicy) }

// PasswordPolicyText returns a password policy as it was written. Package password reads it.
func (t *Tx) PasswordPolicyText(name string) (text string, ok bool, err error) {
	p := &storev1.Policy{}
	ok, err = t.Named(txn.SpacePassword, p, name)
	return p.Text, ok, err
}

// PutPasswordPolicy stages a password policy, which must parse.
func (t *Tx) PutPasswordPolicy(name, text string) error {
	return t.PutNamed(txn.SpacePassword, &storev1.Policy{Name: name, Text: text}, name)
}

func (t *Tx) DeletePasswordPolicy(name string) error { return t.DeleteNamed(txn.SpacePassword, name) }

// PasswordPolicies lists the names of the password policies, sorted.
func (t *Tx) PasswordPolicies() ([]string, error) { return t.NamesIn(txn.SpacePassword) }
