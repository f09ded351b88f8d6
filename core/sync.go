package core

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/conclave-secrets/conclave/core/internal/secretsync"
	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/core/tokens"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/environments"
	"github.com/conclave-secrets/conclave/internal/format/kvapi"
	"github.com/conclave-secrets/conclave/policy"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// This file connects package secretsync to the request path.

var _ interface {
	secretsync.Host
	kvapi.Synced
} = (*mounted)(nil)

// changed schedules the deliveries of a secret in the transaction that changes its versions.
func (t *mounted) changed(p engine.Path, purged bool) error {
	table, err := t.Mounts.Table()
	if err != nil {
		return err
	}
	if m := table.ByID[t.id]; m == nil || !m.Row.Synced || slices.Equal(t.synced, p) {
		return nil
	}
	t.synced = p
	sys, err := t.system()
	if err != nil {
		return err
	}
	wakes, err := secretsync.Changed(sys, t.id, p, purged)
	if err != nil {
		return err
	}
	return t.wakeLater(sys.id, wakes)
}

func (t *mounted) Undelivered(path []string, at time.Time) ([]string, error) {
	sys, err := t.system()
	if err != nil {
		return nil, err
	}
	return secretsync.Undelivered(sys, t.id, path, at)
}

func (t *mounted) MountsTx() *mounts.Tx { return &t.Mounts }

func (t *mounted) MountOf(e environments.Name) (*mounts.Mount, error) {
	p, exists, err := t.tx.Rights.Project(e.Project)
	if err != nil || !exists || !slices.Contains(p.Environments, e.Environment) {
		return nil, err
	}
	table, err := t.Mounts.Table()
	if err != nil {
		return nil, err
	}
	if m, _ := table.Find(p.Mount + kvapi.Data); m != nil && m.Path == p.Mount && m.Manifest.Versioned {
		return m, nil
	}
	return nil, nil
}

func (t *mounted) Delegate() (delegation []byte, ends string, err error) {
	d, err := (&Call{callerAccess: t.callerAccess}).Delegation()
	if err != nil {
		return nil, "", err
	} else if d == nil {
		return nil, "", &engine.InvalidError{Why: "a token with a use limit cannot do this: use another token"}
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

// rejected reports whether repeating a read does not help.
func rejected(e *Error) bool {
	return e.Reason == conclavev1.Reason_REASON_DENIED || e.Reason == conclavev1.Reason_REASON_UNAUTHENTICATED || e.Reason == conclavev1.Reason_REASON_INVALID
}

func (t *mounted) ReadAs(delegation []byte, use string) func(context.Context, string) (any, error) {
	p := t.pipeline
	return func(ctx context.Context, path string) (any, error) {
		var d Delegation
		if err := engine.DecodeJSON(delegation, &d); err != nil {
			return nil, err
		}
		d.Proved = nil // a proof is valid for minutes, and a sync runs for years
		reply, err := p.serveAs(ctx, &d, Request{Verb: engine.VerbRead, Path: path}, func(_ *tx, who *tokens.Identity) error { return mayUse(&d, who, use) })
		refusal, refused := errors.AsType[*Error](err)
		switch {
		case err == nil && reply.Missing:
			return secretsync.Missing("it is deleted"), nil
		case refused && refusal.Reason == conclavev1.Reason_REASON_NOT_FOUND:
			return secretsync.Missing(refusal.Message), nil
		case refused && refusal.Reason == conclavev1.Reason_REASON_INVALID:
			return nil, &engine.InvalidError{Why: refusal.Message}
		case err == nil && reply.Data != nil:
			return reply.response, nil
		case err == nil:
			return nil, &engine.DeniedError{Why: "the read needs an approval"}
		case refused && rejected(refusal):
			return nil, &engine.DeniedError{Why: refusal.Message}
		case refused:
			return nil, &engine.OutsideError{System: "the source", Why: refusal.Message}
		}
		return nil, err
	}
}
