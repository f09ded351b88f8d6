package ssh

import (
	"errors"

	"golang.org/x/crypto/ssh"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/manifest"
)

// lostSerial is the manifest.Data.Lost of revoked certificates.
func lostSerial(d manifest.Divergence) ([]manifest.LostWrite, error) {
	s, err := parseSerial(d.Path[1])
	if err != nil || d.Deleted {
		return nil, err
	}
	old, errOld := loadCertificate(d.Old, s)
	live, errLive := loadCertificate(d.Live, s)
	if err := errors.Join(errOld, errLive); err != nil || old == nil { // it has expired
		return nil, err
	}
	if revoked, err := revokedByRequest(d.Live, s, old); err != nil || revoked {
		return nil, err
	}
	lost := manifest.LostRevocation("certificate", "certs/"+s.String(), manifest.Write("revoke", manifest.Body{"serial_number": s.String()}))
	if live == nil {
		lost[0].Detail += ", and is unknown here; only its key id " + old.KeyID + " can be revoked, permanently"
		lost[0].Repeat.Fields, lost[0].Explicit = manifest.Body{"key_id": old.KeyID}, true
	}
	return lost, nil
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
