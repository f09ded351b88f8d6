package core

import (
	"context"
	"errors"

	"github.com/conclave-secrets/conclave/audit"
	"github.com/conclave-secrets/conclave/core/fault"
	"github.com/conclave-secrets/conclave/internal/telemetry/span"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// A request that commits nothing waits for two things: a quorum must confirm its view, and its audit record must be synced. On an
// idle leader, both happen at the same time. On a busy node they do not, because requests that leave a quorum round together
// share a sync.
//
// Invariant: no response leaves before both have finished. If the quorum does not confirm, a second record with the same request
// id says that the response was not sent, and the request runs again without the overlap.

// readStarter is a Ledger that can name a read index before a quorum has confirmed it; see cluster.Node.StartRead.
type readStarter interface {
	StartRead() (index uint64, confirmed func(context.Context) bool)
}

// overlap is a request's part in that. With the zero value, a request waits for the quorum first.
type overlap struct {
	allowed   bool
	confirmed func(context.Context) bool // nil: no confirmation is outstanding
}

// errUnconfirmed means that a request must run again.
var errUnconfirmed = errors.New("a quorum did not confirm the read")

// processOverlapped processes a request that is alone on this node.
func (p *Pipeline) processOverlapped(ctx context.Context, r *request) (any, error) {
	received := *r
	r.overlap.allowed = true
	value, err := p.process(ctx, r)
	if !errors.Is(err, errUnconfirmed) {
		return value, err
	}
	*r = received
	return p.process(ctx, r)
}

// start asks a quorum without waiting for it, and returns the index that the request's view must reflect.
func (o *overlap) start(v *views) (index uint64, started bool) {
	if !o.allowed {
		return 0, false
	}
	o.allowed = false
	asked := v.clock.Monotonic()
	index, confirmed := v.starter.StartRead()
	if confirmed == nil {
		return 0, false
	}
	o.confirmed = func(ctx context.Context) bool {
		ok := confirmed(ctx)
		if ok {
			v.remember(index, asked)
		}
		return ok
	}
	return index, true
}

// abandon is called when the request gets its view confirmed in another way.
func (o *overlap) abandon() { *o = overlap{} }

// awaitQuorum waits for an outstanding confirmation, after the request's record was written.
func (r *request) awaitQuorum(ctx context.Context, a *auditTrail) error {
	if r.overlap.confirmed == nil {
		return nil
	}
	a.leave()
	step := span.Step(ctx, "confirm with the quorum")
	ok := r.overlap.confirmed(ctx)
	step.End(!ok)
	if ok {
		return nil
	}
	a.entry.Response, a.parts, a.committed = audit.Data{}, nil, nil
	notSent := fault.Refuse(conclavev1.Reason_REASON_NO_LEADER, "the response in this request's previous record was not sent, because no quorum confirmed it", "")
	if err := a.response(ctx, nil, notSent); err != nil {
		return r.explain(err)
	}
	return errUnconfirmed
}
