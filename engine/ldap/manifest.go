package ldap

import (
	"github.com/conclave-secrets/conclave/internal/manifest"
)

// Manifest implements manifest.Declarer.
func (backend) Manifest(map[string]string) manifest.Manifest {
	return manifest.Manifest{
		Credentials: []manifest.Credential{
			manifest.Rotated("password of a static role", "static-cred"),
			manifest.Configured("bind password", "rotate it at rotate-root",
				manifest.Fields(configPath, "config", "bindpass")).RotatedAt("rotate-root"),
			manifest.Configured("client key", manifest.Reconfigure, manifest.Fields(configPath, "config", "client_tls_key")),
		},
		Data: append(statics.Data(),
			manifest.Data{Name: "the configuration", Class: manifest.Access | manifest.External, Dir: configPath, Kind: "config", Path: "config"},
		),
		Routes: manifest.Routes{
			manifest.Configures | manifest.Calls: {"config", "static-role", "rotate-role", "rotate-root"},
			manifest.ReadsSecret:                 {"static-cred"},
			manifest.Other:                       {"rotation"},
		},
		Shortcuts: manifest.RotationStatus("static-role"),
		Jobs: []manifest.Job{
			{Name: "ldap-rotation", Reach: manifest.Outside, When: "when a rotation is due",
				Does: "rotates the passwords of static roles"},
		},
		Paths: manifest.Rotations(eachRotation, statics.Retire),
	}
}
