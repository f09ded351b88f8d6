// Package incidents is the feature of incident response. core/incidents has its routes and its job.
package incidents

import (
	"github.com/conclave-secrets/conclave/core/incidents"
	"github.com/conclave-secrets/conclave/core/internal/feature"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/internal/leader/jobs"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
)

func Feature() feature.Feature {
	return feature.Feature{
		Routes: feature.Tables{incidents.Routes},
		Manifest: manifest.Manifest{
			Name:        "incidents",
			Credentials: []manifest.Credential{},
			Data:        []manifest.Data{feature.Spaces("incidents, and the list of credentials that cannot be revoked", manifest.External, txn.SpaceIncident)},
			Routes:      manifest.Routes{manifest.Other: {"incidents"}},
			Changes:     manifest.Changes{Harmless: []string{"incidents/+/evaluate"}},
			Jobs:        []manifest.Job{jobs.Incidents},
			Paths: []manifest.Path{
				{Name: "the steps of open incidents", OnMove: manifest.Follows, OnDisable: manifest.Unaffected},
			},
			Shortcuts: []manifest.Shortcut{feature.Reports("incidents")},
		},
		Steps: func(l feature.Leader) jobs.Steps {
			return jobs.Steps{jobs.Incidents.Name: incidents.NewDriver(l.Pipeline, l.Now).Job()}
		},
	}
}
