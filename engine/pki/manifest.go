package pki

import (
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/engine/internal/unstored"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
)

// Manifest implements manifest.Declarer.
func (*Backend) Manifest(map[string]string) manifest.Manifest {
	return manifest.Manifest{
		Credentials: credentialKinds(),
		Data:        recordKinds(),
		Leftovers: []manifest.Leftover{manifest.Outlived(manifest.Unsearchable("certificates and revocations", issuerDir,
			"Revoke those certificates again, by their PEM if they are unknown here. Clients may ignore the CRL until its number exceeds the original's."))},
		RevocationsMatter: revocationsMatter,
		Routes: manifest.Routes{
			manifest.Configures: {"config", "roles", "issuer", "issuers", "key", "keys", "root", "intermediate", "eab",
				"early-renewals", "revoke", "revoke-with-key", "tidy", "acme/mgmt", "certs/import"},
			manifest.Configures | manifest.ReadsSecret: {"root/generate", "root/rotate", "intermediate/generate", "issuers/generate", "keys/generate"},
			manifest.Issues:                        {"*/sign/+", "*/sign-verbatim", "*/sign-intermediate", "*/sign-self-issued", "*/acme/+", "*/acme/new-eab"},
			manifest.Issues | manifest.ReadsSecret: {"*/issue/+"},
			manifest.Other: {"ca", "ca_chain", "cert", "certs", "crl", "ocsp", "tidy-status",
				"*/acme/directory", "*/acme/new-nonce", "*/acme/renewal-info"},
		},
		Shortcuts: shortcuts,
		Audit:     auditDeclaration(),
		Changes: manifest.Changes{
			Settings:   []string{"config/crl", "config/urls", "config/acme", "config/cluster", "config/issuers", "config/auto-tidy"},
			Records:    []string{"roles/+"},
			Harmless:   []string{"tidy", "crl/rotate"},
			Afterwards: map[string]string{"eab_policy": "certificates that were ordered without a binding key have no known requester: review 'conclave pki list --mount $mount'"},
		},
		Safeguards: safeguards(),
		Jobs: []manifest.Job{
			{Name: "pki-tidy", Reach: manifest.Inside, When: "on request, at the interval of auto-tidy, and after a restore",
				Does: "removes expired certificates, and updates CRLs and chains"},
			{Name: "pki-lease", Reach: manifest.Inside, Reason: wakeLease, When: "when the lease of a certificate ends",
				Does: "revokes the certificate, unless it has expired"},
			{Name: "pki-acme", Reach: manifest.Outside, Reason: wakeChallenge, When: "when a client responds to a challenge",
				Does: "validates ACME challenges"},
		},
		Paths: []manifest.Path{
			{Name: "the URLs for new certificates and for ACME", OnMove: manifest.Rewritten, OnDisable: manifest.Deleted, Moved: moveURLs},
			{Name: "the CRL, OCSP, CA and ACME URLs that certificates and clients have", OnMove: manifest.Served, OnDisable: manifest.Named,
				Serves: func(r *engine.Route) bool { return r.Open },
				Disabled: manifest.IfAny(issuerDir, manifest.Reference{Kind: "CA", Path: "issuers",
					Detail: "certificates stay valid until they expire, but cannot be revoked, and their CRL and OCSP URLs stop working: remove the CA from trust stores"})},
			{Name: "the clients that request certificates without ACME", OnMove: manifest.Named, OnDisable: manifest.Unaffected,
				Moved: manifest.IfAny(roles.Dir, manifest.Reference{Kind: "roles", Path: roles.Path,
					Detail: "certificates are not renewed at the old path: give 'conclave pki renew' the new --mount, and other clients the new path"})},
		},
	}
}

func credentialKinds() []manifest.Credential {
	return []manifest.Credential{
		{Name: kindCertificate, Routes: []string{"*/issue/+", "*/sign/+", "*/sign-verbatim"},
			Cause: manifest.Service, Expiry: manifest.Inventoried, Revocation: manifest.ByMount, Storage: manifest.NotStored,
			Advice: "'conclave pki revoke' revokes it alone"},
		{Name: kindUnstored, Routes: []string{"*/issue/+", "*/sign/+"},
			Cause: manifest.Unrecorded, Expiry: manifest.AfterTTL, Revocation: manifest.ByHand, Storage: manifest.NotStored,
			Advice: "its role has or had no_store: revoke it by its PEM, or replace its issuer"},
		manifest.Leased("TLS certificate of a role with generate_lease", "*/issue/+", "*/sign/+"),
		{Name: kindCA, Routes: []string{"*/sign-intermediate", "*/sign-self-issued"},
			Cause: manifest.Service, Expiry: manifest.Inventoried, Revocation: manifest.ByHand, Storage: manifest.NotStored,
			Advice: "all certificates below it depend on it: revoke it if someone else may have its key"},
		{Name: kindAccount, Routes: []string{"*/acme/+"},
			Cause: manifest.Service, Expiry: manifest.NoExpiry, Revocation: manifest.ByMount, Storage: manifest.NotStored,
			Advice: "writing status=revoked there revokes it alone"},
		{Name: kindEAB, Routes: []string{"*/acme/new-eab"},
			Cause: manifest.Service, Expiry: manifest.NoExpiry, Revocation: manifest.ByMount, Storage: manifest.Unmatched,
			Advice: "deleting it there revokes it alone"},
		{Name: kindCopiedKey, Cause: manifest.Service, Expiry: manifest.NoExpiry, Revocation: manifest.ByHand, Storage: manifest.Unmatched,
			Advice: "a copy of it signs certificates that clients accept: replace its issuers with 'conclave pki rotate', " +
				"revoke them at their parent CA or remove them from trust stores, and then delete them and the key"},
		manifest.Configured("CA's private key", "replace the issuer with 'conclave pki rotate', and open an incident for the old one", nil,
			"root/generate", "root/rotate", "intermediate/generate", "issuers/generate", "keys/generate"),
	}
}

