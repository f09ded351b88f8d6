// Package decisions ties a decision, such as an approval or an override, to the token that has made it. An incident for that token then
// voids the decision, although its user is not suspended. A logout or an expiry does not.
package decisions

import (
	"cmp"
	"encoding/base64"

	"github.com/conclave-secrets/conclave/core/internal/issuer"
	"github.com/conclave-secrets/conclave/core/tokens"
	"github.com/conclave-secrets/conclave/internal/access/issued"
	"github.com/conclave-secrets/conclave/internal/compat/levels"
)

// Caller returns what to store with the caller's decision.
func Caller(t *tokens.Tx) (string, error) {
	if t.View.FeatureLevel() < levels.Changes {
		return "", nil
	}
	chain, err := tokens.Issuers(t, issued.Personal)
	if err != nil {
		return "", err
	}
	encoded, err := issuer.Encode(chain)
	return base64.StdEncoding.EncodeToString(encoded), err
}

// Void reports whether a decision no longer counts.
func Void(t *tokens.Tx, stored string) (bool, error) {
	encoded, errText := base64.StdEncoding.DecodeString(stored)
	chain, err := issuer.Decode(encoded)
	if err := cmp.Or(errText, err); err != nil {
		return true, err
	}
	return issuer.Revoked(t.Rights.People, chain)
}
