package pki

import (
	"bytes"
	"cmp"
	"crypto/x509"
	"maps"
	"slices"
	"strings"
	"time"

	"golang.org/x/crypto/ocsp"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

// reasons has the reason codes of RFC 5280 that apply to a permanent revocation.
var reasons = map[string]int{"unspecified": ocsp.Unspecified, "key-compromise": ocsp.KeyCompromise, "ca-compromise": ocsp.CACompromise,
	"affiliation-changed": ocsp.AffiliationChanged, "superseded": ocsp.Superseded, "cessation-of-operation": ocsp.CessationOfOperation,
	"privilege-withdrawn": ocsp.PrivilegeWithdrawn}

type reasonField struct {
	Reason engine.Text `json:"revocation_reason" doc:"reason in the CRL, such as key-compromise, superseded or cessation-of-operation"`
}

func (f reasonField) code() (int, error) {
	code, known := reasons[cmp.Or(string(f.Reason), "unspecified")]
	if !known {
		return 0, engine.Invalid("revocation_reason must be one of %s", strings.Join(slices.Sorted(maps.Keys(reasons)), ", "))
	}
	return code, nil
}

type revokeRequest struct {
	Serial      engine.Text `json:"serial_number" doc:"serial number of a stored certificate"`
	Certificate engine.Text `json:"certificate" limit:"1MiB" doc:"the certificate in PEM instead; it need not be stored"`
	reasonField
}

type revokeWithKeyRequest struct {
	revokeRequest
	PrivateKey engine.Text `json:"private_key" secret:"true" doc:"the certificate's private key in PEM, as proof of ownership"`
}

type issuerRevocation struct {
	issuerRef
	reasonField
}

type revoked struct {
	State string `json:"state" doc:"revoked"`
	revocationTime
}

// revocationRoute serializes revocations on each node, because they all change the state of a CRL.
func revocationRoute(path, summary string) engine.Route {
	r := writeRoute(path, summary)
	r.Together = "pki revocation"
	return r
}

func revokeRoutes() []engine.Route {
	return []engine.Route{
		engine.NewRoute(revocationRoute("revoke", "Revoke a certificate"), func(c *engine.Call, q *revokeRequest) (*revoked, error) {
			return q.revoke(c, func(*x509.Certificate) error { return nil })
		}),
		engine.NewRoute(revocationRoute("revoke-with-key", "Revoke a certificate whose private key you have"), revokeWithKey),
		engine.NewRoute(revocationRoute("issuer/{issuer_ref}/revoke", "Revoke an issuer, so that it issues no more"), revokeIssuer),
		engine.NewRoute(listRoute("certs/revoked", "List the serial numbers of revoked certificates"), listRevoked),
	}
}

func revokeWithKey(c *engine.Call, q *revokeWithKeyRequest) (*revoked, error) {
	b, err := parseBundle("private_key", q.PrivateKey)
	if err != nil {
		return nil, err
	}
	return q.revoke(c, func(target *x509.Certificate) error {
		if len(b.keys) != 1 || !sameKey(b.keys[0].Public(), target.PublicKey) {
			return engine.Invalid("private_key is not the certificate's key")
		}
		return nil
	})
}

func (q *revokeRequest) revoke(c *engine.Call, authorize func(*x509.Certificate) error) (*revoked, error) {
	reason, err := q.code()
	if err != nil {
		return nil, err
	}
	r, err := q.find(c)
	if err != nil {
		return nil, err
	}
	if err := authorize(r.parsed); err != nil {
		return nil, err
	}
	if r.parsed.IsCA {
		issuers, err := loadIssuers(c)
		if err != nil {
			return nil, err
		}
		if at := slices.IndexFunc(issuers, func(i *issuer) bool { return bytes.Equal(i.DER, r.DER) }); at >= 0 {
			return nil, engine.Invalid("this is the certificate of an issuer: revoke it at issuer/%s/revoke", issuers[at].ID)
		}
	}
	if err := r.checkRevocable(c); err != nil {
		return nil, err
	}
	if err := revokeAll(c, reason, r); err != nil {
		return nil, err
	}
	return &revoked{"revoked", revocationTimeOf(r.RevokedAt)}, nil
}

func (q *revokeRequest) find(c *engine.Call) (*certificate, error) {
	if (q.Serial == "") == (q.Certificate == "") {
		return nil, engine.Invalid("send either serial_number or certificate")
	}
	if q.Certificate != "" {
		return adoptPEM(c, q.Certificate)
	}
	s, err := parseSerial(string(q.Serial))
	if err != nil {
		return nil, err
	}
	r, err := findCertificate(c, s)
	if err == nil && r == nil {
		err = engine.Invalid("certificate with serial %s not found; if its role has no_store, or it was issued elsewhere, send certificate instead", s.colons())
	}
	return r, err
}

// adoptPEM is adopt for a certificate that an issuer of the mount must have signed.
func adoptPEM(c *engine.Call, text engine.Text) (*certificate, error) {
	sent, err := parseCertificate("certificate", text)
	if err != nil {
		return nil, err
	}
	r, err := adopt(c, sent)
	if err == nil && r == nil {
		err = engine.Invalid("no issuer of this mount has signed the certificate")
	}
	return r, err
}

// adopt returns the record of a certificate, and stages one if it is not stored; nil: no issuer of the mount has signed it.
func adopt(c *engine.Call, sent *x509.Certificate) (*certificate, error) {
	issuers, err := loadIssuers(c)
	at := slices.IndexFunc(issuers, func(i *issuer) bool { return i.signed(sent) })
	if err != nil || at < 0 || len(sent.SerialNumber.Bytes()) > maxSerialBytes {
		return nil, err
	}
	r, err := findCertificate(c, serialOf(sent.SerialNumber))
	switch {
	case err != nil:
		return nil, err
	case r == nil:
		r = newCertificate(c, issuers[at], sent)
		r.Issued, r.Owner = sent.NotBefore, ""
		return r, r.add(c)
	case !bytes.Equal(r.parsed.RawTBSCertificate, sent.RawTBSCertificate):
		return nil, engine.Invalid("another stored certificate has the same serial number")
	}
	return r, nil
}

// revokeAll revokes certificates. One that is revoked already keeps its time and reason.
func revokeAll(c *engine.Call, reason int, all ...*certificate) error {
	return revokeAt(c, wall(c), reason, all...)
}

func revokeAt(c *engine.Call, at time.Time, reason int, all ...*certificate) error {
	var changed []string
	for _, r := range all {
		if r.revoked() {
			continue
		}
		r.RevokedAt, r.Reason, changed = at, reason, append(changed, r.Authority)
		r.auditRevoked(c)
		if err := r.put(c); err != nil {
			return err
		}
		if err := c.PutRecord(r.crlEntry(), indexValue); err != nil {
			return err
		}
	}
	for _, authority := range sliceops.SortedSet(changed) {
		if err := updateCRL(c, authority); err != nil {
			return err
		}
	}
	return nil
}

func revokeIssuer(c *engine.Call, q *issuerRevocation) (*issuerInfo, error) {
	reason, err := q.code()
	if err != nil {
		return nil, err
	}
	i, err := needIssuer(c, q.IssuerRef)
	if err != nil {
		return nil, err
	}
	if !i.RevokedAt.IsZero() {
		return i.info(), nil
	}
	a, err := loadAuthorities(c)
	if err != nil {
		return nil, err
	}
	switch parent := i.parent(a.issuers); {
	case parent != nil && parent.KeyID != "":
		r, err := adopt(c, i.certificate)
		if err != nil {
			return nil, err
		}
		if r == nil {
			return nil, engine.Invalid("the issuer's serial number is too long")
		}
		if err := revokeAll(c, reason, r); err != nil {
			return nil, err
		}
	case i.source() != "": // it issues nothing here, so that marking it would change nothing
		return nil, errRevokeAt(i.source() + "issuer/" + i.ID + "/revoke")
	case parent != nil && parent.source() != "":
		c.Warn("No CRL of this mount can list the issuer. Revoke its certificate at %srevoke too.", parent.source())
	default:
		c.Warn("No CRL of this mount can list the issuer. Revoke its certificate at its parent CA, or remove it from trust stores if it is a root.")
	}
	if i.ID == a.Issuer {
		c.Warn("This is the default issuer. Roles that use the default cannot issue until you choose another at config/issuers.")
	}
	i.markRevoked(c)
	a.replace(i)
	return i.info(), a.store()
}

func (i *issuer) markRevoked(c *engine.Call) {
	i.RevokedAt, i.Usage = wall(c), sliceops.Remove(i.Usage, usageIssue)
}

func listRevoked(c *engine.Call, _ *none) (*engine.ListAnswer, error) {
	out := &engine.ListAnswer{}
	for authority, err := range engine.RecordsIn(c, engine.Path{revokedDir}) {
		if err != nil {
			return nil, err
		}
		entries, err := crlEntries(c, strings.TrimSuffix(authority, "/"), "")
		if err != nil {
			return nil, err
		}
		for _, e := range entries {
			out.Keys = append(out.Keys, serialOf(e.SerialNumber).colons())
		}
	}
	slices.Sort(out.Keys)
	if len(out.Keys) == 0 {
		return nil, &engine.NotFoundError{What: "revoked certificate"}
	}
	return out, nil
}
