package core

import (
	"context"
	"errors"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/conclave-secrets/conclave/core/alerts"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/core/usage"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/memo"
	"github.com/conclave-secrets/conclave/policy"
	"github.com/conclave-secrets/conclave/seal"
)

// A request for a honeytoken is committed to the usage journal before it gets its response, so that the alert survives a
// crash of the node. The leader raises the alert from the journal, as for any other use.

// honeyTimeout bounds the delay of a response when there is no quorum.
const honeyTimeout = 2 * time.Second

// honeytokens is a node's cache of the honeytokens. The zero value is ready to use.
type honeytokens struct {
	marks atomic.Pointer[honeyMarks]

	mu        sync.Mutex                  // guards committed, and is held during a commit
	committed map[usage.Act]time.Duration // when each access was last committed, on the monotonic clock
}

// honeyMarks are the names of the honeytokens by mount id, at one revision of SpaceAlert.
type honeyMarks struct {
	revision fsm.Revision
	names    map[string]map[string]bool
}

// load returns the marks of the view.
func (h *honeytokens) load(t *txn.Tx) (*honeyMarks, error) {
	revision, err := t.View.SpaceRevision(txn.SpaceAlert)
	if err != nil {
		return nil, err
	}
	return memo.AtRevision(&h.marks, revision, func(m *honeyMarks) fsm.Revision { return m.revision },
		func() (*honeyMarks, error) { return readHoneyMarks(t, revision) })
}

func readHoneyMarks(t *txn.Tx, revision fsm.Revision) (*honeyMarks, error) {
	all, err := alerts.AllHoney(t)
	if err != nil {
		return nil, err
	}
	m := &honeyMarks{revision, map[string]map[string]bool{}}
	for _, mark := range all {
		if m.names[mark.Mount] == nil {
			m.names[mark.Mount] = map[string]bool{}
		}
		m.names[mark.Mount][mark.Name] = true
	}
	return m, nil
}

// reads reports whether a request reads, or writes in order to get dynamic credentials.
func (d *accessEvent) reads() bool {
	return d.plan.access.Capability == policy.CapabilityRead || returnsSecret(d.plan.mount, d.plan.match.Route) && d.plan.mount.KeepsItems()
}

// requested reports whether a request tries to read a honeytoken.
func (h *honeytokens) requested(t *txn.Tx, d *accessEvent) (bool, error) {
	m := d.plan.mount
	if m == nil || !d.reads() || !m.KeepsItems() {
		return false, nil
	}
	marks, err := h.load(t)
	if err != nil && (errors.As(err, new(*seal.AuthenticationError)) || errors.As(err, new(*seal.UnknownKeyError)) || errors.Is(err, seal.ErrFormat)) {
		return false, nil // a damaged mark must not fail every read; the leader reads the same record, and logs the error
	}
	if err != nil || marks.names[m.ID] == nil {
		return false, err
	}
	act := d.Place(usage.Act{})
	return marks.names[m.ID][m.ItemAt(act.Path[act.Within:])], nil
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
