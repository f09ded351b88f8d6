package pki

import (
	"bytes"
	"cmp"
	"crypto/x509"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/engine"
	origin "github.com/conclave-secrets/conclave/internal/access/issued"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
)

// A chainStatus is what a client that verifies the whole chain would conclude about an issuer. Issuance, searches, the expiry inventory
// and the advice to renew all use it.
type chainStatus struct {
	revoked *x509.Certificate // the nearest CA that is revoked; nil: none is
	first   *x509.Certificate // the CA that expires first
	now     time.Time
}

func (s chainStatus) expired() bool { return !s.first.NotAfter.After(s.now) }

// problem says why clients reject the chain; "": they accept it.
func (s chainStatus) problem() string {
	switch {
	case s.revoked != nil:
		return fmt.Sprintf("the CA %q is revoked", mainName(s.revoked))
	case s.expired():
		return fmt.Sprintf("the CA %q expired at %s", mainName(s.first), s.first.NotAfter.Format(time.RFC3339))
	}
	return ""
}

// broken reports whether no client can accept the chain. An expired root is not enough, because trust stores may have a renewed
// certificate for its key.
func (s chainStatus) broken() bool { return s.revoked != nil || s.expired() && !isRoot(s.first) }

// isRoot is selfSigned without the cost of verifying a signature.
func isRoot(c *x509.Certificate) bool {
	return bytes.Equal(c.RawIssuer, c.RawSubject) && (len(c.AuthorityKeyId) == 0 || bytes.Equal(c.AuthorityKeyId, c.SubjectKeyId))
}

// chains finds the status of a mount's issuers, once for each request.
type chains struct {
	c        *engine.Call
	issuers  []*issuer // not parsed; nil until they are needed
	statuses map[string]chainStatus
}

func chainsOf(c *engine.Call) *chains { return &chains{c: c, statuses: map[string]chainStatus{}} }

func (h *chains) loadIssuers() (err error) {
	if h.issuers == nil {
		h.issuers, err = loadAll[issuer](h.c, issuerDir)
	}
	return err
}

// status follows an issuer's chain to a root. A CA counts as revoked if this mount has revoked it, or the mount that has signed it.
func (h *chains) status(i *issuer) (chainStatus, error) {
	s, known := h.statuses[i.ID]
	if known {
		return s, nil
	}
	parents, err := i.parents()
	if err == nil && !isRoot(i.certificate) {
		err = h.loadIssuers()
	}
	if err != nil {
		return s, err
	}
	s = chainStatus{first: i.certificate, now: wall(h.c)}
	revoked := !i.RevokedAt.IsZero()
	for link, n := i.certificate, 0; link != nil && n < maxAuthorities; n++ { // CAs that cross-sign each other form a cycle
		if link.NotAfter.Before(s.first.NotAfter) {
			s.first = link
		}
		var signed origin.Signature
		if !isRoot(link) {
			if signed, err = h.signature(link); err != nil {
				return s, err
			}
		}
		if revoked || signed.Revoked || h.revokedHere(link) {
			s.revoked = cmp.Or(s.revoked, link)
		}
		link = nextLink(link, parents, signed)
		revoked = signed.SignerRevoked && link.Equal(signed.Signer)
	}
	h.statuses[i.ID] = s
	return s, nil
}

func (h *chains) revokedHere(ca *x509.Certificate) bool {
	return slices.ContainsFunc(h.issuers, func(i *issuer) bool { return !i.RevokedAt.IsZero() && bytes.Equal(i.DER, ca.Raw) })
}

func (h *chains) signature(ca *x509.Certificate) (origin.Signature, error) {
	if s, err := signatureOf(h.c, ca); err != nil || s.Signer != nil {
		return s, err
	}
	return origin.SignatureOf(h.c, ca)
}

