package pki

import (
	"bytes"
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/engine/internal/reserved"
)

// This file handles a CA whose key has stayed at the server that the mount was migrated from.

// A reservation says where an issuer's key is. It has no effect once the mount has that key.
type reservation struct {
	Source  string `json:"source" doc:"URL of the mount that has the issuer's key, and that signs its CRL"`
	KeyName string `json:"key_name,omitempty" doc:"name of the key there"`
	// Released frees only the names: revocations are still rejected.
	Released bool `json:"released,omitempty" doc:"whether another CA may have its common name, and another key its key's name"`
}

type reservationRequest struct {
	issuerRef
	Source  engine.Text `json:"source" doc:"URL of the mount that has the issuer's key"`
	KeyName engine.Text `json:"key_name" doc:"name of the key there"`
}

type certificateCopy struct {
	Certificate engine.Text `json:"certificate" limit:"1MiB" doc:"a certificate in PEM that an issuer of this mount has signed elsewhere"`
	RevokedAt   engine.Int  `json:"revocation_time" doc:"when it was revoked there, in seconds since 1970; 0: it is not revoked"`
}

func reservationRoutes() []engine.Route {
	const path = "issuer/{issuer_ref}/reservation"
	return []engine.Route{
		engine.NewRoute(readRoute(path, "Read where an issuer's key has stayed"), func(c *engine.Call, q *issuerRef) (*reservation, error) {
			i, err := needIssuer(c, q.IssuerRef)
			if err != nil || i.source() == "" {
				return nil, cmp.Or[error](err, &engine.NotFoundError{What: "reservation"})
			}
			return i.Reservation, nil
		}),
		engine.NewRoute(writeRoute(path, "Reserve the names of an issuer whose key a migration could not copy"), reserve),
		engine.NewRoute(deleteRoute(path, "Release the names of an issuer, so that another CA may have them"), release),
		engine.NewRoute(revocationRoute("certs/import", "Store a certificate that was issued elsewhere, with its revocation there"), importCertificate),
	}
}

// source returns the URL of the mount that has the issuer's key; "": this mount has it, or does not know where it is.
func (i *issuer) source() string {
	if i.KeyID != "" || i.Reservation == nil {
		return ""
	}
	return i.Reservation.Source
}

func reserve(c *engine.Call, q *reservationRequest) (*none, error) {
	source, err := reserved.ParseSource(q.Source)
	if err == nil && q.KeyName != "" {
		err = engine.CheckName("key_name", string(q.KeyName))
	}
	if err != nil {
		return nil, err
	}
	return nil, changeIssuer(c, q.IssuerRef, func(i *issuer) error {
		if i.KeyID != "" {
			return engine.Invalid("the mount has the issuer's key, so there is nothing to reserve")
		}
		i.Reservation = &reservation{Source: source, KeyName: string(q.KeyName), Released: i.Reservation != nil && i.Reservation.Released}
		return nil
	})
}

func release(c *engine.Call, q *issuerRef) (*none, error) {
	return nil, changeIssuer(c, q.IssuerRef, func(i *issuer) error {
		if i.Reservation != nil {
			i.Reservation.Released = true
		}
		return nil
	})
}

func changeIssuer(c *engine.Call, ref string, change func(*issuer) error) error {
	i, err := needIssuer(c, ref)
	if err != nil {
		return err
	}
	a, err := loadAuthorities(c)
	if err != nil {
		return err
	}
	if err := change(i); err != nil {
		return err
	}
	a.replace(i)
	return a.store()
}

// checkUnreserved fails if a CA or a key with this public key would take a name of a CA whose key has stayed at the source.
func (a *authorities) checkUnreserved(public []byte, commonName, keyName string) error {
	same := func(i *issuer) bool { return bytes.Equal(i.certificate.RawSubjectPublicKeyInfo, public) }
	if slices.ContainsFunc(a.issuers, same) { // the key of a known CA, which may share its name with a reserved one
		return nil
	}
	for _, i := range a.issuers {
		what := ""
		switch {
		case i.source() == "" || i.Reservation.Released:
			continue
		case commonName != "" && strings.EqualFold(commonName, i.certificate.Subject.CommonName):
			what = "the common name of the issuer "
		case keyName != "" && keyName == i.Reservation.KeyName:
			what = "the key name of the issuer "
		default:
			continue
		}
		return reserved.Error(a.c, what+i.ID, i.source(), "import that key at keys/import, or choose another name", "issuer/"+i.ID+"/reservation")
	}
	return nil
}

// sourceOf returns the URL of the mount that signs the CRL of an authority, if that is another one.
func sourceOf(issuers []*issuer, authority string) string {
	for _, i := range issuers {
		if i.source() != "" && i.authority() == authority {
			return i.source()
		}
	}
	return ""
}

// checkRevocable fails if no CRL and no OCSP response would show a revocation of the certificate.
func (r *certificate) checkRevocable(c *engine.Call) error {
	issuers, err := loadIssuers(c)
	if err != nil || r.revoked() {
		return err
	}
	if source := sourceOf(issuers, r.Authority); source != "" {
		return errRevokeAt(source + "revoke")
	}
	if !slices.ContainsFunc(issuers, func(i *issuer) bool { return i.KeyID != "" && i.authority() == r.Authority }) {
		c.Warn("The mount lacks the key of the certificate's issuer, so no CRL shows this revocation. Revoke it where that key is.")
	}
	return nil
}

func errRevokeAt(url string) error {
	return engine.Invalid("the CA's key has stayed at the source of the migration, so no CRL or OCSP response could show this revocation: "+
		"revoke it at %s, and run 'conclave setup migrate' again to copy the revocation", url)
}

// importCertificate needs no key, because it only records what the CA has done elsewhere.
func importCertificate(c *engine.Call, q *certificateCopy) (*none, error) {
	if q.RevokedAt < 0 {
		return nil, engine.Invalid("revocation_time must not be negative")
	}
	r, err := adoptPEM(c, q.Certificate)
	if err != nil || q.RevokedAt == 0 {
		return nil, err
	}
	at := time.Unix(min(int64(q.RevokedAt), wall(c).Unix()), 0).UTC()
	if err := revokeAt(c, at, 0, r); err != nil || !r.parsed.IsCA {
		return nil, err
	}
	a, err := loadAuthorities(c)
	if err != nil {
		return nil, err
	}
	for _, i := range a.issuers {
		if sameContent(i.certificate, r.parsed) && i.RevokedAt.IsZero() {
			i.markRevoked(c)
			i.RevokedAt = at
		}
	}
	return nil, a.store()
}
