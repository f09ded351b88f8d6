package pki

import (
	"crypto/ecdsa"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/engine/enginetest"
)

func newCheckedClient(t *testing.T) *acmeClient {
	return newCheckedMount(t).enableACME(newKey(t)).register()
}

// get returns the response to a request without a signature, also if it is a problem.
func (m *testMount) get(path string) *engine.Raw {
	m.Helper()
	r, err := m.try(engine.VerbRead, path, nil)
	if rejected, ok := errors.AsType[*engine.ProtocolError](err); ok {
		return &rejected.Response
	} else if err != nil {
		m.Fatal(err)
	}
	return r.raw
}

func (a *acmeClient) shows(r acmeResponse, want ...string) acmeResponse {
	a.Helper()
	a.has(result{object: r.object}, want...)
	return r
}

func (a *acmeClient) orderOf(identifiers ...identifier) string {
	a.Helper()
	return a.post("new-order", object{"identifiers": identifiers}, "").location
}

func TestACMESettingsAreChecked(t *testing.T) {
	m := newCheckedMount(t)
	m.checks("config/acme", object{},
		check{object{"default_directory_policy": "web"}, "default_directory_policy must"},
		check{object{"default_directory_policy": "role:missing"}, ""},
		check{object{"enabled": true}, "unknown role"},
		check{object{"enabled": true, "default_directory_policy": "sign-verbatim"}, "first set path"},
		check{object{"eab_policy": "never"}, "eab_policy must"},
		check{object{"dns_resolver": "dns.example.com:53"}, "dns_resolver must"},
		check{object{"dns_resolver": "127.0.0.1:53", "challenge_http_port": 1, "challenge_tls_port": 65535, "max_orders_per_hour": 1}, ""},
		check{object{"challenge_http_port": 0}, "between 1 and 65535"},
		check{object{"challenge_tls_port": 65536}, "between 1 and 65535"},
		check{object{"max_ttl": 0}, "above 0"},
		check{object{"max_accounts_per_hour": 0}, "above 0"},
		check{object{"challenge_excluded_ip_ranges": "x"}, "must have networks"})
	m.has(m.write("config/acme", object{"default_directory_policy": "", "eab_policy": ""}), "default_directory_policy=forbid", "eab_policy=always-required")
}

func TestOnlyAllowedACMEDirectoriesExist(t *testing.T) {
	a := newCheckedClient(t)
	a.write("roles/other", anyName)
	want := func(status int, prefixes ...string) {
		t.Helper()
		for _, prefix := range prefixes {
			r := a.get(prefix + "acme/directory")
			link := "<" + mountURL + prefix + `acme/directory>;rel="index"`
			if r.Status != status || (status == http.StatusOK) != slices.Contains(r.Header["Link"], link) || (status == http.StatusOK) != (r.ContentType == jsonType) {
				t.Errorf("%s: got %d, %s, %v; want %d", prefix, r.Status, r.ContentType, r.Header, status)
			}
		}
	}
	want(http.StatusOK, "", "roles/other/", "issuer/root/", "issuer/root/roles/web/")
	want(http.StatusNotFound, "roles/missing/", "roles/a b/", "issuer/a b/")
	a.write("config/acme", object{"default_directory_policy": "forbid", "allowed_roles": "w*"})
	want(http.StatusNotFound, "", "roles/other/")
	want(http.StatusOK, "roles/web/")
	a.rejects("acme/new-eab", nil, "conclave pki acme enable")
	a.write("config/acme", object{"default_directory_policy": "sign-verbatim"})
	a.orderOf(identifier{"dns", "example.org"})

	a.addIntermediate("sub", "root", nil)
	a.write("config/acme", object{"allowed_issuers": "missing,sub"})
	a.post("new-order", object{"identifiers": loopback}, "malformed")
	a.directory = "issuer/sub/acme/"
	a.kid = ""
	c := a.register().obtain(newKey(t), "")
	a.equal("<nil> 2", c.CheckSignatureFrom(a.issuer("sub")), strings.Count(string(a.post("cert/"+numberOf(c), nil, "").body), "BEGIN"))

	a.write("config/cluster", object{"path": ""})
	want(http.StatusNotFound, "")
	a.write("config/cluster", object{"path": mountURL})
	a.write("config/acme", object{"enabled": false})
	want(http.StatusNotFound, "")
}

