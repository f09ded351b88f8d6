package reports

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/conclave-secrets/conclave/core/internal/issuer"
	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/core/people"
	"github.com/conclave-secrets/conclave/core/rights"
	"github.com/conclave-secrets/conclave/core/timed"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/policy"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
)

// queryCache holds decrypted policies and accounts between queries, because decrypting 10,000 records takes too long for one response.
// Before a part is used, its revision is compared with the store's. Sealing the node drops the cache.
type queryCache struct {
	mu         sync.Mutex // guards what follows
	accounts   recordCache[authMethodAccount]
	policies   recordCache[parsedPolicy]
	byName     cachedValue[map[string]*cachedRecord[parsedPolicy]]
	principals cachedValue[[]policyHolder]
	entities   cachedValue[[]*people.Entity]
	stored     struct {
		revision fsm.Revision
		survey   *Survey
	}
}

// A cachedValue is recomputed when one of the key spaces that it was computed from has changed.
type cachedValue[T any] struct {
	revisions []fsm.Revision
	value     T
}

func (c *cachedValue[T]) getOrBuild(l storeReader, build func(storeReader) (T, error), spaces ...fsm.Space) (value T, err error) {
	now := make([]fsm.Revision, len(spaces))
	for i, space := range spaces {
		if now[i], err = l.View.SpaceRevision(space); err != nil {
			return value, err
		}
	}
	if !slices.Equal(now, c.revisions) {
		if value, err = build(l); err != nil {
			return value, err
		}
		c.revisions, c.value = now, value
	}
	return c.value, nil
}

// recordCache caches decoded records by key.
type recordCache[T any] map[string]*cachedRecord[T]

type cachedRecord[T any] struct {
	revision fsm.Revision
	written  time.Time
	value    T
}

// walk visits the records below a prefix, and adds them to the cache next. It decodes only those that have changed since the cache
// last was filled.
func (last recordCache[T]) walk(l storeReader, prefix fsm.Key, next recordCache[T], decode func(fsm.Key) (T, error), visit func(*cachedRecord[T])) error {
	return txn.Each(l.View, fsm.Records, prefix, func(key fsm.Key) error {
		r, err := l.View.Record(key)
		if err != nil || r == nil {
			return err
		}
		known := last[string(key)]
		if known == nil || known.revision != r.Revision {
			known = &cachedRecord[T]{revision: r.Revision, written: r.Written.Time().UTC()}
			if known.value, err = decode(key); err != nil {
				return err
			}
		}
		next[string(key)] = known
		visit(known)
		return nil
	})
}

type parsedPolicy struct {
	name   string
	grants []policy.Grant
}

// allPolicies returns all policies by name. Callers must not modify the result.
func (m *queryCache) allPolicies(l storeReader) (map[string]*cachedRecord[parsedPolicy], error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.byName.getOrBuild(l, m.readPolicies, txn.SpacePolicy)
}

func (m *queryCache) readPolicies(l storeReader) (map[string]*cachedRecord[parsedPolicy], error) {
	all, next := make(map[string]*cachedRecord[parsedPolicy], len(m.policies)), make(recordCache[parsedPolicy], len(m.policies))
	err := m.policies.walk(l, fsm.Key{byte(txn.SpacePolicy)}, next, func(key fsm.Key) (parsedPolicy, error) {
		var row storev1.Policy
		if _, err := l.Peek(key, &row); err != nil {
			return parsedPolicy{}, err
		}
		p, err := policy.Parse(row.Name, row.Text)
		if err != nil {
			return parsedPolicy{}, fmt.Errorf("reading a stored policy: %w", err)
		}
		grants := p.Grants()
		for i := range grants { // otherwise the substrings would keep the whole policy text in memory
			grants[i].Pattern, grants[i].Front = strings.Clone(grants[i].Pattern), strings.Clone(grants[i].Front)
		}
		return parsedPolicy{row.Name, grants}, nil
	}, func(p *cachedRecord[parsedPolicy]) { all[p.value.name] = p })
	m.policies = next
	return all, err
}

