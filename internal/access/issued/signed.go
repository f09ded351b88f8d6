package issued

import (
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/plugin/services"
)

// A Signer is a backend whose credentials other systems verify without asking the cluster, such as SSH certificates. Deleting
// their records would not revoke them, so the backend publishes those that are Withdrawn.
type Signer interface {
	// EachSigned visits the credentials that have not expired, for the report of a revocation. They have no Records.
	EachSigned(c *engine.Call, visit func(Credential) error) error
}

// Stateless is implemented by transactions that can complete a write without committing anything.
type Stateless interface{ IssueStateless() }

// WithoutRecord declares that the request issues a credential and stores nothing. It is audited as an issuance all the same. It gets
// no idempotency record either, so a retry returns another credential.
func WithoutRecord(c *engine.Call) {
	if t, ok := services.Of[Stateless](c); ok {
		t.IssueStateless()
	}
}

// Withdrawals is implemented by transactions that know which identities are suspended or deleted.
type Withdrawals interface {
	Withdrawn(Chain) (bool, error)
	RevocationState() (string, error)
}

// Withdrawn is Revoked for a Signer's credential. A personal one is also withdrawn once its user or their auth method is deleted,
// or all tokens of their user or role are revoked.
func Withdrawn(c *engine.Call, chain Chain) (bool, error) {
	if t, ok := services.Of[Withdrawals](c); ok && len(chain) > 0 {
		return t.Withdrawn(chain)
	}
	return false, nil
}

// RevocationState returns a cache key for the results of Withdrawn. While it is equal, only the passing of time changes them. A
// watch of the request reads again when it changes.
func RevocationState(c *engine.Call) (string, error) {
	if t, ok := services.Of[Withdrawals](c); ok {
		return t.RevocationState()
	}
	return "", nil
}

// Namer is implemented by transactions that can read a chain.
type Namer interface{ LoginOf(Chain) (string, error) }

// LoginOf returns the last login in a chain, such as userpass/ann or approle/web. Unlike a display name, it is the same for all tokens
// that descend from that login. A chain without a login has the name of its last token, such as token/root.
func LoginOf(c *engine.Call, chain Chain) (string, error) {
	if t, ok := services.Of[Namer](c); ok && len(chain) > 0 {
		return t.LoginOf(chain)
	}
	return "", nil
}