// nextLink returns the parent of a CA; nil: it has none that the cluster knows. It prefers a root of this cluster to its cross-signed
// copy, so that the end of the old root does not affect the clients that trust the new one.
func nextLink(ca *x509.Certificate, parents []*x509.Certificate, signed origin.Signature) *x509.Certificate {
	at := slices.IndexFunc(parents, func(p *x509.Certificate) bool {
		return bytes.Equal(p.RawSubject, ca.RawIssuer) && !p.Equal(ca) &&
			(len(ca.AuthorityKeyId) == 0 || len(p.SubjectKeyId) == 0 || bytes.Equal(p.SubjectKeyId, ca.AuthorityKeyId))
	})
	switch {
	case isRoot(ca):
		return nil
	case at < 0, signed.Signer != nil && !signed.SignerRevoked && isRoot(signed.Signer) && !isRoot(parents[at]):
		return signed.Signer
	}
	return parents[at]
}

// parents returns the chain without the issuer itself.
func (i *issuer) parents() (all []*x509.Certificate, _ error) {
	for _, der := range i.Chain[min(1, len(i.Chain)):] {
		ca, err := x509.ParseCertificate(der)
		if err != nil {
			return nil, fmt.Errorf("reading the chain of an issuer: %w", err)
		}
		all = append(all, ca)
	}
	return all, nil
}

// statusOf returns the status of a certificate's issuer; nil: that is deleted.
func (h *chains) statusOf(r *certificate) (*chainStatus, error) {
	if s, known := h.statuses[r.IssuerID]; known {
		return &s, nil
	}
	if err := h.loadIssuers(); err != nil {
		return nil, err
	}
	i, err := r.issuerAmong(h.issuers)
	if err != nil || i == nil {
		return nil, err
	}
	s, err := h.status(i)
	return &s, err
}

// issuerAmong returns the certificate's issuer, or else another with the same subject and key; nil: there is none.
func (r *certificate) issuerAmong(all []*issuer) (found *issuer, _ error) {
	for _, i := range all {
		if i.certificate == nil {
			if err := i.parse(); err != nil {
				return nil, err
			}
		}
		if i.ID == r.IssuerID {
			return i, nil
		} else if i.authority() == r.Authority {
			found = i
		}
	}
	return found, nil
}

// Signature implements issued.Authority.
func (*Backend) Signature(c *engine.Call, ca *x509.Certificate) (origin.Signature, error) {
	return signatureOf(c, ca)
}

// signatureOf needs the signer's key in the mount. Anyone who administers a mount can import the certificate of another's CA, and
// must not be able to stop that CA by revoking it there.
func signatureOf(tx engine.Tx, ca *x509.Certificate) (s origin.Signature, _ error) {
	r, err := findSame(tx, ca)
	if err != nil || r == nil {
		return s, err
	}
	i, err := load[issuer](tx, issuerDir, r.IssuerID)
	all := []*issuer{i}
	if err == nil && i == nil {
		all, err = loadAll[issuer](tx, issuerDir)
	}
	if err == nil {
		i, err = r.issuerAmong(all)
	}
	if err != nil {
		return s, err
	} else if i == nil || i.KeyID == "" {
		return r.formerSignature(tx)
	}
	return origin.Signature{Signer: i.certificate, Revoked: r.revoked(), SignerRevoked: !i.RevokedAt.IsZero()}, nil
}

// KeepRevocations implements manifest.RevocationKeeper. It revokes the mount's copy of each CA that the disabled mount has revoked, or
// else the issuers below that CA. Only a revocation that counts now is kept: see signatureOf.
func (*Backend) KeepRevocations(c *engine.Call, disabled manifest.Change, revoked []*x509.Certificate) (r manifest.Reference, _ error) {
	all, err := loadIssuers(c)
	if err != nil {
		return r, err
	}
	var ids, names []string
	h := chainsOf(c)
	for _, i := range all {
		s, err := h.status(i)
		if err != nil {
			return r, err
		}
		if s.revoked == nil || !slices.ContainsFunc(revoked, func(ca *x509.Certificate) bool { return sameContent(ca, s.revoked) }) {
			continue
		}
		if at := slices.IndexFunc(all, func(other *issuer) bool { return other.certificate.Equal(s.revoked) }); at >= 0 {
			i = all[at]
		}
		if i.RevokedAt.IsZero() && !slices.Contains(ids, i.ID) {
			ids, names = append(ids, i.ID), append(names, fmt.Sprintf("%q (%s)", mainName(i.certificate), i.ID))
		}
	}
	if ids == nil {
		return r, nil
	}
	return manifest.Reference{Kind: "CA", Path: "issuers", Carried: true, Write: func() error { return keepRevoked(c, ids) },
		Detail: fmt.Sprintf("the revocation by %s is now recorded here, for %s", disabled.From, strings.Join(names, ", "))}, nil
}

