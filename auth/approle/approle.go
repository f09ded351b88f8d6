// Package approle is the auth method for machines. A role has a role ID, which need not be secret. Secret IDs are issued
// individually, and prove that the bearer may log in with the role.
//
// Its records, relative to the mount:
//
//	config                        the settings of the mount
//	role/NAME                     the role
//	role-id/HASH(role id)         the name of the role that has the id
//	live/UID                      that the role exists
//	secret/UID/HASH(secret id)    what a secret id may do
//	accessor/UID/ACCESSOR         the hash of the secret id
//
// Package cutover has further records.
//
// UID is generated when a role is created. So deleting a role invalidates all its secret IDs at once, and a new role of the same
// name does not inherit them. A secret ID itself is never stored. Package core creates the tokens.
//
// Start reading at login, then role.
package approle

import (
	"github.com/conclave-secrets/conclave/engine"
)

// Backend is the auth method. It holds no state; the zero value is ready.
type Backend struct{}

var (
	_ engine.Backend = Backend{}
	_ engine.Renewer = Backend{}
)

// Type implements engine.Backend.
func (Backend) Type() string { return "approle" }

// AccountDirs implements engine.AccountKeeper.
func (Backend) AccountDirs() []engine.AccountDir {
	return []engine.AccountDir{{Dir: roles.Dir, Noun: "application", Named: true, NameKey: nameKey}}
}

// Summary implements engine.Backend.
func (Backend) Summary() string { return "machines log in with a role id and a secret id" }

// Routes implements engine.Backend. There are no options.
func (Backend) Routes(map[string]string) ([]engine.Route, error) {
	routes := []engine.Route{
		engine.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: "login", Writes: true, Open: true, Parallel: true,
			Summary: "Log in with a role id and a secret id"}, login),
		engine.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: "tidy/secret-id", Writes: true,
			Summary: "Remove the secret IDs of deleted roles"}, tidy),
	}
	routes = append(routes, configRoutes()...)
	routes = append(routes, cutoverRoutes()...)
	routes = append(routes, roleRoutes()...)
	routes = append(routes, fieldRoutes()...)
	return append(routes, secretRoutes()...), nil
}
