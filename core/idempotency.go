package core

import (
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/conclave-secrets/conclave/auth"
	"github.com/conclave-secrets/conclave/core/fault"
	"github.com/conclave-secrets/conclave/core/tokens"
	"github.com/conclave-secrets/conclave/core/wrapped"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/secret/redact"
	"github.com/conclave-secrets/conclave/policy"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// A request with an idempotency key is executed once, however often it is sent and to whichever nodes. This file recognizes a
// retry and replays the first response. idempotency_record.go stores the responses.

// idempotency describes a request with an idempotency key. It hides the differences between typed requests and path requests.
type idempotency struct {
	key    string            // the idempotency key
	method string            // the request's name in idempotency records
	digest [sha256.Size]byte // of the whole request, so that a different request cannot match
	encode func(value any) ([]byte, error)
	// decode restores the reply from the output of encode. p is the plan of the retry.
	decode func(kept []byte, p *plan) (reply, error)
	// reserved is the space for the record of the current attempt.
	reserved reservation
}

// check rejects a key that is too long.
func (o *idempotency) check() error {
	if o != nil && len(o.key) > maxIdempotencyKey {
		return engine.Invalid("the idempotency key is longer than %d bytes", maxIdempotencyKey)
	}
	return nil
}

// newIdempotency describes a request. said is its complete encoded content.
func newIdempotency(key, method string, said []byte) *idempotency {
	h := sha256.New()
	h.Write([]byte(method + "\x00"))
	h.Write(said)
	o := &idempotency{key: key, method: method}
	h.Sum(o.digest[:0])
	return o
}

// explain converts an error for the caller. If the outcome is unknown, the hint warns against a blind retry, unless the request
// has an idempotency key.
func (r *request) explain(err error) *Error {
	e := fault.Explain(err, r.writes)
	if e.Outcome == conclavev1.Outcome_OUTCOME_UNKNOWN {
		if e.Repeatable = r.idempotency != nil; !e.Repeatable {
			e.Hint = "check whether it was applied before you retry; with an idempotency key, a retry is always safe"
		}
	}
	return e
}

// idempotencyOf describes a request with an idempotency key, and returns nil for one without. method is its name in idempotency
// records.
func idempotencyOf(method string, q *Request) (*idempotency, error) {
	switch {
	case q.IdempotencyKey == "" || q.Help:
		return nil, nil
	case q.typed.message != nil:
		return typedIdempotency(method, q)
	}
	// The digest must not depend on the order of the fields, or on the transport.
	said, err := json.Marshal(struct {
		Body  engine.Object       `json:"body,omitempty"`
		Query map[string][]string `json:"query,omitempty"`
		Wrap  time.Duration       `json:"wrap,omitempty"`
	}{q.Input.Body, q.Input.Query, q.WrapTTL})
	if err != nil {
		return nil, fmt.Errorf("encoding a request: a value is not JSON")
	}
	o := newIdempotency(q.IdempotencyKey, method, said)
	o.encode = func(value any) ([]byte, error) { return encodeStoredReply(value.(*Reply)) }
	o.decode = func(kept []byte, p *plan) (reply, error) {
		out, err := decodeStoredReply(kept)
		if err != nil {
			return reply{}, err
		}
		if p.match.Route != nil {
			if out.Data, err = p.match.Route.Recall(out.Data); err != nil {
				return reply{}, err
			}
		}
		return reply{value: out, finish: out.committed}, nil
	}
	return o, nil
}

// typedIdempotency is idempotencyOf for a typed request. Nodes of other releases read the same record, so the encodings of
// request and response must never change.
func typedIdempotency(method string, q *Request) (*idempotency, error) {
	said, err := proto.MarshalOptions{Deterministic: true}.Marshal(q.typed.message)
	if err != nil {
		return nil, fmt.Errorf("encoding request: %w", err)
	}
	o := newIdempotency(q.IdempotencyKey, method, said)
	o.encode = func(value any) ([]byte, error) {
		kept, err := proto.Marshal(value.(proto.Message))
		if err != nil {
			return nil, fmt.Errorf("encoding response: %w", err)
		}
		return kept, nil
	}
	o.decode = func(kept []byte, p *plan) (reply, error) {
		value, err := responseOf(method)
		if err != nil {
			return reply{}, err
		}
		finish := p.match.Finish
		if p.match.Route == nil { // the mount was removed in the meantime
			finish = engine.PutIndex
		}
		return reply{value: value, finish: func(c engine.Commit) { finish(value, c) }}, proto.Unmarshal(kept, value)
	}
	return o, nil
}

// responseOf returns an empty response of a gRPC method.
func responseOf(method string) (proto.Message, error) {
	name := protoreflect.FullName(strings.ReplaceAll(strings.TrimPrefix(method, "/"), "/", "."))
	found, err := protoregistry.GlobalFiles.FindDescriptorByName(name)
	if err != nil {
		return nil, fmt.Errorf("looking for the method %s: %w", method, err)
	}
	described, ok := found.(protoreflect.MethodDescriptor)
	if !ok {
		return nil, fmt.Errorf("%s is not a method", method)
	}
	kind, err := protoregistry.GlobalTypes.FindMessageByName(described.Output().FullName())
	if err != nil {
		return nil, fmt.Errorf("looking for the response of %s: %w", method, err)
	}
	return kind.New().Interface(), nil
}

// storedReply is the response to a path request as an idempotency record stores it. It has the format of a wrapped response, plus
// some fields that only the caller gets.
type storedReply struct {
	wrappedBody
	Missing bool          `json:"missing,omitempty"`
	Waits   bool          `json:"waits,omitempty"`
	UseFor  time.Duration `json:"use_for,omitempty"` // for a response without a lease
	Wrap    *storedWrap   `json:"wrap,omitempty"`
}

type storedWrap struct {
	Token           string        `json:"token"`
	Accessor        string        `json:"accessor"`
	TTL             time.Duration `json:"ttl"`
	CreationPath    string        `json:"creation_path"`
	WrappedAccessor string        `json:"wrapped_accessor,omitempty"`
}

func encodeStoredReply(r *Reply) ([]byte, error) {
	body, err := bodyOf(r)
	if err != nil {
		return nil, err
	}
	kept := storedReply{wrappedBody: body, Missing: r.Missing, Waits: r.Waits}
	if r.LeaseID == "" {
		kept.UseFor = r.LeaseDuration
	}
	if w := r.Wrap; w != nil {
		kept.Wrap = &storedWrap{string(w.Token.Expose()), w.Accessor, w.TTL, w.CreationPath, w.WrappedAccessor}
	}
	p, err := engine.MarshalJSON(kept)
	if err != nil {
		return nil, fmt.Errorf("encoding a response for its idempotency record: %w", err)
	}
	return p, nil
}

func decodeStoredReply(p []byte) (*Reply, error) {
	var kept storedReply
	if json.Unmarshal(p, &kept) != nil { // the JSON error might quote the response
		return nil, fmt.Errorf("reading an idempotency record: it is damaged")
	}
	r := kept.reply()
	r.Missing, r.Waits = kept.Missing, kept.Waits
	if r.LeaseID == "" {
		r.LeaseDuration = kept.UseFor
	}
	if w := kept.Wrap; w != nil {
		r.Wrap = &wrapped.WrapInfo{Token: redact.New([]byte(w.Token)), Accessor: w.Accessor, TTL: w.TTL, CreationPath: w.CreationPath,
			WrappedAccessor: w.WrappedAccessor}
	}
	return r, nil
}

// nameRecord sets the attempt's idempotency record, if the request has a key.
func (a *attempt) nameRecord(t *tx, r *request, p *plan) (err error) {
	if r.idempotency != nil {
		a.record, err = t.idempotencyRecordOf(r, p, a.lease)
	}
	return err
}

// rejectCaller ends an attempt that has failed before its authorization, unless its first execution has invalidated its token.
func (a *attempt) rejectCaller(t *tx, r *request, p *plan, err error) error {
	if r.idempotency != nil && reasonOf(err) == conclavev1.Reason_REASON_UNAUTHENTICATED {
		if err := a.replayForUsedUpToken(t, r, p); err != nil || a.replay {
			return err
		}
	}
	a.reply, err = countFailedUse(t, err)
	return err
}

// rejectRequest ends an attempt that is denied or has no handler, unless its first execution is the cause.
func (a *attempt) rejectRequest(t *tx, r *request, p authenticated, allowed authorized, err error) error {
	if allowed.plan == nil && a.record != nil {
		allowed.plan = t.allowedOriginally(p.plan)
	}
	a.reply, err = countFailedUse(t, err)
	return a.storeOrReplay(t, r, allowed.plan, err)
}

// storeOrReplay stages the idempotency record of a request that has succeeded. After a failure it looks for that record, because a
// retry may fail only since the original has succeeded. allowed is nil for a caller who may not get the stored response.
func (a *attempt) storeOrReplay(t *tx, r *request, allowed *plan, err error) error {
	if a.record == nil {
		return err
	}
	if err != nil || a.reply.rejection != nil {
		if allowed != nil && (err == nil || dependsOnView(err)) {
			if err := a.replayStored(t, r, allowed); err != nil || a.replay {
				return err
			}
		}
		return err
	}
	if a.reply.again || !t.Writes || (!r.writes || t.stateless) && len(t.Batch.Operations) == 0 { // it has more parts, or changes nothing
		return nil
	}
	if t.Unstorable {
		return nil
	}
	if a.reply.streams() { // only reads return streams, and repeating one only costs another use of the token
		return nil
	}
	err = a.record.stage(t, &a.reply, r.writes)
	if errors.Is(err, dataIdempotency) { // a retry needs no space
		if err := a.replayStored(t, r, allowed); err != nil || a.replay {
			return err
		}
	}
	return err
}

// allowedOriginally handles a retried write that is denied because what it created now exists. It returns the plan for the create
// operation if the policies allow that, and nil otherwise.
func (t *tx) allowedOriginally(p *plan) *plan {
	if p.creates == nil || p.access.Capability == policy.CapabilityCreate {
		return nil
	}
	then := *p
	then.access.Capability = policy.CapabilityCreate
	if !t.decide(&then).Allowed {
		return nil
	}
	return &then
}

// replayStored completes the attempt from the request's idempotency record, if there is one. p is the plan that the policies
// allowed.
func (a *attempt) replayStored(t *tx, r *request, p *plan) error {
	kept, commit, err := a.record.find(t)
	if err != nil || kept == nil {
		return err
	}
	answer, err := r.idempotency.decode(kept.Response, p)
	if err != nil {
		return err
	}
	if spent, err := t.credentialGone(kept, answer.value); err != nil || spent {
		return err
	}
	if t.Tokens.Who != nil {
		t.trail.decided(p, t.decide(p))
	}
	r.parts.done = nil
	a.replay, a.commit, a.reply = true, commit, answer
	return nil
}

// replayForUsedUpToken replays the response to a caller whose token was invalidated by this same request, which used it up or
// revoked it.
func (a *attempt) replayForUsedUpToken(t *tx, r *request, p *plan) error {
	text := r.caller.Token
	if text.Len() == 0 || text.Len() > tokens.MaxBytes || tokens.IsBatchToken(text) {
		return nil
	}
	if err := a.nameRecord(t, r, p); err != nil {
		return err
	}
	kept, _, err := a.record.find(t)
	switch {
	case reasonOf(err) == conclavev1.Reason_REASON_IDEMPOTENCY_MISMATCH: // a caller without a valid token must learn nothing else
		return nil
	case err != nil || kept == nil || !kept.Last || !auth.Admits(kept.BoundCidrs, r.caller.Address):
		return err
	}
	if err := t.trail.invalidToken(t.Barrier, text); err != nil {
		return err
	}
	return a.replayStored(t, r, p)
}

// reasonOf returns the reason of an Error, and 0 for any other error.
func reasonOf(err error) conclavev1.Reason {
	if e, ok := errors.AsType[*Error](err); ok {
		return e.Reason
	}
	return 0
}
