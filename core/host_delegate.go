package core

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/conclave-secrets/conclave/core/fault"
	"github.com/conclave-secrets/conclave/core/internal/delegate"
	"github.com/conclave-secrets/conclave/core/internal/unguarded"
	"github.com/conclave-secrets/conclave/core/rights"
	"github.com/conclave-secrets/conclave/core/tokens"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/secret/redact"
	"github.com/conclave-secrets/conclave/policy"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// This file implements delegate.Host.

func (t *mounted) TokensTx() *tokens.Tx { return &t.Tokens }

func (t *mounted) Delegate() (delegation []byte, ends string, err error) {
	d, err := (&Call{callerAccess: t.callerAccess}).Delegation()
	if err != nil {
		return nil, "", err
	} else if d == nil {
		return nil, "", engine.Invalid("a token with a use limit cannot do this: use another token")
	}
	table, err := t.Mounts.Table()
	if err != nil {
		return nil, "", err
	}
	if login := table.ByAccessor(t.Tokens.Who.Token.Alias.GetMountAccessor()); login == nil || login.IsTokenStore() {
		ends = "your token expires or is revoked"
	} else if login.Manifest.Owners == nil {
		ends = "you leave, lose the permission, or have your password reset"
	}
	delegation, err = engine.EncodeRecord(t, d)
	return delegation, ends, err
}

func (t *mounted) MaySend(path string, exists bool, body map[string]any) bool {
	capability, who := policy.CapabilityCreate, t.Tokens.Who
	if exists {
		capability = policy.CapabilityUpdate
	}
	return who != nil &&
		who.ACL.Decide(policy.Request{Path: path, Capability: capability, Parameters: maps.All(body), Reason: t.Caller.Reason, Proved: who.Proved}).Allowed
}

// isFinalRejection reports whether a request would fail in the same way if it were retried.
func isFinalRejection(e *Error) bool {
	switch e.Reason {
	case conclavev1.Reason_REASON_DENIED, conclavev1.Reason_REASON_UNAUTHENTICATED, conclavev1.Reason_REASON_INVALID:
		return true
	}
	return false
}

func (t *mounted) ReadAs(delegation []byte, use string) func(context.Context, string) (any, error) {
	p := t.pipeline
	return func(ctx context.Context, path string) (any, error) {
		var d Delegation
		if err := engine.DecodeJSON(delegation, &d); err != nil {
			return nil, err
		}
		d.Proved = nil // a proof is valid for minutes, and a sync runs for years
		check := func(_ *tx, who *tokens.Identity) error { return checkConnectionUse(&d, who, use) }
		reply, err := p.submitDelegated(ctx, &d, Request{Verb: engine.VerbRead, Path: path}, check)
		refusal, refused := errors.AsType[*Error](err)
		switch {
		case err == nil && reply.Missing:
			return delegate.Missing("it is deleted"), nil
		case refused && refusal.Reason == conclavev1.Reason_REASON_NOT_FOUND:
			return delegate.Missing(refusal.Message), nil
		case refused && refusal.Reason == conclavev1.Reason_REASON_INVALID:
			return nil, &engine.InvalidError{Why: refusal.Message}
		case err == nil && reply.Data != nil:
			return reply.response, nil
		case err == nil:
			return nil, &engine.DeniedError{Why: "the read needs an approval"}
		case refused && isFinalRejection(refusal):
			return nil, &engine.DeniedError{Why: refusal.Message}
		case refused:
			return nil, &engine.OutsideError{System: "the source", Why: refusal.Message}
		}
		return nil, err
	}
}

func (t *mounted) DelegateTo(owner string, token *storev1.Token) (_ []byte, err error) {
	d := Delegation{Address: t.Caller.Address, Reason: t.Caller.Reason, Owned: true}
	token.CreatedAt = timestamppb.New(t.Now())
	if d.Key, err = tokens.Key(t.Barrier, redact.New([]byte(owner))); err != nil {
		return nil, err
	}
	if d.Token, err = (proto.MarshalOptions{Deterministic: true}).Marshal(token); err != nil {
		return nil, fmt.Errorf("encoding a delegation: %w", err)
	}
	return engine.EncodeRecord(t, d)
}

func (t *mounted) DelegatedLogin(delegation []byte) (mountID, name string, _ error) {
	var d Delegation
	if err := engine.DecodeJSON(delegation, &d); err != nil {
		return "", "", err
	}
	token, err := d.token()
	if err != nil {
		return "", "", err
	}
	table, err := t.Mounts.Table()
	if err != nil {
		return "", "", err
	}
	mountID = token.Mount
	if m := table.ByAccessor(token.Alias.GetMountAccessor()); m != nil { // the child of a login's token has only its alias
		mountID = m.ID
	}
	return mountID, cmp.Or(token.LoginBy, token.Alias.GetName()), nil
}

// checkConnectionUse checks that the identity behind a sync may still use its connection. A sync that a project owns is exempt,
// because the user who created it was checked then.
func checkConnectionUse(d *Delegation, who *tokens.Identity, use string) error {
	if isProject := d.Owned && who.Token.Alias == nil; isProject {
		return nil
	}
	// Only the capability is checked. The rule's conditions, such as MFA, were checked when the sync was written.
	if decision := who.ACL.Decide(policy.Request{Path: use, Capability: policy.CapabilityUpdate}); decision.Why <= policy.CapabilityMissing {
		return fault.Denied("the capability update on " + use + " is missing")
	}
	return nil
}

func (t *mounted) Foresee(ctx context.Context, delegation []byte, use string) (func(path string, verb engine.Verb) error, error) {
	var d Delegation
	if err := engine.DecodeJSON(delegation, &d); err != nil {
		return nil, err
	}
	defer unguarded.Read(&t.Tx, unguarded.Informational)()
	defer func(caller txn.Caller, left string) { t.Caller, t.Tokens.Left = caller, left }(t.Caller, t.Tokens.Left)
	t.Caller = txn.Caller{Address: d.Address, Reason: d.Reason}
	who, err := t.identifyDelegate(ctx, &d)
	if err == nil {
		err = checkConnectionUse(&d, who, use)
	}
	if denied, ok := errors.AsType[*Error](err); ok && isFinalRejection(denied) {
		return func(string, engine.Verb) error { return &engine.DeniedError{Why: denied.Message} }, nil
	} else if err != nil {
		return nil, err
	}
	return func(path string, verb engine.Verb) error {
		q := policy.Request{Path: path, Capability: rights.CapabilityOf(verb), Reason: d.Reason}
		if decision := who.ACL.Decide(q); decision.Why <= policy.CapabilityMissing {
			return &engine.DeniedError{Why: fmt.Sprintf("no policy allows %s on it", q.Capability)}
		} else if !decision.Allowed || who.ACL.Awaits(q) {
			return &engine.DeniedError{Why: "the read needs an approval, MFA or a reason"}
		}
		return nil
	}, nil
}
