package pki

import (
	"bytes"
	"cmp"
	"crypto/x509"
	"encoding/base64"
	"errors"
	"maps"
	"math/big"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/engine"
)

func (s *signedRequest) downloadCertificate(text string) (*engine.Raw, error) {
	number, err := parseSerial(text)
	if err != nil {
		return nil, errNoResource
	}
	r, err := findCertificate(s.c, number)
	if err != nil || r == nil || r.Account != s.account.ID {
		return nil, cmp.Or[error](err, errNoResource)
	}
	i, err := findIssuer(s.c, r.IssuerID)
	if err != nil || i == nil {
		return nil, cmp.Or[error](err, errNoResource)
	}
	chain := append([][]byte{r.DER, i.DER}, withoutRoots(i.Chain[1:])...) // certbot needs the issuer, even if it is a root
	return &engine.Raw{ContentType: pemChainType, Body: pemFile(chain...), Header: http.Header{}}, nil
}

// mayRevoke accepts the account that ordered a certificate, the certificate's own key, and an account that has validated all of its names
// (RFC 8555, 7.6). The last applies only to certificates from ACME, because others may name more than hosts.
func (s *signedRequest) mayRevoke(r *certificate) (bool, error) {
	switch {
	case s.account == nil:
		return sameKey(s.key, r.parsed.PublicKey), nil
	case r.Account == s.account.ID || r.Account == "":
		return r.Account != "", nil
	}
	missing := map[identifier]bool{}
	for _, name := range r.parsed.DNSNames {
		missing[identifier{"dns", name}] = true
	}
	for _, ip := range r.parsed.IPAddresses {
		missing[identifier{"ip", ip.String()}] = true
	}
	ids, err := s.orderIDs()
	if err != nil {
		return false, err
	}
	for _, id := range ids {
		o, err := load[order](s.c, orderPath(s.account.ID)(id)...)
		if err != nil {
			return false, err
		}
		if o == nil || wall(s.c).After(o.Expires) {
			continue
		}
		for _, a := range o.Authorizations {
			if a.Status == statusValid && missing[a.Identifier] {
				delete(missing, a.Identifier)
				if len(missing) == 0 {
					return true, nil
				}
			}
		}
	}
	return false, nil
}

func (s *signedRequest) revokeCertificate() (*engine.Raw, error) {
	var q struct {
		Certificate string `json:"certificate"`
		Reason      int    `json:"reason"`
	}
	if err := s.decode(&q); err != nil {
		return nil, err
	}
	der, errEncoding := base64.RawURLEncoding.DecodeString(q.Certificate)
	sent, err := x509.ParseCertificate(der)
	if err != nil || errEncoding != nil || len(sent.SerialNumber.Bytes()) > maxSerialBytes {
		return nil, malformed("certificate is not a certificate in DER, in base64url")
	}
	r, err := findCertificate(s.c, serialOf(sent.SerialNumber))
	if err != nil || r == nil || !bytes.Equal(r.DER, der) || r.parsed.IsCA {
		return nil, cmp.Or[error](err, errNoResource)
	}
	switch allowed, err := s.mayRevoke(r); {
	case err != nil:
		return nil, err
	case !allowed:
		return nil, newProblem("unauthorized",
			"sign the request with the certificate's key, with the account that ordered it, or with an account that has validated all of its names")
	case !slices.Contains(slices.Collect(maps.Values(reasons)), q.Reason):
		return nil, newProblem("badRevocationReason", "reason must be one of %v", slices.Sorted(maps.Values(reasons)))
	case r.revoked():
		return nil, newProblem("alreadyRevoked", "the certificate is revoked already")
	}
	if err := r.checkRevocable(s.c); err != nil {
		if refusal, ok := errors.AsType[*engine.InvalidError](err); ok {
			err = newProblem("unauthorized", "%s", refusal.Why)
		}
		return nil, err
	}
	return &engine.Raw{Header: http.Header{}}, revokeAll(s.c, q.Reason, r)
}

// findByRenewalID reads the certificate with an id of RFC 9773, 4.1; nil: there is none.
func (d *directory) findByRenewalID(id string) (*certificate, error) {
	first, second, _ := strings.Cut(id, ".")
	keyID, errKey := base64.RawURLEncoding.DecodeString(strings.TrimRight(first, "="))
	number, errNumber := base64.RawURLEncoding.DecodeString(strings.TrimRight(second, "="))
	if errKey != nil || errNumber != nil || len(number) == 0 || len(number) > maxSerialBytes {
		return nil, malformed("a certificate's id is its authority key identifier and its serial number in base64url, joined by a dot")
	}
	r, err := findCertificate(d.c, serialOf(new(big.Int).SetBytes(number)))
	if err != nil || r == nil || !bytes.Equal(r.parsed.AuthorityKeyId, keyID) {
		return nil, err
	}
	return r, nil
}

// replacedBy returns the certificate that an order replaces. It returns nil unless that is the account's and shares a name with the
// order. That is no error: a client that moves here names its certificate from the previous CA.
func (s *signedRequest) replacedBy(o *order) (*certificate, error) {
	if o.Replaces == "" {
		return nil, nil
	}
	old, err := s.findByRenewalID(o.Replaces)
	if err != nil || old == nil || old.Account != o.Account ||
		!slices.ContainsFunc(o.identifiers(), func(id identifier) bool { return slices.Contains(searchNames(old.parsed), id.Value) }) {
		return nil, err
	}
	return old, nil
}

func (s *signedRequest) markReplaced(o *order) error {
	old, err := s.replacedBy(o)
	if err != nil || old == nil {
		return err
	}
	old.ReplacedBy = o.Certificate
	return old.put(s.c)
}

// renewalInfo implements RFC 9773.
func (d *directory) renewalInfo(id string) (*engine.Raw, error) {
	r, err := d.findByRenewalID(id)
	if err != nil || r == nil {
		return nil, cmp.Or[error](err, errNoResource)
	}
	early, err := earlyRenewalOf(d.c, r)
	if err != nil {
		return nil, err
	}
	badChain, err := r.chainNeedsRenewal(d.c)
	if err != nil {
		return nil, err
	}
	var out struct {
		Window struct {
			Start time.Time `json:"start"`
			End   time.Time `json:"end"`
		} `json:"suggestedWindow"`
		Explanation string `json:"explanationURL,omitempty"`
	}
	lifetime, window := r.parsed.NotAfter.Sub(r.Issued), &out.Window
	window.Start = r.renewalTime()
	window.End = window.Start.Add(max(lifetime/12, time.Second))
	switch { // a window in the past means at once
	case r.revoked():
		window.Start, window.End = r.RevokedAt.Add(-time.Hour), r.RevokedAt.Add(-time.Minute)
	case badChain:
		window.Start, window.End = r.Issued.Add(-time.Hour), r.Issued.Add(-time.Minute)
	case early == nil:
	case early.Within == 0:
		window.Start, window.End, out.Explanation = early.Started.Add(-time.Hour), early.Started.Add(-time.Minute), early.Explanation
	case early.Started.Add(time.Duration(early.Within)).Before(window.End):
		window.Start, window.End, out.Explanation = early.Started, early.Started.Add(time.Duration(early.Within)), early.Explanation
	}
	window.Start, window.End = window.Start.Truncate(time.Second), window.End.Truncate(time.Second) // see nextStart
	raw, err := jsonResponse(http.StatusOK, "", out)
	raw.Header["Retry-After"] = []string{seconds(min(max(lifetime/100, time.Second), time.Hour))}
	return raw, err
}
