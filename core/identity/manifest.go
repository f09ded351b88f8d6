package identity

import (
	"github.com/conclave-secrets/conclave/core/internal/idtoken"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/manifest"
)

// Manifest implements manifest.Declarer.
func (Backend) Manifest(map[string]string) manifest.Manifest {
	return manifest.Manifest{
		Data: idtoken.Data(),
		Routes: manifest.Routes{
			manifest.Configures:                        {"entity", "entity-alias", "group", "group-alias", "mfa", "oidc", "role"},
			manifest.Configures | manifest.ReadsSecret: {"*/totp/generate", "*/totp/admin-generate", "*/totp/self-enroll"},
			manifest.Issues | manifest.Attests:         {"oidc/token"},
			manifest.Other:                             {"directory", "lookup", "oidc/introspect"},
		},
		Jobs: []manifest.Job{
			{Name: "identity-keys", Reach: manifest.Inside, When: "when a rotation is due",
				Does: "rotates the keys that sign identity tokens"},
		},
	}
}

// Outward implements engine.Outward.
func (b Backend) Outward() []engine.Staying { return manifest.Outward(b) }
