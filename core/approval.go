package core

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/audit"
	"github.com/conclave-secrets/conclave/core/approvals"
	"github.com/conclave-secrets/conclave/core/fault"
	"github.com/conclave-secrets/conclave/core/internal/events"
	"github.com/conclave-secrets/conclave/core/internal/parameters"
	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/audit/auditevent"
	"github.com/conclave-secrets/conclave/internal/secret/redact"
	"github.com/conclave-secrets/conclave/policy"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// A policy rule with a control_group denies a request until it is approved. This file holds such a request, and executes it
// later, in one of two ways (txn.Holding):
//
//	wrapped    The caller gets a wrapping token, as from Vault. Unwrapping it runs the original request, with the token that
//	           sent it.
//	repeated   The request is denied, and the caller sends it again. A hash of the login and the whole request finds the approvals.
//
// Invariant: either way, it executes as an ordinary request. Token checks, policies, quotas and the audit log all see the real
// path at that time. The approvals only satisfy the control_group, and are consumed in the batch that they allow.

// The ways in which a transport can have requests held for approval.
const (
	HeldWrapped  = txn.HeldWrapped
	HeldRepeated = txn.HeldRepeated
)

// An approvalState is a request's approval state, which lasts across its rounds.
type approvalState struct {
	q         *Request     // nil: the request cannot wait for approvals; a watch, for example
	held      *heldRequest // the request that its wrapping token stands for; nil: none
	approvers approvals.Approvers
}

// A heldRequest is a request that awaits approval, stored encrypted under a wrapping token.
type heldRequest struct {
	Verb    engine.Verb   `json:"verb"`
	Path    string        `json:"path"`
	Body    engine.Object `json:"body,omitempty"`
	Query   url.Values    `json:"query,omitempty"`
	WrapTTL time.Duration `json:"wrap_ttl,omitempty"`
	Method  string        `json:"method,omitempty"` // the method of a typed request, which is hashed and never stored
	Token   engine.Secret `json:"token,omitempty"`
	Reason  string        `json:"reason,omitempty"`

	id string
}

// UnwrapPath is the route of the system mount that unwraps wrapping tokens. Its request must implement Unwrapping.
const UnwrapPath = "wrapping/unwrap"

// Unwrapping is a request that names a wrapping token.
type Unwrapping interface {
	// WrappingToken returns the wrapping token. own is the caller's token.
	WrappingToken(own redact.Bytes) redact.Bytes
}

// ApprovalsPath is the prefix of the system mount's routes for approvals.
const ApprovalsPath = "control-group/"

// neededForApproval reports whether a request is part of approving, which a rule for sys/* must not itself subject to approval.
func neededForApproval(p *plan) bool {
	return p.filtered && strings.HasPrefix(p.access.Path, mounts.SystemPath+ApprovalsPath)
}

// route returns the plan of the held request that p unwraps, and makes the original requester the caller. It returns any other
// plan unchanged.
func (a *approvalState) route(ctx context.Context, t *tx, p *plan) (_ *plan, err error) {
	if !t.continued { // later runs continue with the approvals that the first one consumed
		a.approvers = nil
		if a.held, err = heldBy(t, p); err != nil {
			return nil, err
		}
	}
	if a.held == nil {
		return p, nil
	}
	h := a.held
	t.Caller.Token, t.Caller.Reason = h.Token.Bytes(), h.Reason
	t.trail.entry.Request.JSON, t.trail.entry.Reason = nil, h.Reason
	if h.Body != nil {
		if t.trail.entry.Request.JSON, err = engine.MarshalJSON(h.Body); err != nil {
			return nil, errDamagedHeld
		}
	}
	p, err = t.plan(ctx, t.Caller,
		&Request{Verb: h.Verb, Path: h.Path, Input: engine.Input{Body: h.Body, Query: h.Query, Lenient: true}, WrapTTL: cmp.Or(h.WrapTTL, a.q.WrapTTL)})
	if err != nil {
		return nil, err
	}
	p.unwrapped, p.open = true, false // policies apply, whatever is mounted there now
	return p, nil
}