func TestMalformedACMERequestsAreRejected(t *testing.T) {
	a := newCheckedClient(t)
	order := a.orderOf(loopback...)
	for _, resource := range []string{"unknown", "order/missing", "order/a b", order + "/x", order + "/authorization", order + "/x/0", order + "/authorization/x",
		order + "/authorization/-1", order + "/authorization/1", order + "/authorization/0/dns-01", order + "/authorization/0/http-01/x", order + "/finalize/x",
		"cert/xy", "cert/01", "cert/" + numberOf(a.leaf("a", "1h"))} {
		a.shows(a.post(resource, nil, "malformed"), "status=404")
	}
	for _, resource := range []string{"new-account", "new-order", "key-change", "revoke-cert", a.kid, order + "/finalize", order + "/authorization/0"} {
		a.shows(a.post(resource, []int{}, "malformed"), "status=400")
	}
	for _, resource := range []string{"new-order", "key-change", "revoke-cert", a.kid, order + "/finalize"} {
		a.equal("the payload is not the JSON object that this resource takes", a.post(resource, []int{}, "malformed").Detail)
	}
	a.post(order+"/authorization/0", json.RawMessage(`{"status": "deactivated", "Status": 1}`), "malformed")
	names := func(n int) (all []identifier) {
		for _, name := range numbered("n%d.example.com", n) {
			all = append(all, identifier{"dns", name})
		}
		return all
	}
	for want, payloads := range map[string][]object{
		"": {{"identifiers": names(100)}},
		"malformed": {{"identifiers": names(101)}, {"identifiers": loopback, "notBefore": "x"}, {"identifiers": loopback, "notAfter": "x"},
			{"identifiers": loopback, "replaces": "x"}},
		"unsupportedIdentifier": {{"identifiers": []identifier{{"email", "a@example.com"}}}},
		"rejectedIdentifier":    {{"identifiers": []identifier{{"ip", "fe80::1%eth0"}}}, {"identifiers": []identifier{{"dns", "ü.example.com"}}}},
	} {
		for _, payload := range payloads {
			a.post("new-order", payload, want)
		}
	}
	a.equal("this request must have jwk, and no kid", a.post("new-account", object{}, "malformed").Detail)
	unregistered := a.another()
	unregistered.post("orders", nil, "malformed")
	unregistered.post("new-account", []int{}, "malformed")
	unregistered.post("new-account", object{"padding": padded("", maxJWSBytes)}, "malformed")
	header := object{"url": mountURL + "acme/new-account"}
	forged := unregistered.signed("new-account", object{})
	forged.Signature = a.signed("new-account", object{}).Signature
	for want, jws := range map[string]flattenedJWS{"not a JWS": {Protected: "!"}, "signature of the JWS is invalid": forged,
		"nonce is invalid": signJWS(t, jose.SigningKey{Algorithm: jose.ES256, Key: unregistered.key}, header, object{}),
		"has 1024 bits":    signJWS(t, jose.SigningKey{Algorithm: jose.RS256, Key: weakKey(t)}, header, object{}),
		"either jwk or kid": signJWS(t, jose.SigningKey{Algorithm: jose.ES256, Key: unregistered.key},
			with(header, object{"kid": a.kid, "jwk": jose.JSONWebKey{Key: unregistered.key.Public()}}), object{}),
		"must have either": signJWS(t, jose.SigningKey{Algorithm: jose.ES256, Key: unregistered.key}, with(header, object{"kid": ""}), object{}),
		"no such account":  signJWS(t, jose.SigningKey{Algorithm: jose.ES256, Key: unregistered.key}, with(header, object{"kid": mountURL + "acme/account/0"}), object{}),
	} {
		if r := a.send("new-account", jws); !strings.Contains(r.Detail, want) {
			t.Errorf("got %q, want %q", r.Detail, want)
		}
	}
	nonce := a.read("acme/new-nonce", nil).raw.Header["Replay-Nonce"][0]
	for _, forged := range []string{nonce[:48], nonce[:48] + strings.Repeat("0", macDigits)} {
		jws := signJWS(t, jose.SigningKey{Algorithm: jose.ES256, Key: unregistered.key}, with(header, object{"nonce": forged}), object{})
		a.equal("badNonce", a.send("new-account", jws).Type)
	}
	early := a.signed("orders", nil)
	a.store.Advance(-nonceMemory) // its record would expire before it does
	a.equal("badNonce", a.send("orders", early).Type)
	a.store.Advance(nonceMemory)
	last := a.signed("orders", nil)
	a.store.Advance(nonceLifetime)
	a.equal("2", len(a.send("orders", last).object["orders"].([]any)))
}

