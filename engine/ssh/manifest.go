package ssh

import (
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/engine/internal/unstored"
	"github.com/conclave-secrets/conclave/internal/access/issued"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
)

// Manifest implements manifest.Declarer.
func (*Backend) Manifest(map[string]string) manifest.Manifest {
	return manifest.Manifest{
		Credentials: []manifest.Credential{
			{Name: issued.SSHCertificate, Routes: []string{"sign", "issue"},
				Cause: manifest.Personal, Expiry: manifest.AfterTTL, Revocation: manifest.ByMount, Storage: manifest.NotStored},
			{Name: "SSH host certificate", Routes: []string{"sign", "issue"},
				Cause: manifest.Service, Expiry: manifest.Inventoried, Revocation: manifest.ByMount, Storage: manifest.NotStored},
			{Name: kindUnstored, Routes: []string{"sign", "issue"},
				Cause: manifest.Unrecorded, Expiry: manifest.AfterTTL, Revocation: manifest.ByHand, Storage: manifest.NotStored,
				Advice: "its role has or had no_store, so it stays valid: revoke it with 'conclave ssh revoke --key-id', or replace the CA key; " +
					"one key id covers all of a login's certificates only if key_id_format is {{requester_login}} and users cannot set key_id"},
			{Name: kindImportedKey, Cause: manifest.Service, Expiry: manifest.NoExpiry, Revocation: manifest.ByHand, Storage: manifest.Unmatched,
				Advice: "a copy of it signs certificates that hosts accept: make another key the default with 'conclave ssh issuer create' and " +
					"'conclave ssh issuer default', and remove this one with 'conclave ssh issuer delete'"},
			manifest.Configured("CA's private key", "create another issuer, and delete this one", nil),
		},
		Data: []manifest.Data{
			manifest.Records(roles, manifest.Access|manifest.External),
			{Name: "issuers", Class: manifest.Access | manifest.External, Dir: engine.Path{issuers.Dir}, Kind: issuers.What, Path: issuers.Path,
				DormantIf: configPath},
			manifest.In("public keys of issuers", manifest.Access|manifest.External, "public"),
			manifest.In("settings", manifest.Access|manifest.External, configPath...),
			manifest.In("the reservation of a CA key", manifest.External, reservationPath...),
			{Name: "certificates", Class: manifest.External, Dir: engine.Path{"cert"}, Cumulative: true, Outlives: true, Lost: lostCertificate},
			manifest.In("the newest certificate of each subject", manifest.External, "subject").WithLost(manifest.Implied),
			{Name: "revoked certificates", Class: manifest.External, Dir: revokedDir, Cumulative: true, Outlives: true, Lost: lostSerial},
			{Name: "revoked keys", Class: manifest.External, Dir: revokedKeyDir, Cumulative: true, Outlives: true, Lost: lostKey},
			{Name: "revoked key ids", Class: manifest.External, Dir: revokedIDDir, Cumulative: true, Outlives: true, Lost: lostKeyID},
			unstored.Data(),
			manifest.Outliving(manifest.In("the version of the KRL", manifest.External, revisionPath...)).WithLost(manifest.Implied),
		},
		Leftovers: []manifest.Leftover{manifest.Outlived(manifest.Unsearchable("certificates and revocations", issuers.Dir,
			"Those certificates are valid until they expire, and the KRL no longer has those revocations: repeat them."))},
		RevocationsMatter: manifest.IfRecords(revokedDir, revokedKeyDir, revokedIDDir),
		Routes: manifest.Routes{
			manifest.Configures:                    {"config", "issuers", "roles", "revoke"},
			manifest.Issues:                        {"sign"},
			manifest.Issues | manifest.ReadsSecret: {"issue"},
			manifest.Other:                         {"certs", "krl", "public_key", "trust", "trusted_keys"},
		},
		Shortcuts: []manifest.Shortcut{ // Vault changes the CA key only at config/ca
			{Routes: []string{"write issuers"}, Scope: manifest.Granted,
				Operations: []manifest.Operation{{Verb: engine.VerbWrite, Path: "config/ca", Forwards: true}}},
			{Routes: []string{"delete issuers"}, Scope: manifest.Granted, Operations: []manifest.Operation{{Verb: engine.VerbDelete, Path: "config/ca"}}},
			{Routes: []string{"write " + reservationRoute, "delete " + reservationRoute}, Scope: manifest.Granted,
				Operations: []manifest.Operation{{Verb: engine.VerbWrite, Path: "config/ca"}}},
			manifest.IssueAsSign("public_key", "issue"),
		},
		Audit:      manifest.Audit{Public: []string{"key_id", "valid_principals"}},
		Changes:    manifest.Changes{Records: []string{"roles/+"}},
		Safeguards: safeguards(),
		Jobs:       []manifest.Job{},
		Paths: []manifest.Path{
			{Name: "the paths from which hosts get the CA keys and the KRL", OnMove: manifest.Served, OnDisable: manifest.Named,
				Serves: func(r *engine.Route) bool { return r.Public || r.Path == "trust" }, // it needs a token only because a watch does
				Disabled: manifest.IfAny(issuers.Dir, manifest.Reference{Kind: "CA", Path: "issuers",
					Detail: "hosts keep the last CA keys and KRL, so certificates stay valid until they expire: remove the keys from TrustedUserCAKeys"})},
			{Name: "the hosts that renew their certificates", OnMove: manifest.Named, OnDisable: manifest.Unaffected,
				Moved: manifest.IfAny(roles.Dir, manifest.Reference{Kind: "roles", Path: roles.Path,
					Detail: "host certificates are not renewed at the old path: give 'conclave ssh setup-host' the new --mount or --host-mount before they expire"})},
		},
	}
}

// Outward implements engine.Outward.
func (b *Backend) Outward() []engine.Staying { return manifest.Outward(b) }