var errDamagedHeld = errors.New("reading a request that waits for approvals: it is damaged") // the JSON error might quote the request

// heldBy returns the held request that a plan unwraps, or nil.
func heldBy(t *tx, p *plan) (*heldRequest, error) {
	in, names := p.input.(Unwrapping)
	if !names || p.missed != nil || p.match.Route.Path != UnwrapPath {
		return nil, nil
	}
	w, err := t.Wrapped.FindWrapped(in.WrappingToken(t.Caller.Token))
	if err != nil || w == nil || w.Held() == nil {
		return nil, err
	}
	h := &heldRequest{id: w.Accessor}
	if json.Unmarshal(w.Held(), h) != nil {
		return nil, errDamagedHeld
	}
	return h, nil
}

// decide authorizes a request that needs approvals or was held for them. If all other conditions are met, it allows the request
// and replaces the plan's handler: with one that consumes the approvals, or with one that only requests them.
func (a *approvalState) decide(t *tx, p *plan, lacking policy.Decision) (policy.Decision, error) {
	if a.approvers != nil {
		p.access.Approved = a.approvers.Meet
		d, _ := t.decideAll(p)
		return d, nil
	}
	needs, d := requiredControls(t, p)
	switch {
	case !d.Allowed, neededForApproval(p) && !p.unwrapped:
		return d, nil
	case !p.unwrapped && (a.q == nil || a.q.Head || t.Caller.Holding == txn.NotHeld):
		return lacking, nil
	case p.missed != nil: // do not request approval for a route that does not exist
		return d, nil
	case p.unwrapped:
		return d, a.unwrap(t, p, needs)
	}
	requester, err := approvals.Caller(&t.Tokens)
	if err != nil {
		return lacking, err
	}
	r := &approvals.Request{Asker: *requester, Reason: t.Caller.Reason, Needs: needs, Operation: p.access.Capability.String(), Path: p.access.Path}
	if t.Caller.Holding == txn.HeldWrapped && a.q.typed.message == nil {
		p.handle = func() (reply, error) { return a.holdWrapped(t, p, r) }
		return d, nil
	}
	return d, a.repeat(t, p, r)
}

// requiredControls returns the control groups that apply to a plan, and the decision that would result if they were satisfied.
func requiredControls(t *tx, p *plan) (needs []policy.Control, d policy.Decision) {
	approved := *p
	approved.access.Approved = func(c policy.Control) bool {
		if !slices.ContainsFunc(needs, func(had policy.Control) bool { return had.Same(c) && had.TTL == c.TTL }) {
			needs = append(needs, c)
		}
		return true
	}
	d, _ = t.decideAll(&approved)
	return needs, d
}

// unwrap prepares the plan of a request whose wrapping token was sent.
func (a *approvalState) unwrap(t *tx, p *plan, needs []policy.Control) error {
	r, err := approvals.Find(&t.Tx, a.held.id)
	if err != nil || r == nil {
		return cmp.Or[error](err, &engine.InvalidError{Why: "the approval request has expired or was withdrawn"})
	}
	approvers, err := approvals.Count(&t.Tokens, r)
	switch {
	case err != nil:
		return err
	case r.Refusal != nil:
		return refusedBy(r, "withdraw it with 'conclave approval withdraw "+r.ID+"'")
	case !approvers.MeetAll(r.Needs):
		e := pendingApprovalError(r, approvers)
		e.Reason, e.Message = conclavev1.Reason_REASON_INVALID, "Request needs further approval: "+e.Message // Vault's wording
		return e
	case !approvers.MeetAll(needs):
		return fault.Refuse(conclavev1.Reason_REASON_DENIED, "permission denied: the required approvals have changed since the request was made",
			"send the request again")
	}
	a.consume(t, p, r, approvers)
	return nil
}