type authMethodAccount struct {
	name string // "": the settings of a whole mount
	engine.Account
}

// A policyHolder is a user, role, entity, group or set of tokens that has policies.
type policyHolder struct {
	who, kind string
	policies  []string              // including those of its entity and groups
	alias     func() *storev1.Alias // for policy templates; nil: it may stand for many users
	blocked   bool                  // it is suspended or disabled
	written   time.Time             // of an account; otherwise zero
	entity    *people.Entity        // nil: none is stored
	login     *storev1.Alias        // for an entity: one of its aliases
	grants    []timed.Grant         // temporary access, in addition to policies
	until     time.Time             // of a partner
	terms     *policy.ACL           // for a partner: replaces policies
	tokens    *tokenGroup           // nil: it is not a group of tokens
	role      bool                  // its users have names of their own
}

// A identityIndex indexes entities and groups.
type identityIndex struct {
	groups  *people.Groups
	byAlias map[[2]string]*people.Entity
	seen    map[[2]string]bool // aliases that are accounts
	off     map[string]bool
}

// allPrincipals returns all users, roles, entities and groups, sorted by name. Callers must not modify the result.
func (m *queryCache) allPrincipals(l storeReader) ([]policyHolder, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.principals.getOrBuild(l, m.readPrincipals, txn.SpaceSecret, txn.SpaceMount, txn.SpaceEntity, txn.SpaceGroup, txn.SpaceOff)
}

func (m *queryCache) readPrincipals(l storeReader) (all []policyHolder, err error) {
	table, err := l.Mounts.Table()
	if err != nil {
		return nil, err
	}
	d, err := m.loadIdentityIndex(l)
	if err != nil {
		return nil, err
	}
	next := make(recordCache[authMethodAccount], len(m.accounts))
	for _, mount := range table.ByPath {
		keeper := mount.Manifest.Accounts
		if keeper == nil {
			continue
		}
		for _, dir := range keeper.AccountDirs() {
			prefix, err := l.Barrier.BlindPrefix(txn.SpaceSecret, []string{mount.ID, dir.Dir})
			if err == nil {
				err = m.accounts.walk(l, prefix, next, l.readAccount, func(a *cachedRecord[authMethodAccount]) { all = d.appendAccount(all, mount, dir, a) })
			}
			if err != nil {
				return nil, err
			}
		}
	}
	m.accounts = next
	for _, e := range m.entities.value {
		all = d.appendEntity(all, table, e)
	}
	for _, g := range d.groups.All {
		all = append(all, policyHolder{who: g.Name, kind: "group", policies: policiesOfGroups(d.groups.WithParents([]*people.Group{g}))})
	}
	slices.SortStableFunc(all, func(a, b policyHolder) int { return strings.Compare(a.who, b.who) })
	return all, nil
}

func (l storeReader) readAccount(key fsm.Key) (a authMethodAccount, err error) {
	segments, err := l.Barrier.Unblind(txn.SpaceSecret, key)
	if err != nil {
		return a, err
	}
	_, value, err := l.Read(key)
	if err != nil {
		return a, err
	}
	a.name = strings.Join(segments[2:], "/")
	return a, engine.DecodeJSON(value, &a.Account)
}

func (m *queryCache) loadIdentityIndex(l storeReader) (*identityIndex, error) {
	entities, err := m.entities.getOrBuild(l, func(l storeReader) ([]*people.Entity, error) { return l.Rights.People.Entities() }, txn.SpaceEntity)
	if err != nil {
		return nil, err
	}
	d := &identityIndex{byAlias: map[[2]string]*people.Entity{}, seen: map[[2]string]bool{}, off: map[string]bool{}}
	for _, e := range entities {
		for _, a := range e.Aliases {
			d.byAlias[[2]string{a.Accessor, a.Name}] = e
		}
	}
	names, err := l.Tokens.Off.Names()
	if err != nil {
		return nil, err
	}
	for _, name := range names {
		d.off[name] = true
	}
	d.groups, err = l.Rights.People.Groups()
	return d, err
}