func TestAnACMEAccountChangesOnlyItself(t *testing.T) {
	a := newCheckedClient(t)
	for want, contacts := range map[string][][]string{"": {numbered("mailto:a%d@example.com", 8)}, "unsupportedContact": {{"tel:1"}},
		"invalidContact": {numbered("mailto:a%d@example.com", 9), {"mailto:example.com"}, {"mailto:a@b,c@d"}, {"mailto:ü@example.com"}}} {
		for _, contact := range contacts {
			a.another().post("new-account", object{"contact": contact}, want)
			a.post(a.kid, object{"contact": contact}, want)
		}
	}
	a.post(a.kid, object{"contact": []string{"mailto:ops@example.com"}}, "")
	a.post(a.kid, object{"status": "revoked"}, "")
	a.shows(a.post(a.kid, nil, ""), "status=valid", "contact=[mailto:ops@example.com]")
	a.another().register().post(a.kid, nil, "unauthorized")

	admin := "acme/mgmt/account/keyid/" + path.Base(a.kid)
	byKey := &acmeClient{a.testMount, a.key, a.directory, ""}
	a.has(a.read(admin, nil), "owner=acme-"+path.Base(a.kid))
	a.fails(engine.VerbRead, admin+"0", "no such ACME account")
	a.fails(engine.VerbWrite, admin+"0", "no such ACME account")
	a.rejects(admin, object{"status": "deactivated"}, "valid or revoked")
	a.write(admin, object{"status": "revoked"})
	byKey.post("new-account", object{}, "unauthorized")
	a.write(admin, object{"status": "valid"})

	next := newKey(t)
	change := func(url string, old *ecdsa.PrivateKey) flattenedJWS {
		return signJWS(t, jose.SigningKey{Algorithm: jose.ES256, Key: next}, object{"url": mountURL + url},
			object{"account": a.kid, "oldKey": jose.JSONWebKey{Key: old.Public()}})
	}
	unsigned := change("acme/key-change", a.key)
	unsigned.Signature = change("acme/key-change", next).Signature
	a.post("key-change", change("acme/orders", a.key), "unauthorized")
	a.post("key-change", change("acme/key-change", next), "malformed")
	a.equal(errSignature.Detail, a.post("key-change", unsigned, "malformed").Detail)
	a.post("key-change", change("acme/key-change", a.key), "")
	a.key = next
	a.post(a.kid, object{"status": "deactivated"}, "")
	a.rejects(admin, object{"status": "valid"}, "which is permanent")
}