// repeat prepares the plan of a request that the client resends after approval. fresh is the approval request to create if there
// is none yet.
//
// Errors are returned from the handler, so that the idempotency record is still checked in case the request has just consumed its
// approvals.
func (a *approvalState) repeat(t *tx, p *plan, fresh *approvals.Request) error {
	sent, err := a.q.held()
	if err != nil {
		return err
	}
	what, err := json.Marshal(sent)
	if err != nil {
		return errDamagedHeld
	}
	r, err := approvals.Same(&t.Tx, &fresh.Asker, what)
	if err != nil {
		return err
	}
	if r == nil || outdated(r, fresh) {
		p.handle = func() (reply, error) { return a.holdRepeated(t, p, fresh, r, what) }
		return nil
	}
	approvers, err := approvals.Count(&t.Tokens, r)
	switch {
	case err != nil:
		return err
	case r.Refusal != nil:
		p.handle = func() (reply, error) { return reply{}, refusedBy(r, "to request it again, give a different reason") }
	case !approvers.MeetAll(r.Needs):
		p.handle = func() (reply, error) { return reply{}, pendingApprovalError(r, approvers) }
	default:
		t.trail.entry.Reason = cmp.Or(t.Caller.Reason, r.Reason)
		a.consume(t, p, r, approvers)
	}
	return nil
}

// outdated reports whether an earlier approval request must be replaced: the rule has changed, the login now belongs to another
// identity, or it was rejected and there is a new reason.
func outdated(old, fresh *approvals.Request) bool {
	return !slices.EqualFunc(old.Needs, fresh.Needs, policy.Control.Same) || old.Asker.Entity != fresh.Asker.Entity ||
		old.Refusal != nil && fresh.Reason != "" && fresh.Reason != old.Reason
}

// consume makes a plan consume its approvals in the batch that executes it. If the handler fails, they are kept.
func (a *approvalState) consume(t *tx, p *plan, r *approvals.Request, approvers approvals.Approvers) {
	a.approvers, p.access.Approved = approvers, approvers.Meet
	handle := p.handle
	p.handle = func() (reply, error) {
		answer, err := handle()
		if err != nil {
			return answer, err
		}
		return answer, t.useApprovals(r, approvers)
	}
}

// useApprovals stages the end of an approval request, and records its approvers.
func (t *tx) useApprovals(r *approvals.Request, approvers approvals.Approvers) error {
	by := strings.Join(approvers.Names(), ", ")
	used, err := engine.MarshalJSON(map[string]string{"approval": r.ID, "request_path": r.Path, "approved_by": by})
	event := events.OfApproval(auditevent.ApprovalUse, r)
	event.Approved = approvers.Names()
	t.trail.approval = []audit.Entry{{Operation: "update", Path: mounts.SystemPath + ApprovalsPath + "use", Mount: mounts.SystemPath, MountType: "system",
		Events: []auditevent.Event{event},
		Reason: "approved by " + by, Request: audit.Data{JSON: used, Clear: []string{"approval", "request_path", "approved_by"}}}}
	t.Dated = true // the batch has an operation, but must still be decided on a current view
	if err != nil {
		return err
	}
	return approvals.End(&t.Tx, r)
}

// holdWrapped stages an approval request, and responds with the wrapping token that executes it later.
func (a *approvalState) holdWrapped(t *tx, p *plan, r *approvals.Request) (reply, error) {
	wait, sent, err := a.describe(t, p, r)
	if err != nil {
		return reply{}, err
	}
	sent.Token, sent.Reason = engine.Secret(t.Caller.Token.Expose()), t.Caller.Reason
	body, err := engine.MarshalJSON(sent)
	if err != nil {
		return reply{}, errDamagedHeld
	}
	from := len(t.Batch.Operations)
	info, lease, err := t.Wrapped.Hold(body, r.Path, wait)
	if err != nil {
		return reply{}, err
	}
	if err := t.countStaged(dataWrapped, from, nil); err != nil {
		return reply{}, err
	}
	r.ID, r.Lease, r.Wrapped = info.Accessor, lease, true
	out, pending := &Reply{Wrap: info, Waits: true, MountType: p.mount.Type}, pendingApprovalError(r, nil)
	out.Warnings = []string{pending.Message + ": " + pending.Hint}
	return reply{value: out, finish: out.committed}, approvals.Open(&t.Tx, r, nil)
}

