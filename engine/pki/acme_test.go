package pki

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"path"
	"strings"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"

	"github.com/conclave-secrets/conclave/engine"
)

const mountURL = "https://ca.example.com/v1/pki/"

// An acmeClient sends single requests, also wrong ones. internal/e2e has the tests with real clients.
type acmeClient struct {
	*testMount
	key            *ecdsa.PrivateKey
	directory, kid string
}

// enableACME allows the identifier 127.0.0.1, and answers its http-01 challenges for a key.
func (m *testMount) enableACME(key *ecdsa.PrivateKey) *acmeClient {
	print, err := thumbprint(key.Public())
	if err != nil {
		m.Fatal(err)
	}
	host := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { fmt.Fprintln(w, path.Base(r.URL.Path)+"."+print) }))
	m.Cleanup(host.Close)
	m.write("config/cluster", object{"path": mountURL})
	m.write("config/acme", object{"enabled": true, "default_directory_policy": "role:web", "eab_policy": "not-required",
		"challenge_permitted_ip_ranges": "127.0.0.1", "challenge_http_port": host.Listener.Addr().(*net.TCPAddr).Port})
	return &acmeClient{testMount: m, key: key, directory: "acme/"}
}

func signJWS(t testing.TB, key jose.SigningKey, header object, payload any) (out flattenedJWS) {
	t.Helper()
	options, body := &jose.SignerOptions{EmbedJWK: header["kid"] == nil}, []byte{}
	for name, value := range header {
		options.WithHeader(jose.HeaderKey(name), value)
	}
	signer, err := jose.NewSigner(key, options)
	if err == nil && payload != nil {
		body, err = json.Marshal(payload)
	}
	if err != nil {
		t.Fatal(err)
	}
	jws, err := signer.Sign(body)
	if err != nil {
		t.Fatal(err)
	}
	convert(t, json.RawMessage(jws.FullSerialize()), &out)
	return out
}

func (a *acmeClient) signed(resource string, payload any) flattenedJWS {
	header := object{"url": mountURL + a.directory + resource, "nonce": a.read(a.directory+"new-nonce", nil).raw.Header["Replay-Nonce"][0]}
	if a.kid != "" {
		header["kid"] = a.kid
	}
	return signJWS(a, jose.SigningKey{Algorithm: jose.ES256, Key: a.key}, header, payload)
}

type acmeResponse struct {
	Type     string
	Detail   string
	body     []byte
	object   object
	location string
}

// send returns the response, whose Type is that of a problem.
func (a *acmeClient) send(resource string, jws flattenedJWS) (out acmeResponse) {
	a.Helper()
	r, err := a.try(engine.VerbWrite, a.directory+resource, jws)
	if rejected, ok := errors.AsType[*engine.ProtocolError](err); ok {
		convert(a, json.RawMessage(rejected.Response.Body), &out)
		r.raw, out.Type = &rejected.Response, strings.TrimPrefix(out.Type, "urn:ietf:params:acme:error:")
	} else if err != nil {
		a.Fatal(err)
	}
	if len(r.raw.Header["Replay-Nonce"]) != 1 {
		a.Errorf("%s: the response has no nonce", resource)
	}
	out.body, out.location = r.raw.Body, http.Header(r.raw.Header).Get("Location")
	_ = json.Unmarshal(out.body, &out.object) // a certificate is not JSON
	return out
}

// post checks that the response is a problem of this type; "": a success.
func (a *acmeClient) post(resource string, payload any, problem string) acmeResponse {
	a.Helper()
	resource = strings.TrimPrefix(resource, mountURL+a.directory)
	r := a.send(resource, a.signed(resource, payload))
	if r.Type != problem {
		a.Fatalf("%s: got %q %s, want %q", resource, r.Type, r.Detail, problem)
	}
	return r
}

func (a *acmeClient) register() *acmeClient {
	a.Helper()
	a.kid = a.post("new-account", object{}, "").location
	return a
}

func (a *acmeClient) another() *acmeClient {
	return &acmeClient{testMount: a.testMount, key: newKey(a), directory: a.directory}
}

var loopback = []identifier{{"ip", "127.0.0.1"}}

func csrFor(t testing.TB, key crypto.Signer, template x509.CertificateRequest) object {
	template.IPAddresses = append(template.IPAddresses, net.IP{127, 0, 0, 1})
	return object{"csr": base64.RawURLEncoding.EncodeToString(csrDER(t, key, &template))}
}

// validated returns the URL of an order whose challenge was attempted.
func (a *acmeClient) validated(replaces string) string {
	a.Helper()
	url := a.post("new-order", object{"identifiers": loopback, "replaces": replaces}, "").location
	a.post(url+"/authorization/0/http-01", object{}, "")
	a.wake(time.Minute)
	return url
}

func (a *acmeClient) obtain(key crypto.Signer, replaces string) *x509.Certificate {
	a.Helper()
	order := a.post(a.validated(replaces)+"/finalize", csrFor(a, key, x509.CertificateRequest{}), "")
	return a.parse(string(a.post(order.object["certificate"].(string), nil, "").body))
}

