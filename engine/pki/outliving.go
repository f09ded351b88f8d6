package pki

import (
	"crypto/x509"
	"slices"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/engine"
	origin "github.com/conclave-secrets/conclave/internal/access/issued"
	"github.com/conclave-secrets/conclave/internal/compat/levels"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
	"github.com/conclave-secrets/conclave/internal/plugin/services"
)

// This file keeps revocations in force after their issuer or their mount is gone.

// revocationsMatter returns the time until the last revoked certificate has expired.
func revocationsMatter(c *engine.Call) (longest time.Duration, _ error) {
	longest, err := manifest.IfRecords(engine.Path{revokedIssuerDir})(c)
	if err != nil {
		return 0, err
	}
	authorities, err := engine.RecordNames(c, engine.Path{revokedDir})
	for _, authority := range authorities {
		days, err := engine.RecordNames(c, engine.Path{revokedDir, strings.TrimSuffix(authority, "/")})
		if err != nil {
			return 0, err
		}
		last, err := time.Parse(dayLayout+"/", slices.Max(days))
		if err != nil {
			return 0, err
		}
		longest = max(longest, last.AddDate(0, 0, 1).Sub(wall(c)))
	}
	return longest, err
}

// revokedIssuerDir has the time of a revocation by the issuer's id. No CRL lists a root.
const revokedIssuerDir = "revoked-issuer"

// keepRevocation records the issuer's revocation, or applies the recorded one. The wake-up after a restore writes all issuers.
func (i *issuer) keepRevocation(c *engine.Call) error {
	var at time.Time
	found, err := engine.GetJSON(c, engine.Path{revokedIssuerDir, i.ID}, &at)
	switch {
	case found:
		i.markRevoked(c)
		i.RevokedAt = at
	case err == nil && !i.RevokedAt.IsZero() && services.Reached(c, levels.Outliving):
		err = engine.PutJSON(c, engine.Path{revokedIssuerDir, i.ID}, i.RevokedAt)
	}
	return err
}

// signerDir has a formerSigner by its authority.
const signerDir = "former-signer"

// A formerSigner is a deleted issuer whose key the mount had. What it has revoked stays revoked.
type formerSigner struct {
	DER     []byte `json:"der"`
	Revoked bool   `json:"revoked,omitempty"`
}

// remove stages the deletion of the issuer's record.
func (i *issuer) remove(c *engine.Call) error {
	revocations, _, err := c.Records(engine.Path{revokedDir, i.authority()}, "", 1)
	if revoked := !i.RevokedAt.IsZero(); err == nil && i.KeyID != "" && (revoked || len(revocations) > 0) && services.Reached(c, levels.Outliving) {
		err = engine.PutJSON(c, engine.Path{signerDir, i.authority()}, formerSigner{i.DER, revoked})
	}
	if err != nil {
		return err
	}
	return c.DeleteRecord(engine.Path{issuerDir, i.ID})
}

// formerSignature is signatureOf for a certificate whose issuer is deleted.
func (r *certificate) formerSignature(tx engine.Tx) (origin.Signature, error) {
	var former formerSigner
	if found, err := engine.GetJSON(tx, engine.Path{signerDir, r.Authority}, &former); err != nil || !found {
		return origin.Signature{}, err
	}
	signer, err := x509.ParseCertificate(former.DER)
	return origin.Signature{Signer: signer, Revoked: r.revoked(), SignerRevoked: former.Revoked}, err
}
