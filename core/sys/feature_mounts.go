package sys

import (
	"github.com/conclave-secrets/conclave/core/internal/feature"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/leader/jobs"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
)

func mountFeature() feature.Feature {
	return feature.Feature{
		Routes: feature.Tables{passwordRoutes, mountRoutes, leaseRoutes},
		Manifest: manifest.Manifest{
			Name:        "mounts and leases",
			Credentials: []manifest.Credential{},
			Data: []manifest.Data{
				feature.Spaces("the mount table", manifest.Content, txn.SpaceMount, txn.SpaceSecret),
				feature.Spaces("leases and wake-ups", manifest.Content, txn.SpaceLease, txn.SpaceExpiry, txn.SpaceWake),
				feature.CountedSpace("password policies", "password-policy", manifest.Content, txn.SpacePassword),
			},
			Routes: manifest.Routes{
				manifest.Configures:             {"mounts", "auth", "remount", "policies/password"},
				manifest.Other:                  {"internal/ui/mounts", "leases", "revoke", "revoke-force", "revoke-prefix"},
				manifest.Other | manifest.Calls: {"leases/renew", "renew"},
			},
			Jobs: []manifest.Job{jobs.Revocation, jobs.DisabledMounts, jobs.RevokedTokens},
			Paths: []manifest.Path{
				{Name: "leases", OnMove: manifest.Follows, OnDisable: manifest.Ended},
			},
			Shortcuts: []manifest.Shortcut{
				{Routes: []string{"leases/tree", "leases/tree-accessor"}, Scope: manifest.UnlessNamed,
					Operations: []manifest.Operation{{Verb: engine.VerbList, Path: "leases/lookup/*"}}},
			},
		},
	}
}