func renewalID(c *x509.Certificate) string {
	return base64.RawURLEncoding.EncodeToString(c.AuthorityKeyId) + "." + base64.RawURLEncoding.EncodeToString(c.SerialNumber.Bytes())
}

func TestACMERequestsAreAuthentic(t *testing.T) {
	a := newMount(t).enableACME(newKey(t)).register()
	otherNode := &acmeClient{mountOn(t, a.store), a.key, a.directory, a.kid}
	expect := func(what string, r acmeResponse, problem string) {
		t.Helper()
		if r.Type != problem {
			t.Errorf("%s: got %q, want %q", what, r.Type, problem)
		}
	}
	order, rejected := a.signed("new-order", object{"identifiers": loopback}), a.signed("new-order", object{})
	expect("at another node", otherNode.send("new-order", order), "")
	expect("again", a.send("new-order", order), "badNonce")
	expect("rejected", a.send("new-order", rejected), "malformed")
	expect("rejected, and again", a.send("new-order", rejected), "badNonce")
	expect("at another resource", a.send("orders", a.signed("new-order", nil)), "unauthorized")
	altered, late := a.signed("orders", nil), a.signed("orders", nil)
	altered.Payload = "e30"
	expect("altered", a.send("orders", altered), "malformed")
	header := object{"url": mountURL + "acme/orders", "kid": a.kid, "nonce": strings.Repeat("0", 80)}
	expect("invented nonce", a.send("orders", signJWS(t, jose.SigningKey{Algorithm: jose.ES256, Key: a.key}, header, nil)), "badNonce")
	expect("HMAC", a.send("orders", signJWS(t, jose.SigningKey{Algorithm: jose.HS256, Key: make([]byte, 32)}, header, nil)), "badSignatureAlgorithm")
	a.store.Advance(nonceLifetime + time.Second)
	expect("late", a.send("orders", late), "badNonce")

	thief := a.another()
	thief.kid = a.kid
	thief.post("orders", nil, "malformed")
	otherNode.directory = "roles/web/acme/"
	otherNode.post("orders", nil, "accountDoesNotExist")
	a.another().register().post(a.validated(""), nil, "malformed")
	a.write("acme/mgmt/account/keyid/"+path.Base(a.kid), object{"status": "revoked"})
	a.post("orders", nil, "unauthorized")
}

func TestACMESignsOnlyValidatedNames(t *testing.T) {
	a, key := newMount(t).enableACME(newKey(t)).register(), newKey(t)
	for _, id := range []identifier{{"dns", "example.org"}, {"dns", "a.*.example.com"}, {"dns", "a*.example.com"}, {"dns", "127.0.0.1"},
		{"dns", "ann@a.example.com"}, {"dns", "evil.org/.example.com"}, {"ip", "a.example.com"}} {
		a.post("new-order", object{"identifiers": []identifier{id}}, "rejectedIdentifier")
	}
	wildcard := a.post("new-order", object{"identifiers": []identifier{{"dns", "*.example.com"}}}, "").location
	a.post(wildcard+"/authorization/0/http-01", object{}, "malformed")

	good := csrFor(t, key, x509.CertificateRequest{})
	a.post(a.post("new-order", object{"identifiers": loopback}, "").location+"/finalize", good, "orderNotReady")
	other := a.another().register()
	failed := other.validated("")
	if r := other.post(failed, nil, ""); r.object["status"] != "invalid" || !strings.Contains(string(r.body), "incorrectResponse") {
		t.Errorf("with another account's key authorization: %s", r.body)
	}
	other.post(failed+"/finalize", good, "orderNotReady")

	url := a.validated("") + "/finalize"
	for _, csr := range []x509.CertificateRequest{{DNSNames: []string{"a.example.com"}}, {Subject: pkix.Name{CommonName: "a.example.com"}},
		{IPAddresses: []net.IP{{10, 0, 0, 1}}}, {EmailAddresses: []string{"ann@a.example.com"}}} {
		a.post(url, csrFor(t, key, csr), "badCSR")
	}
	a.post(url, csrFor(t, a.key, x509.CertificateRequest{}), "badCSR")
	first := a.post(url, csrFor(t, key, x509.CertificateRequest{Subject: pkix.Name{Organization: []string{"system:masters"}}}), "")
	if again := a.post(url, good, ""); again.object["certificate"] != first.object["certificate"] {
		t.Error("a retry issued a second certificate")
	}
	a.post(url, csrFor(t, newKey(t), x509.CertificateRequest{}), "orderNotReady")
	c := a.parse(string(a.post(first.object["certificate"].(string), nil, "").body))
	if got := fmt.Sprint(c.Subject, c.IPAddresses, c.ExtKeyUsage); got != fmt.Sprint(" [127.0.0.1] ", []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}) {
		t.Errorf("got %q", got)
	}

	a.write("config/acme", object{"challenge_permitted_ip_ranges": ""})
	if r := a.post(a.validated(""), nil, ""); !strings.Contains(string(r.body), "not permitted") {
		t.Errorf("loopback by default: %s", r.body)
	}
}

