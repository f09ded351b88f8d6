// Package projects is the feature of projects and their roles.
package projects

import (
	"github.com/conclave-secrets/conclave/core"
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
			Paths: []manifest.Path{
				{Name: "the projects in a mount", OnMove: manifest.Named, OnDisable: manifest.Named,
					Moved: core.References(inMount), Disabled: core.References(inMount)},
			},
		},
	}
}

func inMount(c *core.Call, change *manifest.Change) (*[]manifest.Reference, error) {
	var found []manifest.Reference
	all, err := c.Rights.Projects()
	for _, p := range all {
		if p.Mount != change.From {
			continue
		}
		detail := "its roles stay, and apply to the next mount there: remove them with 'conclave project delete " + p.Name + "'"
		if change.To != "" {
			detail = "its roles and environments work again after 'conclave api write sys/projects/" + p.Name + " mount=" + change.To + "'"
		}
		found = append(found, manifest.Reference{Kind: "project", Path: "projects/" + p.Name, Detail: detail})
	}
	return &found, err
}

// none is an empty response.
type none struct{}
