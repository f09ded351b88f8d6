package core

import (
	"cmp"
	"context"
	"errors"
	"io"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/conclave-secrets/conclave/auth"
	"github.com/conclave-secrets/conclave/core/factors"
	"github.com/conclave-secrets/conclave/core/fault"
	"github.com/conclave-secrets/conclave/core/inquiry"
	"github.com/conclave-secrets/conclave/core/internal/handover"
	"github.com/conclave-secrets/conclave/core/internal/parts"
	"github.com/conclave-secrets/conclave/core/leases"
	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/core/rights"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/core/usage"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/cleanup"
	"github.com/conclave-secrets/conclave/internal/telemetry/span"
	"github.com/conclave-secrets/conclave/policy"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
	"github.com/conclave-secrets/conclave/seal"
)

// Pipeline executes requests. Every request from every transport takes the same steps in the same order: route, authenticate,
// authorize, handle, commit. Safe for concurrent use.
type Pipeline struct {
	gate              *Gate
	ledger            Ledger
	rand              io.Reader
	views             *views
	writeLocks        *writeLocks
	idempotencyLeases *idempotencyLeases
	rateLimiters      *rateLimiters
	queues            *queues // of external systems
	pacer             *requestPacer
	throttles         *queues // see throttle.go
	writable          func() error
	wall              func() time.Time
	cleanup           cleanup.Rule
	jobsStopped       func() string

	failureLimiter *failureLimiter
	watches        *watches
	metrics        *requestMetrics
	others         *inquiry.Desk
	handover       *handover.Node

	storageLimits       StorageLimits
	idempotencyAccounts *idempotencyAccounts
}

// Options configures a Pipeline. The fields after Writable are optional.
type Options struct {
	Gate   *Gate
	Ledger Ledger
	Clock  Clock
	Rand   io.Reader
	// Writable returns an error while the node's disk is nearly full, which rejects requests that add data.
	Writable func() error
	// MaxFailures is how many unauthenticated calls may fail per second and address. 0: 100.
	MaxFailures int
	// StorageLimits limits what one identity stores without a policy that allows it.
	StorageLimits StorageLimits
	// LocalReads is how long a node without contact to a leader may serve reads from its own state. 0: indefinitely.
	LocalReads time.Duration
	// Others sends queries to the other members. nil: there are none. NewPipeline registers the rekey topic with it.
	Others *inquiry.Desk
	// StoreRootKey makes this node's auto-unseal copies of the root key of next durable, before a rekey is committed. nil: it has none.
	StoreRootKey func(ctx context.Context, next *seal.Barrier) error
	// WallClock is the median of the members' wall clocks; see engine.Call.Wall.
	WallClock func() time.Time
	// Cleanup decides when engines may delete data by its age. nil: always.
	Cleanup cleanup.Rule
	// JobsStopped returns why no leader runs background jobs although this node serves requests, or "". nil: one always does.
	JobsStopped func() string
	// Behind reports whether this node hears from a leader, but has failed to keep up with it for d. nil: it never does.
	Behind func(d time.Duration) bool
}

func NewPipeline(o Options) *Pipeline {
	counts := newRequestMetrics(o.Gate.catalog)
	starter, _ := o.Ledger.(readStarter)
	o.Ledger = timeoutLedger{timedLedger{o.Ledger, &counts.commits}}
	p := &Pipeline{
		gate: o.Gate, ledger: o.Ledger, rand: o.Rand, writeLocks: newWriteLocks(), queues: newQueues(), throttles: newThrottles(), pacer: newRequestPacer(),
		writable: o.Writable, wall: o.WallClock, cleanup: o.Cleanup, jobsStopped: o.JobsStopped,
		views:             &views{ledger: o.Ledger, starter: starter, clock: o.Clock, localReads: o.LocalReads},
		idempotencyLeases: newIdempotencyLeases(o.Ledger, o.Clock, o.Rand),
		rateLimiters:      &rateLimiters{clock: o.Clock, byKey: map[string]*rateLimiter{}},

		failureLimiter: newFailureLimiter(o.Clock, o.MaxFailures),
		metrics:        counts,
		others:         o.Others,
		handover:       &handover.Node{Desk: o.Others, Barrier: o.Gate.Barrier, Store: o.StoreRootKey},

		storageLimits: o.StorageLimits, idempotencyAccounts: newIdempotencyAccounts(o.Clock),
	}
	if o.Others != nil {
		if o.Others.Topics == nil {
			o.Others.Topics = map[string]inquiry.Answerer{}
		}
		o.Others.Topics[handover.Topic] = inquiry.With(p.handover.Answer)
	}
	p.watches = newWatches(o.Ledger, func() (*fsm.View, error) {
		if _, err := p.gate.open(); err != nil {
			return nil, err
		}
		return p.views.local()
	})
	p.watches.behind = o.Behind
	return p
}

