package totp

import (
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/manifest"
)

// Manifest implements manifest.Declarer.
func (Backend) Manifest(map[string]string) manifest.Manifest {
	return manifest.Manifest{
		Data: []manifest.Data{
			manifest.Records(keys, manifest.Access|manifest.External),
		},
		Routes: manifest.Routes{
			manifest.Configures:  {"keys"},
			manifest.ReadsSecret: {"read code"},
			manifest.Other:       {"write code"},
		},
		Jobs: []manifest.Job{},
	}
}

// Outward implements engine.Outward.
func (b Backend) Outward() []engine.Staying { return manifest.Outward(b) }
