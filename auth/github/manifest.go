package github

import (
	"github.com/conclave-secrets/conclave/internal/manifest"
)

// Manifest implements manifest.Declarer.
func (*Backend) Manifest(map[string]string) manifest.Manifest {
	return manifest.Manifest{
		Traits: manifest.Traits{Login: manifest.Login{Users: manifest.People}},
		Data: []manifest.Data{
			manifest.In("the configuration", manifest.Access, "config"),
			manifest.Records(teams, manifest.Access),
			manifest.Records(users, manifest.Access),
			manifest.In("the users' tokens, for renewals", manifest.Access, "credential"),
		},
		Routes: manifest.Routes{
			manifest.Configures:                  {"map"},
			manifest.Configures | manifest.Calls: {"config"},
			manifest.Issues | manifest.Calls:     {"login"},
		},
		Jobs: []manifest.Job{},
	}
}
