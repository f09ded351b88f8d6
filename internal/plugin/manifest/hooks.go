package manifest

import (
	"crypto/x509"
	"time"

	"github.com/conclave-secrets/conclave/auth"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/issued"
	"github.com/conclave-secrets/conclave/internal/connection"
	"github.com/conclave-secrets/conclave/internal/secret/credential"
)

// Hooks are the backend as each interface that the core calls; nil: it does not implement that one. This is the complete list, and
// testmanifest.Check names those that a manifest's declarations require.
type Hooks struct {
	// For external systems and background work.
	Effects     engine.Effects
	Waker       engine.Waker
	Connections connection.User
	Connector   Connector

	// For the secrets and roles that applications read.
	Inventory engine.Inventory
	Roster    engine.Roster
	Describer Describer
	Writes    IssuingWriter
	History   credential.History

	// For credentials.
	Lister   issued.Lister
	Signer   issued.Signer
	CA       issued.Authority
	Expiries engine.Issuer
	Keeper   engine.Keeper
	Holder   engine.Holder
	Locator  engine.Locator

	// For metrics and reports.
	Rotating engine.Rotating
	Authored engine.Authored
	Exposing engine.Exposing
	Leaks    engine.LeakKeeper

	// For auth methods.
	Accounts     engine.AccountKeeper
	Renewer      engine.Renewer
	Folder       engine.Folder
	Speller      engine.Speller
	Stamper      auth.Stamper
	Inviter      Inviter
	SingleUser   SingleUser
	Certificates CertificateLogin
	Revocations  RevocationKeeper
	Owners       SyncOwners
}

func hooksOf(b engine.Backend) Hooks {
	return Hooks{
		as[engine.Effects](b), as[engine.Waker](b), as[connection.User](b), as[Connector](b),
		as[engine.Inventory](b), as[engine.Roster](b), as[Describer](b), as[IssuingWriter](b), as[credential.History](b),
		as[issued.Lister](b), as[issued.Signer](b), as[issued.Authority](b), as[engine.Issuer](b),
		as[engine.Keeper](b), as[engine.Holder](b), as[engine.Locator](b),
		as[engine.Rotating](b), as[engine.Authored](b), as[engine.Exposing](b), as[engine.LeakKeeper](b),
		as[engine.AccountKeeper](b), as[engine.Renewer](b), as[engine.Folder](b), as[engine.Speller](b), as[auth.Stamper](b), as[Inviter](b),
		as[SingleUser](b), as[CertificateLogin](b), as[RevocationKeeper](b), as[SyncOwners](b),
	}
}

func as[T any](b engine.Backend) T {
	hook, _ := b.(T)
	return hook
}

// A Connector is an engine that connects to other systems.
type Connector interface {
	// UnverifiedHosts returns the hosts whose TLS certificates it does not verify, by the path of their configuration in the mount.
	UnverifiedHosts(engine.Tx) (map[string][]string, error)
}

// A Describer is an engine.Inventory that serves an item's metadata at a different path than its values.
type Describer interface {
	// MetadataPath returns the path dir+rest in the mount that describes an item. Listings from dir downwards lead to it.
	MetadataPath(options map[string]string, name string) (dir, rest string)
}

// An IssuingWriter is an engine.Inventory whose dynamic credentials can be requested with a write, as Kubernetes tokens are.
type IssuingWriter interface {
	// IssuingWrites returns the paths at which a write returns the same item as path does.
	IssuingWrites(path string) []string
}

// An Inviter is an auth method whose users choose their passwords with invitations.
type Inviter interface {
	Invited(tx engine.Tx, name, code string) (until time.Time, hasPassword, matches bool, err error)
}

// SyncOwners is an auth method whose roles can own a sync.
type SyncOwners interface {
	// MachineLogin returns a login with a role, or nil if there is no such role, and the path on which update issues its credential.
	MachineLogin(c *engine.Call, role string) (login *engine.Login, issues string, err error)
}

// A SingleUser is an auth method that stores credentials with a limited number of uses.
type SingleUser interface {
	// SingleUse returns the paths of such credentials in a snapshot.
	SingleUse(snapshot engine.Tx, now time.Time) ([]engine.Path, error)
}

// A CertificateLogin is an auth method that needs the listeners to ask for certificates.
type CertificateLogin interface {
	// Issuers returns the DER-encoded names of the CAs whose certificates can log in.
	Issuers(engine.Tx) ([][]byte, error)
}

// A RevocationKeeper is a backend that rejects what an issued.Authority has revoked, even after that one's mount is disabled.
type RevocationKeeper interface {
	// KeepRevocations stages nothing itself. The Reference's Write does. The zero Reference means that it has nothing to keep.
	KeepRevocations(c *engine.Call, disabled Change, revoked []*x509.Certificate) (Reference, error)
}
