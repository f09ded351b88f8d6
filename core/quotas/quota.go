// Package quotas enforces lease count quotas. It also stores the rate limit quotas, which package core enforces. Start at
// Tx.TakePlaces and Tx.Bounding.
package quotas

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/conclave-secrets/conclave/auth"
	"github.com/conclave-secrets/conclave/core/fault"
	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/core/rights"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/runtime/memo"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// Tx is the quota part of a transaction.
type Tx struct {
	*txn.Tx
	Mounts *mounts.Tx
	Bounds *Cache
}

// A quota limits the use of a path and everything below it, by all callers together or by each. It is cluster-wide, because its
// counts are replicated. All quotas on a path apply, not only the most specific one.
//
// A quota cannot lock everyone out permanently: it never rejects root tokens, and never limits the administration of quotas and
// nodes.

// QuotaKind says what a quota limits.
type QuotaKind string

const (
	LeaseCount QuotaKind = "lease-count" // active leases; see quota_lease.go
	RateLimit  QuotaKind = "rate-limit"  // requests per interval; see core/ratelimit.go
)

// maxQuotas bounds the quotas of both kinds, because each request looks at all quotas of a kind.
const maxQuotas = 1000

// Cache is a node's cache of the quotas.
type Cache = atomic.Pointer[quotaTable]

// quotaTable is the quotas at one revision.
type quotaTable struct {
	revision fsm.Revision
	byKind   map[QuotaKind][]*storev1.Quota // in the order of their names
}

// quotas returns all quotas. It adds no guard.
func (t *Tx) quotas() (*quotaTable, error) {
	revision, err := t.View.SpaceRevision(txn.SpaceQuota)
	if err != nil {
		return nil, err
	}
	return memo.AtRevision(t.Bounds, revision, func(table *quotaTable) fsm.Revision { return table.revision },
		func() (*quotaTable, error) { return t.loadQuotas(revision) })
}

func (t *Tx) loadQuotas(revision fsm.Revision) (*quotaTable, error) {
	table := &quotaTable{revision: revision, byKind: map[QuotaKind][]*storev1.Quota{}}
	err := txn.Each(t.View, fsm.Records, fsm.Key{byte(txn.SpaceQuota)}, func(key fsm.Key) error { return t.readQuota(table, key) })
	if err != nil {
		return nil, err
	}
	for _, all := range table.byKind {
		slices.SortFunc(all, func(a, b *storev1.Quota) int { return strings.Compare(a.Name, b.Name) })
	}
	return table, nil
}

func (t *Tx) readQuota(table *quotaTable, key fsm.Key) error {
	segments, err := t.Barrier.Unblind(txn.SpaceQuota, key)
	if err != nil {
		return err
	}
	q := &storev1.Quota{}
	if _, err := t.Peek(key, q); err != nil {
		return err
	}
	kind := QuotaKind(segments[0])
	table.byKind[kind] = append(table.byKind[kind], q)
	return nil
}

// Quota returns a quota, or nil if there is none. Callers must not change it.
func (t *Tx) Quota(kind QuotaKind, name string) (*storev1.Quota, error) {
	q := &storev1.Quota{}
	if ok, err := t.Named(txn.SpaceQuota, q, string(kind), name); err != nil || !ok {
		return nil, err
	}
	return q, nil
}

// Quotas lists the names of the quotas of a kind, sorted.
func (t *Tx) Quotas(kind QuotaKind) ([]string, error) {
	table, err := t.quotas()
	if err != nil {
		return nil, err
	}
	var names []string
	for _, q := range table.byKind[kind] {
		names = append(names, q.Name)
	}
	return names, nil
}

// PutQuota stages a quota that the caller has validated. known reports whether its path is in a mount.
func (t *Tx) PutQuota(kind QuotaKind, q *storev1.Quota) (known bool, err error) {
	table, err := t.quotas()
	if err != nil {
		return false, err
	}
	if len(table.byKind[LeaseCount])+len(table.byKind[RateLimit]) >= maxQuotas {
		if old, err := t.Quota(kind, q.Name); err != nil {
			return false, err
		} else if old == nil {
			return false, fault.Refuse(conclavev1.Reason_REASON_INVALID, fmt.Sprintf("there are %d quotas already", maxQuotas), "delete one that is not needed")
		}
	}
	mounts, err := t.Mounts.Table()
	if err != nil {
		return false, err
	}
	m, _ := mounts.Find(strings.TrimSuffix(q.Path, "*"))
	return m != nil || q.Path == "", t.PutNamed(txn.SpaceQuota, q, string(kind), q.Name)
}

func (t *Tx) DeleteQuota(kind QuotaKind, name string) error {
	return t.DeleteNamed(txn.SpaceQuota, string(kind), name)
}

// Bounding returns the quotas of a kind that apply to a path, whichever of the path's alternative names is used.
func (t *Tx) Bounding(kind QuotaKind, path string) ([]*storev1.Quota, error) {
	table, err := t.quotas()
	if err != nil || len(table.byKind[kind]) == 0 {
		return nil, err
	}
	mounts, err := t.Mounts.Table()
	if err != nil {
		return nil, err
	}
	proper := func(path string) string { return path }
	if m, _ := mounts.Find(path); m != nil {
		proper = func(path string) string { return rights.Canonical(m, path) }
	}
	path = proper(path)
	return slices.DeleteFunc(slices.Clone(table.byKind[kind]), func(q *storev1.Quota) bool { return !covers(proper(q.Path), path) }), nil
}

// covers reports whether a quota's path applies to path. A quota covers its own path and everything below it. With a trailing *,
// it covers all paths with that prefix.
func covers(quota, path string) bool {
	if start, ok := strings.CutSuffix(quota, "*"); ok {
		return strings.HasPrefix(path, start)
	}
	rest, ok := strings.CutPrefix(path, quota)
	return ok && (quota == "" || rest == "" || rest[0] == '/')
}

// A Claimant is a caller as quotas see it. Each field may be empty.
type Claimant struct {
	Entity  string
	Token   string
	Address netip.Addr
	Unbound bool // quotas count this caller but never reject it, so that a bad quota can be corrected
}

// Group returns the group of callers with which c shares a quota, under the given grouping. "" is the group of all remaining
// callers.
func (c Claimant) Group(by string) string {
	switch by {
	case "ip":
		return auth.Host(c.Address)
	case "entity": // without an entity: by token; at a login, which has no token yet, by address
		return cmp.Or(c.Entity, c.Token, auth.Host(c.Address))
	case "entity_then_ip":
		return cmp.Or(c.Entity, auth.Host(c.Address))
	case "entity_then_none":
		return c.Entity
	}
	return ""
}

// GroupKey returns the key under which a quota counts a group in a space. It does not depend on the limit, so the count survives
// a change of the limit.
func (t *Tx) GroupKey(space fsm.Space, q *storev1.Quota, group string) (fsm.Key, error) {
	return txn.HashedKey(t.Barrier, space, "quota", []byte(rights.Joined([]string{q.Name, q.Path, q.GroupBy, group})))
}

// Exceeded returns the error for a request that exceeds a quota.
func Exceeded(kind QuotaKind, q *storev1.Quota, after time.Duration) *fault.Error {
	what := strings.ReplaceAll(string(kind), "-", " ")
	e := fault.Refuse(conclavev1.Reason_REASON_QUOTA, fmt.Sprintf("%s quota exceeded: %s", what, q.Name),
		"try again after the stated time, or ask an administrator to raise it: conclave api quota write")
	e.RetryAfter = after
	return e
}