// maxRequestTime limits every request, even if its caller set no deadline or a later one.
const maxRequestTime = time.Minute

// request is a request in progress, of any transport and type.
type request struct {
	caller  Caller
	id      string // its id in the audit log and the response; set by do
	body    []byte // the body as JSON, for the audit log; may be nil
	name    string // its name in idempotency records
	writes  bool
	lockKey string
	class   writeClass
	read    *conclavev1.ReadOptions
	// message is the typed message, for the audit log. nil: body has what was sent.
	message     proto.Message
	idempotency *idempotency // nil: it has no idempotency key
	// route finds the request's handler on one view.
	route func(*tx) (*plan, error)
	// effect runs after the handler has succeeded, without a view; see Perform. It may be nil.
	effect func(*auditTrail) error
	// charge counts the request once for the rate limits on its path. Set by do.
	charge        func(*tx, *plan) error
	anonymousCall anonymousCall // set by do
	// continued means that the request has committed one part, and has more.
	continued bool
	answers   engine.Answers // results of its handler's external calls
	watch     bool           // it starts a watch
	approval  approvalState
	onReport  func() // set by do for a watch; counts a reported change as a use
	access    accessEvent
	parts     partState
	overlap   overlap
}

// plan is a request routed on one view.
type plan struct {
	filtered bool // see engine.Route
	access   policy.Request
	mount    *mounts.Mount // nil: the request needs none, or nothing is mounted there
	open     bool          // needs no token
	free     bool          // no rate limit applies
	form     engine.Form
	missed   error  // why no route matches; only callers with access to the path are told
	hashAll  bool   // the audit log hashes every field, even exempt ones; see engine.Route
	shown    string // the path for the audit log until a login verifies the name in the real path; "": access.Path
	// creates reports whether a write would create something. nil: it never does.
	creates func() (bool, error)
	handle  func() (reply, error)
	match   engine.Match // the matching route, or the zero value
	input   any          // the decoded request, as the route takes it
	// unwrapped means that this is a held request, which the caller resumed by sending its wrapping token.
	unwrapped bool
	// shortcuts returns what else the request amounts to; nil: nothing. authorize derives the obstacles from it.
	shortcuts func() ([]shortcut, error)
	obstacles []obstacle
}

// reply is the result of a handler's run.
type reply struct {
	value  any
	finish func(engine.Commit) // adds to value what is known only after the commit; may be nil
	wrap   *wrapping           // nil: the response is not wrapped
	intent *leases.Intent      // an external change to make before responding; nil: none
	again  bool                // the request runs once more after the commit; see engine.Call.Again
	// rejection is an error that is returned only after the batch has committed, such as a failed login, whose failure count must be
	// stored.
	rejection error
}

// answer completes the reply with the result of the commit.
func (r *reply) answer(c engine.Commit) (any, error) {
	if r.rejection != nil {
		return nil, r.rejection
	}
	if r.finish != nil {
		r.finish(c)
	}
	return r.value, nil
}

// do executes a request and returns its final reply.
func (p *Pipeline) do(ctx context.Context, r *request) (any, error) {
	ctx, cancel := begin(ctx)
	defer cancel()
	alone := p.pacer.enter(r.class)
	defer p.pacer.leave()
	if alone && p.views.starter != nil && !r.watch {
		return p.respondOverlapped(ctx, r)
	}
	return p.respond(ctx, r)
}

// respond executes a request and records it.
func (p *Pipeline) respond(ctx context.Context, r *request) (any, error) {
	keys, err := p.gate.open()
	if err == nil {
		r.id, err = auth.NewUUID(p.rand)
	}
	if err != nil {
		return nil, fault.Explain(err, r.writes)
	}
	r.charge, r.anonymousCall = p.rateLimitFunc(ctx, keys), anonymousCall{of: p.failureLimiter}
	account := newAuditTrail(keys.recorder, r)
	defer account.leave() // also after a panic
	value, err := p.execute(ctx, keys, r, account)
	if err == nil && r.effect != nil {
		err = r.effect(account)
	}
	var refusal *Error
	if err != nil {
		refusal = r.explain(err)
	}
	r.anonymousCall.end(refusal)
	var use usage.Sight
	counts := p.describeAccess(&use, r, value, refusal)
	done := r.parts.settle(refusal)
	account.parts = partEntries(done)
	if err := account.response(ctx, value, refusal); err != nil {
		return nil, r.explain(err)
	}
	if err := r.awaitQuorum(ctx, account); err != nil {
		return nil, err
	}
	p.recordParts(ctx, keys, done)
	if counts {
		p.recordUse(ctx, keys, r, &use)
	}
	if refusal != nil {
		return nil, refusal
	}
	return value, nil
}