func TestACMEAccounts(t *testing.T) {
	a := newMount(t).enableACME(newKey(t))
	early := a.another().register()
	a.write("config/acme", object{"eab_policy": "always-required"})
	a.post("new-account", object{}, "externalAccountRequired")
	early.post("orders", nil, "externalAccountRequired")
	binding := func(eab result, key *ecdsa.PrivateKey) object {
		secret, _ := base64.RawURLEncoding.DecodeString(eab.text("key"))
		return object{"externalAccountBinding": signJWS(t, jose.SigningKey{Algorithm: jose.HS256, Key: secret},
			object{"kid": eab.text("id"), "url": mountURL + "acme/new-account"}, jose.JSONWebKey{Key: key.Public()})}
	}
	eab, second := a.write("acme/new-eab", nil), a.another()
	a.post("new-account", binding(a.write("roles/web/acme/new-eab", nil), a.key), "unauthorized")
	a.post("new-account", binding(eab, second.key), "malformed")
	a.kid = a.post("new-account", binding(eab, a.key), "").location
	second.post("new-account", binding(eab, second.key), "unauthorized")

	change := func(to *ecdsa.PrivateKey, account string) flattenedJWS {
		return signJWS(t, jose.SigningKey{Algorithm: jose.ES256, Key: to}, object{"url": mountURL + "acme/key-change"},
			object{"account": account, "oldKey": jose.JSONWebKey{Key: a.key.Public()}})
	}
	a.post("key-change", change(second.key, early.kid), "malformed")
	if taken := a.post("key-change", change(early.key, a.kid), "malformed"); taken.location != early.kid {
		t.Errorf("the key of another account: %s", taken.body)
	}
	a.post("key-change", change(second.key, a.kid), "")
	a.post("orders", nil, "malformed")
	if found := second.post("new-account", object{"onlyReturnExisting": true}, ""); found.location != a.kid {
		t.Errorf("the new key finds %s", found.location)
	}
	second.kid, a.kid = a.kid, ""
	a.post("new-account", object{"onlyReturnExisting": true}, "accountDoesNotExist")
	second.post(second.kid, object{"status": "deactivated"}, "")
	second.post("orders", nil, "unauthorized")
}

func TestACMEFloodsAreLimited(t *testing.T) {
	a := newMount(t).enableACME(newKey(t))
	a.write("config/acme", object{"max_accounts_per_hour": 2, "max_orders_per_hour": 1})
	order, second := object{"identifiers": loopback}, a.another().register()
	a.register().post("new-order", order, "")
	a.post("new-order", order, "rateLimited")
	second.post("new-order", order, "")
	a.another().post("new-account", object{}, "rateLimited")
	a.store.Advance(time.Hour)
	a.post("new-order", order, "")
	a.another().register()
}

func TestACMERenewalAndRevocation(t *testing.T) {
	a, key := newMount(t).enableACME(newKey(t)).register(), newKey(t)
	old := a.obtain(key, "")
	window := func(c *x509.Certificate) string {
		var info struct {
			SuggestedWindow struct{ Start, End time.Time }
		}
		convert(t, json.RawMessage(a.read("acme/renewal-info/"+renewalID(c), nil).raw.Body), &info)
		return fmt.Sprint(info.SuggestedWindow.Start.Sub(a.now()).Round(time.Minute), info.SuggestedWindow.End.Sub(a.now()).Round(time.Minute))
	}
	if got := window(old); got != "48h0m0s 54h0m0s" {
		t.Errorf("the window is %s", got)
	}
	a.write("early-renewals/leak", object{"issuer_ref": "root", "within": "2h"})
	if got := window(old); got != "0s 2h0m0s" {
		t.Errorf("in an early renewal the window is %s", got)
	}
	a.store.Advance(time.Minute)
	a.must(engine.VerbPatch, "roles/web", object{"ttl": "3h"}) // so only "replaces" links the two
	fresh := a.obtain(key, renewalID(old))
	a.post("new-order", object{"identifiers": loopback, "replaces": renewalID(old)}, "alreadyReplaced")
	a.write("early-renewals/leak/revoke", nil)
	if !a.isRevoked(old, "root") || window(old) != "-1h0m0s -1m0s" || window(fresh) != "2h0m0s 2h15m0s" {
		t.Errorf("the windows are %s and %s", window(old), window(fresh))
	}

	request := object{"certificate": base64.RawURLEncoding.EncodeToString(fresh.Raw), "reason": 1}
	a.another().post("revoke-cert", request, "unauthorized")
	a.another().register().post("revoke-cert", request, "unauthorized")
	a.post("revoke-cert", object{"certificate": request["certificate"], "reason": 6}, "badRevocationReason")
	(&acmeClient{a.testMount, key, a.directory, ""}).post("revoke-cert", request, "")
	a.post("revoke-cert", request, "alreadyRevoked")
	if !a.isRevoked(fresh, "root") {
		t.Error("not revoked")
	}
}
