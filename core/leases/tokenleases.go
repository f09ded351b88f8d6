package leases

import (
	"bytes"
	"context"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/auth"
	"github.com/conclave-secrets/conclave/core/fault"
	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/core/tokens"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// Tokens are also listed as leases, below the path at which they were created. After ann logs in, the lease of her token is
// auth/userpass/login/ann/ACCESSOR. If her password has leaked, revoke-prefix auth/userpass/login/ann revokes everything that
// came from it, and revoke-prefix auth/userpass does so for all users.

// ofTokens reports whether an id or a prefix may belong to tokens.
func ofTokens(id string) bool { return strings.HasPrefix(id+"/", mounts.AuthPrefix) }

// tokenOfLease returns the token whose lease has an id, or nil if there is none.
func (t *Tx) tokenOfLease(id string) (*tokens.Token, error) {
	path, accessor, ok := cutLast(id)
	if !ofTokens(id) || !ok {
		return nil, nil
	}
	token, err := t.Tokens.TokenByAccessor(accessor)
	if err != nil || token == nil {
		return nil, err
	}
	if table, err := t.Mounts.Table(); err != nil || !slices.Contains(tokenPaths(table.ByID[token.Mount], token.Path), path) {
		return nil, err
	}
	return token, nil
}

func cutLast(id string) (before, last string, ok bool) {
	i := strings.LastIndexByte(id, '/')
	if i < 0 {
		return "", "", false
	}
	return id[:i], id[i+1:], true
}

// revokeTokensBelow stages the revocation of all tokens below a prefix. Non-expiring tokens stay, because they are not listed as
// leases. A prefix that cannot have tokens is an error, so that a typo does not look like a successful revocation.
func (t *Tx) revokeTokensBelow(prefix string) error {
	table, err := t.Mounts.Table()
	if err != nil {
		return err
	}
	prefix = strings.Trim(prefix, "/")
	m, rest := table.Find(prefix)
	name, byName := strings.CutPrefix(rest, "login/")
	switch {
	case m == nil:
		return &engine.InvalidError{Why: "no auth method is mounted at " + prefix + ", so nothing was revoked"}
	case m.IsTokenStore():
		return t.revokeTokensMadeBelow(prefix)
	case rest == "" || rest == "login":
		t.Stage(fsm.Operation{Kind: fsm.OpRevokeGroup, Key: mounts.Group(m.ID)})
		return nil
	case byName && m.LoginHasName():
		folded, err := auth.FoldName("name", name)
		if err != nil {
			return err
		}
		return t.Tokens.EndTokens(m.ID, []string{folded})
	}
	return &engine.InvalidError{Why: "no tokens are created below " + prefix + ", so nothing was revoked"}
}

// revokeTokensMadeBelow revokes tokens that other tokens created, one by one. The caller's own token and its ancestors are
// revoked last, in the request's batch.
func (t *Tx) revokeTokensMadeBelow(prefix string) error {
	var below []*tokens.Token
	if err := t.eachTokenLease(prefix, func(_ string, token *tokens.Token) { below = append(below, token) }); err != nil {
		return err
	}
	above, others, err := t.Apart(below)
	if err != nil {
		return err
	}
	t.EndFirst(others)
	return t.EndWith(above)
}

// Apart splits tokens into the caller's own token with its ancestors, and all others.
func (t *Tx) Apart(all []*tokens.Token) (above, others []*tokens.Token, err error) {
	if t.Tokens.Who == nil { // a background job, which has no caller
		return nil, all, nil
	}
	own, err := ownersOf(t.View, t.Tokens.Who.Owner)
	for _, token := range all {
		if slices.ContainsFunc(own, func(k fsm.Key) bool { return bytes.Equal(k, token.LeaseKey) }) {
			above = append(above, token)
		} else {
			others = append(others, token)
		}
	}
	return above, others, err
}

// EndFirst revokes tokens in separate batches before the request commits, because some may be gone by then, and the state machine
// rejects a batch with such a token.
func (t *Tx) EndFirst(all []*tokens.Token) {
	var ends []*fsm.Batch
	for _, token := range all {
		ends = append(ends, &fsm.Batch{Operations: []fsm.Operation{{Kind: fsm.OpRevokeLease, Key: token.LeaseKey}}})
	}
	CommitFirst(t, ends)
}

// CommitFirst proposes batches before that of the request. The state machine may reject any of them, so the caller checks the outcome.
func CommitFirst(t *Tx, ends []*fsm.Batch) {
	if len(ends) > 0 {
		ledger := t.Ledger
		t.First = append(t.First, func(ctx context.Context) error { return proposeJoined(ctx, ledger, ends) })
	}
}

// proposeJoined proposes batches without guards in as few commits as possible. One of them can cause the rejection of a whole commit,
// whose batches are then proposed separately.
func proposeJoined(ctx context.Context, ledger txn.Ledger, all []*fsm.Batch) error {
	if slices.ContainsFunc(all, func(b *fsm.Batch) bool { return len(b.Guards) > 0 }) {
		return proposeAll(ctx, ledger, all)
	}
	for len(all) > 0 {
		joined, n := &fsm.Batch{}, 0
		for ; n < len(all) && (n == 0 || len(joined.Operations)+len(all[n].Operations) <= fsm.MaxOperations); n++ {
			joined.Operations = append(joined.Operations, all[n].Operations...)
		}
		result, err := ledger.Propose(ctx, joined)
		if err == nil && result.Code != fsm.Applied && n > 1 {
			err = proposeAll(ctx, ledger, all[:n])
		}
		if err != nil {
			return err
		}
		all = all[n:]
	}
	return nil
}

// EndWith stages the revocation of tokens in the request's own batch.
func (t *Tx) EndWith(all []*tokens.Token) error {
	for _, token := range all {
		if err := t.Tokens.RevokeToken(token); err != nil {
			return err
		}
	}
	return nil
}

// ownersOf returns a lease and all its owners, transitively.
func ownersOf(view *fsm.View, key fsm.Key) (all []fsm.Key, err error) {
	for len(key) > 0 {
		all = append(all, key)
		l, _, err := view.Lease(key)
		if err != nil || l == nil {
			return all, err
		}
		key = l.Owner
	}
	return all, nil
}

// eachTokenLease visits the expiring tokens below a prefix. id is the id of the token's lease.
func (t *Tx) eachTokenLease(prefix string, visit func(id string, token *tokens.Token)) error {
	table, err := t.Mounts.Table()
	if err != nil {
		return err
	}
	return txn.Each(t.View, fsm.Records, fsm.Key{byte(txn.SpaceToken)}, func(key fsm.Key) error {
		token, err := t.Tokens.LookUp(t.Tokens.IdentityAt(key))
		if err != nil || token == nil || token.Lease == nil {
			return err
		}
		paths := tokenPaths(table.ByID[token.Mount], token.Path)
		i := slices.IndexFunc(paths, func(path string) bool { return strings.HasPrefix(path+"/", prefix+"/") })
		if _, _, expires := token.Times(); expires && i >= 0 {
			visit(paths[i]+"/"+token.Accessor, token)
		}
		return nil
	})
}

// tokenLeases lists the leases of tokens by id, or by expiry if the request is for those that expire soon.
func (t *Tx) tokenLeases(r *conclavev1.ListLeasesRequest, limit int) (*conclavev1.ListLeasesResponse, error) {
	after, cursors, place := r.After, r.Unsorted || r.ExpiringWithin != nil, (*conclavev1.Lease).GetId
	if cursors {
		after = string(r.Cursor)
	}
	until := fsm.LogTime(math.MaxInt64)
	if r.ExpiringWithin != nil {
		until = t.View.Time().Add(max(r.ExpiringWithin.AsDuration(), 0))
		place = func(l *conclavev1.Lease) string {
			return fmt.Sprintf("%020d %s", l.ExpiresAt.AsTime().UnixNano(), l.Id)
		}
	}
	found := txn.NewPage(after, limit, place)
	err := t.eachTokenLease(strings.Trim(r.Prefix, "/"), func(id string, token *tokens.Token) {
		if token.Lease.Expires <= until {
			found.Add(describe(id, token.Lease))
		}
	})
	if err != nil {
		return nil, err
	}
	resp := &conclavev1.ListLeasesResponse{}
	if resp.Leases, resp.More = found.Done(); resp.More && cursors {
		resp.Cursor = []byte(place(resp.Leases[len(resp.Leases)-1]))
	}
	return resp, nil
}

// RevokeOwn stages the revocation of a lease that the caller's token owns, directly or indirectly. For any other lease it returns
// "not found", so that a caller learns nothing about the leases of others.
func (t *Tx) RevokeOwn(id string) error {
	key, l, err := t.usableLease(id)
	if err != nil {
		return err
	}
	owners, err := ownersOf(t.View, l.Owner)
	if err != nil {
		return err
	}
	own := t.Tokens.Who.Lease
	if own == nil || !slices.ContainsFunc(owners, func(k fsm.Key) bool { return bytes.Equal(k, own) }) {
		return fault.Refuse(conclavev1.Reason_REASON_NOT_FOUND, "no such lease: it may have expired or been revoked", "")
	}
	t.Stage(fsm.Operation{Kind: fsm.OpRevokeLease, Key: key})
	return nil
}