func (p *Pipeline) execute(ctx context.Context, keys *keys, r *request, a *auditTrail) (any, error) {
	if err := cmp.Or(r.caller.CheckReason(), r.idempotency.check()); err != nil {
		return nil, err
	}
	if r.writes {
		return p.write(ctx, keys, r, a, 0)
	}
	value, err := p.answer(ctx, keys, r, a)
	if !errors.Is(err, txn.ErrStaged) {
		return value, err
	}
	// The read needs to commit something or call an external system, so it continues as a write, on a current view.
	r.overlap.abandon()
	index, err := p.views.confirm(ctx)
	if err != nil {
		return nil, err
	}
	return p.write(ctx, keys, r, a, index)
}

// answer serves a read from one view with the requested consistency.
func (p *Pipeline) answer(ctx context.Context, keys *keys, r *request, a *auditTrail) (value any, err error) {
	view, err := p.views.open(ctx, r.read, &r.overlap)
	if err != nil {
		return nil, err
	}
	defer closeView(view, &err)
	defer span.Step(ctx, "evaluate").End(false)
	t := p.newTx(view, keys, false)
	t.trail, t.Mounts.Answers, t.pipeline = a, &r.answers, p
	run := attempt{commit: engine.Commit{Index: view.Index(), Time: t.Now()}}
	if err := run.evaluate(t, r, nil, false); err != nil {
		var question *engine.Question
		if errors.As(err, &question) {
			return nil, txn.ErrStaged
		}
		return nil, err
	}
	if !run.replay && (len(t.Batch.Operations) > 0 || len(t.First) > 0 || run.reply.again) {
		return nil, txn.ErrStaged
	}
	return run.reply.answer(run.commit)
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

// run takes a request through its steps on the transaction's view.
func (t *tx) run(r *request) (reply, error) {
	plan, err := t.admit(r)
	if r.watch && t.Tokens.Who != nil && t.Tokens.Who.Token.UsesLeft > 0 {
		return reply{}, errWatchToken() // this costs no use, because the SDK tries to watch each lease, and the last use would revoke it
	}
	if err != nil {
		return t.countFailedUse(err)
	}
	return t.handle(plan)
}

// countFailedUse consumes a use of a limited-use token for a request that fails. Otherwise its holder could make unlimited
// attempts.
func (t *tx) countFailedUse(err error) (reply, error) {
	if t.Tokens.Who == nil || t.Tokens.Who.Token.UsesLeft == 0 || !dependsOnView(err) {
		return reply{}, err
	}
	t.Batch.Operations, t.First, t.Committed = nil, nil, nil
	if err := t.Tokens.Use(t.Tokens.Who); err != nil {
		return reply{}, err
	}
	return reply{rejection: err}, nil
}

// handle runs the handler of an authorized request. Then it counts the use of the token, and wraps the response if that was
// requested.
func (t *tx) handle(plan *plan) (reply, error) {
	answer, err := plan.handle()
	// A handler that changed nothing only reports what the view shows, and no guard covers a key that a scan did not see. Either
	// needs a current view, even if the batch later gets an idempotency record or a token use.
	t.Bare = t.Bare || len(t.Batch.Operations) == 0 || t.View.Walked()
	if t.Tokens.Who != nil && plan.open { // the handler has identified the caller
		t.identified(t.Tokens.Who)
	}
	t.trail.public = t.Glance
	errEvents := t.noteEvents(plan, answer, err) // a failed login has an event too
	if err := cmp.Or(err, errEvents); err != nil {
		return t.countFailedUse(err)
	}
	if err := t.markRegrants(plan); err != nil {
		return reply{}, err
	}
	if answer.again { // only the last run counts a use and wraps
		return answer, nil
	}
	if t.Tokens.Who != nil && t.Tokens.Who.Token.UsesLeft > 0 {
		if err := t.Tokens.Use(t.Tokens.Who); err != nil {
			return reply{}, err
		}
	}
	if answer.wrap != nil && answer.rejection == nil {
		return t.wrap(answer)
	}
	return answer, nil
}

// admit routes, authenticates and authorizes a request. It checks access before it reports that a route is missing, so that this
// error reveals nothing.
func (t *tx) admit(r *request) (*plan, error) {
	plan, err := t.routeAndIdentify(r)
	if err != nil {
		return nil, err
	}
	if err := t.authorize(r, plan); err != nil {
		return nil, err
	}
	return plan, plan.missed
}

// routeAndIdentify routes the request and identifies the caller. If the route was found, it returns the plan even with an
// error.
func (t *tx) routeAndIdentify(r *request) (*plan, error) {
	t.Caller, t.running, r.parts.done = r.caller, r, nil
	plan, err := r.route(t)
	if err != nil {
		return nil, err
	}
	t.trail.routed(plan)
	r.access = accessEvent{table: t.Mounts.Cache.Mounts.Load(), plan: plan}
	if r.access.honey, err = t.keys.honey.requested(&t.Tx, &r.access); err != nil {
		return plan, err
	}
	var unknown error
	if plan.open {
		if err := r.anonymousCall.begin(auth.Host(r.caller.Address)); err != nil {
			return plan, err
		}
	} else {
		if t.Tokens.Who, unknown = t.identify(r); unknown == nil {
			t.identified(t.Tokens.Who)
			r.access.token = t.Tokens.Who.Token
		}
	}
	// Rate limits count requests without a valid token too, because token guesses are requests.
	return plan, cmp.Or(r.charge(t, plan), unknown)
}

// authorize checks the request against the caller's policies, unless it needs no token.
func (t *tx) authorize(r *request, plan *plan) error {
	if plan.open {
		return nil
	}
	if t.Tokens.Who.Barred != nil {
		return t.Tokens.Who.Barred
	}
	if plan.creates != nil && plan.missed == nil {
		creates, err := plan.creates()
		if err != nil {
			return err
		}
		if creates {
			plan.access.Capability = policy.CapabilityCreate
		}
	}
	plan.access.Reason, plan.access.Proved = t.Caller.Reason, t.Tokens.Who.Proved
	t.asked = plan
	d := t.decide(plan)
	if plan.filtered && (d.Why == policy.NoRule || d.Why == policy.CapabilityMissing || d.Why == policy.FactorRequired && neededForMFA(plan)) &&
		(t.Tokens.Who.ACL.MayAny(plan.mount.Path) || parts.IsComposite(plan.input)) {
		d = policy.Decision{Allowed: true, Why: policy.Granted}
	}
	var err error
	why := ""
	if plan.missed == nil && (d.Allowed || d.Why == policy.ApprovalRequired) {
		if err := t.findObstacles(plan); err != nil {
			return err
		}
		if err := t.findProtection(plan); err != nil {
			return err
		}
		if plan.obstacles != nil {
			d, why = t.decideAll(plan)
		}
	}
	if d.Why == policy.ApprovalRequired || plan.unwrapped {
		d, err = r.approval.decide(t, plan, d)
	}
	t.trail.decided(plan, d)
	r.access.decision = d
	if err == nil && !d.Allowed {
		return deniedBecause(d, why)
	}
	t.Tokens.Who.AllowedBy(d.Policy)
	return err
}

// denied returns the error for a caller who lacks permission. It does not reveal which rule decided, or whether one matched.
func denied(d policy.Decision) *Error {
	if d.Why == policy.FactorRequired {
		return factors.Lacking()
	}
	e := fault.Refuse(conclavev1.Reason_REASON_DENIED, "permission denied", "")
	if d.Why == policy.ReasonRequired || d.Why == policy.ReasonPattern {
		e.Hint = "this path requires a reason with each request (--reason)"
		e.NeedsReason = true
	}
	if d.Why == policy.ApprovalRequired {
		e.Message, e.NeedsApproval = "permission denied: this needs approval, and a request of this kind cannot wait for one", true
		e.Hint = "read or write the path with a separate command, or request temporary access: conclave approval request"
	}
	return e
}

// deniedBecause is denied with an explanation, which may be empty.
func deniedBecause(d policy.Decision, why string) *Error {
	e := denied(d)
	if why != "" {
		e.Message += ": " + why
	}
	return e
}

// attempt is one run of a request on one view.
type attempt struct {
	index  uint64 // the view's index
	reply  reply
	replay bool // reply is the stored response of an earlier execution, committed at commit
	commit engine.Commit
	batch  *fsm.Batch
	record *idempotencyRecord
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

// evaluate runs the request on the view of t.
func (a *attempt) evaluate(t *tx, r *request, recordLease fsm.Key, look bool) (err error) {
	defer r.access.noteLeft(&t.Tokens)
	t.trail.staged, t.trail.login = nil, nil
	if r.idempotency != nil {
		if err = a.runIdempotent(t, r, recordLease, look); a.replay {
			r.parts.done = nil
		}
		return err
	}
	a.reply, err = t.run(r)
	return err
}

func closeView(v *fsm.View, err *error) {
	if cerr := v.Close(); *err == nil {
		*err = cerr
	}
}

// decide checks a plan against the caller's policies.
func (t *tx) decide(p *plan) policy.Decision {
	return t.Tokens.Who.ACL.Decide(rights.Decisive(t.Tokens.Who.ACL, p.mount, p.access))
}
