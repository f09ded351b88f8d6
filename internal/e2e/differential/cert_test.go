package differential

import (
	"crypto/tls"
	"crypto/x509"
	"maps"
	"reflect"
	"slices"
	"testing"

	"github.com/conclave-secrets/conclave/auth/cert/certtest"
)

func TestRevokedCertificates(t *testing.T) {
	t.Parallel()
	p, ca := sharedPair(t, "sys/auth/cert"), certtest.Holder{}.Authority("machines")
	issue := func(name string) certtest.Holder {
		template := certtest.Named(name)
		template.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}
		return ca.Issue(template)
	}
	web, db := issue("Web"), issue("db")
	p.write("sys/auth/cert", object{"type": "cert"})
	p.write("auth/cert/config", object{"disable_binding": false})
	p.write("auth/cert/certs/machines", object{"certificate": ca.PEM(), "token_policies": "machine", "token_ttl": "20m"})
	presenting := func(s server, h certtest.Holder) server {
		return s.presenting(tls.Certificate{Certificate: [][]byte{h.Chain[0].Raw}, PrivateKey: h.Key})
	}
	logsIn := func(when string, h certtest.Holder, want bool) {
		t.Helper()
		client := pair{t: t, vault: presenting(p.vault, h), conclave: presenting(p.conclave, h)}
		if got := client.sameLogin("auth/cert/login", nil); got.Accepted != want {
			t.Errorf("%s: %s gets %+v", when, h.Chain[0].Subject, got)
		}
	}
	tokens := map[string]string{}
	renews := func(when string, connect func(server) server, want bool) {
		t.Helper()
		for _, s := range p.both() {
			if r := connect(s).as(tokens[s.name]).try("POST", "auth/token/renew-self", nil); r.ok() != want {
				t.Errorf("%s: %s renews with status %d %v", when, s.name, r.Status, r.Errors)
			}
		}
	}
	asWeb := func(s server) server { return presenting(s, web) }

	logsIn("before the CRL", web, true)
	for _, s := range p.both() {
		_, tokens[s.name] = asWeb(s).login("auth/cert/login", nil)
	}
	renews("with the login's certificate", asWeb, true)
	renews("with its replacement", func(s server) server { return presenting(s, issue("Web")) }, true)
	for _, s := range p.both() { // Vault accepts any certificate of the same CA
		if r := presenting(s, db).as(tokens[s.name]).try("POST", "auth/token/renew-self", nil); r.ok() != (s.name == "Vault") {
			t.Errorf("with another machine's certificate: %s renews with status %d %v", s.name, r.Status, r.Errors)
		}
	}
	renews("without a certificate", func(s server) server { return s.presenting() }, false)

	p.same("POST", "auth/cert/crls/machines", object{"crl": ca.Revoke(web)})
	p.same("LIST", "auth/cert/crls", nil, "keys")
	vault, _ := p.same("GET", "auth/cert/crls/machines", nil, "serials")
	logsIn("after the CRL", web, false)
	logsIn("after the CRL", db, true)
	renews("after the CRL", asWeb, false)

	// Vault exports only the serial numbers of a CRL.
	p.conclave.write("auth/cert/crls/machines", object{"serials": slices.Collect(maps.Keys(vault.Data["serials"].(object)))})
	if got := p.conclave.read("auth/cert/crls/machines").Data["serials"]; !reflect.DeepEqual(got, vault.Data["serials"]) {
		t.Errorf("got the serial numbers %v, want %v", got, vault.Data["serials"])
	}
	logsIn("by serial number", web, false)
	p.same("DELETE", "auth/cert/crls/machines", nil)
	logsIn("without the CRL", web, true)
}
