// Package userpass is the auth method for users with a name and a password.
//
// Its records, relative to the mount:
//
//	users/NAME      the user: token settings, and the password as an argon2id hash
//	failures/NAME   how many logins of that name have failed lately; it expires
//
// Package cutover has further records.
//
// Failures are counted and a password is hashed for unknown names too, so neither the response nor its timing reveals which users
// exist. Package core creates the tokens.
//
// Start reading at login, then hasher.
package userpass

import (
	"runtime"
	"strings"

	"github.com/conclave-secrets/conclave/auth"
	"github.com/conclave-secrets/conclave/auth/lockout"
	"github.com/conclave-secrets/conclave/engine"
)

// Backend is the auth method. Its only state is the hashing queue, which all mounts share. Create one with New.
type Backend struct{ hasher *hasher }

var (
	_ engine.Backend = &Backend{}
	_ engine.Renewer = &Backend{}
	_ engine.Outward = &Backend{}
	_ auth.Stamper   = &Backend{}
)

// New returns the method with the hashing cost that DESIGN.md of package auth states.
//
// Any client can trigger hashing, so it uses at most half of the cores.
func New() *Backend {
	return &Backend{newHasher(standardCost, min(maxHashing, max(1, runtime.GOMAXPROCS(0)/2)), maxWaiting)}
}

// Fold implements engine.Folder.
func (*Backend) Fold(name string) string { return strings.ToLower(name) }

// Type implements engine.Backend.
func (*Backend) Type() string { return "userpass" }

// AccountDirs implements engine.AccountKeeper.
func (*Backend) AccountDirs() []engine.AccountDir {
	return []engine.AccountDir{{Dir: users.Dir, Noun: "user", Named: true, NameKey: "username"}}
}

// Summary implements engine.Backend.
func (*Backend) Summary() string { return "users log in with a name and a password" }

// Routes implements engine.Backend. For the options lockout_threshold, lockout_duration, lockout_counter_reset
// and lockout_disable see package lockout.
func (b *Backend) Routes(options map[string]string) ([]engine.Route, error) {
	l, err := lockout.Parse(options)
	if err != nil {
		return nil, err
	}
	m := &method{b.hasher, l}
	const one = "users/{username}"
	routes := append(users.Routes(
		engine.OnRead(users, "Read a user, without the password", showUser),
		engine.OnWrite(users, "Create a user, or update the given fields", m.updateUser),
		engine.OnDelete(users, "Remove a user", deleteUser)),
		engine.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: "login/{username}", Writes: true, Open: true, Parallel: true,
			Summary: "Log in with a password"}, m.login),
		engine.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: "invite/{username}", Writes: true,
			Summary: "Create an invitation code with which a new or existing user chooses a password"}, invite),
		engine.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: "invitation/{username}", Writes: true, Open: true, Parallel: true,
			Summary: "Choose a password, with the code of an invitation"}, m.accept),
		engine.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: "password/{username}", Writes: true, Open: true, Parallel: true,
			Summary: "Change your own password, given the current one"}, m.change),
		engine.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: one + "/password", Writes: true,
			Summary: "Set a user's password, and unlock the user"}, m.writePassword),
		engine.NewRoute(engine.Route{Verb: engine.VerbDelete, Path: one + "/password", Writes: true,
			Summary: "Remove a user's password and invitation, so that the user needs a new invitation"}, removePassword),
		engine.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: one + "/policies", Writes: true,
			Summary: "Set the policies of a user's tokens"}, writePolicies),
		engine.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: one + "/unlock", Writes: true,
			Summary: "Unlock a user"}, unlock),
	)
	return append(routes, cutoverMethod.Routes()...), nil
}
