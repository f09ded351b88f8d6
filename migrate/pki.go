package migrate

import (
	"context"
	"errors"
	"slices"
)

// pkiRows are in an order in which each record finds what it refers to.
var pkiRows = []row{
	{path: "config/cluster", kind: Settings}, {path: "config/urls", kind: Settings},
	{path: "config/crl", kind: Settings, initial: fields{"expiry": "72h", "disable": false, "ocsp_expiry": "12h", "ocsp_disable": false}},
	{path: "issuer/", listed: "issuers", kind: Settings, custom: (*pass).pkiIssuer},
	{path: "config/issuers", kind: Settings},
	{path: "cert/", listed: "certs/revoked", kind: Settings, custom: (*pass).pkiRevocation},
	{path: "roles/", kind: Roles},
	{path: "config/acme", kind: Settings, initial: fields{"enabled": false}, shape: enabledACME,
		lacks: always("the source does not export ACME accounts",
			"Clients must register again, with new keys for external account binding if that is required.")},
}

var pkiIssuerSettings = []string{"issuer_name", "leaf_not_after_behavior", "usage", "issuing_certificates", "crl_distribution_points", "ocsp_servers",
	"enable_templating"}

// pkiIssuer copies an issuer's certificate and settings. It keeps the id, because issued certificates have it in their CRL URLs.
func (p *pass) pkiIssuer(ctx context.Context, mount, id string) (changed bool, err error) {
	path := mount + "issuer/" + id
	var from, to fields
	if err := p.Source.read(ctx, path, &from); err != nil {
		return false, err
	}
	present, err := p.target.list(ctx, mount+"issuers/")
	exists := slices.Contains(present.Keys, id)
	if exists {
		err = p.target.read(ctx, path, &to)
	}
	if err != nil {
		return false, err
	}
	if from.text("key_id") != "" && to.text("key_id") == "" {
		p.leave(path, "the source does not export CA keys, so this issuer cannot sign here",
			"If you have a copy, import it at "+mount+"keys/import. Otherwise have the source sign a new intermediate, and keep it for its CRLs.")
	}
	if meaning("manual_chain", from["manual_chain"]) != "" {
		p.dropped(path, "manual_chain")
	}
	settings, differs := from.only(pkiIssuerSettings...), ""
	if exists {
		if differs = differences(settings, to); differs == "" {
			return false, nil
		}
	}
	return p.settle(path, differs, func() error {
		if err := p.target.write(ctx, mount+"issuers/import/cert", fields{"pem_bundle": from["certificate"], "issuer_id": id}); err != nil {
			return err
		}
		return p.target.write(ctx, path, settings)
	})
}

// pkiRevocation revokes a certificate that the source has revoked, so that the cluster's CRL lists it once the CA's key is here.
func (p *pass) pkiRevocation(ctx context.Context, mount, serial string) (changed bool, err error) {
	path := mount + "cert/" + serial
	var from, to fields
	if _, err := p.target.has(ctx, path, &to); err != nil || meaning("", to["revocation_time"]) != "" {
		return false, err
	}
	if err := p.Source.read(ctx, path, &from); errors.Is(err, errAbsent) { // tidied since it was listed
		return false, nil
	} else if err != nil {
		return false, err
	}
	return p.settle(path, "", func() error { return p.target.write(ctx, mount+"revoke", fields{"certificate": from["certificate"]}) })
}

// enabledACME skips an unused configuration, so that the cluster keeps its stricter defaults.
func enabledACME(_ context.Context, s side, _ string, f fields) error {
	if _, here := s.(target); !here && f["enabled"] != true {
		return errAbsent
	}
	return nil
}
