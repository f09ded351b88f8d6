package transit

import (
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/manifest"
)

// Manifest implements manifest.Declarer.
func (Backend) Manifest(map[string]string) manifest.Manifest {
	return manifest.Manifest{
		Data: []manifest.Data{
			manifest.Records(keys, manifest.Access|manifest.External),
			manifest.In("settings", manifest.External, settingsPath...),
			manifest.In("the wrapping key", manifest.External, wrappingPath...),
		},
		Routes: manifest.Routes{
			manifest.Configures:  {"keys", "config", "cache-config", "restore"},
			manifest.ReadsSecret: {"export", "backup"},
			manifest.Other:       {"encrypt", "decrypt", "rewrap", "datakey", "sign", "verify", "hmac", "hash", "random", "wrapping_key"},
		},
		Jobs: []manifest.Job{
			{Name: "transit-rotation", Reach: manifest.Inside, When: "when a rotation is due",
				Does: "rotates keys that have auto_rotate_period"},
		},
	}
}

// Outward implements engine.Outward.
func (b Backend) Outward() []engine.Staying { return manifest.Outward(b) }
