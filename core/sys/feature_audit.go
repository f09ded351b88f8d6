package sys

import (
	"github.com/conclave-secrets/conclave/core/internal/feature"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
)

func auditFeature() feature.Feature {
	return feature.Feature{
		Routes: feature.Tables{auditRoutes, headerRoutes},
		Manifest: manifest.Manifest{
			Name:        "audit log",
			Credentials: []manifest.Credential{},
			Data: []manifest.Data{
				feature.Spaces("the anchors of audit logs", manifest.External, txn.SpaceAnchor),
				feature.CountedSpace("audit devices that were enabled through the API", "audit device", manifest.Content, txn.SpaceDevice),
			},
			Routes:     manifest.Routes{manifest.Configures: {"audit", "config/auditing"}, manifest.Other: {"audit-hash"}},
			Safeguards: auditSafeguards(),
			Jobs:       []manifest.Job{},
			Paths:      []manifest.Path{},
			Shortcuts: []manifest.Shortcut{
				feature.Reports("audit/search", "audit/records", "audit/activity"),
				{Routes: []string{"audit/records", "audit/activity", "audit/status"},
					Operations: []manifest.Operation{{Verb: engine.VerbRead, Path: "audit/search"}}},
			},
		},
	}
}
