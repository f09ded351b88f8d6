package core

import (
	"context"
	"errors"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/conclave-secrets/conclave/core/fault"
	"github.com/conclave-secrets/conclave/core/leases"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/telemetry/span"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// maxRequestTime limits every request, even if its caller set no deadline or a later one.
const maxRequestTime = time.Minute

// request is a request in progress, of any transport and type.
type request struct {
	caller  Caller
	id      string // its id in the audit log and the response; set by admit
	body    []byte // the body as JSON, for the audit log; may be nil
	name    string // its name in idempotency records
	writes  bool
	lockKey string
	class   writeClass
	budget  budgetSlot
	mount   string // the path of its mount, according to predictRoute
	read    *conclavev1.ReadOptions
	// message is the typed message, for the audit log. nil: body has what was sent.
	message     proto.Message
	idempotency *idempotency // nil: it has no idempotency key
	// route finds the request's handler on one view.
	route func(*tx) (*plan, error)
	// effect runs after the handler has succeeded, without a view; see Perform. It may be nil.
	effect func(context.Context, *auditTrail) error
	// charge counts the request once for the rate limits on its path. Set by admit.
	charge        func(*tx, *plan) error
	anonymousCall anonymousCall // set by admit
	// continued means that the request has committed one part, and has more.
	continued bool
	answers   engine.Answers // results of its handler's external calls
	watch     bool           // it starts a watch
	approval  approvalState
	onReport  func() // set by respond for a watch; counts a reported change as a use
	access    accessEvent
	parts     partState
	warnings  []string // of the runs that have ended with Again
	overlap   overlap
	removal   *leases.Removal // what it waits for before it responds; nil: nothing
}

// An execution is a request between admit and respond.
type execution struct {
	p     *Pipeline
	keys  *keys
	r     *request
	trail *auditTrail

	// The other fields are for a write, or a read that has become one.
	writing bool
	lock    *lockHandle // the write lock of the key that it writes
	slot    queueSlot   // its slot at an external system
	// throttle is its slot among the writes of its class. It is given up before any wait that is not for a commit.
	throttle queueSlot

	atLeast  uint64 // the view of this round reflects this index; 0: any view will do
	retries  int    // rounds since it has last made progress
	rejected bool   // the state machine has rejected a batch
	asked    int    // number of external calls so far
}

// attempt is one run of a request on one view.
type attempt struct {
	index     uint64 // the view's index
	reply     reply
	err       error // of route, authenticate, authorize or handle
	replay    bool  // reply is the stored response of an earlier execution, committed at commit
	commit    engine.Commit
	batch     *fsm.Batch
	record    *idempotencyRecord
	lease     fsm.Key // owns a new idempotency record
	lookFirst bool    // look for that record before the handler runs
	txn.Wishes
}

// wantsCurrent reports whether the view must be confirmed as current before anything is committed. That is so if the request
// needs the current cluster time, because it acts on an external system or stores a time, or if guards do not cover everything
// that it depends on.
func (a *attempt) wantsCurrent() bool {
	return a.reply.intent != nil || len(a.First) > 0 || a.Dated || a.Bare
}

// dependsOnView reports whether an error might not occur on a newer view.
func dependsOnView(err error) bool {
	var (
		own     *Error
		missing *engine.NotFoundError
		gone    *engine.GoneError
		cas     *engine.CheckAndSetError
		invalid *engine.InvalidError
	)
	if errors.As(err, &own) {
		return !own.Settled
	}
	return errors.Is(err, fault.ErrNoMount) || errors.As(err, &missing) || errors.As(err, &gone) || errors.As(err, &cas) || errors.As(err, &invalid)
}

// stepResult is the result of a step.
type stepResult struct {
	do    stepAction
	value any    // the response, with stepDone
	index uint64 // the index that the next round's view must reflect; with stepDone, that of the response
}

type stepAction uint8

const (
	stepProceed  stepAction = iota // the next step of this round
	stepRetry                      // another round, because the view may be too old
	stepNextPart                   // another round, because the request has made progress: a commit, or an external call
	stepDone                       // the request is complete
)

// end completes the request with the result of the commit.
func (a *attempt) end(c engine.Commit) (stepResult, error) {
	value, err := a.reply.complete(c)
	return stepResult{do: stepDone, value: value, index: c.Index}, err
}

// attempt begins a round. previous is the result of the one before it.
func (x *execution) attempt(ctx context.Context, previous stepResult) (a attempt) {
	x.atLeast = previous.index
	x.retries++
	if previous.do != stepRetry {
		x.retries = 0
	}
	if x.retries < maxAttempts {
		a.err = x.evaluateAt(ctx, &a, x.atLeast)
	}
	return a
}

// evaluateAt evaluates a read on a view with the requested consistency, and a write on a view at or after atLeast, which is 0 for
// the first time.
//
// The first attempt does not read the request's idempotency record, because few requests are retries, and the guard on the record
// catches those. Later attempts read it first. So does an attempt that fails, because the cause may be that the request was
// already executed.
func (x *execution) evaluateAt(ctx context.Context, a *attempt, atLeast uint64) (err error) {
	var view *fsm.View
	if x.writing {
		view, err = x.openForWrite(ctx, a, atLeast)
	} else {
		view, err = x.p.views.open(ctx, x.r.read, &x.r.overlap)
	}
	if err != nil {
		return err
	}
	defer closeView(view, &err)
	defer span.Step(ctx, "evaluate").End(false)
	t := x.newTx(view)
	if x.writing {
		if err := t.FollowRotation(); err != nil {
			return err
		}
	}
	a.index, a.batch = view.Index(), &t.Batch
	a.commit = engine.Commit{Index: a.index, Time: t.Now()}
	x.trail.staged, x.trail.login = nil, nil
	err = a.evaluate(t, x.r)
	a.Wishes = t.Wishes
	x.r.access.noteLeft(&t.Tokens)
	return err
}
