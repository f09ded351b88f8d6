package aws

import (
	"github.com/conclave-secrets/conclave/engine/internal/provision"
	"github.com/conclave-secrets/conclave/internal/manifest"
)

const kindSession = "STS session"

// Manifest implements manifest.Declarer.
func (b backend) Manifest(map[string]string) manifest.Manifest {
	return manifest.Manifest{
		Credentials: []manifest.Credential{
			manifest.Leased("IAM user", "creds", "sts"),
			manifest.Irrevocable(kindSession, "AWS cannot revoke it: deny it in IAM with a policy on aws:TokenIssueTime, as 'Revoke active sessions' does",
				"creds", "sts"),
			manifest.Rotated("access key of a static role", "static-creds"),
			manifest.Configured("root access key", "rotate it at config/rotate-root", manifest.Fields(configPath, "config/root", "secret_key")).
				RotatedAt("config/rotate-root"),
		},
		Data: append(statics.Data(),
			provision.Data(),
			manifest.Records(roles, manifest.Access),
			manifest.Data{Name: "the root credential", Class: manifest.Access | manifest.External, Dir: configPath, Kind: "config", Path: "config/root"},
			manifest.In("the rotation of the root key", manifest.External, rootPath...),
			manifest.In("the TTLs of IAM users", manifest.Access, leasePath...),
		),
		Routes: manifest.Routes{
			manifest.Configures:                                     {"roles", "config/lease"},
			manifest.Configures | manifest.Calls:                    {"config", "static-roles", "rotate-role"},
			manifest.Issues | manifest.ReadsSecret | manifest.Calls: {"creds", "sts"},
			manifest.ReadsSecret:                                    {"static-creds"},
			manifest.Other:                                          {"rotation"},
		},
		Shortcuts: manifest.RotationStatus("static-roles"),
		Jobs: []manifest.Job{
			{Name: "aws-rotation", Reach: manifest.Outside, When: "when a rotation is due",
				Does: "rotates the root key and the keys of static roles"},
			{Name: "aws-cleanup", Reach: manifest.Outside, Reason: provision.WakePrefix, When: "after a request that did not finish",
				Does: "removes what an interrupted request has created"},
		},
		Paths: append(manifest.Rotations(eachRotation, retire), provision.Path(b)),
	}
}
