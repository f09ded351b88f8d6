package jwt

import (
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/manifest"
)

// Manifest implements manifest.Declarer.
func (b *Backend) Manifest(map[string]string) manifest.Manifest {
	users := manifest.Mixed
	if b.Type() == "oidc" {
		users = manifest.People
	}
	return manifest.Manifest{
		Traits: manifest.Traits{Login: manifest.Login{Users: users, Accounts: "role/"}},
		Credentials: []manifest.Credential{
			manifest.LoginToken("login", "oidc"),
			manifest.Configured("client secret or service account key", manifest.Reconfigure,
				manifest.Fields(configPath, "config", "oidc_client_secret", "provider_config.gsuite_service_account")),
		},
		Data: []manifest.Data{
			manifest.In("the configuration", manifest.Access, "config"),
			manifest.In("roles", manifest.Access, "role"),
			manifest.In("used OIDC states", manifest.External, "spent"),
		},
		Routes: manifest.Routes{
			manifest.Configures:                  {"role"},
			manifest.Configures | manifest.Calls: {"config"},
			manifest.Other | manifest.Calls:      {"explain", "oidc/auth_url"},
			manifest.Issues | manifest.Verifies:  {"login", "oidc"},
		},
		Jobs: []manifest.Job{},
	}
}

// Outward implements engine.Outward.
func (b *Backend) Outward() []engine.Staying { return manifest.Outward(b) }
