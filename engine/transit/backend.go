// Package transit is the encryption-as-a-service engine: it encrypts, decrypts, signs and verifies applications' data with keys that
// stay in the cluster. It stores the keys, and none of the data.
//
// Invariant: a key version never changes, and only trim and delete remove it. So a ciphertext stays decryptable until an
// administrator decides otherwise.
//
// DESIGN.md describes the storage layout. Start reading at Backend, then key.
package transit

import (
	"slices"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/plugin/tools"
)

// Backend is the engine.
type Backend struct{}

var (
	_ engine.Backend = Backend{}
	_ engine.Waker   = Backend{}
)

// Type implements engine.Backend.
func (Backend) Type() string { return "transit" }

// Summary implements engine.Backend.
func (Backend) Summary() string {
	return "encryption and signatures for applications, with keys that stay in the cluster"
}

// Routes implements engine.Backend. There are no options.
func (Backend) Routes(map[string]string) ([]engine.Route, error) {
	get := func(path, summary string) engine.Route {
		return engine.Route{Verb: engine.VerbRead, Path: path, Summary: summary}
	}
	use := func(path, summary string) engine.Route {
		return engine.Route{Verb: engine.VerbWrite, Path: path, Summary: summary}
	}
	change := func(path, summary string) engine.Route {
		return engine.Route{Verb: engine.VerbWrite, Path: path, Writes: true, Summary: summary}
	}
	return append(slices.Concat(tools.Routes(""), reservationRoutes(), cutoverMethod.Routes(), keys.Routes(
		engine.NewRoute(get("keys/{name}", "describe a key and its versions"), show),
		// Not OnWrite: the write answers with the key, and takes the capability update even for a new one.
		engine.NewRoute(change("keys/{name}", "create a key, unless it exists"), create),
		engine.OnDelete(keys, "permanently delete a key, if its config allows that", mayDelete))),
		engine.NewRoute(change("keys/{name}/config", "set the usable versions of a key, its rotation, and whether it may be exported or deleted"), configure),
		engine.NewRoute(change("keys/{name}/rotate", "add a version to a key, which encrypts from now on"), rotate),
		engine.NewRoute(change("keys/{name}/trim", "permanently delete old versions of a key"), trim),

		engine.WithExists(engine.NewRoute(use("encrypt/{name}", "encrypt data; with the capability create, also create a missing key"), encrypt), createsNoKey),
		engine.NewRoute(use("decrypt/{name}", "decrypt a ciphertext"), decrypt),
		engine.NewRoute(use("rewrap/{name}", "encrypt a ciphertext again with the latest version, without showing its plaintext"), rewrap),
		engine.NewRoute(use("datakey/plaintext/{name}", "generate a data key, and return it with its ciphertext"), plainDataKey),
		engine.NewRoute(use("datakey/wrapped/{name}", "generate a data key, and return only its ciphertext"), wrappedDataKey),
		engine.NewRoute(use("sign/{name}/{hash*}", "sign data"), signInput),
		engine.NewRoute(use("hmac/{name}/{hash*}", "compute the HMAC of data"), hmacInput),
		engine.NewRoute(use("verify/{name}/{hash*}", "verify a signature or an HMAC"), verifyInput),

		engine.NewRoute(get("wrapping_key", "read the public key with which keys are wrapped for import"), readWrappingKey),
		engine.NewRoute(change("keys/{name}/import", "create a key from wrapped key material, or from a public key"), importKey),
		engine.NewRoute(change("keys/{name}/import_version", "add a version to an imported key"), importVersion),
		engine.NewRoute(get("export/{type}/{name}/{version*}", "read an exportable key, or any public key"), export),
		engine.NewRoute(get("backup/{name}", "read a key with all its versions and settings, in plaintext"), backUp),
		engine.NewRoute(change("restore/{name*}", "restore a key from a backup by Conclave or Vault"), restore),

		engine.NewRoute(get("config/keys", "read whether encrypt creates missing keys"), readKeysConfig),
		engine.NewRoute(change("config/keys", "set whether encrypt creates missing keys"), writeKeysConfig),
		engine.NewRoute(get("cache-config", "read Vault's setting for the size of the key cache"), readCacheConfig),
		engine.NewRoute(change("cache-config", "store Vault's setting for the size of the key cache, which has no effect"), writeCacheConfig),

		lacking(engine.VerbRead), lacking(engine.VerbWrite),
	), nil
}

type anyPath struct {
	Path string `path:"path" doc:"a path that the engine does not have"`
}

// lacking rejects the other paths of Vault's engine. A plain 404 would not do, because Vault's clients treat it as an empty
// response.
func lacking(verb engine.Verb) engine.Route {
	return engine.NewRoute(engine.Route{Verb: verb, Path: "{path...}", Stray: true, Summary: "refuse what the engine does not have"},
		func(c *engine.Call, _ *anyPath) (*struct{}, error) {
			return nil, engine.Invalid("this transit engine does not have the path, and has no CMAC, byok-export or certificates: list its paths with "+
				"'conclave api path-help %s'", c.Mount.Path)
		})
}
