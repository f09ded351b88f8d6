// Package aws is the auth method for AWS IAM principals and EC2 instances.
//
// Its records, relative to the mount:
//
//	config            where STS is, and the header that names this cluster
//	identity          which alias a machine gets, and with which metadata
//	certificate/NAME  a certificate with which Amazon signs instance documents
//	role/NAME         who may log in, and what they get
//	instance/ID       the hash of the nonce with which an instance has first logged in
//	sts/ACCOUNT       settings without effect, as is tidy/NAME (unused.go)
//
// The nodes have no AWS credentials. So a role can bind only what STS returns or a signed document contains; other bindings are
// rejected when the role is written.
//
// Invariant: a caller controls neither the destination nor the action of its signed request (iam.go).
//
// Start reading at login.
package aws

import (
	"slices"

	"github.com/conclave-secrets/conclave/auth/platform"
	"github.com/conclave-secrets/conclave/engine"
)

// Backend is the auth method. Its only state is its connections. The zero value is ready to use.
type Backend struct{ client platform.Client }

var _ engine.Renewer = &Backend{}

// Type implements engine.Backend.
func (*Backend) Type() string { return "aws" }

// AccountDirs implements engine.AccountKeeper.
func (*Backend) AccountDirs() []engine.AccountDir { return platform.AccountDirs() }

// Summary implements engine.Backend.
func (*Backend) Summary() string { return "log in as an IAM principal or an EC2 instance of AWS" }

// Routes implements engine.Backend. There are no options.
func (b *Backend) Routes(map[string]string) ([]engine.Route, error) {
	return slices.Concat([]engine.Route{
		engine.NewRoute(platform.LoginRoute("Log in with a signed GetCallerIdentity request, or with an instance identity document"), b.login),
		engine.NewRoute(engine.Route{Verb: engine.VerbRead, Path: "config/client", Summary: "Read the STS settings"}, platform.ShowConfig[config]),
		engine.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: "config/client", Writes: true, Summary: "Update the STS settings"}, writeConfig),
		engine.NewRoute(engine.Route{Verb: engine.VerbDelete, Path: "config/client", Writes: true, Summary: "Remove the settings for STS"},
			platform.DeleteConfig),
		engine.NewRoute(engine.Route{Verb: engine.VerbRead, Path: "config/identity", Summary: "Read how identity aliases are named"}, readIdentity),
		engine.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: "config/identity", Writes: true, Summary: "Configure how identity aliases are named"},
			writeIdentity),
		roles.ListAt("roles"), certificates.ListAt("config/certificates"),
	}, certificates.Routes(), instanceRoutes(), unusedRoutes(), roles.Routes(
		engine.OnRead(roles, "Read a role", showRole),
		engine.OnWrite(roles, "Create a role, or update the given fields", updateRole),
		platform.RemoveRole(roles))), nil
}

// Commands implements engine.Commander.
func (*Backend) Commands() []engine.Command {
	rows := engine.RecordCommands("role", "role", "web --bound-iam-principal-arn arn:aws:iam::123456789012:role/web --token-policies shop",
		"auth_type", "token_policies")
	rows[2].Flags = []string{"auth_type", "bound_iam_principal_arn", "bound_account_id", "bound_ami_id", "bound_region", "bound_ec2_instance_id",
		"token_policies", "token_ttl", "token_max_ttl"}
	return rows
}
