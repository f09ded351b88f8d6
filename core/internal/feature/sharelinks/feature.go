// Package sharelinks is the feature that lists and revokes share links.
package sharelinks

import (
	"github.com/conclave-secrets/conclave/core/internal/feature"
	"github.com/conclave-secrets/conclave/internal/access/issued"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
)

func Feature() feature.Feature {
	return feature.Feature{
		Routes: feature.Tables{linkRoutes},
		Manifest: manifest.Manifest{
			Name: "share links",
			Credentials: []manifest.Credential{
				{Name: issued.Link, Cause: manifest.Personal, Expiry: manifest.AfterTTL, Revocation: manifest.ByCore, Storage: manifest.Unmatched},
			},
			Data:    []manifest.Data{}, // a link is a wrapped response
			Routes:  manifest.Routes{manifest.Other: {"wrapping/links", "wrapping/revoke"}},
			Changes: manifest.Changes{Harmless: []string{"wrapping/revoke"}},
			Jobs:    []manifest.Job{},
			Paths:   []manifest.Path{},
		},
	}
}

// none is an empty response.
type none struct{}
