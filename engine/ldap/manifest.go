package ldap

import (
	"context"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/engine/internal/staticrole"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
	"github.com/conclave-secrets/conclave/internal/plugin/safeguard"
)

// Manifest implements manifest.Declarer.
func (backend) Manifest(map[string]string) manifest.Manifest {
	return manifest.Manifest{
		Credentials: []manifest.Credential{
			manifest.Rotated("password of a static role", "static-cred").WithReferable("username", "dn", "password"),
			manifest.Configured("bind password", "rotate it at rotate-root",
				manifest.Fields(configPath, "config", "bindpass")).RotatedAt("rotate-root"),
			manifest.Configured("client key", manifest.Reconfigure, manifest.Fields(configPath, "config", "client_tls_key")),
		},
		Data: append(statics.Data(),
			manifest.Data{Name: "the configuration", Class: manifest.Access | manifest.External, Dir: configPath, Kind: "config", Path: "config",
				Needs: map[string]string{"password_policy": manifest.PasswordPolicies}},
		),
		RevocationsMatter: staticrole.ReleasesMatter,
		Leftovers: []manifest.Leftover{statics.Leftover(),
			manifest.Configuration("a rotated bind password", configPath, "config", "bindpass=-", examineConfig)},
		Routes: manifest.Routes{
			manifest.Configures | manifest.Calls: {"config", "static-role", "rotate-role", "undo-rotation", "rotate-root"},
			manifest.ReadsSecret:                 {"static-cred"},
			manifest.Other:                       {"rotation"},
		},
		Shortcuts: manifest.StaticRoles("static-role"),
		Changes: manifest.Changes{
			Settings: []string{"static-role/+"},
			Harmless: []string{"rotate-role/+", "rotate-root"},
		},
		Safeguards: []safeguard.Safeguard{},
		Jobs: []manifest.Job{
			{Name: "ldap-rotation", Reach: manifest.Outside, When: "when a rotation is due",
				Does: "rotates the passwords of static roles"},
		},
		Paths: manifest.Rotations(eachRotation, statics.Retire),
	}
}

func examineConfig(c *engine.Call) (string, error) {
	f, err := needConfig(c)
	if err != nil {
		return "", err
	}
	bind := func(ctx context.Context) error { return f.connect(ctx, func(*session) error { return nil }) }
	return manifest.Rejected(c, f, bind, "Set a new password in the directory, and write it here.")
}
