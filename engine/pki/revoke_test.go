package pki

import (
	"bytes"
	"crypto"
	"crypto/x509"
	"encoding/base64"
	"slices"
	"testing"
	"time"

	"golang.org/x/crypto/ocsp"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/testkit/testcleanup"
)

func lists(list *x509.RevocationList, c *x509.Certificate) bool {
	return slices.ContainsFunc(list.RevokedCertificateEntries, func(e x509.RevocationListEntry) bool { return e.SerialNumber.Cmp(c.SerialNumber) == 0 })
}

// isRevoked asks the CRL and OCSP, which must agree.
func (m *testMount) isRevoked(c *x509.Certificate, ref string) bool {
	m.Helper()
	request, err := ocsp.CreateRequest(c, m.issuer(ref), &ocsp.RequestOptions{Hash: crypto.SHA256})
	if err != nil {
		m.Fatal(err)
	}
	response, err := ocsp.ParseResponseForCert(m.read("ocsp/"+base64.RawURLEncoding.EncodeToString(request), nil).raw.Body, c, m.issuer(ref))
	if err != nil {
		m.Fatal(err)
	}
	listed := lists(m.crl(ref), c)
	if listed != (response.Status == ocsp.Revoked) || response.Status == ocsp.Unknown {
		m.Errorf("in the CRL: %v; OCSP status %d", listed, response.Status)
	}
	return listed
}

// Every node shows a revocation at once, and builds the same CRL. It renews without a write, with a higher number.
func TestRevocation(t *testing.T) {
	m := newMount(t)
	other := mountOn(t, m.store)
	c, kept := m.issue("web", object{"common_name": "a.example.com", "ttl": "30d"}), m.issue("web", object{"common_name": "b.example.com"})
	if m.isRevoked(c, "root") || other.isRevoked(c, "root") {
		t.Fatal("revoked from the start")
	}
	last := m.crl("root")
	first := m.write("revoke", object{"serial_number": numberOf(c), "revocation_reason": "key-compromise"})
	if !m.isRevoked(c, "root") || !other.isRevoked(c, "root") || other.isRevoked(kept, "root") {
		t.Fatal("the revocation does not show, or shows for another certificate")
	}
	for range 10 {
		list := m.crl("root")
		if list.Number.Cmp(last.Number) <= 0 || !bytes.Equal(list.Raw, other.crl("root").Raw) || list.NextUpdate.Sub(m.now()) < 36*time.Hour ||
			list.RevokedCertificateEntries[0].ReasonCode != ocsp.KeyCompromise {
			t.Fatalf("CRL %v follows %v, and is valid until %v at %v", list.Number, last.Number, list.NextUpdate, m.now())
		}
		last = list
		m.store.Advance(37 * time.Hour)
	}
	if again := m.write("revoke", object{"certificate": toPEM(certificateBlock, c.Raw)}); again.text("revocation_time") != first.text("revocation_time") {
		t.Error("a second revocation changed the time")
	}
	m.store.Advance(c.NotAfter.Sub(m.now()) + 36*time.Hour)
	if !lists(m.crl("root"), c) {
		t.Error("the first CRL after its expiry lacks it")
	}
	m.store.Advance(6 * 24 * time.Hour)
	if lists(m.crl("root"), c) {
		t.Error("it stays in the CRL long after its expiry")
	}
}

func TestRevocationNeedsTheRightCertificate(t *testing.T) {
	m := newMount(t)
	m.must(engine.VerbPatch, "roles/web", object{"no_store": true})
	own, other := m.write("issue/web", object{"common_name": "a.example.com"}), newMount(t).write("issue/web", object{"common_name": "a.example.com"})
	m.rejects("revoke", object{"serial_number": own.text("serial_number")}, "send certificate instead")
	m.rejects("revoke", object{"certificate": other.text("certificate")}, "no issuer of this mount")
	m.rejects("revoke", object{"serial_number": numberOf(m.issuer("root"))}, "certificate of an issuer")
	m.rejects("revoke-with-key", object{"certificate": own.text("certificate"), "private_key": other.text("private_key")}, "not the certificate's key")
	m.write("revoke-with-key", object{"certificate": own.text("certificate"), "private_key": own.text("private_key")})
	if !m.isRevoked(m.parse(own.text("certificate")), "root") {
		t.Error("not revoked")
	}
}