func recordKinds() []manifest.Data {
	return []manifest.Data{
		manifest.Needing(manifest.Records(roles, manifest.Access|manifest.External), "issuer_ref", "issuer"),
		{Name: "issuers", Class: manifest.Access | manifest.External, Dir: engine.Path{issuerDir}, Kind: "issuer", Path: "issuer",
			OnReturn: "if it was the default issuer, write it to config/issuers again", Lost: lostIssuer, Resolve: issuerID},
		{Name: "keys of issuers", Class: manifest.Access | manifest.External, Dir: engine.Path{keyDir}, Kind: "key", Path: "key"},
		manifest.In("settings", manifest.Access|manifest.External, "config"),
		{Name: "certificates", Class: manifest.External, Dir: engine.Path{certificateDir}, Cumulative: true, Outlives: true, Lost: lostCertificate},
		{Name: "the index by expiry", Class: manifest.External, Dir: engine.Path(byExpiry), Cumulative: true, Outlives: true, Lost: manifest.Implied},
		{Name: "the index by name", Class: manifest.External, Dir: engine.Path{"name"}, Cumulative: true, Outlives: true, Lost: manifest.Implied},
		{Name: "the index by holder", Class: manifest.External, Dir: engine.Path{holderDir}, Cumulative: true, Outlives: true, Lost: manifest.Implied},
		{Name: "revocations", Class: manifest.External, Dir: engine.Path{revokedDir}, Cumulative: true, Outlives: true, Lost: manifest.Implied},
		{Name: "CRL numbers", Class: manifest.External, Dir: engine.Path{crlDir}, Cumulative: true, Outlives: true},
		{Name: "the certificates of deleted issuers", Class: manifest.External, Dir: engine.Path{signerDir}, Cumulative: true, Outlives: true, Lost: manifest.Implied},
		manifest.Marks("revoked issuers", revokedIssuerDir),
		unstored.Data(),
		manifest.In("the progress of tidy", manifest.External, "tidy"),
		manifest.In("ACME accounts, orders and nonces", manifest.External, "acme"),
		{Name: "unused EAB keys", Class: manifest.External, Dir: engine.Path{"acme", "eab"}, OnlyCurrent: true},
	}
}

// A path without an issuer or role does not amount to its longer forms. Otherwise a deny on issuer/* or roles/*, which is meant to
// protect their settings, would stop all issuing.
var shortcuts = []manifest.Shortcut{
	{Routes: []string{"early-renewals/+/revoke"}, Operations: []manifest.Operation{
		{Verb: engine.VerbWrite, Path: "revoke", Parameters: map[string]any{"serial_number": manifest.AnyValue{}}}}},
	{Routes: []string{"certs/search", "read early-renewals/+"}, Scope: manifest.UnlessNamed,
		Operations: []manifest.Operation{{Verb: engine.VerbList, Path: "certs"}}},
	{Routes: []string{"certs/import"}, Scope: manifest.Granted, Operations: []manifest.Operation{
		{Verb: engine.VerbWrite, Path: "revoke", Parameters: map[string]any{"certificate": manifest.AnyValue{}}}}},
	{Routes: []string{"write issuer/+/reservation", "delete issuer/+/reservation"}, Scope: manifest.Granted,
		Operations: []manifest.Operation{{Verb: engine.VerbWrite, Path: "issuer/{issuer_ref}"}}},
	manifest.IssueAsSign("csr", "issue", "issuer/+/issue"),
	manifest.AliasOf("issue/{role}", "issuer/+/issue"),
	manifest.AliasOf("sign/{role}", "issuer/+/sign"),
	manifest.AliasOf("issuer/{issuer_ref}/sign-verbatim", "issuer/+/sign-verbatim/+"),
	manifest.AliasOf("sign-verbatim", "sign-verbatim/+", "issuer/+/sign-verbatim"),
	manifest.AliasOf("sign-verbatim/{role}", "issuer/+/sign-verbatim/+"),
	manifest.AliasOf("root/sign-intermediate", "issuer/+/sign-intermediate"),
	manifest.AliasOf("root/sign-self-issued", "issuer/+/sign-self-issued"),
	manifest.AliasOf("acme/new-eab", "roles/+/acme/new-eab", "issuer/+/acme/new-eab", "issuer/+/roles/+/acme/new-eab"),
	manifest.AliasOf("roles/{role}/acme/new-eab", "issuer/+/roles/+/acme/new-eab"),
	manifest.AliasOf("issuer/{issuer_ref}/acme/new-eab", "issuer/+/roles/+/acme/new-eab"),
}

// Outward implements engine.Outward.
func (b *Backend) Outward() []engine.Staying { return manifest.Outward(b) }
