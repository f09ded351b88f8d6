package core

import (
	"cmp"
	"time"

	"github.com/conclave-secrets/conclave/core/factors"
	"github.com/conclave-secrets/conclave/core/leases"
	"github.com/conclave-secrets/conclave/core/tokens"
	"github.com/conclave-secrets/conclave/core/wrapped"
	"github.com/conclave-secrets/conclave/engine"
)

// Reply is the response to a Request.
type Reply struct {
	engine.Answer
	RequestID string            // identifies the request in the audit log
	Auth      *Auth             // a login or a renewal; nil: none
	Demand    *factors.Demand   // instead of Auth: the login still needs a second factor
	Wrap      *wrapped.WrapInfo // the response is wrapped; Data and Auth are nil
	Waits     bool              // nothing was done: the request awaits approval, and Wrap stands for it
	MountType string
	Form      engine.Form // how HTTP must present the response
	Index     uint64      // a view at this index shows everything that the request saw or did

	response any // the handler's Data, which the audit log replaces with its JSON
}

// Raw returns the response if it is not JSON, and nil otherwise.
func (r *Reply) Raw() *engine.Raw {
	raw, _ := r.Data.(*engine.Raw)
	return raw
}

// streams reports whether the response is a stream, which cannot be stored.
func (r *reply) streams() bool {
	byPath, ok := r.value.(*Reply)
	return ok && byPath.Raw() != nil && byPath.Raw().Stream != nil
}

// Auth is a token as the caller gets it.
type Auth struct {
	Token     *tokens.Token
	Text      []byte // nil when the caller has it already
	TTL       time.Duration
	Renewable bool
}

// handle runs the handler of an authorized request. Then it counts the use of the token, and wraps the response if that was
// requested.
func handle(t *tx, allowed authorized) (reply, error) {
	plan := allowed.plan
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
		return countFailedUse(t, err)
	}
	if err := t.markRegrants(plan); err != nil {
		return reply{}, err
	}
	if answer.again { // only the last run counts a use and wraps
		return answer, nil
	}
	if hasUseLimit(t) {
		if err := t.Tokens.Use(t.Tokens.Who); err != nil {
			return reply{}, err
		}
	}
	if answer.wrap != nil && answer.rejection == nil {
		return t.wrap(answer)
	}
	return answer, nil
}

// countFailedUse consumes a use of a limited-use token for a request that fails. Otherwise its holder could make unlimited
// attempts. A watch costs none, because the SDK tries to watch each lease, and the last use would revoke it.
func countFailedUse(t *tx, err error) (reply, error) {
	if !hasUseLimit(t) || t.running.watch || t.Caller.Optional || !dependsOnView(err) {
		return reply{}, err
	}
	t.Batch.Operations, t.First, t.Committed = nil, nil, nil
	if err := t.Tokens.Use(t.Tokens.Who); err != nil {
		return reply{}, err
	}
	return reply{rejection: err}, nil
}

// committed adds what is known only after the commit: the index and the time.
func (r *Reply) committed(c engine.Commit) {
	r.Index = c.Index
	if data, ok := r.Data.(engine.Committer); ok {
		data.Committed(c)
	}
	if r.Wrap != nil {
		r.Wrap.CreatedAt = c.Time
	}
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

// complete completes the reply with the result of the commit.
func (r *reply) complete(c engine.Commit) (any, error) {
	if r.rejection != nil {
		return nil, r.rejection
	}
	if r.finish != nil {
		r.finish(c)
	}
	return r.value, nil
}
