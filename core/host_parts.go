package core

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/conclave-secrets/conclave/audit"
	"github.com/conclave-secrets/conclave/core/approvals"
	"github.com/conclave-secrets/conclave/core/fault"
	"github.com/conclave-secrets/conclave/core/internal/parts"
	"github.com/conclave-secrets/conclave/core/usage"
	"github.com/conclave-secrets/conclave/engine"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// This file executes the parts of a request. Package parts states the invariant.

// A part is a request within a request, as it is recorded once that has ended.
type part struct {
	request *request
	entry   audit.Entry
	refusal *Error // nil: it has succeeded
	missing bool   // it has succeeded, but the response says that there is no such item
}

// partState is what a request knows of its parts.
type partState struct {
	done    []*part                           // those of the last run
	watched []*request                        // those that a watch has read, which are not audited
	charges map[string]func(*tx, *plan) error // by name, so that each counts once however often the request runs
}

func (t *mounted) Delegated() bool { return t.delegated }

func (t *mounted) UseApprovals(r *approvals.Request, by approvals.Approvers) error {
	return t.useApprovals(r, by)
}

func (t *mounted) RunPart(ctx context.Context, sent parts.Request) (_ parts.Response, err error) {
	q := &Request{Verb: sent.Verb, Path: sent.Path, Input: engine.Input{Body: sent.Body}, MountTypes: sent.MountTypes}
	if sent.Message != nil {
		if q, err = typedRequest(sent.Message); err != nil {
			return parts.Response{}, err
		}
	}
	trial := sent.Trial || t.Watched
	r := &request{caller: t.Caller, id: t.running.id, name: q.idempotencyName(), message: sent.Message}
	if sent.Body != nil {
		if r.body, err = engine.MarshalJSON(sent.Body); err != nil {
			return parts.Response{}, err
		}
	}
	outer, trail, watched, staged, committed := t.asked, t.trail, t.Watched, len(t.Batch.Operations), t.Committed
	compared := t.compared
	t.compared = sent.Compared
	defer func() {
		t.compared = compared
		t.changed = nil
		t.asked, t.trail, t.Watched, t.appended, t.synced = outer, trail, watched, appended{}, scheduledChange{}
		if trial || err != nil {
			t.Batch.Operations, t.Committed = t.Batch.Operations[:staged], committed
		}
	}()
	t.trail, t.Watched = &auditTrail{header: trail.header}, trial
	t.trail.describe(r)
	out, err := t.runPart(ctx, r, q, sent, outer, trial)
	if !trial && r.access.plan != nil {
		p := &part{request: r, entry: t.trail.entry, missing: out.Missing}
		if err != nil {
			p.refusal = fault.Explain(err, false)
		}
		t.running.parts.done = append(t.running.parts.done, p)
	}
	if watched && !sent.Trial && err == nil {
		t.running.parts.watched = append(t.running.parts.watched, r)
	}
	return out, err
}

func (t *tx) runPart(ctx context.Context, r *request, q *Request, sent parts.Request, outer *plan, trial bool) (out parts.Response, _ error) {
	p, err := t.plan(ctx, t.Caller, q)
	if err != nil {
		return out, err
	}
	t.trail.routed(p)
	p.access.Wrapped, p.access.WrapTTL, p.access.Approved = outer.access.Wrapped, outer.access.WrapTTL, sent.Approved
	r.access = accessEvent{table: t.running.access.table, plan: p, token: t.Tokens.Who.Token}
	if !trial {
		if r.access.honey, err = requestsHoneytoken(t, &r.access); err != nil {
			return out, err
		}
		if err := t.chargePart(ctx, p); err != nil {
			return out, err
		}
	}
	if _, err := authorize(t, r, authenticated{p}); err != nil {
		return out, err
	}
	first := len(t.First)
	answer, err := p.handle()
	if sent.Trial && q.Verb == engine.VerbDelete { // a dry run ends before any call or further commit
		t.First = t.First[:first]
		if answer.again {
			return parts.Response{Warnings: t.running.warnings}, err
		} else if errors.As(err, new(*engine.Question)) {
			return out, engine.Invalid("this deletion must ask an external system, so it has no dry run")
		}
	}
	if errors.As(err, new(*engine.Question)) || len(t.First) > first || answer.again || answer.intent != nil {
		return out, fmt.Errorf("the route %s calls an external system, so it cannot be a part of a request", p.match.Route.Path)
	} else if err := cmp.Or(err, answer.rejection); err != nil {
		return out, err
	}
	switch value := answer.value.(type) {
	case *Reply:
		out = parts.Response{
			Data: value.Data, Warnings: value.Warnings, RequestID: r.id,
			MountType: value.MountType, Missing: value.Missing, LeaseDuration: value.LeaseDuration,
		}
		if !p.match.Route.Writes && !trial { // the response to a write is complete only after the commit
			if err := t.trail.replied(value); err != nil {
				return parts.Response{}, err
			}
		}
	case proto.Message:
		out.Data, t.trail.entry.Response.Message, t.trail.entry.Response.Omit = value, value, responseIndex
		if put, ok := value.(*conclavev1.PutSecretResponse); ok {
			out.Warnings = put.Warnings
		}
	}
	out.TTL = t.appended.ttl
	if p.match.Route.Writes && !trial {
		t.trail.entry.Events, err = t.routeEvents(p, r.access.table, nil)
	}
	return out, err
}

// chargePart counts a part for the rate limits on its path.
func (t *tx) chargePart(ctx context.Context, p *plan) error {
	state, name := &t.running.parts, p.access.Capability.String()+" "+p.access.Path
	if state.charges == nil {
		state.charges = map[string]func(*tx, *plan) error{}
	}
	if state.charges[name] == nil {
		state.charges[name] = t.pipeline.rateLimitFunc(ctx, t.keys)
	}
	return state.charges[name](t, p)
}

// settle returns the parts to record, given the outcome of their request. If that has failed, the caller got nothing from the parts that
// succeeded. They are left out, unless one has touched a honeytoken or a write may have been committed.
func (s *partState) settle(refusal *Error) []*part {
	if refusal == nil {
		return s.done
	}
	return slices.DeleteFunc(s.done, func(p *part) bool {
		if p.refusal != nil {
			return false
		}
		p.refusal = refusal
		return !p.request.access.honey && (refusal.Outcome != conclavev1.Outcome_OUTCOME_UNKNOWN || p.request.access.reads())
	})
}

// partEntries returns the audit records of parts.
func partEntries(all []*part) []audit.Entry {
	entries := make([]audit.Entry, 0, len(all))
	for _, p := range all {
		e := p.entry
		if p.refusal != nil {
			e.Outcome, e.Error, e.Response = outcomeOf(p.refusal), audit.Failure{Class: className(p.refusal.Reason), Text: p.refusal.Message}, audit.Data{}
		}
		entries = append(entries, e)
	}
	return entries
}

// recordParts counts the use of each part.
func (p *Pipeline) recordParts(ctx context.Context, k *keys, all []*part) {
	for _, part := range all {
		var use usage.Sight
		reply := Reply{Missing: part.missing}
		if p.describeAccess(&use, part.request, &reply, part.refusal) {
			p.recordUse(ctx, k, part.request, &use)
		}
	}
}

// partRecorders returns a function for each part of a watch's read, which counts the caller as watching that secret.
func (p *Pipeline) partRecorders(k *keys, all []*request) (recorders []func()) {
	for _, r := range all {
		r.watch = true
		var use usage.Sight
		if p.describeAccess(&use, r, nil, nil) {
			recorders = append(recorders, p.useRecorder(k, use, &r.access))
		}
	}
	return recorders
}
