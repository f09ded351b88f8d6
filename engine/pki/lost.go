package pki

import (
	"errors"

	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
)

// lostCertificate is the manifest.Data.Lost of certificates. It revokes by PEM, because the issuance may be lost too.
func lostCertificate(d manifest.Divergence) ([]manifest.LostWrite, error) {
	s := serial(d.Path[1])
	old, errOld := findCertificate(d.Old, s)
	live, errLive := findCertificate(d.Live, s)
	switch err := errors.Join(errOld, errLive); {
	case err != nil || old == nil || live != nil && live.revoked():
		return nil, err
	case !old.revoked():
		return d.Default, nil
	}
	body := manifest.Body{"certificate": toPEM(certificateBlock, old.DER)}
	for name, code := range reasons {
		if code == old.Reason {
			body["revocation_reason"] = name
		}
	}
	return manifest.LostRevocation("certificate", "cert/"+s.colons(), manifest.Write("revoke", body)), nil
}

// lostIssuer is the manifest.Data.Lost of issuers.
func lostIssuer(d manifest.Divergence) ([]manifest.LostWrite, error) {
	old, errOld := findIssuer(d.Old, d.Path[1])
	live, errLive := findIssuer(d.Live, d.Path[1])
	switch err := errors.Join(errOld, errLive); {
	case err != nil || old == nil || live == nil || old.RevokedAt.IsZero():
		return d.Default, err
	case !live.RevokedAt.IsZero():
		return nil, nil
	}
	name := "issuer/" + old.ID
	return manifest.LostRevocation("issuer", name, manifest.Write(name+"/revoke", nil)), nil
}
