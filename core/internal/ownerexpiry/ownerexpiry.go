// Package ownerexpiry decides which TTL a response reports for a lease or a child token that expires with the token that owns it.
package ownerexpiry

import (
	"github.com/conclave-secrets/conclave/core/tokens"
	"github.com/conclave-secrets/conclave/fsm"
)

// Limits reports whether the TTL in a response is limited to the expiry of an owner, which may be nil.
//
// Vault's clients renew a token and what it owns separately. They take a shortened TTL for the max TTL, and replace the
// credential. So over HTTP, a renewable token does not limit the reported TTL. Released gRPC clients rely on the limit: it is how
// they learn that the token was not renewed. In both cases the credential is revoked with its owner.
func Limits(t *tokens.Tx, owner fsm.Key) (bool, error) {
	overHTTP := t.Caller.Header != nil
	if !overHTTP || owner == nil {
		return true, nil
	}
	who, err := t.IdentityAt(owner)
	if err != nil {
		return false, err
	}
	return who == nil || !who.Token.Renewable, nil
}
