package tokens

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/conclave-secrets/conclave/auth"
	"github.com/conclave-secrets/conclave/core/internal/issuer"
	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/access/issued"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
	"github.com/conclave-secrets/conclave/seal"
)

// Renewals can make a token outlive its login by far, so each renewal consults the auth method again. If a new login would be
// denied, or would grant fewer privileges than the token has, the renewal is rejected and the token expires at its current time.
//
// If a new login would grant more, the token does not gain that; the user has to log in again. Only the alias's metadata is
// always updated.

// RenewToken stages a renewal and returns the token's new TTL: the requested increment, or else its original TTL. The current
// limits of the login and the mount apply.
func (t *Tx) RenewToken(ctx context.Context, token *Token, increment time.Duration) (time.Duration, error) {
	if err := checkEntities(t, token); err != nil {
		return 0, err
	}
	now, err := t.standing(ctx, token)
	if err != nil {
		return 0, err
	}
	if now.keepExpiry {
		t.Dated = true
		return time.Duration(token.Lease.Expires - t.View.Time()), nil
	}
	ttl, most := now.times()
	if first := token.CreationTtl.AsDuration(); first > 0 && now.Settings.Period == 0 {
		ttl = min(ttl, first)
		if increment > 0 {
			ttl = increment
		}
	}
	l := token.Lease
	end := l.MaxExpires
	if most > 0 && (end == 0 || l.Issued.Add(most) < end) {
		end = l.Issued.Add(most)
	}
	if end != 0 {
		ttl = min(ttl, time.Duration(end-t.View.Time()))
		t.Dated = true // with a stale time, the caller would be told a longer TTL than the token has
	}
	if ttl <= 0 {
		return 0, engine.Invalid("the token has reached its max TTL, so it cannot be renewed: log in again")
	}
	t.extend(token, ttl)
	return ttl, t.knowAs(token, now.Alias)
}

// extend stages a new TTL for a token, counted from the commit.
func (t *Tx) extend(token *Token, ttl time.Duration) {
	t.Guard(fsm.Guard{Kind: fsm.GuardLease, Key: token.LeaseKey, Number: token.Lease.Generation, State: token.Lease.State})
	t.Stage(fsm.Operation{Kind: fsm.OpRenewLease, Key: token.LeaseKey, TTL: ttl})
}

// knowAs stages updating a token's alias to the one that a login would give now. A limited-use token keeps its old alias: its
// record is written with each use, and it is short-lived.
func (t *Tx) knowAs(token *Token, alias *storev1.Alias) error {
	if alias == nil || token.UsesLeft > 0 || proto.Equal(alias, token.Alias) {
		return nil
	}
	known := txn.CloneMessage(token.Token)
	known.Alias = alias
	return t.PutMessage(token.Key, known, token.LeaseKey)
}

// standing returns the token that a new login would get. If that login would be denied or grant less, it returns an InvalidError
// that says why.
func (t *Tx) standing(ctx context.Context, token *Token) (*TokenSpec, error) {
	s := &TokenSpec{DefaultTTL: mounts.SystemTTL, MaxTTL: mounts.SystemTTL, Settings: engine.TokenSettings{
		TTL: engine.Duration(token.CreationTtl.AsDuration()), Period: engine.Duration(token.Period.AsDuration()),
		ExplicitMaxTTL: engine.Duration(token.ExplicitMaxTtl.AsDuration())}}
	table, err := t.Mounts.Table()
	if err != nil {
		return nil, err
	}
	if m := table.ByID[token.Mount]; m != nil {
		s.DefaultTTL, s.MaxTTL = m.DefaultTTL, m.MaxTTL
		now, err := t.askLogin(ctx, m, token.Token, true)
		if err != nil {
			return nil, err
		}
		if now != nil {
			if err := grantsLess(&now.Token, token); err != nil {
				return nil, err
			}
			// Dropping the group would not be enough, because the token's children have it too.
			groups := StillIn(token.Alias, now)
			if len(groups) != len(token.Alias.GetGroups()) {
				return nil, engine.Invalid("the user has left a group since the login, so this token cannot be renewed: log in again")
			}
			s.keepExpiry = now.KeepExpiry
			if s.Settings, s.Alias = now.Token, AliasOf(m, now); s.Alias != nil {
				s.Alias.Groups = groups
			}
		}
	}
	s.cutPeriod()
	return s, nil
}

