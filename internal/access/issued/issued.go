// Package issued lets auth methods and engines record who issued a credential, so that a suspension or an incident can
// follow it. Package core/internal/issuer has the rules.
package issued

import (
	"time"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/plugin/services"
)

// A Chain identifies the caller and the identities that issued the caller's token. It is opaque, and empty if the issuer is
// unknown.
type Chain = []byte

// A Purpose decides what a suspension of the issuer does to a credential.
type Purpose bool

const (
	Personal Purpose = false // it is revoked
	Service  Purpose = true  // it is listed, and revoked only on request
)

// Tracker is implemented by transactions that know their caller.
type Tracker interface {
	Issuers(Purpose) (Chain, error)
	Revoked(Chain) (bool, error)
	// CallerIs reports whether the caller has logged in at this mount with an alias.
	CallerIs(alias string) bool
}

// By returns the chain to store with a credential that the caller issues.
func By(c *engine.Call, p Purpose) (Chain, error) {
	if t, ok := services.Of[Tracker](c); ok {
		return t.Issuers(p)
	}
	return nil, nil
}

// Revoked reports whether a credential was revoked through one of its issuers. Check it at each use, because a restore
// can bring the credential's record back.
func Revoked(c *engine.Call, chain Chain) (bool, error) {
	if t, ok := services.Of[Tracker](c); ok && len(chain) > 0 {
		return t.Revoked(chain)
	}
	return false, nil
}

// A Kind is a type of credential, as users see it.
type Kind string

const (
	Token      Kind = "token"
	Orphan     Kind = "orphan token"
	SecretID   Kind = "secret id"
	Link       Kind = "share link"
	Invitation Kind = "invitation"
	Lease      Kind = "lease"
	Password   Kind = "password"
	Rotator    Kind = "rotator"
	Sync       Kind = "sync"
	Connection Kind = "connection"
	JoinToken  Kind = "join token"

	SSHCertificate Kind = "SSH certificate"
	// TemporaryAccess is a policy that was approved for a limited time, and AccessRequest a request for one that is not approved.
	TemporaryAccess Kind = "temporary access"
	AccessRequest   Kind = "request for temporary access"
	// HeldRequest is any other request that needs approval, such as a change request.
	HeldRequest Kind = "approval request"
	// SentSecret is a secret that a stopped sync, rotator or connection has sent.
	SentSecret Kind = "sent secret"
)

// A Credential is an issued credential that a mount stores. The mount's manifest declares its Kind.
type Credential struct {
	Kind  Kind
	Path  string    // of the route that manages it, within the mount
	ID    string    // its accessor or name, if it has one
	Until time.Time // when it expires; zero: never
	Uses  int64     // how often it can still be used; 0: without limit
	// Either Issuers or Author says who issued it.
	Issuers Chain
	Author  *engine.Author
	Records []engine.Path // deleted when it is revoked
	// Revoke, if set, revokes it in a later transaction, with at most four changes.
	Revoke func(*engine.Call) error
	// Via is the connection that it is or uses, and Sent visits the full paths of the secrets that it may have sent since a time. If it
	// or that connection is stopped, they count as leaked.
	Via  string
	Sent func(since time.Time, visit func(secret string)) error
	// Advice, if set, replaces that of the manifest while it is not stopped.
	Advice string
	// Deprecated: nothing reads it.
	Manual string
}

// A Lister is a backend that stores credentials.
type Lister interface {
	EachIssued(c *engine.Call, visit func(Credential) error) error
}
