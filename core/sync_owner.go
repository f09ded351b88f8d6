package core

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/conclave-secrets/conclave/core/fault"
	"github.com/conclave-secrets/conclave/core/internal/unguarded"
	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/core/rights"
	"github.com/conclave-secrets/conclave/core/tokens"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/projects"
	"github.com/conclave-secrets/conclave/internal/connection/syncapi"
	"github.com/conclave-secrets/conclave/internal/secret/redact"
	"github.com/conclave-secrets/conclave/policy"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
)

// This file makes the Delegation of a sync that belongs to a project or a machine.
//
// Invariant: an owner gives its author nothing new. The author may read all of the source, and could give others the owner's access.

func (t *mounted) DelegateTo(ctx context.Context, owner, source string) ([]byte, error) {
	token, grants, err := t.ownerToken(ctx, owner)
	if err != nil {
		return nil, err
	}
	caller := t.Tokens.Who.Token
	switch {
	case caller.Partner() != nil || len(caller.LastingPolicies()) != len(caller.AllPolicies()):
		return nil, &engine.DeniedError{Why: "while you have temporary access, you cannot give a sync an owner, because that would outlast it"}
	case !t.May(grants, engine.VerbWrite):
		return nil, &engine.DeniedError{Why: "a sync of " + owner + " needs the capability update on " + grants +
			": ask somebody who has it, or take the sync over with an empty owner"}
	}
	if rule := t.unreadable(source); rule != "" {
		return nil, &engine.DeniedError{Why: "a sync with an owner delivers all of its source, and you may not read " + rule + ": choose a narrower source"}
	}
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

// ownerToken returns the token with which an owner reads, and the path on which update gives somebody the same access.
func (t *mounted) ownerToken(ctx context.Context, owner string) (token *storev1.Token, grants string, err error) {
	if scope, ok := strings.CutPrefix(owner, syncapi.ProjectOwner); ok {
		role, err := projects.ParseRole(scope + "/" + string(projects.Viewer))
		if err != nil {
			return nil, "", &engine.InvalidError{Why: "owner must name a project as in project:shop, or an environment as in project:shop/production"}
		}
		return &storev1.Token{Name: owner, Policies: []string{role.Policy()}}, "identity/role/" + role.String(), nil
	}
	table, err := t.Mounts.Table()
	if err != nil {
		return nil, "", err
	}
	name, ok := strings.CutPrefix(owner, syncapi.MachineOwner)
	m, role := table.Find(mounts.AuthPrefix + name)
	if !ok || m == nil || m.Row.Ending {
		return nil, "", &engine.InvalidError{Why: "owner must be a project, such as project:shop, or an existing AppRole, such as machine:approle/web"}
	}
	if m.Manifest.Owners == nil {
		return nil, "", &engine.InvalidError{Why: "the roles of " + m.Path + " cannot own a sync: choose a project or an AppRole"}
	}
	login, issues, err := m.Manifest.Owners.MachineLogin(t.Mounts.Call(ctx, m), role)
	if err != nil || login == nil && t.May(m.Path+issues, engine.VerbWrite) {
		return nil, "", cmp.Or[error](err, &engine.InvalidError{Why: "there is no machine " + name + ": create its role first"})
	} else if login == nil { // the caller is denied, and does not learn that
		return nil, m.Path + issues, nil
	}
	return &storev1.Token{Name: login.DisplayName, Mount: m.ID, Metadata: login.Metadata, Alias: tokens.AliasOf(m, login), LoginBy: login.By}, m.Path + issues, nil
}

// unreadable returns a pattern of paths in source that the caller may not read, or "". source is a path, or a prefix with *.
func (t *mounted) unreadable(source string) (pattern string) {
	acl := t.Tokens.Who.ACL
	check := func(rule string) {
		for _, path := range policy.Examples(rule, source) {
			if !t.May(path, engine.VerbRead) || acl.Awaits(policy.Request{Path: path, Capability: policy.CapabilityRead}) {
				pattern = cmp.Or(pattern, rule)
			}
		}
	}
	check(source)
	acl.Each(func(path string, exact bool, _ []string) {
		if check(path); !exact {
			check(path + "*")
		}
	})
	return pattern
}

// identifyOwner returns the identity of an owner, with the policies that it has now. Nothing that has ended its earlier tokens counts, because
// the sync has none of them. A current suspension does.
func (t *tx) identifyOwner(ctx context.Context, key []byte, was *storev1.Token) (*tokens.Identity, error) {
	now, lost, err := callerAccess{t}.authorNow(ctx, was)
	if err != nil || lost != "" {
		return nil, cmp.Or[error](err, fault.Denied("the machine "+lost))
	}
	next := txn.CloneMessage(was)
	next.Policies, next.Alias, next.CreatedAt = now.Policies, now.Alias, timestamppb.New(t.Now().Add(1))
	return t.Tokens.IdentifyDelegate(key, next, func() (*storev1.Token, error) { return next, nil })
}

// mayUse checks the permission for a connection. A project has none: its author needed that.
func mayUse(d *Delegation, who *tokens.Identity, use string) error {
	// The conditions of that rule were met when the sync was written.
	if project := d.Owned && who.Token.Alias == nil; !project &&
		who.ACL.Decide(policy.Request{Path: use, Capability: policy.CapabilityUpdate}).Why <= policy.CapabilityMissing {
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
		err = mayUse(&d, who, use)
	}
	if denied, ok := errors.AsType[*Error](err); ok && rejected(denied) {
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
