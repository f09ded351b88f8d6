package core

import (
	"context"
	"errors"
	"time"

	"github.com/conclave-secrets/conclave/auth"
	"github.com/conclave-secrets/conclave/core/fault"
	"github.com/conclave-secrets/conclave/core/internal/deny"
	"github.com/conclave-secrets/conclave/policy"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// An Act is a node-level operation that no engine handles, such as sealing the node. Its path represents it in policies and in
// the audit log.
type Act struct {
	Path       string
	Capability policy.Capability
	Sudo       bool
	// Quorum requires a linearizable permission check. Otherwise this node's local policies are enough to allow the operation, so
	// that a node can be sealed and inspected while the cluster has no leader.
	Quorum bool
	// Unmetered: see engine.Route.
	Unmetered bool
	// Like is the path of an older operation that reveals or changes the same thing. Its denies and conditions apply to this one too.
	Like string

	denied *deny.Filter // if not nil, it receives the caller's filter
}

// permitTimeout limits how long a denial waits for confirmation by a quorum.
const permitTimeout = 2 * time.Second

// Permit authorizes an Act and records it in the audit log. It returns the request id. A lagging node may not know a token that
// was just created on another node, so a denial is confirmed with a quorum if one is available.
func (p *Pipeline) Permit(ctx context.Context, c Caller, a Act) (id string, err error) {
	if a.Quorum {
		return p.permit(ctx, c, a, nil)
	}
	id, err = p.permit(ctx, c, a, &conclavev1.ReadOptions{Consistency: conclavev1.Consistency_CONSISTENCY_LOCAL})
	var refusal *Error
	if !errors.As(err, &refusal) || refusal.Reason != conclavev1.Reason_REASON_UNAUTHENTICATED && refusal.Reason != conclavev1.Reason_REASON_DENIED {
		return id, err
	}
	short, cancel := context.WithTimeout(ctx, permitTimeout)
	defer cancel()
	current, cerr := p.permit(short, c, a, nil)
	if errors.As(cerr, &refusal) && refusal.Reason == conclavev1.Reason_REASON_NO_LEADER {
		return id, err
	}
	return current, cerr
}

// PermitReport is Permit for an Act that shows the API paths of other requests. hides reports whether one of them names a secret
// that the caller's policies deny.
func (p *Pipeline) PermitReport(ctx context.Context, c Caller, a Act) (hides func(path string) bool, err error) {
	a.denied = &deny.Filter{}
	_, err = p.Permit(ctx, c, a)
	return a.denied.Request, err
}

func (p *Pipeline) permit(ctx context.Context, c Caller, a Act, read *conclavev1.ReadOptions) (id string, err error) {
	r := a.request(c, read)
	_, err = p.submit(ctx, r)
	return r.id, err
}

// Perform authorizes an Act with a quorum, and then calls do. Like a write, it has an audit record before that, and one with the outcome.
// target is the member or site that the caller has named, if any. Perform returns the request id.
func (p *Pipeline) Perform(ctx context.Context, c Caller, a Act, target string, do func() error) (id string, err error) {
	r := a.request(c, nil)
	r.effect = func(ctx context.Context, trail *auditTrail) error {
		trail.committed = operationEvents(a.Path, target)
		if err := trail.request(ctx); err != nil {
			return err
		}
		r.writes = true // so that an unknown outcome is reported as such
		return do()
	}
	_, err = p.submit(ctx, r)
	return r.id, err
}

// RecordByKeyHolders audits an operation that needs key shares and no token. failure is nil if it has succeeded. It needs no leader,
// but fails while the node is sealed.
func (p *Pipeline) RecordByKeyHolders(ctx context.Context, c Caller, path string, failure error) error {
	r := &request{caller: Caller{Address: c.Address, Reason: c.Reason}, name: policy.CapabilityUpdate.String()}
	keys, err := p.gate.open()
	if err == nil {
		r.id, err = auth.NewUUID(p.rand)
	}
	if err != nil {
		return err
	}
	trail := newAuditTrail(keys.recorder, r)
	trail.entry.Path = path
	if failure != nil { // the caller may have no share, and so stays anonymous
		return trail.response(ctx, nil, fault.Explain(failure, true))
	}
	trail.byKeyHolders()
	trail.committed = operationEvents(path, "")
	return trail.response(ctx, nil, nil)
}

// request returns the request that authorizes a.
func (a Act) request(c Caller, read *conclavev1.ReadOptions) *request {
	return &request{caller: c, name: a.Path, read: read, route: func(t *tx) (*plan, error) {
		return &plan{access: policy.Request{Path: a.Path, Capability: a.Capability, Sudo: a.Sudo}, free: a.Unmetered, shortcuts: a.shortcuts,
			handle: func() (_ reply, err error) {
				if a.denied != nil {
					*a.denied, err = deny.For(&t.Tokens)
				}
				return reply{}, err
			}}, nil
	}}
}
