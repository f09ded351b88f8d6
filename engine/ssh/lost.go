package ssh

import (
	"errors"

	"golang.org/x/crypto/ssh"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
)

// lostSerial is the manifest.Data.Lost of revoked certificates.
func lostSerial(d manifest.Divergence) ([]manifest.LostWrite, error) {
	s, err := parseSerial(d.Path[1])
	if err != nil || d.Deleted {
		return nil, err
	}
	if live, err := loadCertificate(d.Live, s); err != nil || live == nil { // it has expired, or lostCertificate reports it
		return nil, err
	}
	return manifest.LostRevocation("certificate", "certs/"+s.String(), manifest.Write("revoke", manifest.Body{"serial_number": s.String()})), nil
}

// lostCertificate is the manifest.Data.Lost of certificates. Without its record, neither its serial number nor its requester can revoke one.
func lostCertificate(d manifest.Divergence) ([]manifest.LostWrite, error) {
	s, err := parseSerial(d.Path[len(d.Path)-1])
	if err != nil || d.Deleted {
		return nil, err
	}
	cert, err := loadCertificate(d.Old, s)
	if err != nil {
		return nil, err
	}
	was, errOld := isRevoked(d.Old, s, cert)
	is, errLive := revokedByRequest(d.Live, s, cert)
	if err := errors.Join(errOld, errLive); err != nil || !was || is {
		return d.Default, err
	}
	return []manifest.LostWrite{{Kind: "certificate", Name: "certs/" + s.String(), Revocation: true, Explicit: true,
		Detail: "was revoked, and is unknown here; only its key id " + cert.KeyID + " can be revoked, permanently",
		Repeat: manifest.Write("revoke", manifest.Body{"key_id": cert.KeyID})}}, nil
}

// lostKey is the manifest.Data.Lost of revoked keys.
func lostKey(d manifest.Divergence) ([]manifest.LostWrite, error) {
	var wire []byte
	if found, err := engine.GetJSON(d.Old, d.Path, &wire); err != nil || !found {
		return nil, err
	}
	key, err := ssh.ParsePublicKey(wire)
	if err != nil {
		return nil, err
	}
	repeat := manifest.Write("revoke", manifest.Body{"public_key": string(ssh.MarshalAuthorizedKey(key))})
	return manifest.LostRevocation("public key", ssh.FingerprintSHA256(key), repeat), nil
}

// lostKeyID is the manifest.Data.Lost of revoked key ids.
func lostKeyID(d manifest.Divergence) ([]manifest.LostWrite, error) {
	var r revokedID
	if found, err := engine.GetJSON(d.Old, d.Path, &r); err != nil || !found {
		return nil, err
	}
	return manifest.LostRevocation("key id", r.KeyID, manifest.Write("revoke", manifest.Body{"key_id": r.KeyID})), nil
}
