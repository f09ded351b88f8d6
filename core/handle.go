package core

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/conclave-secrets/conclave/core/factors"
	"github.com/conclave-secrets/conclave/core/internal/issuer"
	"github.com/conclave-secrets/conclave/core/internal/needs"
	"github.com/conclave-secrets/conclave/core/leases"
	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/core/tokens"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/core/wrapped"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
	"github.com/conclave-secrets/conclave/internal/plugin/safeguard"
	"github.com/conclave-secrets/conclave/internal/runtime/invariant"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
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
	if !hasUseLimit(t) || t.running.watch || !dependsOnView(err) {
		return reply{}, err
	}
	t.Batch.Operations, t.First, t.Committed = nil, nil, nil
	if err := t.Tokens.Use(t.Tokens.Who); err != nil {
		return reply{}, err
	}
	return reply{rejection: err}, nil
}

// callBackend runs the handler and stages what its response calls for, such as a token, a lease or wake-ups.
func callBackend(t *tx, call *engine.Call, m *mounts.Mount, match engine.Match, in any, q *Request) (reply, error) {
	answer, err := serveByRules(t, call, m, match, in, q)
	if err := cmp.Or(t.checkCopy(m, match.Route, &answer, err), err); err != nil {
		return reply{}, err
	}
	t.First, t.Dated = append(t.First, answer.Before...), t.Dated || answer.Timely
	if err := t.wakeLater(m.ID, answer.Wakes); err != nil {
		return reply{}, err
	}
	if answer.Refusal != nil {
		return reply{rejection: answer.Refusal}, nil
	}
	if err := t.stageCredentials(m, &answer); err != nil {
		return reply{}, err
	}
	if m.Manifest.ClassOf(match.Route)&manifest.Configures != 0 && (q.Verb == engine.VerbDelete || m.Manifest.Login.Passwords) {
		warnings, err := needs.Warnings(&t.Tokens, m)
		if err != nil {
			return reply{}, err
		}
		answer.Warnings = append(answer.Warnings, warnings...)
	}
	for _, earlier := range t.running.warnings {
		if t.continued && !slices.Contains(answer.Warnings, earlier) {
			answer.Warnings = append(answer.Warnings, earlier)
		}
	}
	if answer.Again {
		t.running.warnings = answer.Warnings
		return reply{again: true}, nil
	}
	t.warnOfStoppedJobs(&answer)
	if q.typed.message != nil {
		return typedReply(answer, match)
	}
	answer.Warnings = append(answer.Warnings, match.Ignored()...)
	if answer.Warnings, err = t.warnOfRemainingTokens(answer.Warnings, m, answer.TellOf); err != nil {
		return reply{}, err
	}
	out := &Reply{Answer: answer, MountType: m.Type, response: answer.Data}
	if answer.Login != nil {
		if err := logIn(t, m, q.Path, answer.Login, out); errors.As(err, new(factors.Refusal)) {
			return reply{rejection: err}, nil
		} else if err != nil {
			return reply{}, err
		}
	}
	var intended *leases.Intent
	if answer.Intent != nil {
		var id string
		if intended, id, err = t.Leases.Intend(m, q.Path, answer.Intent); err != nil {
			return reply{}, err
		}
		out.LeaseID, out.LeaseDuration, out.Renewable = id, intended.Lasts, intended.Renewable
	}
	switch data := answer.Data.(type) {
	case *Auth: // from the token store
		out.Auth, out.Data = data, nil
	case *Reply: // from unwrapping
		data.Warnings = append(data.Warnings, out.Warnings...)
		out = data
	}
	r := reply{value: out, intent: intended, finish: out.committed}
	if q.WrapTTL > 0 {
		r.wrap = &wrapping{ttl: q.WrapTTL, path: q.Path, reply: out}
	}
	return r, nil
}

