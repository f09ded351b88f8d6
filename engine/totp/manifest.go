package totp

import (
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
	"github.com/conclave-secrets/conclave/internal/plugin/safeguard"
)

// Manifest implements manifest.Declarer.
func (Backend) Manifest(map[string]string) manifest.Manifest {
	return manifest.Manifest{
		Credentials: []manifest.Credential{
			manifest.Configured("TOTP secret", "enroll again at the service, and write the new key",
				manifest.Fields(engine.Path{keys.Dir}, keys.Path+"/", "secret")),
			{Name: "TOTP code", Routes: []string{"read code"},
				Cause: manifest.Unrecorded, Expiry: manifest.AfterTTL, Revocation: manifest.ByHand, Storage: manifest.NotStored,
				Advice: "end the sessions that it has opened at the service"},
		},
		Data: []manifest.Data{
			manifest.Records(keys, manifest.Access|manifest.External),
		},
		Leftovers: []manifest.Leftover{manifest.Unsearchable("keys", keys.Dir,
			"Enroll again where a code is rejected.")},
		Changes: manifest.Changes{Harmless: []string{"code/+"}},
		Routes: manifest.Routes{
			manifest.Configures:  {"keys"},
			manifest.ReadsSecret: {"read code"},
			manifest.Other:       {"write code"},
		},
		Safeguards: []safeguard.Safeguard{},
		Jobs:       []manifest.Job{},
		Paths:      []manifest.Path{},
	}
}

// Outward implements engine.Outward.
func (b Backend) Outward() []engine.Staying { return manifest.Outward(b) }
