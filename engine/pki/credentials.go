package pki

import (
	"bytes"
	"cmp"
	"crypto/x509"
	"slices"
	"time"

	"golang.org/x/crypto/ocsp"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/engine/internal/unstored"
	origin "github.com/conclave-secrets/conclave/internal/access/issued"
)

// Certificates, ACME accounts and their binding keys are service credentials, so that production keeps running when the user who
// requested them leaves. An account has the issuers of its binding key, and passes them on to its certificates.

const (
	kindCertificate origin.Kind = "TLS certificate"
	kindUnstored    origin.Kind = "unstored TLS certificate"
	kindCA          origin.Kind = "CA certificate"
	kindCopiedKey   origin.Kind = "imported or exported CA key"
	kindAccount     origin.Kind = "ACME account"
	kindEAB         origin.Kind = "unused EAB key"
)

// unstoredRoles has reports name the roles with no_store, because nothing connects their certificates to a requester.
var unstoredRoles = unstored.Roles[role]{Records: roles, Kind: kindUnstored, Until: func(c *engine.Call, r *role) time.Time {
	if !r.NoStore {
		return time.Time{}
	}
	if fixed, err := parseNotAfter(r.NotAfter); err == nil && r.NotAfter != "" { // no max_ttl limits it
		return fixed
	}
	return wall(c).Add(cmp.Or(time.Duration(r.MaxTTL), c.Mount.MaxTTL))
}}

// addForCaller is add for a certificate that the caller has requested.
func (r *certificate) addForCaller(c *engine.Call) (err error) {
	if r.Issuers, err = origin.ByService(c); err != nil {
		return err
	}
	return r.addIssued(c)
}

// addLeased is addForCaller for a certificate with a lease. It ends with its requester's token, so it is a personal credential.
func (r *certificate) addLeased(c *engine.Call) (err error) {
	if r.Issuers, err = origin.By(c, origin.Personal); err != nil {
		return err
	}
	return r.add(c)
}

// EachIssued implements issued.Lister.
func (*Backend) EachIssued(c *engine.Call, visit func(origin.Credential) error) error {
	var all []origin.Credential
	errRoles := unstoredRoles.Each(c, visit)
	keys, errKeys := loadAll[eabKey](c, eabPath("")[:2]...)
	for _, k := range keys {
		if k.Key != nil {
			all = append(all, origin.Credential{Kind: kindEAB, Path: "eab/" + k.ID, Issuers: k.Issuers, Revoke: revoker(eabPath(k.ID), (*eabKey).spend)})
		}
	}
	accounts, errAccounts := loadAll[account](c, accountPath("")[:2]...)
	for _, a := range accounts {
		if a.Status == statusValid && a.Bound {
			all = append(all, origin.Credential{Kind: kindAccount, Path: accountsPath + "/" + a.ID, Issuers: a.Issuers,
				Revoke: revoker(accountPath(a.ID), (*account).revoke)})
		}
	}
	err := cmp.Or(errRoles, errKeys, errAccounts)
	for i := 0; err == nil && i < len(all); i++ {
		err = visit(all[i])
	}
	if err != nil {
		return err
	}
	if err := eachValidCertificate(c, visit); err != nil {
		return err
	}
	return eachCopiedKey(c, visit)
}

// eachCopiedKey visits the CA keys of which someone has a copy.
func eachCopiedKey(c *engine.Call, visit func(origin.Credential) error) error {
	keys, err := loadAll[caKey](c, keyDir)
	for i := 0; err == nil && i < len(keys); i++ {
		err = keys[i].Holders.Each(origin.Credential{Kind: kindCopiedKey, Path: "key/" + keys[i].ID, ID: keys[i].Name}, visit)
	}
	return err
}

// revoker returns a function that reads a record again, and revokes it.
func revoker[R any](at engine.Path, revoke func(*R, engine.Tx) error) func(*engine.Call) error {
	return func(c *engine.Call) error {
		r, err := load[R](c, at...)
		if err != nil || r == nil {
			return err
		}
		return revoke(r, c)
	}
}

func (a *account) revoke(tx engine.Tx) error {
	a.Status = statusRevoked
	return a.put(tx)
}

func eachValidCertificate(c *engine.Call, visit func(origin.Credential) error) error {
	for r, err := range byExpiry.after(c, positionAt(wall(c))) {
		if err != nil {
			return err
		}
		if r.revoked() || r.Account != "" && r.Issuers == nil { // no user is known to be behind that account
			continue
		}
		s, kind := r.serial(), kindCertificate
		if r.parsed.IsCA {
			kind = kindCA
		}
		if err := visit(origin.Credential{Kind: kind, Path: "cert/" + s.colons(), ID: mainName(r.parsed), Until: r.parsed.NotAfter, Issuers: r.Issuers,
			Revoke: func(c *engine.Call) error {
				r, err := findCertificate(c, s)
				if err != nil || r == nil {
					return err
				}
				return revokeAll(c, ocsp.PrivilegeWithdrawn, r)
			}}); err != nil {
			return err
		}
	}
	return nil
}

// Certified implements issued.Authority. A revoked issuer counts, even if no CRL of this mount can list it.
func (*Backend) Certified(c *engine.Call, sent *x509.Certificate) (by origin.Chain, revoked bool, _ error) {
	if sent.IsCA {
		all, err := loadIssuers(c)
		if err != nil || slices.ContainsFunc(all, func(i *issuer) bool { return !i.RevokedAt.IsZero() && sameContent(i.certificate, sent) }) {
			return nil, true, err
		}
	}
	r, err := findSame(c, sent)
	if err != nil || r == nil {
		return nil, false, err
	}
	return r.Issuers, r.revoked(), nil
}

// RevokedCertificates implements issued.Authority.
func (*Backend) RevokedCertificates(c *engine.Call) (all []*x509.Certificate, _ error) {
	for r, err := range byExpiry.after(c, positionAt(wall(c))) {
		if err != nil {
			return nil, err
		} else if r.revoked() {
			all = append(all, r.parsed)
		}
	}
	issuers, err := loadIssuers(c)
	for _, i := range issuers {
		if !i.RevokedAt.IsZero() {
			all = append(all, i.certificate)
		}
	}
	return all, err
}

// sameContent ignores the signatures, because anyone can turn an ECDSA signature into another valid one.
func sameContent(a, b *x509.Certificate) bool {
	return bytes.Equal(a.RawTBSCertificate, b.RawTBSCertificate)
}
