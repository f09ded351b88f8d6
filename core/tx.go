package core

import (
	"context"
	"io"

	"github.com/conclave-secrets/conclave/core/custody"
	"github.com/conclave-secrets/conclave/core/factors"
	"github.com/conclave-secrets/conclave/core/leases"
	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/core/people"
	"github.com/conclave-secrets/conclave/core/quotas"
	"github.com/conclave-secrets/conclave/core/rights"
	"github.com/conclave-secrets/conclave/core/tokens"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/core/upkeep"
	"github.com/conclave-secrets/conclave/core/wrapped"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/plugin/cleanup"
)

// tx is the transaction of one request. It combines each subpackage's part of the transaction with the state of the request path.
// Engines see it as the type mounted.
type tx struct {
	txn.Tx
	Mounts  mounts.Tx
	People  people.Tx
	Rights  rights.Tx
	Quotas  quotas.Tx
	Tokens  tokens.Tx
	Factors factors.Tx
	Leases  leases.Tx
	Custody custody.Tx
	Upkeep  upkeep.Tx
	Wrapped wrapped.Tx

	trail      *auditTrail // never nil while a request is executed
	pipeline   *Pipeline   // executes the request; Kept needs it, and keys
	keys       *keys
	clock      Clock          // nil outside of a pipeline
	cleanup    cleanup.Rule   // nil outside of a node
	continued  bool           // see engine.Call
	stateless  bool           // see issued.WithoutRecord
	reported   reportedEvents // see issued.Audit
	delegated  bool           // the cluster acts for the caller, whose token must not own the records that result
	unanswered engine.Answers // for a transaction that is never rerun
	revoked    fsm.Revision   // the last change that mounted.RevocationState has reported, so that a new watch does not miss it
	asked      *plan          // the plan that the policies evaluated; nil: none yet
	running    *request       // nil outside of a request
	limited    string         // see limitedIdentity

	// Caches of blinded names and secret heads. Handlers look up the same few repeatedly, and a view never changes.
	names map[string]fsm.Key   // by path
	heads map[string]*fsm.Head // by key; nil: there is none

	listed   []listing
	appended appended        // for compliance rules
	changed  []engine.Path   // the secrets whose versions the running handler has changed
	compared bool            // see parts.Request.Compared
	synced   scheduledChange // the last one
}

func newTx(view *fsm.View, k *keys, rand io.Reader, writes bool) *tx {
	t := &tx{View: view, Barrier: k.barrier, Followed: k.followed, Rand: rand, Writes: writes,
		names: map[string]fsm.Key{}, heads: map[string]*fsm.Head{}, keys: k}
	t.Engines = t
	t.Mounts = mounts.Tx{Tx: &t.Tx, Cache: k.directory, Answers: &t.unanswered}
	t.People = people.Tx{Tx: &t.Tx, Cache: k.people}
	t.Rights = rights.Tx{Tx: &t.Tx, Mounts: &t.Mounts, People: &t.People, Lists: k.lists}
	t.Quotas = quotas.Tx{Tx: &t.Tx, Mounts: &t.Mounts, Bounds: k.bounds}
	t.Tokens = tokens.Tx{Tx: &t.Tx, Mounts: &t.Mounts, Rights: &t.Rights, Quotas: &t.Quotas, Known: k.tokens, Off: tokens.Off{Tx: &t.Tx}}
	t.Factors = factors.Tx{Tx: &t.Tx, Tokens: &t.Tokens}
	t.Leases = leases.Tx{Tx: &t.Tx, Mounts: &t.Mounts, Quotas: &t.Quotas, Tokens: &t.Tokens}
	t.Custody = custody.Tx{Tx: &t.Tx, Tokens: &t.Tokens}
	t.Upkeep = upkeep.Tx{Tx: &t.Tx, Custody: &t.Custody, Leases: &t.Leases}
	t.Wrapped = wrapped.Tx{Tx: &t.Tx}
	return t
}

// newTx begins a transaction that has the node's sources of randomness and wall time.
func (p *Pipeline) newTx(view *fsm.View, keys *keys, writes bool) *tx {
	t := newTx(view, keys, p.rand, writes)
	t.WallClock, t.clock, t.cleanup = p.wall, p.views.clock, p.cleanup
	return t
}

// readLocal runs read in a transaction on this node's local state.
func (p *Pipeline) readLocal(ctx context.Context, read func(*tx) error) error {
	keys, err := p.gate.open()
	if err != nil {
		return err
	}
	return p.readLocalAt(ctx, keys, 0, read)
}

// readLocalAt is readLocal with the given keys, on a view at index atLeast or later.
func (p *Pipeline) readLocalAt(ctx context.Context, keys *keys, atLeast uint64, read func(*tx) error) (err error) {
	view, err := p.views.at(ctx, atLeast)
	if err != nil {
		return err
	}
	defer closeView(view, &err)
	t := p.newTx(view, keys, true)
	if err := t.FollowRotation(); err != nil {
		return err
	}
	return read(t)
}

func closeView(v *fsm.View, err *error) {
	cerr := v.Close()
	if *err == nil {
		*err = cerr
	}
}

// newTx begins the transaction of one attempt.
func (x *execution) newTx(view *fsm.View) *tx {
	t := x.p.newTx(view, x.keys, x.writing)
	t.pipeline = x.p
	t.trail = x.trail
	t.continued = x.r.continued
	t.Mounts.Answers = &x.r.answers
	if x.writing {
		t.Ledger = x.p.ledger
		t.Custody.Handover = x.p.handover
	}
	return t
}
