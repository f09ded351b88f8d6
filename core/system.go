package core

import (
	"context"
	"net/netip"

	"github.com/conclave-secrets/conclave/audit"
	"github.com/conclave-secrets/conclave/core/fault"
	"github.com/conclave-secrets/conclave/core/upkeep"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/policy"
)

var _ upkeep.Cluster = (*Pipeline)(nil)

// Look implements upkeep.Cluster.
func (p *Pipeline) Look(ctx context.Context, read func(*upkeep.Tx) error) error {
	return p.readLocal(ctx, func(t *tx) error { return read(&t.Upkeep) })
}

// Commit implements upkeep.Cluster.
func (p *Pipeline) Commit(ctx context.Context, stage func(*upkeep.Tx) error) error {
	keys, err := p.gate.open()
	if err != nil {
		return err
	}
	return p.commitUnlogged(ctx, keys, func(t *tx) error { return stage(&t.Upkeep) })
}

// Step implements upkeep.Cluster.
func (p *Pipeline) Step(ctx context.Context, name, path string, change func(*upkeep.Tx) error) error {
	return p.commitSystemChange(ctx, name, path, func(t *tx) error { return change(&t.Upkeep) })
}

// commitSystemChange commits a change that the cluster makes by itself. It is recorded in the audit log like any other
// request.
func (p *Pipeline) commitSystemChange(ctx context.Context, name, path string, change func(*tx) error) error {
	return p.commitSystemChangeAs(ctx, &request{name: name}, (*auditTrail).bySystem, path, change)
}

// StepFor is Step on behalf of another, authenticated member that calls from an address. The audit log names both.
func (p *Pipeline) StepFor(ctx context.Context, member string, from netip.Addr, path string, change func(*upkeep.Tx) error) error {
	sign := func(a *auditTrail) { a.entry.Auth = audit.Auth{DisplayName: "node-" + member, Name: "node-" + member} }
	return p.commitSystemChangeAs(ctx, &request{name: path, caller: Caller{Address: from}}, sign, path, func(t *tx) error { return change(&t.Upkeep) })
}

// StepByKeyHolders is Step for callers at an address who have presented a threshold of key shares.
func (p *Pipeline) StepByKeyHolders(ctx context.Context, from netip.Addr, path string, change func(*upkeep.Tx) error) error {
	r := &request{name: path, caller: Caller{Address: from}}
	return p.commitSystemChangeAs(ctx, r, (*auditTrail).byKeyHolders, path, func(t *tx) error { return change(&t.Upkeep) })
}

func (a *auditTrail) byKeyHolders() {
	a.entry.Auth = audit.Auth{DisplayName: "key-holders", Name: "key-holders"}
}

// commitSystemChangeAs commits a change that needs no token. sign sets the requester in the audit record.
func (p *Pipeline) commitSystemChangeAs(ctx context.Context, r *request, sign func(*auditTrail), path string, change func(*tx) error) error {
	r.writes, r.lockKey = true, path
	r.route = func(t *tx) (*plan, error) {
		sign(t.trail)
		return &plan{open: true, free: true, access: policy.Request{Path: path, Capability: policy.CapabilityUpdate},
			handle: func() (reply, error) { return emptyReply(), change(t) }}, nil
	}
	_, err := p.submit(ctx, r)
	return err
}

// commitUnlogged commits what stage adds to the batch, without an audit record. After a conflict it calls stage again on a newer
// view.
func (p *Pipeline) commitUnlogged(ctx context.Context, keys *keys, stage func(*tx) error) error {
	for atLeast := uint64(0); ; {
		var batch *fsm.Batch
		err := p.readLocalAt(ctx, keys, atLeast, func(t *tx) error {
			batch = &t.Batch
			return stage(t)
		})
		if err != nil || len(batch.Operations) == 0 {
			return err
		}
		result, err := p.ledger.Propose(ctx, batch)
		if err != nil || result.Code == fsm.Applied {
			return err
		}
		if result.Code != fsm.Conflict {
			return fault.RefusedBatch(result.Reason)
		}
		atLeast = result.Index
	}
}
