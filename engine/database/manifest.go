package database

import (
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/engine/internal/staticrole"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
)

// Manifest implements manifest.Declarer.
func (b *Backend) Manifest(map[string]string) manifest.Manifest {
	return manifest.Manifest{
		Credentials: []manifest.Credential{
			manifest.Leased("database user", "creds").WithAccount(nameOfCreatedUser),
			manifest.Rotated("password of a static role", "static-creds").WithReferable("username", "password"),
			{Name: "root password or client key",
				Cause: manifest.Unrecorded, Expiry: manifest.NoExpiry, Revocation: manifest.ByHand, Storage: manifest.Matched,
				Advice: "rotate it at rotate-root/NAME, or write a new key"},
		},
		Data: []manifest.Data{
			manifest.Needing(manifest.Records(configs, manifest.Access|manifest.External), "password_policy", manifest.PasswordPolicies),
			manifest.In("deleted configs that still have users", manifest.External, "retired"),
			{Name: "roles", Class: manifest.Access, Dir: engine.Path{"role"}, Kind: "role", Path: "roles",
				Needs: map[string]string{"db_name": configs.Path}},
			manifest.Needing(manifest.Records(statics, manifest.Access|manifest.External), "db_name", configs.Path),
			manifest.In("the users of static roles", manifest.Access|manifest.External, "static-user"),
			manifest.In("rotated passwords", manifest.External, "static-state"),
			manifest.In("the readers of static roles", manifest.Access, "static-reader"),
			staticrole.Released,
			manifest.ReferenceIndex,
		},
		RevocationsMatter: staticrole.ReleasesMatter,
		Leftovers:         b.leftovers(),
		Routes: manifest.Routes{
			manifest.Configures:                                     {"roles"},
			manifest.Configures | manifest.Calls:                    {"config", "static-roles", "rotate-role", "undo-rotation", "rotate-root", "reset", "roles/+/test"},
			manifest.Other | manifest.Calls:                         {"reconcile"},
			manifest.Issues | manifest.ReadsSecret | manifest.Calls: {"creds"},
			manifest.ReadsSecret:                                    {"static-creds"},
			manifest.Other:                                          {"rotation"},
		},
		Shortcuts: manifest.StaticRoles("static-roles"),
		Changes: manifest.Changes{
			Settings: []string{"config/+", "static-roles/+"},
			Records:  []string{"roles/+"},
			Harmless: []string{"rotate-role/+", "rotate-root/+", "reset/+", "roles/+/test"},
			Afterwards: map[string]string{
				"creation_statements": "the statements may have done more than create a user: check the database's users and grants",
				"revocation_statements": "users that the role has created since keep these statements, and may survive their leases: " +
					"run 'conclave lease revoke --prefix $mount/creds/$name' until no lease is left, and then 'conclave database reconcile $db_name --mount $mount --remove'",
			},
		},
		Safeguards: b.safeguards(),
		Jobs: []manifest.Job{
			{Name: "database-rotation", Reach: manifest.Outside, When: "when a rotation is due",
				Does: "rotates the passwords of static roles"},
		},
		Paths: manifest.Rotations(b.eachRotation, b.statics().Retire),
	}
}

// Outward implements engine.Outward.
func (b *Backend) Outward() []engine.Staying { return manifest.Outward(b) }
