// Package projects is the feature of projects and their roles.
package projects

import (
	"github.com/conclave-secrets/conclave/core/internal/feature"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
)

func Feature() feature.Feature {
	return feature.Feature{
		Routes: feature.Tables{projectRoutes},
		Manifest: manifest.Manifest{
			Name:        "projects",
			Credentials: []manifest.Credential{},
			Data:        []manifest.Data{}, // a project consists of the policies of its roles
			Routes:      manifest.Routes{manifest.Configures: {"projects"}},
			Jobs:        []manifest.Job{},
			Paths:       []manifest.Path{},
		},
	}
}

// none is an empty response.
type none struct{}
