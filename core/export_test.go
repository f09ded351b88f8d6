package core

import (
	"context"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/audit"
	"github.com/conclave-secrets/conclave/core/leases"
	"github.com/conclave-secrets/conclave/policy"
)

// Builtin is the catalog for this package's internal tests. The external tests fill it in, because engines and core/sys import
// this package.
var Builtin Catalog

// KeepPasswordPolicy stores a policy that allows few passwords, as an earlier release may have.
func KeepPasswordPolicy(ctx context.Context, p *Pipeline, name, text string) error {
	_, err := p.submit(ctx, &request{name: "test", writes: true, route: func(t *tx) (*plan, error) {
		return &plan{open: true, free: true, access: policy.Request{Capability: policy.CapabilityUpdate},
			handle: func() (reply, error) { return emptyReply(), t.Rights.PutPasswordPolicy(name, text) }}, nil
	}})
	return err
}

// BoundMatches makes an unsealed node index at most limit values, and compute them for at most atOnce per request.
func (g *Gate) BoundMatches(limit int, atOnce time.Duration) {
	m := g.keys.Load().kept
	m.Limit, m.AtOnce = limit, atOnce
}

// MarkCopied marks a cluster as created from a snapshot.
func MarkCopied(t *testing.T, p *Pipeline) {
	t.Helper()
	_, err := p.submit(t.Context(), &request{name: "test", writes: true, route: func(t *tx) (*plan, error) {
		return &plan{open: true, free: true, access: policy.Request{Capability: policy.CapabilityUpdate},
			handle: func() (reply, error) { return emptyReply(), t.Put(leases.CopiedKey, nil, nil) }}, nil
	}})
	if err != nil {
		t.Fatal(err)
	}
}

// LookAtWatches runs the node's periodic recheck of all watches. It returns how many were waiting, and how many it woke.
func (p *Pipeline) LookAtWatches() (waiting, woken int, err error) {
	w := p.watches
	w.mu.Lock()
	before := slices.Collect(maps.Keys(w.waiting))
	w.mu.Unlock()
	if _, err = w.poll(true); err != nil {
		w.wake(func(*watcher) bool { return true })
	}
	for _, one := range before {
		select {
		case <-one.woken:
			woken++
		default:
		}
	}
	return len(before), woken, err
}

// AnswerWithRecords serves a request that has extra audit records for these paths.
func AnswerWithRecords(ctx context.Context, log Recorder, id string, paths ...string) error {
	a := newAuditTrail(log, &request{id: id})
	for _, path := range paths {
		a.also = append(a.also, audit.Entry{Path: path})
	}
	return a.response(ctx, &Reply{}, nil)
}

// PollWatches checks the watches as after an entry, without the conditions of the periodic recheck.
func (p *Pipeline) PollWatches() error {
	_, err := p.watches.poll(false)
	return err
}

// FillBudget rejects all further requests that have a class, as at the peak of a burst.
func (p *Pipeline) FillBudget() {
	p.budget.mu.Lock()
	defer p.budget.mu.Unlock()
	p.budget.free = 0
}