// Each issuer has its own CRL, which survives a change of the default, and the deletion and import of its certificate.
func TestRevocationAcrossIssuers(t *testing.T) {
	m := newMount(t)
	m.addIntermediate("old", "root", nil)
	m.addIntermediate("new", "root", nil)
	m.write("config/issuers", object{"default": "old"})
	c := m.issue("web", object{"common_name": "a.example.com"})
	m.write("config/issuers", object{"default": "new"})
	m.write("revoke", object{"serial_number": numberOf(c)})
	old := m.issuer("old")
	m.must(engine.VerbDelete, "issuer/old", nil)
	id := m.write("issuers/import/cert", object{"pem_bundle": toPEM(certificateBlock, old.Raw)}).object["imported_issuers"].([]any)[0].(string)
	if !m.isRevoked(c, id) || lists(m.crl("new"), c) || lists(m.crl("root"), c) {
		t.Error("it is not in exactly its issuer's CRL")
	}
	m.write("issuer/new/revoke", nil)
	m.rejects("issue/web", object{"common_name": "a.example.com"}, "is revoked")
	m.rejects("issuer/new", object{}, "is revoked")
	if !m.isRevoked(m.issuer("new"), "root") {
		t.Error("the root does not list the revoked intermediate")
	}
	if _, err := m.try(engine.VerbDelete, "key/root", nil); err == nil {
		t.Error("deleted the key of an issuer")
	}
}

func TestTidy(t *testing.T) {
	m := newMount(t)
	var short []*x509.Certificate
	for range 90 { // more than one commit deletes
		short = append(short, m.issue("web", object{"common_name": "a.example.com", "ttl": "1h"}))
	}
	long := m.issue("web", object{"common_name": "a.example.com", "ttl": "30d"})
	for _, c := range []*x509.Certificate{short[0], long} {
		m.write("revoke", object{"serial_number": numberOf(c)})
	}
	count := func() int { return len(m.must(engine.VerbList, "certs", nil).object["keys"].([]any)) }
	m.store.Advance(2 * time.Hour)
	m.write("tidy", object{"tidy_cert_store": true})
	m.wake(0)
	if count() != 92 {
		t.Errorf("%d are left within the safety buffer", count())
	}
	m.write("tidy", object{"tidy_cert_store": true, "safety_buffer": "1m"})
	m.wake(0)
	if count() != 3 || m.read("tidy-status", nil).text("cert_store_deleted_count") != "89" {
		t.Errorf("%d are left: %v", count(), m.read("tidy-status", nil))
	}
	before := m.crl("root")
	m.write("config/auto-tidy", object{"enabled": true, "tidy_revoked_certs": true, "safety_buffer": "1m"})
	m.wakes[0].In = 0
	m.wake(0)
	if after := m.crl("root"); count() != 2 || lists(after, short[0]) || !m.isRevoked(long, "root") ||
		after.Number.Cmp(before.Number) <= 0 || len(m.wakes) != 1 {
		t.Errorf("%d are left, and %d wake-ups", count(), len(m.wakes))
	}
	if found := m.read("certs/search", object{"name": "a.example.com", "include_expired": true}).object["certificates"].([]any); len(found) != 1 {
		t.Errorf("the index has %d", len(found))
	}
}

