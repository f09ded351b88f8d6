// Package externalca is the engine "pki-external-ca": the cluster orders certificates from an outside ACME CA, proves control of
// their names with dns-01, stores each as a versioned secret, and renews it.
//
// Invariant: a certificate has at most one open order, and each step of it is committed before the next begins.
//
// Start at certificate.go for the routes, and order.go for the background work. DESIGN.md has the reasons.
package externalca

import (
	"slices"
	"time"

	"github.com/conclave-secrets/conclave/engine"
)

// A Backend is the engine. It keeps only the request rates of the CAs in memory.
type Backend struct {
	now func() time.Time
	cas *cas
}

var (
	_ engine.Waker     = Backend{}
	_ engine.Issuer    = Backend{}
	_ engine.Commander = Backend{}
)

// New returns the engine. now is the wall clock outside a node; see engine.Call.Wall.
func New(now func() time.Time) Backend { return Backend{now, &cas{}} }

// Type implements engine.Backend.
func (Backend) Type() string { return "pki-external-ca" }

// Summary implements engine.Backend.
func (Backend) Summary() string {
	return "public certificates, ordered and renewed at an outside ACME CA"
}

// Routes implements engine.Backend. There are no options.
func (b Backend) Routes(map[string]string) ([]engine.Route, error) {
	return slices.Concat(b.accountRoutes(), providerRoutes(), roleRoutes(), b.certificateRoutes()), nil
}

// Commands implements engine.Commander.
func (Backend) Commands() []engine.Command {
	return slices.Concat(
		engine.RecordCommands("account", accounts.Path, "public --directory-url https://acme.example.com/directory --email-contacts ops@example.com",
			"directory_url", "email_contacts"),
		engine.RecordCommands("rfc2136", rfc2136Providers.Path,
			"bind --identifiers '*.example.com' --nameserver ns1.example.com --tsig-key-name acme --tsig-secret @tsig.key", "identifiers", "nameserver"),
		engine.RecordCommands("route53", route53Providers.Path,
			"aws --identifiers '*.example.com' --hosted-zone-id Z123 --access-key-id AKIAEXAMPLE --secret-access-key @aws.key", "identifiers", "hosted_zone_id"),
		engine.RecordCommands("webhook", webhookProviders.Path,
			"dns --identifiers '*.example.com' --url https://dns.example.com/acme --username conclave --password @hook.key", "identifiers", "url"),
		engine.RecordCommands("role", roles.Path, "web --acme-account-name public --allowed-domains example.com", "acme_account_name", "allowed_domains"),
		[]engine.Command{
			{Name: "certificate list", Verb: engine.VerbList, Path: certificatesPath, Example: "web",
				Columns: []string{"identifiers", "state", "not_after", "failure"}},
			{Name: "certificate status", Verb: engine.VerbRead, Path: certificatePath, Example: "web shop"},
			{Name: "certificate order", Verb: engine.VerbWrite, Path: certificatePath, Example: "web shop --identifiers shop.example.com"},
			{Name: "certificate read", Verb: engine.VerbRead, Path: dataPath, Example: "web shop"},
			{Name: "certificate renew", Verb: engine.VerbWrite, Path: certificatePath + "/renew", Example: "web shop"},
			{Name: "certificate revoke", Verb: engine.VerbWrite, Path: certificatePath + "/revoke", Example: "web shop --version 1",
				Danger: "revokes a version of the certificate {name} at the CA, and clients will reject it"},
			{Name: "certificate delete", Verb: engine.VerbDelete, Path: certificatePath, Example: "web shop", Done: "deleted certificate {name}",
				Danger: "deletes all versions of the certificate {name} with their keys, and stops renewing it"},
		})
}

// each visits the records of a set, by name.
func each[R any](c *engine.Call, set engine.Records[R], visit func(name string, r *R) error) error {
	at := set.At("")
	for name, err := range engine.RecordsIn(c, at[:len(at)-1]) {
		var r *R
		if err == nil {
			r, err = set.Get(c, name)
		}
		if err == nil && r != nil {
			err = visit(name, r)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
