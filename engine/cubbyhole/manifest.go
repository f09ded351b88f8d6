package cubbyhole

import (
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
	"github.com/conclave-secrets/conclave/internal/plugin/safeguard"
)

// Manifest implements manifest.Declarer.
func (Backend) Manifest(map[string]string) manifest.Manifest {
	return manifest.Manifest{
		Credentials: []manifest.Credential{
			{Name: "value", Cause: manifest.Personal, Expiry: manifest.AfterTTL, Revocation: manifest.ByCore, Storage: manifest.Unmatched},
		},
		Data: []manifest.Data{
			manifest.In("the values of each token", manifest.Access),
		},
		Routes: manifest.Routes{
			manifest.Other: {"+"},
		},
		Changes:    manifest.Changes{Harmless: []string{"+"}},
		Jobs:       []manifest.Job{},
		Paths:      []manifest.Path{},
		Safeguards: []safeguard.Safeguard{},
	}
}
