package pki

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/json"
	"errors"
	"path"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/engine/enginetest"
)

// routeSuite returns a store's contents, and a request for each route.
func routeSuite(t testing.TB) (enginetest.RouteOptions, []enginetest.Ask) {
	m := newMount(t)
	a := m.enableACME(newKey(t)).register()
	m.addIntermediate("sub", "root", nil)
	m.write("keys/generate/internal", object{"key_type": "ec", "key_name": "spare"})
	leaf, foreign := m.write("issue/web", object{"common_name": "a.example.com"}), newMount(t)
	m.write("revoke", object{"serial_number": numberOf(m.issue("web", object{"common_name": "b.example.com"}))})
	m.write("early-renewals/all", object{"all": true})
	foreignCA := foreign.write("root/generate/exported", object{"common_name": "Other", "key_type": "ec"})
	old := m.migrateFrom(newMount(t))
	csr := csrPEM(t, &x509.CertificateRequest{Subject: pkix.Name{CommonName: "a.example.com"}})
	name, ca := object{"common_name": "a.example.com"}, object{"common_name": "CA", "key_type": "ec"}
	serial, account := leaf.text("serial_number"), "acme/mgmt/account/keyid/"+path.Base(a.kid)

	var asks []enginetest.Ask
	add := func(verb engine.Verb, paths string, body any) {
		text, err := json.Marshal(body)
		if err != nil {
			t.Fatal(err)
		}
		for path := range strings.FieldsSeq(paths) {
			asks = append(asks, enginetest.Asking(verb, path, strings.TrimPrefix(string(text), "null")))
		}
	}
	write := func(paths string, body any) { add(engine.VerbWrite, paths, body) }
	for _, prefix := range []string{"", "roles/web/", "issuer/sub/", "issuer/sub/roles/web/"} {
		client := &acmeClient{m, newKey(t), prefix + "acme/", ""}
		write(prefix+"acme/new-account", client.signed("new-account", object{}))
		write(prefix+"acme/new-eab", nil)
		add(engine.VerbRead, prefix+"acme/new-order", nil)
		add(engine.VerbRead, prefix+"acme/directory "+prefix+"acme/new-nonce "+prefix+"acme/renewal-info/"+renewalID(m.parse(leaf.text("certificate"))), nil)
	}
	write("acme/new-order", a.signed("new-order", object{"identifiers": loopback}))
	ready := strings.TrimPrefix(a.validated(""), mountURL+"acme/") + "/finalize"
	write("acme/"+ready, a.signed(ready, csrFor(t, newKey(t), x509.CertificateRequest{})))
	add(engine.VerbList, "roles keys issuers certs certs/revoked early-renewals eab acme/mgmt/account/keyid", nil)
	add(engine.VerbRead, `roles/web key/root issuer/sub issuer/sub/json issuer/sub/pem issuer/sub/der issuer/sub/crl issuer/sub/crl/pem issuer/sub/crl/der
		ca ca/pem ca_chain crl crl/pem crl/rotate cert/ca certs/search?name=a.example.com config/urls config/cluster config/issuers config/keys
		config/crl config/acme config/auto-tidy tidy-status early-renewals/all ocsp/MA
		cert/`+serial+" cert/"+serial+"/raw cert/"+serial+"/raw/pem "+account, nil)
	add(engine.VerbDelete, "roles/web key/spare issuer/sub root early-renewals/all eab/"+m.write("acme/new-eab", nil).text("id"), nil)
	add(engine.VerbPatch, "roles/web issuer/sub", object{})
	write("roles/new issuer/sub issuer/sub/revoke config/urls config/cluster config/crl config/acme config/auto-tidy ocsp", object{})
	write("issue/web issuer/sub/issue/web", name)
	write(`sign/web sign-verbatim sign-verbatim/web issuer/sub/sign/web issuer/sub/sign-verbatim issuer/sub/sign-verbatim/web root/sign-intermediate
		issuer/sub/sign-intermediate`, object{"csr": csr, "ttl": "1h"})
	write(`root/generate/exported issuers/generate/root/internal root/rotate/existing intermediate/generate/exported issuers/generate/intermediate/internal
		intermediate/cross-sign keys/generate/exported`, ca)
	write("root/sign-self-issued issuer/sub/sign-self-issued intermediate/set-signed", object{"certificate": foreignCA.text("certificate")})
	write("config/ca issuers/import/bundle issuers/import/cert", object{"pem_bundle": foreignCA.text("certificate")})
	write("keys/import", object{"pem_bundle": foreignCA.text("private_key")})
	write("key/spare", object{"key_name": "renamed"})
	write("config/issuers root/replace config/keys", object{"default": "root"})
	write("revoke revoke-with-key", object{"serial_number": serial, "private_key": leaf.text("private_key")})
	write("issuer/"+old.id+"/reservation", object{"source": sourceURL})
	add(engine.VerbRead, "issuer/"+old.id+"/reservation", nil)
	add(engine.VerbDelete, "issuer/"+old.id+"/reservation", nil)
	write("certs/import", object{"certificate": old.leaf.text("certificate"), "revocation_time": 1})
	write("tidy", object{"tidy_cert_store": true})
	write("early-renewals/new", object{"certificate_name": "a.example.com"})
	write("early-renewals/all/revoke", object{"include_pending": true})
	write(account, object{"status": "revoked"})
	return enginetest.RouteOptions{Prepare: func(t testing.TB, store *enginetest.Store) { copyMount(t, m, store) }}, asks
}

// copyMount gives a store the time and the records of m.
func copyMount(t testing.TB, m *testMount, to *enginetest.Store) {
	to.Advance(m.now().Sub(to.Begin(enginetest.Mount).Now()).Truncate(time.Second))
	from := m.store.Begin(enginetest.Mount)
	var walk func(dir engine.Path)
	walk = func(dir engine.Path) {
		names, err := engine.RecordNames(from, dir)
		for _, name := range names {
			path := append(dir[:len(dir):len(dir)], strings.TrimSuffix(name, "/"))
			if strings.HasSuffix(name, "/") {
				walk(path)
				continue
			}
			tx := to.Begin(enginetest.Mount)
			value, errRead := from.Record(path)
			err = errors.Join(err, errRead, tx.PutRecord(path, value), tx.Commit())
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	walk(nil)
}

func TestRoutes(t *testing.T) {
	options, asks := routeSuite(t)
	enginetest.TestRoutes(t, New(), options, asks...)
}

func FuzzRoutes(f *testing.F) {
	options, asks := routeSuite(f)
	enginetest.FuzzRoutes(f, New(), options, asks...)
}
