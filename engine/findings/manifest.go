package findings

import (
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
	"github.com/conclave-secrets/conclave/internal/plugin/safeguard"
)

// Manifest implements manifest.Declarer.
func (Backend) Manifest(map[string]string) manifest.Manifest {
	return manifest.Manifest{
		Credentials: []manifest.Credential{},
		Data: []manifest.Data{
			{Name: "scanned sources", Class: manifest.Content, Dir: engine.Path{dirSources}, Kind: "source", Path: "sources"},
			manifest.In("findings", manifest.Content, dirPages),
		},
		Routes: manifest.Routes{
			manifest.Other: {"finding", "report", "search", "sources", "summary"},
		},
		Safeguards: []safeguard.Safeguard{},
		Jobs:       []manifest.Job{},
		Paths:      []manifest.Path{},
	}
}
