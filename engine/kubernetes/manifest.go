package kubernetes

import (
	"github.com/conclave-secrets/conclave/engine/internal/provision"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
	"github.com/conclave-secrets/conclave/internal/plugin/safeguard"
)

const kindUnbound = "unbound Kubernetes token"

// Manifest implements manifest.Declarer.
func (b backend) Manifest(map[string]string) manifest.Manifest {
	return manifest.Manifest{
		Credentials: []manifest.Credential{
			manifest.Leased("service account token", "creds"),
			manifest.Irrevocable(kindUnbound, "Kubernetes cannot revoke it: delete and recreate its service account, or remove its role bindings", "creds"),
			manifest.Configured("engine's token", manifest.Reconfigure, manifest.Fields(configPath, "config", "service_account_jwt")),
		},
		Data: []manifest.Data{
			provision.Data(),
			manifest.Records(roles, manifest.Access),
			{Name: "the configuration", Class: manifest.Access | manifest.External, Dir: configPath, Kind: "config", Path: "config",
				Needs: map[string]string{"connection": "/connections"}},
		},
		Leftovers: []manifest.Leftover{manifest.Unsearchable("service accounts, roles and bindings", roles.Dir,
			"They have the label app.kubernetes.io/managed-by=conclave: delete those without a lease. Their tokens expire by themselves.")},
		Routes: manifest.Routes{
			manifest.Configures: {"config", "roles"},
			manifest.Issues | manifest.ReadsSecret | manifest.Calls: {"creds"},
		},
		Changes:    manifest.Changes{Records: []string{"roles/+"}},
		Safeguards: []safeguard.Safeguard{},
		Jobs: []manifest.Job{
			{Name: "kubernetes-cleanup", Reach: manifest.Outside, When: "after a request that did not finish",
				Does: "removes what an interrupted request has created"},
		},
		Paths: []manifest.Path{provision.Path(b)},
	}
}
