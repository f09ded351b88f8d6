package core

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/conclave-secrets/conclave/auth"
	"github.com/conclave-secrets/conclave/core/internal/issuer"
	"github.com/conclave-secrets/conclave/core/rights"
	"github.com/conclave-secrets/conclave/core/tokens"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
	"github.com/conclave-secrets/conclave/policy"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
)

// Some work, such as a rotation, continues on behalf of a user after their request is over. The engine stores that user, the
// author, as a token record without its secret, times and uses. Later the author has the permissions that a new login would
// grant, so the auth method is consulted as for a renewal.

func (t callerAccess) Author(c *engine.Call, path string, verbs ...engine.Verb) (*engine.Author, error) {
	if t.Tokens.Who == nil {
		return nil, nil
	}
	own := t.Tokens.Who.Token
	known := &storev1.Token{Name: own.Name, Root: own.Root, CreatedAt: own.CreatedAt, Policies: own.Policies, Metadata: own.Metadata,
		Role: own.Role, Mount: own.Mount, Alias: own.Alias, Scoped: own.Scoped, LoginBy: own.LoginBy, Email: own.Email}
	if issuer.Recorded(&t.Tx) {
		known.Issuers = issuer.Extend(&t.Tx, t.Tokens.Who.Key, own.Token)
	}
	table, err := t.Mounts.Table()
	if err != nil {
		return nil, err
	}
	// A child of a login token inherits its alias, which identifies the auth mount.
	if m := table.ByAccessor(own.Alias.GetMountAccessor()); m != nil && m.ID != own.Mount {
		known.Mount, known.Role, known.Metadata = m.ID, "", rights.AliasMetadata(own.Token)
	}
	now, lost, err := t.authorNow(c.Context, known)
	if err != nil {
		return nil, err
	}
	if lost == "" {
		lost, err = t.missingCapability(now, path, verbs)
	}
	switch {
	case err != nil:
		return nil, err
	case lost != "": // the permission comes only from this token, so a login says nothing about it
		known.Mount, known.Metadata = "", own.Metadata
	default:
		known.Name = now.Name
	}
	raw, err := proto.MarshalOptions{Deterministic: true}.Marshal(known)
	if err != nil {
		return nil, fmt.Errorf("encoding an author: %w", err)
	}
	return &engine.Author{Name: own.Bearer(table), Known: raw}, nil
}

func (t callerAccess) Lost(c *engine.Call, a *engine.Author, path string, verbs ...engine.Verb) (string, error) {
	known := &storev1.Token{}
	if err := proto.Unmarshal(a.Known, known); err != nil {
		return "", errors.New("reading an author: the record is damaged") // the decoder's error might quote the record
	}
	self := issuer.Of(nil, known)
	self.At = int64(t.View.Time()) + 1 // only a current suspension counts, because the author can log in again after it is lifted
	if suspended, err := issuer.Invalid(&t.People, issuer.Chain{self}); err != nil || suspended {
		return "is suspended or disabled", err
	}
	now, lost, err := t.authorNow(c.Context, known)
	if err != nil || lost != "" {
		return lost, err
	}
	return t.missingCapability(now, path, verbs)
}

// authorNow returns the token that the author would get from a login now. If there would be none, lost says
// why.
func (t callerAccess) authorNow(ctx context.Context, known *storev1.Token) (now *storev1.Token, lost string, err error) {
	if known.Root || known.Mount == "" {
		return known, "", nil
	}
	table, err := t.Mounts.Table()
	if err != nil {
		return nil, "", err
	}
	m := table.ByID[known.Mount]
	if m == nil || m.Row.Ending {
		return nil, "cannot log in any more, because the auth method is disabled", nil
	}
	login, err := t.Tokens.AskLogin(ctx, m, known)
	var none *engine.InvalidError
	switch {
	case errors.As(err, &none):
		return nil, "cannot log in any more", nil
	case err != nil:
		return nil, "", err
	case login == nil:
		return known, "", nil
	}
	now = &storev1.Token{Name: known.Name, Policies: tokens.PoliciesOf(&login.Token), Metadata: login.Metadata, Alias: tokens.AliasOf(m, login)}
	if now.Alias != nil {
		now.Alias.Groups = tokens.StillIn(known.Alias, login)
	}
	if name := cmp.Or(login.By, login.Alias); name != "" {
		now.Name = auth.DisplayName(m.Mount, name)
	}
	return now, "", nil
}

// missingCapability returns a description of the capability that a token lacks, if any. It ignores rules that require a reason,
// because a reason comes with each request. A capability that needs an approval each time counts as missing.
func (t callerAccess) missingCapability(token *storev1.Token, path string, verbs []engine.Verb) (string, error) {
	acl, err := t.Rights.AccessOf(token)
	if err != nil {
		return "", err
	}
	for _, v := range verbs {
		if req := (policy.Request{Path: path, Capability: rights.CapabilityOf(v)}); acl.Decide(req).Why <= policy.CapabilityMissing || acl.Awaits(req) {
			return fmt.Sprintf("no longer has permission to %s %s", rights.CapabilityOf(v), path), nil
		}
	}
	return "", nil
}

// CountAuthors counts, across all mounts, the background work done on behalf of users, and whether they still have permission for
// it.
func (p *Pipeline) CountAuthors(ctx context.Context) (sum engine.AuthorCounts, err error) {
	err = eachBackend(ctx, p, func(h *manifest.Hooks) engine.Authored { return h.Authored }, func(b engine.Authored, c *engine.Call) error {
		n, err := b.CountAuthors(c)
		sum.Standing, sum.Lost, sum.Unknown = sum.Standing+n.Standing, sum.Lost+n.Lost, sum.Unknown+n.Unknown
		return err
	})
	return sum, err
}

// Exposure counts the leaked secrets that all mounts know of. Risks is nil if no mount tracks leaks.
func (p *Pipeline) Exposure(ctx context.Context) (sum engine.Exposure, err error) {
	err = eachBackend(ctx, p, func(h *manifest.Hooks) engine.Exposing { return h.Exposing }, func(b engine.Exposing, c *engine.Call) error {
		one, err := b.Exposure(c)
		if sum.Risks == nil {
			sum.Risks = map[string]int{}
		}
		for word, n := range one.Risks {
			sum.Risks[word] += n
		}
		if sum.Oldest.IsZero() || !one.Oldest.IsZero() && one.Oldest.Before(sum.Oldest) {
			sum.Oldest = one.Oldest
		}
		return err
	})
	return sum, err
}

// eachBackend calls visit for each mount that has a hook, on one view.
func eachBackend[B comparable](ctx context.Context, p *Pipeline, hook func(*manifest.Hooks) B, visit func(B, *engine.Call) error) error {
	return p.readLocal(ctx, func(t *tx) error {
		table, err := t.Mounts.Table()
		if err != nil {
			return err
		}
		for _, m := range table.ByPath {
			if b := hook(&m.Manifest.Hooks); b != *new(B) {
				if err := visit(b, t.Mounts.Call(ctx, m)); err != nil {
					return err
				}
			}
		}
		return nil
	})
}
