package issued

import (
	"crypto/x509"
	"errors"
	"time"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/plugin/services"
)

// Host is implemented by the core's transactions. The functions below describe its methods, and do nothing without it.
type Host interface {
	ServiceIssuers() (Chain, error)
	Irrevocable(c *engine.Call, kind Kind, ttl time.Duration) error
	Stopped(*engine.Author) (bool, error)
	Certified(*engine.Call, *x509.Certificate) (by Chain, revoked bool, err error)
	SignatureOf(*engine.Call, *x509.Certificate) (Signature, error)
}

// ByService is By with Service, for records that have an issuer from feature level 9 on. Below that level it returns nil.
func ByService(c *engine.Call) (Chain, error) {
	if h, ok := services.Of[Host](c); ok {
		return h.ServiceIssuers()
	}
	return nil, nil
}

// Irrevocable records that the caller gets a credential which stays valid for ttl, whatever is revoked.
func Irrevocable(c *engine.Call, kind Kind, ttl time.Duration) error {
	if h, ok := services.Of[Host](c); ok {
		return h.Irrevocable(c, kind, ttl)
	}
	return nil
}

// Stopped reports whether the revocation of an author's service credentials covers what the author has set up. Check it before
// each use. The author may be nil.
func Stopped(tx engine.Tx, a *engine.Author) (bool, error) {
	if h, ok := services.Of[Host](tx); ok && a != nil {
		return h.Stopped(a)
	}
	return false, nil
}

// WhyStopped separates the engine.InvalidError of something that is stopped from a failure to find that out.
func WhyStopped(check error) (string, error) {
	if stopped, ok := errors.AsType[*engine.InvalidError](check); ok {
		return stopped.Why, nil
	}
	return "", check
}

// An Authority is a backend that issues X.509 certificates.
type Authority interface {
	// Certified returns who requested a certificate, and whether it is revoked. It returns zero values for an unknown one.
	Certified(*engine.Call, *x509.Certificate) (by Chain, revoked bool, err error)
	// RevokedCertificates returns all unexpired ones that Certified reports as revoked.
	RevokedCertificates(*engine.Call) ([]*x509.Certificate, error)
	// Signature returns the zero value unless the mount has signed a CA's certificate, and has the signer's key.
	Signature(*engine.Call, *x509.Certificate) (Signature, error)
}

// A Signature is what an Authority knows of a CA that it has signed.
type Signature struct {
	Signer        *x509.Certificate
	Revoked       bool // the CA that was signed
	SignerRevoked bool
}

// SignatureOf asks the other Authorities of the cluster.
func SignatureOf(c *engine.Call, ca *x509.Certificate) (Signature, error) {
	if h, ok := services.Of[Host](c); ok {
		return h.SignatureOf(c, ca)
	}
	return Signature{}, nil
}

// Certified asks each Authority of the cluster.
func Certified(c *engine.Call, certificate *x509.Certificate) (by Chain, revoked bool, err error) {
	if h, ok := services.Of[Host](c); ok {
		return h.Certified(c, certificate)
	}
	return nil, false, nil
}