// AskLogin asks the auth method that created a token what a login would grant now. It returns nil if the method cannot tell, and
// an InvalidError if the login would be denied.
func (t *Tx) AskLogin(ctx context.Context, m *mounts.Mount, token *storev1.Token) (*engine.Login, error) {
	return t.askLogin(ctx, m, token, false)
}

func (t *Tx) askLogin(ctx context.Context, m *mounts.Mount, token *storev1.Token, renewal bool) (*engine.Login, error) {
	renewer := m.Manifest.Renewer
	if renewer == nil {
		return nil, nil
	}
	c := t.Mounts.Call(ctx, m)
	if renewal {
		c.Caller.Certificates = t.Caller.Certificates
	}
	return renewer.Standing(c, engine.Bearer{Renewal: renewal,
		Alias: token.Alias.GetName(), Metadata: token.Metadata, Since: token.CreatedAt.AsTime(), Role: token.Role, Policies: token.Policies})
}

// grantsLess returns an InvalidError if a new login would grant fewer privileges than the token has.
func grantsLess(now *engine.TokenSettings, token *Token) error {
	given, why := PoliciesOf(now), ""
	for _, p := range token.Policies {
		if !slices.Contains(given, p) {
			why = fmt.Sprintf("without the policy %q", p)
		}
	}
	switch {
	case why != "":
	case bool(now.BoundToLogin) && len(token.BoundCidrs) != 1, len(now.BoundCIDRs) > 0 &&
		(len(token.BoundCidrs) == 0 || !auth.Within(token.BoundCidrs, now.BoundCIDRs)):
		why = "bound to fewer addresses"
	case now.NumUses > 0 && token.UsesLeft == 0:
		why = "with a limited number of uses"
	default:
		return nil
	}
	return &engine.InvalidError{Why: "a new login would get a token " + why + " , so this one cannot be renewed: log in again"}
}

// tokenGroups returns the groups of a token's lease. Through them, the token is revoked with its mount, and all tokens of one
// login name can be revoked together.
func tokenGroups(b *seal.Barrier, mountID, by string) ([]fsm.Key, error) {
	groups := []fsm.Key{mounts.Group(mountID)}
	if by == "" {
		return groups, nil
	}
	group, err := nameGroup(b, mountID, by)
	return append(groups, group), err
}

// nameGroup is the group of all tokens that came from logins with a name.
func nameGroup(b *seal.Barrier, mountID, by string) (fsm.Key, error) {
	return txn.HashedKey(b, txn.SpaceToken, "tokens by a name", []byte(mountID+"\x00"+by))
}

// EndTokens stages the revocation of all tokens from logins with these names. From feature level 8 that includes batch tokens.
func (t *Tx) EndTokens(mountID string, names []string) error {
	for _, by := range names {
		group, err := nameGroup(t.Barrier, mountID, by)
		if err != nil {
			return err
		}
		t.Stage(fsm.Operation{Kind: fsm.OpRevokeGroup, Key: group})
		if err := issuer.StageCutoff(t.Tx, issued.Personal, issuer.SessionsKey(mountID, by), 0); err != nil {
			return err
		}
	}
	return nil
}

// countedAlive is the most tokens that CountOf counts.
const countedAlive = 1000

// CountOf counts the live tokens from logins by a name at an auth mount, up to countedAlive.
func (t *Tx) CountOf(mountID, by string) (n int, err error) {
	group, err := nameGroup(t.Barrier, mountID, by)
	if err != nil {
		return 0, err
	}
	keys, err := t.View.Grouped(group)
	if err != nil {
		return 0, err
	}
	for n < countedAlive && keys.Next() {
		_, usable, err := t.View.Lease(keys.Key())
		if err != nil {
			errClose := keys.Close()
			return 0, cmp.Or(err, errClose)
		}
		if usable {
			n++
		}
	}
	return n, keys.Close()
}