// holdRepeated stages an approval request, replacing old if that is not nil, and returns an error to the caller.
func (a *approvalState) holdRepeated(t *tx, p *plan, r, old *approvals.Request, what []byte) (reply, error) {
	if _, _, err := a.describe(t, p, r); err != nil {
		return reply{}, err
	}
	if old != nil {
		if err := approvals.End(&t.Tx, old); err != nil {
			return reply{}, err
		}
	}
	err := approvals.Open(&t.Tx, r, what)
	return reply{rejection: pendingApprovalError(r, nil)}, err
}

// maxShown limits the size of the request fields that approvers see, in bytes.
const maxShown = 32 << 10

// describe sets an approval request's expiry, and the fields that approvers see. Values that may be secrets are left out, because
// approvers may not be allowed to read them.
func (a *approvalState) describe(t *tx, p *plan, r *approvals.Request) (wait time.Duration, sent *heldRequest, err error) {
	if wait, err = approvals.Wait(&t.Tx, r.Needs); err != nil {
		return 0, nil, err
	}
	if sent, err = a.q.held(); err != nil {
		return 0, nil, err
	}
	fields := engine.Object{}
	for name, values := range sent.Query {
		if fields[name], err = engine.MarshalJSON(strings.Join(values, ",")); err != nil {
			return 0, nil, errDamagedHeld
		}
	}
	maps.Copy(fields, sent.Body)
	r.Expires, r.Shown = r.Asker.At.Add(wait), engine.Object{}
	size := 0
	for name, value := range fields {
		if p.hashAll || !p.mount.Routes.MayShow(name) {
			value = json.RawMessage(`"(hidden)"`)
		}
		if r.Shown[name], size = value, size+len(name)+len(value); size > maxShown {
			return 0, nil,
				engine.Invalid("this request needs approval, and approvers can be shown at most %d bytes of fields: send less",
					maxShown)
		}
	}
	return wait, sent, nil
}

// held returns the content of a request, without the parts that differ on a resend, such as its idempotency key.
func (q *Request) held() (*heldRequest, error) {
	h := &heldRequest{Verb: q.Verb, Path: q.Path, Body: q.Input.Body, Query: q.Input.Query, WrapTTL: q.WrapTTL, Method: q.typed.method}
	if q.typed.message == nil {
		return h, nil
	}
	h.Body = engine.Object{}
	sent, err := parameters.Sent(q.typed.message)
	if err != nil {
		return nil, errDamagedHeld
	}
	for name, value := range sent {
		if h.Body[name], err = engine.MarshalJSON(value); err != nil {
			return nil, errDamagedHeld
		}
	}
	return h, nil
}

// pendingApprovalError tells the caller which approvals are missing, and what to do next.
func pendingApprovalError(r *approvals.Request, so approvals.Approvers) *Error {
	message, then := "this waits for the approval of "+approvals.Demands(r.Needs), "send the same request again, which works once"
	if len(so) > 0 {
		message += "; approved so far by " + strings.Join(so.Names(), ", ")
	}
	if r.Wrapped {
		then = "unwrap the wrapping token"
	}
	e := fault.Refuse(conclavev1.Reason_REASON_DENIED, message,
		fmt.Sprintf("ask them to run 'conclave approval approve %s', or to open Approvals in the web UI, before %s. Then %s",
			r.ID, r.Expires.Format("2006-01-02 15:04 MST"), then))
	e.NeedsApproval = true
	return e
}

func refusedBy(r *approvals.Request, hint string) *Error {
	e := fault.Refuse(conclavev1.Reason_REASON_DENIED, "permission denied: "+r.Refusal.Who+" has rejected this request", hint)
	if r.Refusal.Comment != "" {
		e.Message += ": " + r.Refusal.Comment
	}
	e.NeedsApproval = true
	return e
}
