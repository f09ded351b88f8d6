package pki

import (
	"crypto/x509"
	"encoding/base64"
	"errors"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"

	"github.com/conclave-secrets/conclave/engine"
)

func TestAnAccountWithAllNamesMayRevoke(t *testing.T) {
	a := newCheckedClient(t)
	request := func(c *x509.Certificate) object {
		return object{"certificate": base64.RawURLEncoding.EncodeToString(c.Raw)}
	}
	ordered := a.finalize(a.validatedFor("a.example.com", ""), &x509.CertificateRequest{DNSNames: []string{"a.example.com"}}, "")
	other := a.another().register()
	other.validatedFor("a.example.com", "")
	a.store.Advance(orderLifetime + time.Second)
	other.validatedFor("b.example.com", "")
	other.validatedFor("*.example.com", "")
	other.post("new-order", object{"identifiers": []identifier{{"dns", "a.example.com"}}}, "")
	other.post("revoke-cert", request(ordered), "unauthorized")

	other.validatedFor("a.example.com", "")
	byToken := a.parse(a.write("issue/web", object{"common_name": "a.example.com"}).text("certificate"))
	other.post("revoke-cert", request(byToken), "unauthorized")
	other.post("revoke-cert", request(ordered), "")
	a.post("revoke-cert", request(ordered), "alreadyRevoked")
}

func TestOneValidatedNameOfTwoRevokesNothing(t *testing.T) {
	a := newCheckedClient(t)
	url := a.post("new-order", object{"identifiers": []identifier{{"ip", "127.0.0.1"}, {"dns", "a.example.com"}}}, "").location
	a.authorize(url)
	c := a.parse(string(a.post(a.post(url+"/finalize", csrFor(t, newKey(t), x509.CertificateRequest{DNSNames: []string{"a.example.com"}}), "").
		object["certificate"].(string), nil, "").body))
	request, other := object{"certificate": base64.RawURLEncoding.EncodeToString(c.Raw)}, a.another().register()
	other.validatedFor("a.example.com", "")
	other.post("revoke-cert", request, "unauthorized")
	other.authorize(other.post("new-order", object{"identifiers": loopback}, "").location)
	other.post("revoke-cert", request, "")
}

func TestABadAlgorithmListsTheGoodOnes(t *testing.T) {
	a := newCheckedClient(t)
	header := object{"url": mountURL + "acme/orders", "kid": a.kid}
	r := a.send("orders", signJWS(t, jose.SigningKey{Algorithm: jose.HS256, Key: make([]byte, 32)}, header, nil))
	if r.Type != "badSignatureAlgorithm" || !strings.Contains(string(r.body), `"algorithms":["RS256",`) {
		t.Errorf("got %s", r.body)
	}
}

func TestSignedResourcesRejectGET(t *testing.T) {
	a := newCheckedClient(t)
	for _, resource := range []string{"acme/new-order", "roles/web/acme/new-account", strings.TrimPrefix(a.kid, mountURL)} {
		_, err := a.try(engine.VerbRead, resource, nil)
		rejected, ok := errors.AsType[*engine.ProtocolError](err)
		if !ok || rejected.Response.Status != http.StatusMethodNotAllowed || http.Header(rejected.Response.Header).Get("Allow") != http.MethodPost ||
			!strings.Contains(string(rejected.Response.Body), "acme:error:malformed") {
			t.Errorf("%s: got %v", resource, err)
		}
	}
}
