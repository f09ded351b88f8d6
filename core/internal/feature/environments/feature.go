// Package environments is the feature of variables, change requests and personal overrides. Package workspace implements it.
package environments

import (
	"github.com/conclave-secrets/conclave/core/internal/feature"
	"github.com/conclave-secrets/conclave/core/internal/feature/environments/workspace"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
)

// Feature has the personal overrides. Package kv declares what environments store in its mounts, and change requests are
// approval requests.
func Feature() feature.Feature {
	return feature.Feature{
		Routes: feature.Tables{workspace.Routes},
		Manifest: manifest.Manifest{
			Name:        "environments",
			Credentials: []manifest.Credential{workspace.ProposedValues(), workspace.Overrides()},
			Data: []manifest.Data{
				manifest.In("personal overrides", manifest.External, workspace.OverridesDir),
				manifest.In("which environments must not be empty", manifest.Access, workspace.PopulatedRecord), // it belongs with the projects' roles
			},
			Routes: manifest.Routes{
				manifest.Other:      {"environments", "change-requests", "references", "revert-fields", "variables"},
				manifest.Configures: {"projects/+/protection"},
			},
			// Each write of a secret that these make has an audit record of its own.
			Changes: manifest.Changes{Harmless: []string{"environments/+", "environments/+/+/rollback", "environments/+/+/services/+/rollback",
				"change-requests/+/apply", "revert-fields/+"}},
			Jobs: []manifest.Job{},
			Paths: []manifest.Path{
				{Name: "environments with variables", OnMove: manifest.Follows, OnDisable: manifest.Deleted},
				{Name: "references within a mount", OnMove: manifest.Follows, OnDisable: manifest.Deleted},
				{Name: "the readers of environments that depend on a mount", OnMove: manifest.Named, OnDisable: manifest.Named,
					Last: true, Moved: workspace.MountChanged, Disabled: workspace.MountChanged},
			},
			Restoring:      workspace.Restoring,
			Violations:     workspace.Violations,
			Suspended:      workspace.Suspended,
			DependsOn:      workspace.DependsOn,
			SecretsChanged: workspace.SecretsChanged,
		},
	}
}
