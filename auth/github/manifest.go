package github

import (
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
	"github.com/conclave-secrets/conclave/internal/plugin/safeguard"
)

// Manifest implements manifest.Declarer.
func (*Backend) Manifest(map[string]string) manifest.Manifest {
	return manifest.Manifest{
		Login: manifest.Login{Users: manifest.People},
		Credentials: []manifest.Credential{
			manifest.LoginToken("login"),
			manifest.Configured("user's personal access token", "have its user revoke it at GitHub", userTokens),
		},
		Data: []manifest.Data{
			manifest.In("the configuration", manifest.Access, "config"),
			manifest.Records(teams, manifest.Access),
			manifest.Records(users, manifest.Access),
			manifest.In("the users' tokens, for renewals", manifest.Access, "credential"),
		},
		Routes: manifest.Routes{
			manifest.Configures:                  {"map"},
			manifest.Configures | manifest.Calls: {"config"},
			manifest.Issues | manifest.Verifies:  {"login"},
		},
		Safeguards: []safeguard.Safeguard{},
		Jobs:       []manifest.Job{},
		Paths:      []manifest.Path{},
	}
}

// userTokens reports them all at the path login, because no route has their records.
func userTokens(c *engine.Call, visit func(path, field, value string)) error {
	return manifest.Fields(credentialPath("")[:1], "/", "token")(c, func(_, field, value string) { visit("login", field, value) })
}
