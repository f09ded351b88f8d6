package migrate

import (
	"bytes"
	"context"
	"crypto/x509"
	"encoding/pem"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/conclave-secrets/conclave/internal/compat/levels"
)

// A sourceCA is an issuer of the source.
type sourceCA struct {
	id          string
	certificate *x509.Certificate
	stays       bool // only the source has its key

	mu   sync.Mutex           // guards urls
	urls map[string]time.Time // the CRL and OCSP URLs of its certificates, with the last expiry; zero: that is not known
}

// pkiCertificates copies the certificates of a mount into the inventory, with their revocations. It counts them itself.
func (p *pass) pkiCertificates(ctx context.Context, mount, _ string) (changed bool, err error) {
	cas, err := p.sourceCAs(ctx, mount)
	if err != nil {
		return false, err
	}
	revoked := map[string]bool{}
	for _, dir := range []string{"certs", "certs/revoked"} { // the first lacks those of roles with no_store
		listed, err := p.Source.list(ctx, mount+dir)
		if err != nil {
			p.note(ctx, Settings, mount+dir, false, err)
		}
		for _, serial := range listed.Keys {
			revoked[strings.ReplaceAll(serial, "-", ":")] = dir != "certs"
		}
	}
	p.each(ctx, slices.Sorted(maps.Keys(revoked)), func(serial string) {
		changed, err := p.pkiCertificate(ctx, mount, serial, revoked[serial], cas)
		p.note(ctx, Settings, mount+"cert/"+serial, changed, err)
	})
	for _, ca := range cas {
		if ca.stays {
			p.leaveURLs(mount, ca)
		}
	}
	return false, errAbsent
}

func (p *pass) sourceCAs(ctx context.Context, mount string) (all []*sourceCA, err error) {
	ids, err := p.Source.list(ctx, mount+"issuers/")
	if err != nil {
		return nil, err
	}
	for _, id := range ids.Keys {
		var from fields
		if err := p.Source.read(ctx, mount+"issuer/"+id, &from); err != nil {
			return nil, err
		}
		to, err := p.issuerHere(ctx, mount, id)
		if err != nil {
			return nil, err
		}
		ca := &sourceCA{id: id, stays: from.text("key_id") != "" && to.text("key_id") == "", urls: map[string]time.Time{}}
		if ca.certificate, err = certificateOf(from); err != nil {
			return nil, err
		}
		if err := p.configuredURLs(ctx, mount, ca, from); err != nil {
			return nil, err
		}
		all = append(all, ca)
	}
	return all, nil
}

// configuredURLs adds the URLs that the source puts into new certificates, because it may not store those.
func (p *pass) configuredURLs(ctx context.Context, mount string, ca *sourceCA, settings fields) error {
	var cluster fields
	if blank(settings.only("issuing_certificates", "crl_distribution_points", "ocsp_servers")) {
		if err := ignoreAbsent(p.Source.read(ctx, mount+"config/urls", &settings)); err != nil {
			return err
		}
	}
	if err := ignoreAbsent(p.Source.read(ctx, mount+"config/cluster", &cluster)); err != nil {
		return err
	}
	expand := strings.NewReplacer("{{issuer_id}}", ca.id, "{{cluster_path}}", cluster.text("path"), "{{cluster_aia_path}}", cluster.text("aia_path"))
	for _, url := range slices.Concat(settings.list("crl_distribution_points"), settings.list("ocsp_servers")) {
		if text, ok := url.(string); ok {
			ca.urls[expand.Replace(text)] = time.Time{}
		}
	}
	return nil
}

func certificateOf(f fields) (*x509.Certificate, error) {
	if block, _ := pem.Decode([]byte(f.text("certificate"))); block != nil {
		if parsed, err := x509.ParseCertificate(block.Bytes); err == nil {
			return parsed, nil
		}
	}
	return nil, errGarbled
}

// pkiCertificate copies one certificate. It reads the source only if the cluster lacks the certificate or its revocation.
func (p *pass) pkiCertificate(ctx context.Context, mount, serial string, revoked bool, cas []*sourceCA) (changed bool, err error) {
	path := mount + "cert/" + serial
	var record fields
	exists, err := p.target.has(ctx, path, &record)
	equal := exists && (!revoked || meaning("", record["revocation_time"]) != "")
	if err == nil && !equal {
		err = p.Source.read(ctx, path, &record)
	}
	if err != nil {
		return false, err
	}
	certificate, err := certificateOf(record)
	if err != nil {
		return false, err
	}
	signed, valid := false, time.Now().Before(certificate.NotAfter)
	for _, ca := range cas {
		if bytes.Equal(certificate.RawIssuer, ca.certificate.RawSubject) && certificate.CheckSignatureFrom(ca.certificate) == nil {
			signed = true
			if valid {
				ca.addURLs(certificate)
			}
		}
	}
	switch {
	case equal:
		return false, nil
	case !signed && slices.ContainsFunc(cas, func(ca *sourceCA) bool { return ca.certificate.Equal(certificate) }): // it is copied as an issuer
	case !signed:
		p.leave(path, "no issuer of the mount has signed this certificate", "If its issuer was deleted, no CRL can list it. Replace it before it expires.")
	case !valid && !revoked:
		p.leave(mount+"certs", "expired certificates are not copied", "Nothing is needed, unless you keep them as a record.")
	case p.level >= levels.Reservations:
		return p.settle(path, "", func() error {
			return p.target.write(ctx, mount+"certs/import", record.only("certificate", "revocation_time"))
		})
	case revoked:
		return p.settle(path, "", func() error { return p.target.write(ctx, mount+"revoke", record.only("certificate")) })
	default:
		p.leave(mount+"certs", "the cluster cannot import certificates yet", "Upgrade all nodes, and run the migration again.")
	}
	return false, errAbsent
}

func (ca *sourceCA) addURLs(certificate *x509.Certificate) {
	ca.mu.Lock()
	defer ca.mu.Unlock()
	for _, url := range slices.Concat(certificate.CRLDistributionPoints, certificate.OCSPServer) {
		if certificate.NotAfter.After(ca.urls[url]) {
			ca.urls[url] = certificate.NotAfter
		}
	}
}

// leaveURLs says which URLs must still reach the source, because only it can sign the CA's CRL and OCSP responses.
func (p *pass) leaveURLs(mount string, ca *sourceCA) {
	var urls []string
	for _, url := range slices.Sorted(maps.Keys(ca.urls)) {
		if until := ca.urls[url]; !until.IsZero() {
			url += " (stored certificates name it until " + until.UTC().Format(time.DateOnly) + ")"
		}
		urls = append(urls, url)
	}
	why := "these CRL and OCSP URLs must still reach the source: " + strings.Join(urls, ", ")
	if len(urls) == 0 {
		why = "its certificates name no CRL or OCSP URL, but whoever checks them must still use " + p.sourceURL(mount) + "issuer/" + ca.id + "/crl"
	}
	p.leave(mount+"issuer/"+ca.id, why, "Keep the source running until this CA's certificates have expired, and revoke them there. "+
		"Before a new CA issues here, write the cluster's own URLs to "+mount+"config/urls.")
}
