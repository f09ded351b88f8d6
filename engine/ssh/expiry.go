package ssh

import (
	"crypto/sha256"
	"encoding/hex"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

// subjectDir has an empty record for each inventoried certificate with the same subject, named by serial. The last one replaces
// the others. Several users may share a principal, so each requester has their own.
func (d *description) subjectDir() engine.Path {
	subject := append([]string{d.Type}, d.Principals...)
	if d.Type == "user" {
		subject = append(subject, d.Requester)
	}
	hash := sha256.Sum256([]byte(strings.Join(subject, "\x00")))
	return engine.Path{"subject", hex.EncodeToString(hash[:16])}
}

// Expiring implements engine.Issuer, for host certificates and long-lived user certificates.
func (*Backend) Expiring(c *engine.Call, q engine.ExpiryQuery) (found []engine.Expiry, more bool, _ error) {
	if q.Authorities { // SSH CA keys do not expire
		return nil, false, nil
	}
	latest := map[string]serial{} // by subject
	add := func(s serial, cert *certificate) (err error) {
		if cert.Expires.Before(q.From) || cert.Expires.After(q.To) {
			return nil
		}
		subject := cert.subjectDir().String()
		if _, known := latest[subject]; !known {
			if latest[subject], err = latestOf(c, cert.subjectDir()); err != nil {
				return err
			}
		}
		if s == latest[subject] {
			found = append(found, engine.Expiry{Type: "ssh-certificate", Name: strings.Join(cert.Principals, ","), Path: "certs/" + s.String(),
				List: "certs", Issued: cert.Issued, Expires: cert.Expires, Owner: cert.Requester})
		}
		return nil
	}
	for bucket, err := range buckets(c, firstSerial(q.From)) {
		if err == nil && (len(found) > q.Limit || bucket>>(randomBits+1) > firstSerial(q.To)>>(randomBits+1)) {
			break
		}
		if err == nil && bucket.inventoried() {
			err = eachIn(c, bucket, 0, add)
		}
		if err != nil {
			return nil, false, err
		}
	}
	slices.SortStableFunc(found, func(a, b engine.Expiry) int { return a.Expires.Compare(b.Expires) })
	return sliceops.First(found, q.Limit), len(found) > q.Limit, nil
}

// latestOf returns the certificate of a subject that expires last and is not revoked, or 0.
func latestOf(c *engine.Call, subject engine.Path) (latest serial, _ error) {
	serials, err := serialsIn(c, subject)
	if err != nil {
		return 0, err
	}
	var best *certificate
	for _, s := range slices.Backward(serials) {
		if best != nil && s < firstSerial(best.Expires) { // serials are in order only by the hour
			break
		}
		cert, err := loadCertificate(c, s)
		if err != nil {
			return 0, err
		}
		if cert == nil || best != nil && !cert.Expires.After(best.Expires) {
			continue
		}
		if revoked, err := isRevoked(c, s, cert); err != nil {
			return 0, err
		} else if !revoked {
			latest, best = s, cert
		}
	}
	return latest, nil
}
