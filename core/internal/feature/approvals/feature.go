// Package approvals is the feature of approval requests and temporary access. With its routes below sys/control-group, users list,
// approve, reject and withdraw them. core/approvals stores them, and core/approval.go checks each request that needs an approval.
package approvals

import (
	"github.com/conclave-secrets/conclave/core/internal/feature"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
)

func Feature() feature.Feature {
	return feature.Feature{
		Routes: feature.Tables{Routes},
		Manifest: manifest.Manifest{
			Name:        "approvals",
			Credentials: []manifest.Credential{},
			Data:        []manifest.Data{feature.Spaces("requests and temporary grants", manifest.External, txn.SpaceApproval)},
			Routes:      manifest.Routes{manifest.Configures: {"config/control-group", "control-group/offers"}, manifest.Other: {"control-group"}},
			Changes:     manifest.Changes{Harmless: []string{"control-group/access", "control-group/refuse", "control-group/withdraw"}},
			Jobs:        []manifest.Job{},
			Paths:       []manifest.Path{},
			Shortcuts: []manifest.Shortcut{
				{Routes: []string{"write control-group/offers"}, Scope: manifest.UnlessNamed,
					Operations: []manifest.Operation{{Verb: engine.VerbWrite, Path: "/identity/group", Parameters: map[string]any{"policies": manifest.AnyValue{}}}}},
			},
		},
	}
}