func TestAKeyForExternalAccountBindingWorksOnce(t *testing.T) {
	a := newCheckedClient(t)
	a.write("config/acme", object{"eab_policy": "new-account-required", "max_accounts_per_hour": 1})
	a.post("orders", nil, "")
	register := func(id, secret, resource, want string) string {
		t.Helper()
		client := a.another()
		key, _ := base64.RawURLEncoding.DecodeString(secret)
		return client.post("new-account", object{"externalAccountBinding": signJWS(t, jose.SigningKey{Algorithm: jose.HS256, Key: key},
			object{"kid": id, "url": mountURL + "acme/" + resource}, jose.JSONWebKey{Key: client.key.Public()})}, want).location
	}
	a.caller = "bob"
	used, deleted := a.write("acme/new-eab", nil), a.write("acme/new-eab", nil)
	for range 2 {
		a.must(engine.VerbDelete, "eab/"+deleted.text("id"), nil)
		a.must(engine.VerbDelete, "eab/missing", nil)
	}
	a.has(a.must(engine.VerbList, "eab", nil), "keys=["+used.text("id")+"]")
	register(deleted.text("id"), deleted.text("key"), "new-account", "unauthorized")
	register("missing", used.text("key"), "new-account", "unauthorized")
	register(used.text("id"), deleted.text("key"), "new-account", "unauthorized")
	register(used.text("id"), used.text("key"), "orders", "unauthorized")
	a.has(a.read("acme/mgmt/account/keyid/"+path.Base(register(used.text("id"), used.text("key"), "new-account", "")), nil), "owner=bob")
	a.fails(engine.VerbList, "eab", "no such unused key")
	for range 20 {
		if key, _ := base64.RawURLEncoding.DecodeString(a.write("acme/new-eab", nil).text("key")); len(key) != 33 || key[0] > 0x7f {
			t.Fatal("the text of a key may start with a hyphen")
		}
	}

	a.write("config/acme", object{"eab_policy": "not-required"})
	a.store.Advance(10 * time.Minute)
	_, err := a.try(engine.VerbWrite, "acme/new-account", a.another().signed("new-account", object{}))
	if limited, ok := errors.AsType[*engine.ProtocolError](err); !ok || !slices.Equal(limited.Response.Header["Retry-After"], []string{"3000"}) {
		t.Errorf("got %+v", err)
	}
}

func TestAuthorizationsShowTheirState(t *testing.T) {
	a := newCheckedClient(t)
	challenges := func(url, want string) {
		t.Helper()
		var got struct {
			Status     string
			Challenges []challengeObject
		}
		convert(t, json.RawMessage(a.post(url, nil, "").body), &got)
		for _, c := range got.Challenges {
			got.Status += " " + c.Type + ":" + c.Status + map[bool]string{true: "!"}[c.Error != nil]
		}
		a.equal(want, got.Status)
	}
	order := a.orderOf(identifier{"ip", "::ffff:127.0.0.1"}, identifier{"dns", "A.example.com"}, identifier{"dns", "*.example.com"},
		identifier{"dns", "a.example.com"})
	a.shows(a.post(order, nil, ""), "status=pending", "certificate=<nil>", "error=<nil>")
	a.shows(a.post(order+"/authorization/0", nil, ""), "wildcard=true", "identifier=map[type:dns value:example.com]")
	challenges(order+"/authorization/1", "pending http-01:pending dns-01:pending tls-alpn-01:pending")
	ip := order + "/authorization/2"
	a.post(ip+"/http-01", nil, "")
	challenges(ip, "pending http-01:pending tls-alpn-01:pending")
	for range 2 {
		a.post(ip+"/http-01", object{}, "")
	}
	challenges(ip, "pending http-01:processing")
	a.equal("1", len(a.wakes))
	a.wake(0)
	challenges(ip, "valid http-01:valid")
	a.post(ip, object{"status": "valid"}, "malformed")

	order = a.orderOf(loopback...)
	a.post(order+"/authorization/0/http-01", object{}, "")
	a.post(order+"/authorization/0", object{"status": "deactivated"}, "")
	a.wake(time.Minute)
	challenges(order+"/authorization/0", "deactivated http-01:invalid")
	a.shows(a.post(order, nil, ""), "status=invalid", "error=<nil>")

	deactivated, expired := a.orderOf(loopback...)+"/authorization/0", a.orderOf(loopback...)
	a.post(deactivated, object{"status": "deactivated"}, "")
	a.post(deactivated+"/http-01", object{}, "")
	a.store.Advance(orderLifetime + time.Second)
	a.post(expired+"/authorization/0/http-01", object{}, "")
	a.shows(a.post(expired, nil, ""), "status=invalid")
	a.shows(a.post(expired+"/authorization/0", nil, ""), "status=expired")
	a.equal("0", len(a.wakes))

	a = a.another().register() // the host answers for another key
	failing := a.orderOf(loopback...) + "/authorization/0"
	a.post(failing+"/http-01", object{}, "")
	for range maxAttempts {
		challenges(failing, "pending http-01:processing")
		a.wakes[0].In = 0
		a.wake(0)
	}
	a.post(failing, object{"status": "deactivated"}, "")
	challenges(failing, "invalid http-01:invalid!")
	pending := a.orderOf(loopback...)
	a.post(pending+"/authorization/0/http-01", object{}, "")
	a.store.Advance(2 * orderLifetime)
	a.wake(0)
	a.post(pending, nil, "malformed")
}