// A tidy keeps running without deleting while the clocks are in doubt, and continues by itself.
func TestTidyWaitsForTheClocks(t *testing.T) {
	m, rule := newMount(t), &testcleanup.Rule{Waits: true}
	cert := m.issue("web", object{"common_name": "a.example.com", "ttl": "1h"})
	m.write("revoke", object{"serial_number": numberOf(cert)})
	m.store.Advance(2 * time.Hour)
	m.write("tidy", object{"tidy_revoked_certs": true, "safety_buffer": "1m"})
	step := func(want string) {
		t.Helper()
		next := m.wakes[len(m.wakes)-1]
		m.wakes = nil
		if _, err := m.run(func(c *engine.Call) (engine.Answer, error) {
			c.Tx = rule.On(c.Tx)
			return c.Run(func() (any, error) { return nil, m.backend.Wake(c, next.For) })
		}); err != nil {
			t.Fatal(err)
		}
		if s := m.read("tidy-status", nil); s.text("state")+" "+s.text("revoked_cert_deleted_count") != want {
			t.Fatalf("got the status %v, want %s", s.object, want)
		}
	}
	step("Running 0")
	if len(m.wakes) != 1 || m.wakes[0].In != tidyRetry || rule.Deleted != nil {
		t.Fatalf("got the wake-ups %v, and the deletions %v", m.wakes, rule.Deleted)
	}
	rule.Waits = false
	step("Finished 1")
	if len(rule.Deleted) != 1 {
		t.Errorf("got the deletions %v", rule.Deleted)
	}
}

// An early renewal of more certificates than one commit can revoke reaches each of them once, however it selects them.
func TestEarlyRenewalInPages(t *testing.T) {
	for _, field := range []string{"all", "certificate_name", "serial_numbers"} {
		m := newMount(t)
		var serials []string
		for range 100 {
			serials = append(serials, numberOf(m.issue("web", object{"common_name": "a.example.com"})))
		}
		m.write("early-renewals/7", object{field: object{"all": true, "certificate_name": "A.example.com", "serial_numbers": serials}[field]})
		var page, total renewalRevoked
		for pages := 0; pages == 0 || page.Next != ""; pages++ {
			convert(t, m.write("early-renewals/7/revoke", object{"include_pending": true, "after": page.Next}).object, &page)
			total.Revoked += page.Revoked
			if page.Revoked == len(serials) {
				t.Errorf("%s: one commit has revoked all", field)
			}
		}
		if listed := len(m.crl("root").RevokedCertificateEntries); total.Revoked != len(serials) || listed != len(serials) {
			t.Errorf("%s: revoked %d, and the CRL has %d", field, total.Revoked, listed)
		}
	}
}

// An early renewal revokes a certificate only once its own holder has a new one.
func TestEarlyRenewal(t *testing.T) {
	m := newMount(t)
	m.write("roles/other", object{"allow_any_name": true, "key_type": "ec", "ttl": "1h"})
	name := object{"common_name": "a.example.com"}
	renewed, unaffected := m.issue("web", name), m.issue("other", name)
	m.caller = "bob"
	forgotten := m.issue("web", name)
	m.rejects("early-renewals/7", object{}, "choose the certificates")
	for field, typo := range map[string]string{"role": "wbe", "certificate_name": "a.exmaple.com", "serial_numbers": "01"} {
		m.rejects("early-renewals/7", object{field: typo}, "no certificate")
	}
	m.write("early-renewals/7", object{"role": "web"})
	if m.read("cert/"+numberOf(renewed), nil).object["renew_early"] != true || m.read("cert/"+numberOf(unaffected), nil).object["renew_early"] != nil {
		t.Error("it does not ask exactly the role's certificates")
	}
	m.store.Advance(time.Minute)
	m.caller = "ann"
	fresh := m.issue("web", name)
	if got := m.write("early-renewals/7/revoke", nil); got.text("revoked") != "1" || got.text("pending") != "1" || !m.isRevoked(renewed, "root") {
		t.Errorf("got %v", got.object)
	}
	m.write("early-renewals/7/revoke", object{"include_pending": true})
	if !m.isRevoked(forgotten, "root") || m.isRevoked(fresh, "root") || m.isRevoked(unaffected, "root") {
		t.Error("it has not revoked exactly the old certificates")
	}
}