// stageCredentials records the credential that a handler has generated, and stages the revocation of the tokens and certificates of the
// users and roles that it names.
func (t *tx) stageCredentials(m *mounts.Mount, answer *engine.Answer) (err error) {
	if answer.Gives != nil {
		if t.Credential, err = t.in(m).name(answer.Gives); err != nil {
			return err
		}
	}
	if err := t.Tokens.EndTokens(m.ID, answer.EndTokens); err != nil || len(answer.TellOf) == 0 {
		return err
	}
	table, err := t.Mounts.Table()
	if err != nil {
		return err
	}
	deleted := answer.TellOf
	if err := issuer.StageDeleted(&t.Tx, table, m.ID, deleted); err != nil {
		return err
	}
	if enforced, err := safeguard.Enforced(t.in(m), safeguard.RevokeTokens, m.Path); err != nil || !enforced {
		return err
	}
	answer.TellOf = nil
	return t.Tokens.EndTokens(m.ID, deleted)
}

// logIn adds a login's token to the reply, or its MFA requirement.
func logIn(t *tx, m *mounts.Mount, path string, l *engine.Login, out *Reply) error {
	made, demand, err := t.Factors.Admit(m, path, l)
	switch {
	case err != nil:
		return cmp.Or(t.noteEntrant(&tokens.Token{Token: &storev1.Token{Name: l.DisplayName, Alias: tokens.AliasOf(m, l)}}), err)
	case demand != nil:
		out.Demand, out.Warnings = demand, append(out.Warnings, "this login needs a second factor: send it to sys/mfa/validate")
	default:
		out.Auth = AuthOf(made)
	}
	return nil
}

// warnOfRemainingTokens warns about tokens that stay valid after their user or role was deleted.
func (t *tx) warnOfRemainingTokens(warnings []string, m *mounts.Mount, names []string) ([]string, error) {
	for _, name := range names {
		n, err := t.Tokens.CountOf(m.ID, name)
		if err != nil {
			return nil, err
		}
		live := fmt.Sprintf("%d tokens that were issued to %s stay valid until they expire", n, name)
		if n == 1 {
			live = "a token that was issued to " + name + " stays valid until it expires"
		}
		if n > 0 {
			warnings = append(warnings, live+": send revoke_tokens=true next time, or suspend the identity now (conclave user suspend)")
		}
	}
	return warnings, nil
}

// warnOfStoppedJobs warns if a request leaves work to the leader's jobs, and those do not run.
func (t *tx) warnOfStoppedJobs(answer *engine.Answer) {
	needsJob := func(op fsm.Operation) bool {
		wakeUp := op.Kind == fsm.OpGrantLease && fsm.Space(op.Key[0]) == txn.SpaceWake
		return wakeUp || op.Kind == fsm.OpRevokeLease || op.Kind == fsm.OpRevokeGroup || op.Kind == fsm.OpRevokePrefix
	}
	if t.pipeline == nil || t.pipeline.jobsStopped == nil || !t.continued && !slices.ContainsFunc(t.Batch.Operations, needsJob) {
		return
	}
	if why := t.pipeline.jobsStopped(); why != "" {
		answer.Warnings = append(answer.Warnings, why)
		if put, ok := answer.Data.(*conclavev1.PutSecretResponse); ok { // of a secret that is synced
			put.Warnings = answer.Warnings
		}
	}
}

// checkCopy returns an error if the cluster is a restored copy, and a handler's result would reach an external system. failure is the
// handler's error.
func (t *tx) checkCopy(m *mounts.Mount, route *engine.Route, answer *engine.Answer, failure error) error {
	class := m.Manifest.ClassOf(route)
	question, asks := errors.AsType[*engine.Question](failure)
	calls := asks && question.Outside && class&manifest.CallsMembers == 0 || failure == nil && (len(answer.Before) > 0 || answer.Intent != nil && answer.Intent.Wake == "")
	if calls {
		invariant.Check(class == 0 || class&manifest.Calls != 0,
			"the manifest of %s does not say that %v %s calls an external system", m.Type, route.Verb, route.Path)
	} else if class&manifest.Attests == 0 {
		return nil
	} else if mark, err := t.View.Record(leases.CopiedKey); err != nil || mark == nil || mark.Lease != nil { // a lease: the original is being restored
		return err
	}
	return leases.OwnsOutside(t.View)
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