// keepRevoked reads the issuers again, because the reads of KeepRevocations are not guards.
func keepRevoked(c *engine.Call, ids []string) error {
	a, err := loadAuthorities(c)
	if err != nil {
		return err
	}
	for _, i := range a.issuers {
		if slices.Contains(ids, i.ID) {
			i.markRevoked(c)
		}
	}
	return a.store()
}

// checkChain rejects an issuer whose certificates no client would accept. Its own expiry is left to limitValidity.
func (i *issuer) checkChain(c *engine.Call) (err error) {
	i.chain, err = chainsOf(c).status(i)
	switch s := i.chain; {
	case err != nil:
		return err
	case s.revoked == nil && s.first == i.certificate:
	case s.broken():
		return engine.Invalid("the issuer %s cannot issue, because %s: replace it with 'conclave pki rotate', or use another issuer", i.ID, s.problem())
	case s.expired():
		c.Warn("Clients reject this certificate unless they trust a renewed root, because %s. Import that root, or replace the issuer.", s.problem())
	}
	return nil
}

// warnOfChain warns if a new certificate outlives a parent of its issuer.
func (i *issuer) warnOfChain(c *engine.Call, t *x509.Certificate) {
	if ca := i.chain.first; ca != nil && ca != i.certificate && !i.chain.expired() && t.NotAfter.After(ca.NotAfter) {
		c.Warn("Clients accept this certificate only until %s, when the CA %q expires. Import a renewed certificate of that CA, or replace the issuer.",
			ca.NotAfter.Format(time.RFC3339), mainName(ca))
	}
}

// chainNeedsRenewal reports whether the holder of a certificate should replace it because of its chain: that is broken, its issuer is
// deleted, or it expires before the certificate does and the role now has one that lasts longer.
func (r *certificate) chainNeedsRenewal(c *engine.Call) (bool, error) {
	h := chainsOf(c)
	own, err := h.statusOf(r)
	switch {
	case err != nil || r.parsed.IsCA:
		return false, err
	case own == nil || own.broken():
		return true, nil
	case !own.first.NotAfter.Before(r.parsed.NotAfter) || r.Role == "" || r.Account != "": // an ACME directory may have its own issuer
		return false, nil
	}
	current, err := roles.Get(c, r.Role)
	if err != nil || current == nil {
		return false, err
	}
	i, err := findIssuer(c, string(current.IssuerRef))
	if err != nil || i == nil || !i.can(usageIssue) {
		return false, err
	}
	offered, err := h.status(i)
	return err == nil && !offered.broken() && offered.first.NotAfter.After(own.first.NotAfter), err
}

// isNeededRoot reports whether i, which no longer issues, is a root that expires in the period and has signed a certificate that is
// still valid. Clients may trust only that root. No index has the certificates of an issuer, so at the search limit it assumes one.
func (i *issuer) isNeededRoot(c *engine.Call, q engine.ExpiryQuery, inUse map[*issuer]time.Duration) (bool, error) {
	if end := i.certificate.NotAfter; i.KeyID == "" || !i.RevokedAt.IsZero() || !isRoot(i.certificate) || end.Before(q.From) || end.After(q.To) {
		return false, nil
	}
	authority, examined := i.authority(), 0
	for other := range inUse {
		if other != i && other.authority() == authority { // the root was renewed with the same key
			return false, nil
		}
	}
	for r, err := range byExpiry.after(c, positionAt(wall(c))) {
		if examined++; err != nil || examined > maxSearched || r.Authority == authority && !r.revoked() && !isRoot(r.parsed) {
			return err == nil, err
		}
	}
	return false, nil
}
