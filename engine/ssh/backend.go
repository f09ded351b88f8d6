// Package ssh is a certificate authority for OpenSSH. It signs user and host keys, records each certificate, and publishes a key
// revocation list (KRL).
//
// Invariant: a certificate is returned only after its record has committed, and the record outlives it. So every valid certificate
// can be listed and revoked, and no serial number is used twice. Roles with no_store are the exception: see unstored.go.
//
// DESIGN.md describes the storage layout. Start reading at Backend.Routes, then Backend.certify.
package ssh

import (
	"slices"

	"golang.org/x/crypto/ssh"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/issued"
	"github.com/conclave-secrets/conclave/internal/runtime/memo"
)

// Backend is the engine. It has only caches.
type Backend struct {
	signers memo.Map[engine.Secret, ssh.Signer] // by private key
	lists   memo.Map[string, *cachedKRL]        // by mount id
}

var (
	_ engine.Backend = (*Backend)(nil)
	_ engine.Issuer  = (*Backend)(nil)
	_ issued.Signer  = (*Backend)(nil)
)

// maxCached limits the entries of each cache.
const maxCached = 256

// New returns the engine.
func New() *Backend { return &Backend{} }

// Type implements engine.Backend.
func (*Backend) Type() string { return "ssh" }

// Summary implements engine.Backend.
func (*Backend) Summary() string {
	return "SSH certificates for users and hosts, with a key revocation list"
}

// Routes implements engine.Backend. There are no options.
func (b *Backend) Routes(map[string]string) ([]engine.Route, error) {
	return slices.Concat(b.caRoutes(), reservationRoutes(), roleRoutes(), b.signRoutes(), certificateRoutes(), b.revocationRoutes(),
		[]engine.Route{lacking(engine.VerbRead), lacking(engine.VerbWrite)}), nil
}

type anyPath struct {
	Path string `path:"path" doc:"a path that the engine does not have"`
}

// lacking rejects the other paths of Vault's engine. A plain 404 would not do, because Vault's clients treat it as an empty
// response.
func lacking(verb engine.Verb) engine.Route {
	return engine.NewRoute(engine.Route{Verb: verb, Path: "{path...}", Stray: true, Summary: "reject what the engine does not have"},
		func(c *engine.Call, _ *anyPath) (*struct{}, error) {
			return nil, engine.Invalid("this SSH engine signs certificates and has no one-time passwords: 'conclave api path-help %s' lists its paths", c.Mount.Path)
		})
}