// validatedFor returns the URL of an order that is ready, as if each challenge had succeeded.
func (a *acmeClient) validatedFor(name, replaces string) string {
	url := a.post("new-order", object{"identifiers": []identifier{{"dns", name}}, "replaces": replaces}, "").location
	a.authorize(url)
	return url
}

// authorize marks all names of an order as validated.
func (a *acmeClient) authorize(url string) {
	tx := a.store.Begin(enginetest.Mount)
	o, err := load[order](tx, orderPath(path.Base(a.kid))(path.Base(url))...)
	for n := range o.Authorizations {
		o.Authorizations[n].Status = statusValid
	}
	if err := errors.Join(err, o.put(tx), tx.Commit()); err != nil {
		a.Fatal(err)
	}
}

func (a *acmeClient) finalize(url string, template *x509.CertificateRequest, problem string) *x509.Certificate {
	a.Helper()
	r := a.post(url+"/finalize", object{"csr": base64.RawURLEncoding.EncodeToString(csrDER(a, newKey(a), template))}, problem)
	if problem != "" {
		return nil
	}
	return a.parse(string(a.post(r.object["certificate"].(string), nil, "").body))
}

func TestFinalizingAppliesTheCurrentRoleAndSettings(t *testing.T) {
	a := newCheckedClient(t)
	named := &x509.CertificateRequest{Subject: pkix.Name{CommonName: "A.example.com"}}
	url := a.validatedFor("a.example.com", "")
	a.post(url+"/finalize", object{"csr": "MA"}, "badCSR")
	a.patch("roles/web", object{"key_type": "rsa"})
	a.finalize(url, named, "badCSR")
	a.patch("roles/web", object{"key_type": "ec", "key_bits": 256, "allow_subdomains": false})
	a.finalize(url, named, "rejectedIdentifier")
	a.patch("roles/web", object{"allow_subdomains": true, "issuer_ref": "missing"})
	a.finalize(url, named, "serverInternal")
	a.addIntermediate("limited", "root", object{"permitted_dns_domains": "example.org", "exclude_cn_from_sans": true})
	a.patch("roles/web", object{"issuer_ref": "limited"})
	a.finalize(url, named, "rejectedIdentifier")

	a.patch("roles/web", object{"issuer_ref": "root", "not_after": "2035-01-01T00:00:00Z", "no_store": true})
	a.write("config/acme", object{"max_ttl": "5h", "allow_role_ext_key_usage": true})
	c := a.finalize(url, named, "")
	a.equal("CN=a.example.com [a.example.com] 5h0m0s 2", c.Subject, c.DNSNames, c.NotAfter.Sub(a.now()), len(c.ExtKeyUsage))
	summary := a.read("certs/search", object{"name": "a.example.com"}).object["certificates"].([]any)[0].(object)
	a.has(result{object: summary}, "role=web", "renewer=acme", "owner=acme-"+path.Base(a.kid), "acme_account="+path.Base(a.kid))
	a.post(a.validated("")+"/finalize", object{"csr": base64.RawURLEncoding.EncodeToString(csrDER(t, newKey(t),
		&x509.CertificateRequest{Subject: pkix.Name{CommonName: "127.0.0.1"}}))}, "")

	url = a.validatedFor("a.example.com", "")
	a.addIntermediate("short", "root", object{"ttl": "1h"})
	a.patch("roles/web", object{"issuer_ref": "short"})
	a.patch("issuer/short", object{"leaf_not_after_behavior": "always_enforce_err"})
	a.finalize(url, named, "serverInternal")
	a.patch("issuer/short", object{"leaf_not_after_behavior": "err"})
	c = a.finalize(url, named, "")
	a.equal("1h0m0s", c.NotAfter.Sub(a.now()))
	a.must(engine.VerbDelete, "issuer/short", nil)
	a.post("cert/"+numberOf(c), nil, "malformed")
}

