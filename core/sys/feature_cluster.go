package sys

import (
	"github.com/conclave-secrets/conclave/core/internal/feature"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/issued"
	"github.com/conclave-secrets/conclave/internal/leader/jobs"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
	"github.com/conclave-secrets/conclave/internal/plugin/tools"
)

func clusterFeature() feature.Feature {
	return feature.Feature{
		Routes: feature.Tables{rotateRoutes, ceremonyRoutes, peerUnsealRoutes, counterRoutes, openapiRoutes, lockedUserRoutes, pluginRoutes,
			toolRoutes, versionRoutes, memberRoutes, nameRoutes, publicURLRoutes, uiRoutes, unsupportedRoutes},
		Manifest: manifest.Manifest{
			Name: "cluster and keys",
			Credentials: []manifest.Credential{
				{Name: "root token", Routes: []string{"generate-root", "generate-root-token"},
					Cause: manifest.Unrecorded, Expiry: manifest.NoExpiry, Revocation: manifest.ByCore, Storage: manifest.NotStored},
				{Name: "unseal key share", Cause: manifest.Unrecorded, Expiry: manifest.NoExpiry, Revocation: manifest.ByHand, Storage: manifest.NotStored,
					Advice: "run 'conclave operator rekey'"},
				{Name: issued.JoinToken, Cause: manifest.Service, Expiry: manifest.AfterTTL, Revocation: manifest.ByCore, Storage: manifest.NotStored,
					Advice: "remove any member that has joined with it"},
			},
			Data: []manifest.Data{
				feature.Spaces("data keys, the cluster's CA, the gossip key, adoptions and drills", manifest.External, txn.SpaceAuthority, txn.SpaceCeremony),
				feature.Spaces("join tokens", manifest.Access, txn.SpaceAdmission),
				feature.Spaces("idempotency records", manifest.Content, txn.SpaceReceipt),
			},
			Routes: manifest.Routes{
				manifest.Configures:                         {"adopt", "config/names", "config/public-url", "members", "rewrap", "rotate"},
				manifest.Configures | manifest.CallsMembers: {"rekey", "rotate/root", "peer-unseal"},
				manifest.Issues:                             {"generate-root", "generate-root-token"},
				manifest.Other:                              {"config", "internal", "key-status", "leases/count", "locked-users", "namespaces", "plugins", "tools", "version-history"},
			},
			Shortcuts:  []manifest.Shortcut{{Routes: []string{"config/public-url"}, Of: namesOperation}},
			Safeguards: keySafeguards(),
			Jobs:       []manifest.Job{jobs.DataKey, jobs.Rewrap, jobs.GossipKey, jobs.ClusterCA, jobs.Version},
			Paths:      []manifest.Path{},
		},
	}
}

func toolRoutes() []engine.Route { return tools.Routes("tools/") }
