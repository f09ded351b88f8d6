package migrate

import (
	"cmp"
	"context"
	"errors"
	"strings"
)

// pkiRows are in an order in which each record finds what it refers to.
var pkiRows = []row{
	{path: "config/cluster", kind: Settings, keeps: mountURLs("path", "aia_path")},
	{path: "config/urls", kind: Settings, keeps: mountURLs(urlFields...)},
	{path: "config/crl", kind: Settings, initial: fields{"expiry": "72h", "disable": false, "ocsp_expiry": "12h", "ocsp_disable": false}},
	{path: "issuer/", listed: "issuers", kind: Settings, custom: (*pass).pkiIssuer},
	{path: "config/issuers", kind: Settings, keeps: signer("default")},
	{path: "cert", kind: Settings, custom: (*pass).pkiCertificates},
	{path: "roles/", kind: Roles, keeps: signer("issuer_ref")},
	{path: "config/acme", kind: Settings, initial: fields{"enabled": false}, shape: enabledACME, keeps: signer("allowed_issuers"),
		lacks: always("the source does not export ACME accounts",
			"Clients must register again, with new keys for external account binding if that is required.")},
}

var pkiIssuerSettings = append([]string{"issuer_name", "leaf_not_after_behavior", "usage"}, urlFields...)

// pkiIssuer copies an issuer, and reserves its names if its key stays at the source.
func (p *pass) pkiIssuer(ctx context.Context, mount, id string) (changed bool, err error) {
	path := mount + "issuer/" + id
	var from, key fields
	if err := p.Source.read(ctx, path, &from); err != nil {
		return false, err
	}
	to, err := p.issuerHere(ctx, mount, id)
	if err != nil {
		return false, err
	}
	if meaning("manual_chain", from["manual_chain"]) != "" {
		p.dropped(path, "manual_chain")
	}
	changed, err = p.pkiIssuerRecord(ctx, mount, id, from, to)
	if from.text("key_id") == "" || to.text("key_id") != "" {
		return changed, err
	}
	if to == nil && err == nil && p.Mode == Copy {
		if to, err = p.issuerHere(ctx, mount, id); err != nil || to.text("key_id") != "" { // the operator has imported the key first
			return changed, err
		}
	}
	p.leave(path, whyNoCAKey,
		"If you have a copy, import it at "+mount+"keys/import. Otherwise have the source sign a new intermediate with another common name, "+
			"and make that the default at "+mount+"config/issuers.")
	if to == nil {
		return changed, err
	}
	p.unseen(ctx, mount+"key/"+from.text("key_id"), ignoreAbsent(p.Source.read(ctx, mount+"key/"+from.text("key_id"), &key)))
	reserved, errReserve := p.reserve(ctx, mount, "issuer/"+id+"/reservation", fields{"key_name": key.text("key_name")})
	return changed || reserved, cmp.Or(err, errReserve)
}

func ignoreAbsent(err error) error {
	if errors.Is(err, errAbsent) {
		return nil
	}
	return err
}

// pkiIssuerRecord copies an issuer's certificate and settings. It keeps the id, because issued certificates have it in their CRL URLs.
func (p *pass) pkiIssuerRecord(ctx context.Context, mount, id string, from, to fields) (changed bool, err error) {
	path, settings, here := mount+"issuer/"+id, from.only(pkiIssuerSettings...), to
	if to == nil {
		here = fields{"issuer_name": ""}
	}
	if err := (versus{p, mount, path, settings, here}).keep(ctx, issuerKeepers); err != nil {
		return false, err
	}
	differs := differences(settings, to)
	if to != nil && differs == "" {
		return false, nil
	} else if to != nil { // or the write would reset the other settings
		settings[fieldMask] = strings.Split(differs, ", ")
	}
	return p.settle(path, differs, func() error {
		if err := p.target.write(ctx, mount+"issuers/import/cert", fields{"pem_bundle": from["certificate"], "issuer_id": id}); err != nil {
			return err
		}
		return p.target.write(ctx, path, settings)
	})
}

// enabledACME skips an unused configuration, so that the cluster keeps its stricter defaults.
func enabledACME(_ context.Context, s side, _ string, f fields) error {
	if _, here := s.(target); !here && f["enabled"] != true {
		return errAbsent
	}
	return nil
}
