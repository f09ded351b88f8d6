package externalca

import (
	"strings"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
	"github.com/conclave-secrets/conclave/internal/plugin/safeguard"
)

// Manifest implements manifest.Declarer.
func (Backend) Manifest(map[string]string) manifest.Manifest {
	return manifest.Manifest{
		Credentials: []manifest.Credential{
			{Name: "private key of a public certificate", Routes: []string{"data"},
				Cause: manifest.Reader, Expiry: manifest.Inventoried, Revocation: manifest.ByHand, Storage: manifest.Matched,
				Advice: "renew the certificate, deploy it, and revoke each version that was read with 'conclave pki external certificate revoke --key-compromise'",
				Values: newestKeys, Items: &manifest.Items{Dirs: []string{"data/"}, Describe: describeData}},
			manifest.Configured("key of a CA account", "create another account, and name it in the roles", nil),
			manifest.Configured("TSIG key", manifest.Reconfigure, providerValues(rfc2136Providers)),
			manifest.Configured("access key for Route 53", manifest.Reconfigure, providerValues(route53Providers)),
			manifest.Configured("password of a DNS webhook", manifest.Reconfigure, providerValues(webhookProviders)),
		},
		Data: []manifest.Data{
			manifest.Needing(manifest.Records(roles, manifest.Access|manifest.External), "acme_account_name", accounts.Path),
			manifest.Records(accounts, manifest.Access|manifest.External),
			manifest.Records(rfc2136Providers, manifest.Access|manifest.External),
			manifest.Records(route53Providers, manifest.Access|manifest.External),
			manifest.Records(webhookProviders, manifest.Access|manifest.External),
			manifest.In("credentials of accounts and DNS providers", manifest.Access|manifest.External, "credential"),
			{Name: "certificates", Class: manifest.Access | manifest.External, Dir: engine.Path{certificateDir}, Kind: "certificate", Path: "certificates"},
			manifest.In("versions of certificates, with their keys", manifest.Access|manifest.External, "version"),
			manifest.Marks("revoked certificates", revokedDir),
		},
		RevocationsMatter: manifest.IfRecords(engine.Path{revokedDir}),
		Leftovers: []manifest.Leftover{manifest.Unsearchable("certificates, revocations and DNS challenge records", certificateDir,
			"Renew each certificate that the original may have revoked, and delete stale _acme-challenge records.")},
		Routes: manifest.Routes{
			manifest.Configures:                  {"role"},
			manifest.Configures | manifest.Calls: {"config", "certificates"},
			manifest.ReadsSecret:                 {"data"},
		},
		Changes:    manifest.Changes{Settings: []string{"role/+"}},
		Safeguards: []safeguard.Safeguard{},
		Jobs: []manifest.Job{
			{Name: "externalca-renewal", Reach: manifest.Outside, When: "when a certificate is requested or due for renewal",
				Does: "orders and renews certificates"},
		},
		Paths: []manifest.Path{
			{Name: "certificates, which stay valid", OnMove: manifest.Unaffected, OnDisable: manifest.Named,
				Disabled: manifest.IfAny(certificateDir, manifest.Reference{Kind: "certificates", Path: "certificates",
					Detail: "they stay valid until they expire, and are no longer renewed: revoke them at their CA"})},
		},
	}
}

// Outward implements engine.Outward.
func (b Backend) Outward() []engine.Staying { return manifest.Outward(b) }

func providerValues[R any, P providerOf[R]](set engine.Records[R]) manifest.Values {
	_, field := P(new(R)).credential()
	at := credentialPath(set, "")
	return manifest.Fields(at[:len(at)-1], set.Path+"/", field)
}

func newestKeys(c *engine.Call, visit func(path, field, value string)) error {
	records, err := engine.RecordNames(c, engine.Path{certificateDir})
	for i := 0; err == nil && i < len(records); i++ {
		id, b := idOf(records[i]), bundle{}
		_, err = engine.GetJSON(c, id.slot(0), &b)
		visit("data/"+id.Role+"/"+id.Name, "private_key", string(b.Key))
	}
	return err
}

func describeData(c *engine.Call, rest string) (*engine.Item, error) {
	role, name, _ := strings.Cut(rest, "/")
	if engine.CheckName("role", role) != nil || engine.CheckName("certificate", name) != nil {
		return nil, nil
	}
	x, err := certificateID{role, name}.load(c)
	if err != nil || x.Deleted || x.Current == nil {
		return nil, err
	}
	return &engine.Item{Version: x.Current.Number, Changed: x.Current.Issued, Ends: x.Current.Expires}, nil
}
