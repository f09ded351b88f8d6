// Package client is the Go SDK of Conclave. It speaks the gRPC API conclave.v1
// to one or several nodes of a cluster.
//
// A service logs in once and has a user of a database for as long as it runs:
//
//	cfg := client.FromEnvironment()
//	cfg.Login = client.AppRole(os.Getenv("ROLE_ID"), os.Getenv("SECRET_ID"))
//	c, err := client.New(cfg)
//	if err != nil { … }
//	defer c.Close()
//	err = c.Databases.Keep(ctx, "", "app", func(user client.DatabaseCredential) error { … })
//
// README.md beside this package has the whole service, and the same in other languages.
//
// What lives here: finding a node that serves, repeating what is safe to
// repeat, idempotency keys, logins, consistency levels, and errors that a program can
// branch on. It encrypts no secrets, caches no values,
// and imports none of the server.
//
// Start reading at Config and New; the promises about repeated calls are in
// call.go, about tokens in holder.go; the errors are in errors.go.
package client
