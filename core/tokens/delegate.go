package tokens

import (
	"github.com/conclave-secrets/conclave/core/fault"
	"github.com/conclave-secrets/conclave/core/internal/issuer"
	"github.com/conclave-secrets/conclave/fsm"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
)

// IdentifyDelegate is Identify for a request that the cluster makes on behalf of a token's user. was is a copy of that token. If
// the token is no longer stored, successor returns its replacement. A suspension ends the delegation permanently, as it does a
// batch token.
func (t *Tx) IdentifyDelegate(key fsm.Key, was *storev1.Token, successor func() (*storev1.Token, error)) (*Identity, error) {
	who, err := t.IdentityAt(key)
	if err != nil {
		return nil, err
	}
	if who == nil || !who.Token.CreatedAt.AsTime().Equal(was.CreatedAt.AsTime()) { // a custom token ID can be reused
		token, err := successor()
		if err != nil {
			return nil, err
		}
		who = &Identity{Key: key, Token: &Token{Token: token, Key: key}}
		if err := t.meet(who.Token); err != nil {
			return nil, err
		}
	}
	if ended, err := batchRevoked(t, who.Token); err != nil {
		return nil, err
	} else if ended {
		return nil, fault.Denied("a suspension or a password reset has ended the user's logins")
	}
	if leaked, err := issuer.RevokedSince(t.Tx, []string{issuer.TokenKey(key)}, was.CreatedAt.AsTime().UnixNano()); err != nil {
		return nil, err
	} else if leaked {
		return nil, fault.Denied("the token was revoked with everything that it has issued")
	}
	return t.admit(who, t.Caller)
}
