package externalca

import (
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/manifest"
)

// Manifest implements manifest.Declarer.
func (Backend) Manifest(map[string]string) manifest.Manifest {
	return manifest.Manifest{
		Data: []manifest.Data{
			manifest.Records(roles, manifest.Access|manifest.External),
			manifest.Records(accounts, manifest.Access|manifest.External),
			manifest.Records(rfc2136Providers, manifest.Access|manifest.External),
			manifest.Records(route53Providers, manifest.Access|manifest.External),
			manifest.Records(webhookProviders, manifest.Access|manifest.External),
			manifest.In("credentials of accounts and DNS providers", manifest.Access|manifest.External, "credential"),
			{Name: "certificates", Class: manifest.Access | manifest.External, Dir: engine.Path{certificateDir}, Kind: "certificate", Path: "certificates"},
			manifest.In("versions of certificates, with their keys", manifest.Access|manifest.External, "version"),
		},
		Routes: manifest.Routes{
			manifest.Configures:                  {"role"},
			manifest.Configures | manifest.Calls: {"config", "certificates"},
			manifest.ReadsSecret:                 {"data"},
		},
		Jobs: []manifest.Job{
			{Name: "externalca-renewal", Reach: manifest.Outside, When: "when a certificate is requested or due for renewal",
				Does: "orders and renews certificates"},
		},
	}
}

// Outward implements engine.Outward.
func (b Backend) Outward() []engine.Staying { return manifest.Outward(b) }