func TestAnIssuerThatCannotIssueIsTheServersFault(t *testing.T) {
	a := newCheckedClient(t)
	a.addIntermediate("top", "root", nil)
	a.addIntermediate("sub", "top", object{"ttl": "300d"})
	a.patch("roles/web", object{"issuer_ref": "sub"})
	url := a.validatedFor("a.example.com", "")
	for _, revoked := range []string{"top", "sub"} {
		a.write("issuer/"+revoked+"/revoke", nil)
		a.shows(a.post("new-order", object{"identifiers": loopback}, "serverInternal"), "status=500")
		a.finalize(url, &x509.CertificateRequest{DNSNames: []string{"a.example.com"}}, "serverInternal")
	}
	a.directory, a.kid = "issuer/missing/acme/", "" // the client has chosen this one
	a.register()
	a.post("new-order", object{"identifiers": loopback}, "malformed")
}

func TestAnOrderReplacesOnlyACertificateOfItsAccountAndNames(t *testing.T) {
	a := newCheckedClient(t)
	names := &x509.CertificateRequest{DNSNames: []string{"a.example.com"}}
	old := a.finalize(a.validatedFor("a.example.com", ""), names, "")
	id, other := renewalID(old), a.another().register()
	_, serial, _ := strings.Cut(id, ".")
	a.shows(a.post(a.validatedFor("a.example.com", id), nil, ""), "replaces="+id)
	other.shows(other.post(other.validatedFor("a.example.com", id), nil, ""), "replaces=<nil>")
	for _, c := range [][2]string{{"b.example.com", id}, {"a.example.com", "AQ." + serial}, {"a.example.com", "AQ.AQ"}} {
		a.shows(a.post(a.validatedFor(c[0], c[1]), nil, ""), "replaces=<nil>")
	}
	number := func(bytes int) string { return base64.RawURLEncoding.EncodeToString(make([]byte, bytes)) }
	for sent, want := range map[string]int{"AQ.AQ": 404, "!.AQ": 400, "AQ.AQAB!": 400, "AQ": 400, "AQ." + number(32): 404, "AQ." + number(33): 400} {
		a.equal(fmt.Sprint(sent, " ", want), sent, a.get("acme/renewal-info/"+sent).Status)
	}

	window := func(want string) {
		t.Helper()
		var info struct {
			SuggestedWindow struct{ Start time.Time }
			ExplanationURL  string
		}
		raw := a.get("acme/renewal-info/" + id)
		convert(t, json.RawMessage(raw.Body), &info)
		a.equal(want, info.SuggestedWindow.Start.Sub(a.now()), raw.Header["Retry-After"], info.ExplanationURL)
	}
	a.patch("roles/web", object{"ttl": "3h"})
	last := a.finalize(a.validatedFor("a.example.com", id), names, "")
	a.write("early-renewals/later", object{"all": true, "within": "60h", "explanation_url": "https://later"})
	window("48h0m0s [2592] ")
	a.write("early-renewals/at-once", object{"all": true, "explanation_url": "https://now"})
	window("-59m59s [2592] https://now")

	// Neither a replacement from before the early renewal counts, nor a revoked one.
	a.store.Advance(time.Minute)
	last = a.finalize(a.validatedFor("a.example.com", renewalID(last)), names, "")
	request := func(c *x509.Certificate) object {
		return object{"certificate": base64.RawURLEncoding.EncodeToString(c.Raw)}
	}
	a.post("revoke-cert", request(last), "")
	a.has(a.write("early-renewals/at-once/revoke", nil), "revoked=0", "pending=2")
	a.finalize(a.validatedFor("a.example.com", renewalID(last)), names, "")
	a.has(a.write("early-renewals/at-once/revoke", nil), "revoked=2", "pending=0")

	twin := foreignCA(t, a.key, func(c *x509.Certificate) { c.SerialNumber = old.SerialNumber })
	for _, c := range []*x509.Certificate{a.issuer("root"), a.parse(foreignCA(t, a.key, nil)), a.parse(twin)} {
		a.shows(a.post("revoke-cert", request(c), "malformed"), "status=404")
	}
	tooLong := a.parse(foreignCA(t, a.key, func(c *x509.Certificate) { c.SerialNumber.Lsh(c.SerialNumber, 8*maxSerialBytes) }))
	for _, sent := range []object{{"certificate": "MA"}, request(tooLong)} {
		a.shows(a.post("revoke-cert", sent, "malformed"), "status=400")
	}
}
