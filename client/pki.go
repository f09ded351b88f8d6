package client

import (
	"context"
	"crypto/tls"
	"strings"
	"time"

	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// PKI issues and revokes TLS certificates.
type PKI struct {
	c     *Client
	mount string
}

// At returns the same calls for another mount than "pki".
func (p PKI) At(mount string) PKI { return PKI{p.c, mount} }

// A CertificateRequest has the names of a certificate, which its role must allow.
type CertificateRequest struct {
	CommonName string
	AltNames   []string // host names and e-mail addresses
	IPs, URIs  []string
	TTL        time.Duration // zero: the role's
	WriteOptions
}

// An IssuedCertificate is an X.509 certificate. Certificates and keys are in PEM.
type IssuedCertificate struct {
	Certificate  string
	Chain        []string // from the issuing CA upwards
	PrivateKey   Value    // zero after Sign
	SerialNumber string
	Expires      time.Time
	Warnings     []string
}

// TLS returns the certificate from Issue, with its chain and key, for a tls.Config.
func (c IssuedCertificate) TLS() (tls.Certificate, error) {
	return tls.X509KeyPair([]byte(c.Certificate+"\n"+strings.Join(c.Chain, "\n")), c.PrivateKey.Reveal())
}

// Issue generates a private key and a certificate for it. The cluster does not store the key.
func (p PKI) Issue(ctx context.Context, role string, r CertificateRequest) (IssuedCertificate, error) {
	return issued(invokeStub(ctx, p.c, activity("issuing a certificate of", role), r.WriteOptions, conclavev1.NewPKIClient, conclavev1.PKIClient.Issue,
		&conclavev1.IssueCertificateRequest{Mount: p.mount, Role: role,
			CommonName: r.CommonName, AltNames: r.AltNames, IpSans: r.IPs, UriSans: r.URIs, Ttl: optionalDuration(r.TTL)}))
}

// Sign issues a certificate for a CSR in PEM, so that the private key stays with the caller.
func (p PKI) Sign(ctx context.Context, role, csr string, r CertificateRequest) (IssuedCertificate, error) {
	return issued(invokeStub(ctx, p.c, activity("signing a certificate of", role), r.WriteOptions, conclavev1.NewPKIClient, conclavev1.PKIClient.Sign,
		&conclavev1.SignCertificateRequest{Mount: p.mount, Role: role, Csr: csr,
			CommonName: r.CommonName, AltNames: r.AltNames, IpSans: r.IPs, UriSans: r.URIs, Ttl: optionalDuration(r.TTL)}))
}

func issued(got *conclavev1.IssuedCertificate, err error) (IssuedCertificate, error) {
	if err != nil {
		return IssuedCertificate{}, err
	}
	return IssuedCertificate{got.Certificate, got.CaChain, optionalText(got.PrivateKey), got.SerialNumber, timeFromProto(got.Expiration), got.Warnings}, nil
}

func optionalText(s string) Value {
	if s == "" {
		return Value{}
	}
	return Text(s)
}

// Revoke adds a certificate to the CRL.
func (p PKI) Revoke(ctx context.Context, serialNumber string) error {
	_, err := invokeStub(ctx, p.c, activity("revoking the certificate", serialNumber), WriteOptions{}, conclavev1.NewPKIClient, conclavev1.PKIClient.Revoke,
		&conclavev1.RevokeCertificateRequest{Mount: p.mount, SerialNumber: serialNumber})
	return err
}