func (d *identityIndex) appendAccount(all []policyHolder, m *mounts.Mount, dir engine.AccountDir, r *cachedRecord[authMethodAccount]) []policyHolder {
	a := &r.value
	h := policyHolder{who: strings.TrimPrefix(m.Path, mounts.AuthPrefix) + cmp.Or(a.name, "*"), kind: dir.Noun,
		policies: slices.Concat(a.Policies, a.Further), role: !dir.Named}
	if !a.NoDefault {
		h.policies = append(h.policies, defaultPolicy)
	}
	if !dir.Unseen {
		h.written = r.written
	}
	if dir.Named {
		accessor, name, nameKey := m.Accessor, cmp.Or(a.RoleID, a.name), dir.NameKey
		// The alias is built on demand, because it is rarely needed and takes more memory than the other fields.
		h.blocked, h.alias = d.off[a.name] || d.off[strings.ToLower(name)] || d.off[issuer.LoginKey(accessor, a.name)], func() *storev1.Alias {
			return &storev1.Alias{MountAccessor: accessor, Name: name, Apart: true, Metadata: map[string]string{nameKey: a.name}}
		}
		if e := d.byAlias[[2]string{accessor, name}]; e != nil {
			h.entity, d.seen[[2]string{accessor, name}] = e, true
			h.policies, h.blocked = rights.Together(h.policies, d.policiesOf(e)), h.blocked || d.isBlocked(e)
		}
	} else {
		h.blocked = d.off[issuer.RoleKey(m.Accessor, a.name)]
	}
	all = append(all, h)
	for _, group := range slices.Sorted(maps.Keys(a.ByGroup)) {
		all = append(all,
			policyHolder{who: h.who, kind: h.kind + ", in the group " + group, policies: slices.Concat(h.policies, a.ByGroup[group]),
				role: true, blocked: h.blocked})
	}
	return all
}

// loginNeedsAccount reports whether an auth method admits only the users or roles that are stored in it. SSO, for example, also admits
// others.
func loginNeedsAccount(m *mounts.Mount) bool { return m.Manifest.Login.Local }

// loginName returns the name under which reports show a login. The login's auth method must exist.
func loginName(table *mounts.Table, a *storev1.Alias) string {
	return strings.TrimPrefix(table.ByAccessor(a.MountAccessor).Path, mounts.AuthPrefix) + strings.ToLower(a.Name)
}

// appendEntity adds an entity whose auth method stores no accounts, such as an SSO user. If the entity's name was generated, the
// report shows its login name instead.
func (d *identityIndex) appendEntity(all []policyHolder, table *mounts.Table, e *people.Entity) []policyHolder {
	for _, a := range e.Aliases {
		m := table.ByAccessor(a.Accessor)
		if m == nil || loginNeedsAccount(m) || d.seen[[2]string{a.Accessor, a.Name}] {
			continue
		}
		h := policyHolder{who: e.Name, kind: "entity", policies: d.policiesOf(e), blocked: d.isBlocked(e), entity: e,
			login: &storev1.Alias{MountAccessor: a.Accessor, Name: a.Name}}
		if strings.HasPrefix(e.Name, people.NameOf("entity", e.ID)) {
			h.who = loginName(table, h.login)
		}
		return append(all, h)
	}
	return all
}

const defaultPolicy = "default"

func (d *identityIndex) policiesOf(e *people.Entity) []string {
	return rights.Together(e.Policies, policiesOfGroups(d.groups.WithParents(d.groups.Around(e.ID))))
}

func (d *identityIndex) isBlocked(e *people.Entity) bool {
	return e.Disabled || len(d.off) > 0 && slices.ContainsFunc(issuer.Keys(&storev1.Issuer{}, e), func(name string) bool { return d.off[name] })
}

func policiesOfGroups(groups []*people.Group) (names []string) {
	for _, g := range groups {
		names = append(names, g.Policies...)
	}
	return names
}
