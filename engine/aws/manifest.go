package aws

import (
	"context"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/engine/internal/provision"
	"github.com/conclave-secrets/conclave/engine/internal/staticrole"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
)

const kindSession = "STS session"

// Manifest implements manifest.Declarer.
func (b backend) Manifest(map[string]string) manifest.Manifest {
	return manifest.Manifest{
		Credentials: []manifest.Credential{
			manifest.Leased("IAM user", "creds", "sts"),
			manifest.Irrevocable(kindSession, "AWS cannot revoke it: deny it in IAM with a policy on aws:TokenIssueTime, as 'Revoke active sessions' does",
				"creds", "sts"),
			manifest.Rotated("access key of a static role", "static-creds").WithReferable("access_key", "secret_key"),
			manifest.Configured("root access key", "rotate it at config/rotate-root", manifest.Fields(configPath, "config/root", "secret_key")).
				RotatedAt("config/rotate-root"),
		},
		Data: append(statics.Data(),
			provision.Data(),
			manifest.Records(roles, manifest.Access),
			manifest.Data{Name: "the root credential", Class: manifest.Access | manifest.External, Dir: configPath, Kind: "config", Path: "config/root",
				Needs: map[string]string{"connection": "/connections"}},
			manifest.In("the rotation of the root key", manifest.External, rootPath...),
			manifest.In("the TTLs of IAM users", manifest.Access, leasePath...),
		),
		RevocationsMatter: staticrole.ReleasesMatter,
		Leftovers: []manifest.Leftover{statics.Leftover(),
			manifest.Configuration("a rotated root key", configPath, "config/root", "access_key=ID secret_key=-", examineRoot),
			manifest.Unsearchable("IAM users", roles.Dir,
				"They never expire: compare the users in IAM that match username_template with the leases of this mount, and delete the others.")},
		Routes: manifest.Routes{
			manifest.Configures:                                     {"roles", "config/lease"},
			manifest.Configures | manifest.Calls:                    {"config", "static-roles", "rotate-role", "undo-rotation"},
			manifest.Issues | manifest.ReadsSecret | manifest.Calls: {"creds", "sts"},
			manifest.ReadsSecret:                                    {"static-creds"},
			manifest.Other:                                          {"rotation"},
		},
		Shortcuts: append(manifest.StaticRoles("static-roles"), sameAs("sts", "creds"), sameAs("creds", "sts")),
		Changes: manifest.Changes{
			Settings: []string{"config/lease"},
			Records:  []string{"roles/+"},
			Harmless: []string{"rotate-role/+", "config/rotate-root"},
		},
		Safeguards: safeguards(),
		Jobs: []manifest.Job{
			{Name: "aws-rotation", Reach: manifest.Outside, When: "when a rotation is due",
				Does: "rotates the root key and the keys of static roles"},
			{Name: "aws-cleanup", Reach: manifest.Outside, Reason: provision.WakePrefix, When: "after a request that did not finish",
				Does: "removes what an interrupted request has created"},
		},
		Paths: append(manifest.Rotations(eachRotation, retire), provision.Path(b)),
	}
}

func examineRoot(c *engine.Call) (string, error) {
	a, err := openAPI(c)
	if err != nil || a.config.SecretKey == "" {
		return "", err
	}
	return manifest.Rejected(c, a.config, func(ctx context.Context) error {
		_, err := a.accountID(ctx)
		return err
	}, "Replace the user's access keys in IAM, and write the new one here.")
}
