// Package jwt is the auth method for signed JSON Web Tokens (RFC 7519): CI jobs that present a token, and users who sign in with
// OpenID Connect (SSO). The mount types jwt and oidc differ only in the default of role_type.
//
// Its records, relative to the mount:
//
//	config      where the public keys come from, who may have signed, and the client at the provider
//	role/NAME   what a token must claim, and what its bearer gets
//	spent/ID    a login at the provider that has ended; it expires
//
// Package jose verifies the signatures. No issuer's token is stored.
//
// Start reading at login for jobs, and at begin and pending for users.
package jwt

import (
	"slices"
	"time"

	"github.com/conclave-secrets/conclave/auth/jose"
	"github.com/conclave-secrets/conclave/engine"
)

// Backend is the auth method. Its only state is cached public keys. Create one with New.
type Backend struct {
	kind     string // typeJWT or typeOIDC
	now      func() time.Time
	verifier *jose.Verifier
}

var (
	_ engine.Backend = &Backend{}
	_ engine.Renewer = &Backend{}
)

// New returns the method. now is a wall clock, because the times in a token are those of its issuer, not log
// time.
func New(now func() time.Time) *Backend {
	return &Backend{kind: typeJWT, now: now, verifier: jose.New(now)}
}

// NewOIDC returns the method whose roles default to role_type oidc.
func NewOIDC(now func() time.Time) *Backend {
	b := New(now)
	b.kind = typeOIDC
	return b
}

// The types of mounts, and of roles.
const (
	typeJWT  = "jwt"
	typeOIDC = "oidc"
)

// Type implements engine.Backend.
func (b *Backend) Type() string { return b.kind }

// AccountDirs implements engine.AccountKeeper.
func (*Backend) AccountDirs() []engine.AccountDir {
	return []engine.AccountDir{{Dir: roles.Dir, Noun: "role"}}
}

// Summary implements engine.Backend.
func (b *Backend) Summary() string {
	if b.kind == typeOIDC {
		return "users log in with OpenID Connect (SSO)"
	}
	return "log in with a signed token (JWT) of another system"
}

// Routes implements engine.Backend. There are no options.
func (b *Backend) Routes(map[string]string) ([]engine.Route, error) {
	return slices.Concat([]engine.Route{
		engine.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: "login", Writes: true, Open: true, Parallel: true,
			Summary: "Log in with a signed token"}, b.login),
		engine.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: "explain", Parallel: true,
			Summary: "Explain why a JWT is rejected, or what a login with it would grant"}, b.explain),
		engine.NewRoute(engine.Route{Verb: engine.VerbRead, Path: "config", Summary: "Read the configuration"}, readConfig),
		engine.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: "config", Writes: true,
			Summary: "Replace the configuration"}, b.writeConfig),
		engine.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: "config/test", Parallel: true,
			Summary: "Test the issuer's keys, and the client's credentials"}, b.testConfig),
	}, b.oidcRoutes(), roles.Routes(
		engine.OnRead(roles, "Read a role", showRole),
		engine.OnWrite(roles, "Create a role, or update the given fields", b.updateRole),
		engine.OnDelete(roles, "Remove a role", revokeTokens))), nil
}
