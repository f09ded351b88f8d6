package core

import (
	"context"
	"maps"
	"sync"
	"time"

	"github.com/conclave-secrets/conclave/core/internal/honeymarks"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/core/usage"
	"github.com/conclave-secrets/conclave/policy"
)

// A request for a honeytoken is committed to the usage journal before it gets its response, so that the alert survives a
// crash of the node. The leader raises the alert from the journal, as for any other use.

// honeyTimeout bounds the delay of a response when there is no quorum.
const honeyTimeout = 2 * time.Second

// honeytokens is a node's cache of the honeytokens. The zero value is ready to use.
type honeytokens struct {
	marks honeymarks.Cache

	mu        sync.Mutex                  // guards committed, and is held during a commit
	committed map[usage.Act]time.Duration // when each access was last committed, on the monotonic clock
}

// reads reports whether a request reads, or writes in order to get dynamic credentials.
func (d *accessEvent) reads() bool {
	return d.plan.access.Capability == policy.CapabilityRead || returnsSecret(d.plan.mount, d.plan.match.Route) && d.plan.mount.KeepsItems()
}

// requestsHoneytoken reports whether a request tries to read a honeytoken.
func requestsHoneytoken(t *tx, d *accessEvent) (bool, error) {
	m := d.plan.mount
	if m == nil || !d.reads() || !m.KeepsItems() {
		return false, nil
	}
	names, err := t.keys.honey.marks.In(&t.Tx, m.ID)
	if err != nil || names == nil {
		return false, err
	}
	act := d.Place(usage.Act{})
	return names[m.ItemAt(act.Path[act.Within:])], nil
}

// commitHoney commits one request, and reports whether the caller no longer needs to count it. It commits the same access at most
// once per usage.Pace, so that a client cannot flood the journal.
func (p *Pipeline) commitHoney(ctx context.Context, k *keys, s *usage.Sight, d *accessEvent) bool {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), honeyTimeout)
	defer cancel()
	h, act := &k.honey, d.Place(s.Act)
	h.mu.Lock()
	defer h.mu.Unlock()
	if at, known := h.committed[act]; known && s.At-at < usage.Pace {
		return false
	}
	now := usage.Moment{Monotonic: s.At}
	index, err := p.views.confirm(ctx) // cluster time stands still in an idle cluster
	if err != nil || p.readLocalAt(ctx, k, index, func(t *tx) error { now.Cluster = t.Now(); return nil }) != nil {
		return false
	}
	var one usage.Gatherer
	one.Note(s, d)
	uses, _ := one.Take(now, usage.Urgent)
	if err := p.commitUses(ctx, k, func(t *txn.Tx) error { return usage.Append(t, uses, now.Cluster) }); err != nil {
		clearCounts(uses, err)
		k.uses.Return(uses, now, false)
		return true
	}
	if h.committed == nil {
		h.committed = map[usage.Act]time.Duration{}
	}
	maps.DeleteFunc(h.committed, func(_ usage.Act, at time.Duration) bool { return s.At-at >= usage.Pace })
	h.committed[act] = s.At
	return true
}
