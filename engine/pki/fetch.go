package pki

import (
	"bytes"
	"cmp"
	"time"

	"github.com/conclave-secrets/conclave/engine"
)

// Content types.
const (
	derCertificateType = "application/pkix-cert"
	pemChainType       = "application/pem-certificate-chain"
	derCRLType         = "application/pkix-crl"
	pemFileType        = "application/x-pem-file"
)

type serialRef struct {
	Serial string `path:"serial" doc:"serial number in hex, with colons, hyphens or neither; or ca, ca_chain or crl"`
}

type revocationTime struct {
	Unix int64  `json:"revocation_time" doc:"when it was revoked, in seconds since 1970; 0: it is not revoked"`
	Text string `json:"revocation_time_rfc3339" doc:"the same as text"`
}

func revocationTimeOf(t time.Time) revocationTime {
	if t.IsZero() {
		return revocationTime{}
	}
	return revocationTime{t.Unix(), t.UTC().Format(time.RFC3339)}
}

type fetched struct {
	Certificate string `json:"certificate" doc:"the certificate, chain or CRL in PEM"`
	Chain       string `json:"ca_chain,omitempty" doc:"for ca_chain, the same as certificate"`
	IssuerID    string `json:"issuer_id,omitempty" doc:"id of the issuer, if the certificate is revoked"`
	AuthorityID string `json:"authority_key_id,omitempty" doc:"key identifier of the issuer"`
	RenewEarly  bool   `json:"renew_early,omitempty" doc:"whether its holder is asked to renew it now"`
	revocationTime
}

func (b *Backend) fetchRoutes() []engine.Route {
	ofIssuer := func(path, summary, contentType string, body func(*issuer) []byte) engine.Route {
		return engine.NewRoute(publicRoute(path, summary, contentType), func(c *engine.Call, q *issuerRef) (*engine.Raw, error) {
			i, err := findIssuer(c, q.IssuerRef)
			if err != nil || i == nil && q.IssuerRef == "" { // Vault responds with 204 while the mount has no CA
				return nil, err
			}
			if i == nil {
				return nil, &engine.NotFoundError{What: "issuer"}
			}
			return &engine.Raw{Body: body(i)}, nil
		})
	}
	ofSerial := func(path, summary, contentType string, body func(der []byte) []byte) engine.Route {
		return engine.NewRoute(publicRoute(path, summary, contentType), func(c *engine.Call, q *serialRef) (*engine.Raw, error) {
			r, err := needCertificate(c, q.Serial)
			if err != nil {
				return nil, err
			}
			return &engine.Raw{Body: body(r.DER)}, nil
		})
	}
	der := func(i *issuer) []byte { return i.DER }
	return []engine.Route{
		ofIssuer("ca", "Read the default issuer's certificate in DER", derCertificateType, der),
		ofIssuer("ca/pem", "Read the default issuer's certificate in PEM", pemChainType, func(i *issuer) []byte { return bytes.TrimSpace(pemFile(i.DER)) }),
		ofIssuer("ca_chain", "Read the default issuer's chain in PEM", derCertificateType,
			func(i *issuer) []byte { return bytes.TrimSpace(pemFile(i.Chain...)) }),
		ofIssuer("issuer/{issuer_ref}/der", "Read an issuer's certificate in DER", derCertificateType, der),
		ofIssuer("issuer/{issuer_ref}/pem", "Read an issuer's certificate in PEM", pemChainType, func(i *issuer) []byte { return pemFile(i.DER) }),
		engine.NewRoute(publicRoute("issuer/{issuer_ref}/json", "Read an issuer's certificate and chain"),
			func(c *engine.Call, q *issuerRef) (*publicIssuer, error) {
				i, err := needIssuer(c, q.IssuerRef)
				if err != nil {
					return nil, err
				}
				return i.public(), nil
			}),
		engine.NewRoute(publicRoute("cert/{serial}", "Read a certificate, and when it was revoked"), b.fetch),
		ofSerial("cert/{serial}/raw", "Read a certificate in DER", derCertificateType, func(der []byte) []byte { return der }),
		ofSerial("cert/{serial}/raw/pem", "Read a certificate in PEM", pemChainType, func(der []byte) []byte { return bytes.TrimSpace(pemFile(der)) }),
	}
}

func needCertificate(tx engine.Tx, text string) (*certificate, error) {
	s, err := parseSerial(text)
	if err != nil {
		return nil, &engine.NotFoundError{What: "certificate"}
	}
	r, err := findCertificate(tx, s)
	if err != nil || r == nil {
		return nil, cmp.Or[error](err, &engine.NotFoundError{What: "certificate"})
	}
	return r, nil
}

func (b *Backend) fetch(c *engine.Call, q *serialRef) (*fetched, error) {
	switch q.Serial {
	case "crl":
		der, err := b.crl(c, defaultRef)
		return &fetched{Certificate: toPEM(crlBlock, der)}, err
	case "ca", "ca_chain":
		i, err := needIssuer(c, defaultRef)
		if err != nil {
			return nil, err
		}
		chain := string(bytes.TrimSpace(pemFile(i.Chain...)))
		if q.Serial == "ca_chain" {
			return &fetched{Certificate: chain, Chain: chain}, nil
		}
		return &fetched{Certificate: toPEM(certificateBlock, i.DER)}, nil
	}
	r, err := needCertificate(c, q.Serial)
	if err != nil {
		return nil, err
	}
	early, err := earlyRenewalOf(c, r)
	if err != nil {
		return nil, err
	}
	badChain, err := r.chainNeedsRenewal(c)
	out := &fetched{Certificate: toPEM(certificateBlock, r.DER), AuthorityID: colonHex(r.parsed.AuthorityKeyId), RenewEarly: early != nil || badChain,
		revocationTime: revocationTimeOf(r.RevokedAt)}
	if r.revoked() {
		out.IssuerID = r.IssuerID
	}
	return out, err
}
