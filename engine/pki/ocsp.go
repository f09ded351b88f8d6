package pki

import (
	"encoding/asn1"
	"encoding/base64"
	"net/http"
	"slices"
	"strings"

	"golang.org/x/crypto/ocsp"

	"github.com/conclave-secrets/conclave/engine"
)

const ocspResponseType = "application/ocsp-response"

type ocspByGet struct {
	Request string `path:"request" doc:"the request in DER, in base64"`
}

type ocspByPost struct {
	Request engine.Text `json:"request" doc:"the request in DER, in base64; or send the DER itself as application/ocsp-request"`
}

func ocspRoutes() []engine.Route {
	const summary = "Ask whether a certificate is revoked, by OCSP"
	post := publicRoute("ocsp", summary, ocspResponseType)
	post.Verb = engine.VerbWrite
	return []engine.Route{
		engine.NewRoute(publicRoute("ocsp/{request...}", summary, ocspResponseType),
			func(c *engine.Call, q *ocspByGet) (*engine.Raw, error) { return respondOCSP(c, q.Request) }),
		engine.NewRoute(post, func(c *engine.Call, q *ocspByPost) (*engine.Raw, error) { return respondOCSP(c, string(q.Request)) }),
	}
}

// respondOCSP reports the status of each certificate of a request. A response has one signature, so the first issuer that the request
// names responds, and the certificates of other issuers are "unknown".
func respondOCSP(c *engine.Call, encoded string) (*engine.Raw, error) {
	der, err := base64.RawURLEncoding.DecodeString(strings.NewReplacer("+", "-", "/", "_", "=", "").Replace(encoded))
	request := parseOCSPRequest(der)
	if err != nil || request == nil {
		return &engine.Raw{Status: http.StatusBadRequest, Body: ocsp.MalformedRequestErrorResponse}, nil
	}
	config, err := crlSetting.load(c)
	if err != nil {
		return nil, err
	}
	issuers, err := loadIssuers(c)
	if err != nil {
		return nil, err
	}
	i := request.responder(issuers)
	if i == nil || config.OCSPDisable {
		return &engine.Raw{Status: http.StatusUnauthorized, Body: ocsp.UnauthorizedErrorResponse}, nil
	}
	now := wall(c)
	response := ocspResponseData{ProducedAt: now, Extensions: request.nonce()}
	for _, one := range request.TBS.List {
		status, err := i.statusOf(c, one.ID)
		if err != nil {
			return nil, err
		}
		status.ThisUpdate = now
		if durationOf(config.OCSPExpiry) > 0 {
			status.NextUpdate = now.Add(durationOf(config.OCSPExpiry))
		}
		response.Statuses = append(response.Statuses, status)
	}
	key, err := i.signer(c)
	if err != nil {
		return nil, err
	}
	if der, err = response.sign(c.Rand, i.certificate, key); err != nil {
		return nil, err
	}
	return &engine.Raw{Body: der}, nil
}

// responder returns the first issuer that the request names and that may respond; nil: there is none.
func (q *ocspRequest) responder(issuers []*issuer) *issuer {
	for _, one := range q.TBS.List {
		if at := slices.IndexFunc(issuers, func(i *issuer) bool { return i.can(usageOCSP) && one.ID.issuedBy(i.certificate) }); at >= 0 {
			return issuers[at]
		}
	}
	return nil
}

// statusOf reports "good" for every serial number of this issuer that is not revoked, as RFC 6960 allows, because certificates need
// not be stored.
func (i *issuer) statusOf(tx engine.Tx, id ocspCertID) (ocspStatus, error) {
	r, err := findCertificate(tx, serialOf(id.Serial))
	switch {
	case !id.issuedBy(i.certificate), r != nil && r.Authority != i.authority():
		return ocspStatus{ID: id, Unknown: true}, err
	case r != nil && r.revoked():
		return ocspStatus{ID: id, Revoked: ocspRevocation{r.RevokedAt.UTC(), asn1.Enumerated(r.Reason)}}, err
	}
	return ocspStatus{ID: id, Good: true}, err
}
