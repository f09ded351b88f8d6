package pki

import (
	"cmp"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/base64"
	"fmt"
	"math/big"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/crypto/ocsp"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/engine/enginetest"
)

// askOCSP returns the response for a certificate, or the HTTP status of a rejection.
func (m *testMount) askOCSP(c, issuer *x509.Certificate) (_ *ocsp.Response, status int) {
	m.Helper()
	request, err := ocsp.CreateRequest(c, issuer, nil)
	if err != nil {
		m.Fatal(err)
	}
	raw := m.write("ocsp", object{"request": base64.StdEncoding.EncodeToString(request)}).raw
	response, err := ocsp.ParseResponse(raw.Body, issuer)
	if err != nil && raw.Status == 0 {
		m.Fatal(err)
	}
	return response, raw.Status
}

func TestOCSPAnswersOnlyForItsOwnIssuers(t *testing.T) {
	m := newCheckedMount(t)
	c, root := m.leaf("a", "1h"), m.issuer("root")
	wantStatus := func(want int, c, issuer *x509.Certificate) {
		t.Helper()
		if _, got := m.askOCSP(c, issuer); got != want {
			t.Errorf("got the status %d, want %d", got, want)
		}
	}
	m.write("revoke", object{"serial_number": numberOf(c), "revocation_reason": "superseded"})
	r, _ := m.askOCSP(c, root)
	m.equal("true true true 12h0m0s", r.Status == ocsp.Revoked, r.RevocationReason == ocsp.Superseded, r.RevokedAt.Equal(m.now()), r.NextUpdate.Sub(m.now()))
	other := m.parse(m.write("root/generate/internal", ecRoot).text("certificate"))
	m.write("config/crl", object{"ocsp_expiry": "0"})
	r, _ = m.askOCSP(c, other)
	m.equal("true true", r.Status == ocsp.Unknown, r.NextUpdate.IsZero())

	serial := func(bytes uint) *x509.Certificate {
		return &x509.Certificate{SerialNumber: new(big.Int).Lsh(big.NewInt(1), 8*bytes-8)}
	}
	wantStatus(0, serial(32), root)
	wantStatus(400, serial(33), root)
	wantStatus(401, c, &x509.Certificate{RawSubject: root.RawSubject, RawSubjectPublicKeyInfo: other.RawSubjectPublicKeyInfo})
	wantStatus(401, c, &x509.Certificate{RawSubject: other.RawSubject, RawSubjectPublicKeyInfo: root.RawSubjectPublicKeyInfo})
	m.patch("issuer/root", object{"usage": "crl-signing"})
	wantStatus(401, c, root)
	m.write("config/crl", object{"ocsp_disable": true})
	wantStatus(401, c, other)
	request, err := ocsp.CreateRequest(c, root, nil)
	if err != nil {
		t.Fatal(err)
	}
	for _, sent := range []string{"MA", base64.RawURLEncoding.EncodeToString(request) + "!"} {
		m.equal("400", m.read("ocsp/"+sent, nil).raw.Status)
	}
}

func TestACRLFollowsItsSettingsAndTheClock(t *testing.T) {
	m := newCheckedMount(t)
	m.checks("config/crl", object{}, check{object{"expiry": "59s"}, "at least a minute"}, check{object{"expiry": "x"}, "must be durations"},
		check{object{"ocsp_expiry": "x"}, "must be durations"})
	m.fails(engine.VerbList, "certs/revoked", "no such revoked certificate")
	m.importCA("config/ca", object{"pem_bundle": foreignCA(t, newKey(t), nil)})
	all := []*x509.Certificate{m.leaf("a", "1h"), m.leaf("b", "48h"), m.leaf("c", "72h")}
	var serials []string
	last := m.crl("root").Number
	for _, change := range []func(){
		func() { m.write("config/crl", object{"expiry": "1m"}) },
		func() { m.read("crl/rotate", nil) },
		func() { m.store.Advance(30 * time.Second) },
		func() {
			for _, c := range all {
				serials = append(serials, numberOf(c))
				m.write("revoke", object{"serial_number": strings.ToUpper(strings.ReplaceAll(numberOf(c), ":", "-"))})
			}
		},
	} {
		change()
		list := m.crl("root")
		m.equal("1 1m0s", list.Number.Cmp(last), list.NextUpdate.Sub(m.now()))
		last = list.Number
	}
	slices.Sort(serials)
	m.has(m.must(engine.VerbList, "certs/revoked", nil), fmt.Sprint("keys=", serials))
	m.has(m.read("cert/"+serials[0], nil), "revocation_time_rfc3339=2030-01-01T00:00:30Z", "issuer_id="+m.idOf("root"))
	m.has(m.read("cert/"+numberOf(m.leaf("d", "1h")), nil), "revocation_time=0", "issuer_id=<nil>")
	m.has(m.read("cert/crl", nil), "certificate="+toPEM(crlBlock, m.crl("root").Raw))
	m.equal("3", len(m.crl("root").RevokedCertificateEntries))
	m.write("config/crl", object{"disable": true})
	m.equal("0", len(m.crl("root").RevokedCertificateEntries))
	m.fails(engine.VerbRead, "issuer/missing/crl", "unable to find")
	m.fails(engine.VerbRead, "cert/xyz/raw", "no such certificate")

	state := crlState{Version: 1, Changed: m.now().Add(2 * time.Hour)} // the clock was set back
	number, from := state.current(m.now(), time.Hour)
	m.equal("16777216 2030-01-01 00:00:00 +0000 UTC", number, from)
}

// Anyone can request a CRL, so it must not be built for each request.
func TestACRLIsBuiltOnceForEachVersion(t *testing.T) {
	var cache crlCache
	builds := 0
	for _, version := range []string{"1", "1", "2", "2"} {
		if der, err := cache.get("mount", "ca", version, func() ([]byte, error) { builds++; return []byte(version), nil }); string(der) != version || err != nil {
			t.Errorf("got %s, %v", der, err)
		}
	}
	if builds != 2 {
		t.Errorf("got %d builds", builds)
	}
}

func TestRevocationsAreChecked(t *testing.T) {
	m := newCheckedMount(t)
	key := newKey(t)
	ca := foreignCA(t, key, nil)
	id := m.importCA("config/ca", object{"pem_bundle": ca + keyPEM(t, key)})
	signed := func(serial *big.Int, isCA bool) string {
		template := &x509.Certificate{SerialNumber: serial, NotBefore: m.now().Add(-time.Hour), NotAfter: m.now().Add(time.Hour), IsCA: isCA,
			BasicConstraintsValid: true}
		der, err := x509.CreateCertificate(rand.Reader, template, m.parse(ca), newKey(t).Public(), key)
		if err != nil {
			t.Fatal(err)
		}
		return toPEM(certificateBlock, der)
	}
	longest, tooLong := new(big.Int).Lsh(big.NewInt(1), 8*31), new(big.Int).Lsh(big.NewInt(1), 8*32)
	m.checks("revoke", object{},
		check{nil, "send either"},
		check{object{"serial_number": "01", "certificate": ca}, "send either"},
		check{object{"serial_number": "xy"}, "is hexadecimal"},
		check{object{"serial_number": strings.Repeat("1", 64)}, "not found"},
		check{object{"serial_number": strings.Repeat("1", 65)}, "is hexadecimal"},
		check{object{"certificate": "x"}, "no PEM data"},
		check{object{"certificate": signed(tooLong, false)}, "no issuer of this mount"},
		check{object{"certificate": signed(longest, true), "revocation_reason": "hold"}, "revocation_reason must"},
		check{object{"certificate": signed(longest, true)}, ""},
		check{object{"certificate": signed(longest, false)}, "same serial number"})
	found := m.read("certs/search", object{"expires_within": "1h"}).object["certificates"].([]any)[0].(object)
	m.has(result{object: found}, "state=revoked", "owner=", "issued=2029-12-31T23:00:00Z", "issuer_id="+id)
	m.checks("revoke-with-key", object{"serial_number": numberOf(m.leaf("a", "1h"))}, check{object{"private_key": "x"}, "no PEM data"},
		check{object{"private_key": ca}, "not the certificate's key"})

	m.rejects("issuer/missing/revoke", nil, "unable to find")
	m.rejects("issuer/root/revoke", object{"revocation_reason": "hold"}, "revocation_reason must")
	m.rejects("issuer/"+m.importCA("config/ca", object{"pem_bundle": signed(tooLong, true)})+"/revoke", nil, "too long")
	sub := m.importCA("config/ca", object{"pem_bundle": signed(big.NewInt(7), true)})
	for range 2 {
		m.has(m.warns(m.write("issuer/"+sub+"/revoke", nil)), "revoked=true", "revocation_time_rfc3339=2030-01-01T00:00:00Z")
		m.store.Advance(time.Minute)
	}
	m.addIntermediate("orphan", "root", nil)
	keyless := emptyCheckedMount(t)
	keyless.write("config/ca", object{"pem_bundle": toPEM(certificateBlock, m.issuer("root").Raw)})
	orphan := keyless.importCA("config/ca", object{"pem_bundle": toPEM(certificateBlock, m.issuer("orphan").Raw)})
	keyless.warns(keyless.write("issuer/"+orphan+"/revoke", nil), "No CRL of this mount")
}

// found returns the names and states of the certificates in a response.
func found(m *testMount, r result) (all []string) {
	var page searchResult
	convert(m, r.object, &page)
	for _, s := range page.Certificates {
		all = append(all, strings.TrimSuffix(s.Name, ".example.com")+":"+s.State)
	}
	return all
}

func TestSearchesFilterAndPage(t *testing.T) {
	m := newCheckedMount(t)
	m.write("roles/any", anyName)
	m.leaf("old", "1m")
	serials := []string{numberOf(m.leaf("a", "2h")), numberOf(m.leaf("b", "3h"))}
	m.issue("any", object{"common_name": "c"})
	m.write("revoke", object{"serial_number": serials[1]})
	m.store.Advance(time.Hour)
	for want, query := range map[string]object{
		"[c:valid a:valid b:revoked Test Root:valid]": {"limit": -1},
		"[c:valid a:valid]":                           {"expires_within": "1h"},
		"[old:expired a:valid b:revoked]":             {"role": "web", "include_expired": true},
		"[c:valid]":                                   {"limit": 1},
		"[]":                                          {"name": padded("", 1024)},
	} {
		m.equal(want, found(m.testMount, m.read("certs/search", query)))
	}
	for _, name := range []string{padded("", 1025), "a\nb"} {
		if _, err := m.try(engine.VerbRead, "certs/search", object{"name": name}); err == nil {
			t.Errorf("the name %.10q is accepted", name)
		}
	}
	keys := m.must(engine.VerbList, "certs", nil).object["keys"].([]any)
	m.has(m.must(engine.VerbList, "certs", object{"after": keys[1], "limit": 2}), fmt.Sprint("keys=", keys[2:4]))
	if !slices.Contains(keys, any(serials[0])) {
		t.Errorf("%v lacks %s", keys, serials[0])
	}
}

func (m checkedMount) inventory(q engine.ExpiryQuery) (got string) {
	m.Helper()
	q.From, q.Limit = cmp.Or(q.From, m.now()), cmp.Or(q.Limit, 9)
	m.core.Call(func(c *engine.Call) error {
		all, more, err := m.backend.Expiring(c, q)
		got = ""
		for _, e := range all {
			got += strings.TrimSuffix(e.Name, ".example.com")
			if early := cmp.Or(e.ActBy, e.RenewBy); !early.IsZero() {
				got += fmt.Sprint("-", e.Expires.Sub(early).Hours())
			}
			got += " "
		}
		got += fmt.Sprint(more)
		return err
	}).OK()
	return got
}

func TestTheInventoryHasWhatIsInUseAndNotReplaced(t *testing.T) {
	m := newCheckedMount(t)
	week := m.now().Add(7 * 24 * time.Hour)
	m.write("roles/any", anyName)
	for _, name := range []string{"role", "owner", "names", "revoked", "replaced", "same"} {
		m.leaf(name, "10h")
		m.store.Advance(time.Second)
	}
	m.store.Advance(-time.Second)
	m.leaf("same", "900h")
	m.store.Advance(time.Second)
	m.issue("any", object{"common_name": "role.example.com", "ttl": "900h"})
	m.issue("web", object{"common_name": "names.example.com", "alt_names": "x.example.com", "ttl": "900h"})
	m.write("revoke", object{"serial_number": numberOf(m.leaf("revoked", "11h"))})
	m.leaf("replaced", "900h")
	m.caller = "bob"
	m.issue("web", object{"common_name": "owner.example.com", "ttl": "20h", "renewer": "agent"})
	m.equal("role owner names revoked same owner-2 false", m.inventory(engine.ExpiryQuery{To: week, Limit: 6}))
	m.equal("role true", m.inventory(engine.ExpiryQuery{To: week, Limit: 1}))

	for name, ttl := range map[string]string{"by-name": "5h", "by-id": "6h", "unused": "7h", "retired": "8h"} {
		m.addIntermediate(name, "root", object{"ttl": ttl})
	}
	m.patch("issuer/retired", object{"usage": "crl-signing"})
	for name, role := range map[string]object{"a": {"issuer_ref": "by-name", "ttl": "2h"}, "b": {"issuer_ref": "by-name", "ttl": "1h"},
		"c": {"issuer_ref": m.idOf("by-id"), "max_ttl": "3h"}, "d": {"issuer_ref": "retired"}} {
		m.write("roles/"+name, role)
	}
	m.equal("by-name-2 by-id-3 false", m.inventory(engine.ExpiryQuery{To: week, Limit: 2, Authorities: true}))
	m.equal("by-name-2 true", m.inventory(engine.ExpiryQuery{To: week, Limit: 1, Authorities: true}))
	m.equal("by-name-2 by-id-3 role true", m.inventory(engine.ExpiryQuery{To: week, Limit: 3}))
	m.equal("by-id-3 false", m.inventory(engine.ExpiryQuery{From: m.now().Add(6 * time.Hour), To: m.now().Add(9 * time.Hour)}))
	m.must(engine.VerbDelete, "roles/web", nil)
	m.must(engine.VerbDelete, "roles/any", nil)
	later := engine.ExpiryQuery{From: m.now().Add(5 * time.Hour), To: m.now().Add(4000 * 24 * time.Hour), Authorities: true}
	m.equal("by-name-2 by-id-3 Test Root false", m.inventory(later))
	later.From, later.Authorities = m.now().Add(800*time.Hour), false
	if got := m.inventory(later); !strings.HasSuffix(got, " Test Root false") || strings.Count(got, "Test Root") != 1 {
		t.Errorf("got %s", got)
	}
}

func TestEarlyRenewalsAreChecked(t *testing.T) {
	m := newCheckedMount(t)
	serial := numberOf(m.leaf("a", "1h"))
	m.checks("early-renewals/r", object{},
		check{object{"all": true, "role": "web"}, "choose the certificates"},
		check{object{"all": true, "explanation_url": "why"}, "absolute URL"},
		check{object{"certificate_name": "a\nb"}, "control character"},
		check{object{"issuer_ref": "missing"}, "unable to find"},
		check{object{"serial_numbers": "xy"}, "is hexadecimal"},
		check{object{"serial_numbers": slices.Repeat([]string{serial}, 251)}, "more than 250"},
		check{object{"serial_numbers": slices.Repeat([]string{serial}, 250)}, ""},
		check{object{"all": true}, "has this name already"})
	m.equal("[a:valid]", found(m.testMount, m.read("early-renewals/r", nil)))
	m.rejects("early-renewals/r/revoke", object{"revocation_reason": "hold"}, "revocation_reason must")
	m.fails(engine.VerbRead, "early-renewals/missing", "no such early renewal")
	m.fails(engine.VerbWrite, "early-renewals/missing/revoke", "no such early renewal")
	m.write("roles/unused", anyName)
	names := numbered("e%02d", maxEarlyRenewals-1)
	for _, name := range names {
		m.write("early-renewals/"+name, object{"role": "unused"})
	}
	m.rejects("early-renewals/more", object{"all": true}, "which is the limit")
	m.has(m.must(engine.VerbList, "early-renewals", nil), fmt.Sprint("keys=", append(names, "r")))
	m.must(engine.VerbDelete, "early-renewals/r", nil)
	m.has(m.read("cert/"+serial, nil), "renew_early=<nil>")
}

func TestAnEarlyRenewalCoversExactlyItsCertificates(t *testing.T) {
	m := newCheckedMount(t)
	m.addIntermediate("sub", "root", nil)
	m.write("roles/gone", with(anyName, object{"issuer_ref": "sub"}))
	m.issue("gone", object{"common_name": "c", "ttl": "3h"})
	m.must(engine.VerbDelete, "roles/gone", nil)
	expired, a, b := m.leaf("a", "1s"), m.leaf("a", "1h"), m.leaf("b", "2h")
	m.store.Advance(time.Minute)
	later := m.leaf("a", "1h") // it is issued before the early renewals, so it replaces nothing
	for name, c := range map[string]struct {
		fields object
		want   string
	}{
		"all":     {object{"all": true}, "[a:valid a:valid b:valid c:valid]"},
		"issuer":  {object{"issuer_ref": "sub"}, "[c:valid]"},
		"role":    {object{"role": "gone"}, "[c:valid]"},
		"name":    {object{"certificate_name": "b.example.com"}, "[b:valid]"},
		"serials": {object{"serial_numbers": []string{numberOf(b), numberOf(expired), numberOf(a)}}, "[a:valid b:valid]"},
		"both":    {object{"serial_numbers": []string{numberOf(b), numberOf(a)}, "certificate_name": "a.example.com"}, "[a:valid]"},
	} {
		m.write("early-renewals/"+name, c.fields)
		m.equal(c.want, found(m.testMount, m.has(m.read("early-renewals/"+name, nil), "next=")))
	}
	for _, name := range []string{"all", "issuer", "role"} {
		m.must(engine.VerbDelete, "early-renewals/"+name, nil)
	}
	m.has(m.read("cert/"+numberOf(later), nil), "renew_early=<nil>")
	m.has(m.read("cert/"+numberOf(a), nil), "renew_early=true")
	m.has(m.write("early-renewals/serials/revoke", nil), "revoked=0", "pending=2")
	m.store.Advance(time.Second)
	fresh := m.leaf("b", "2h")
	m.has(result{object: m.read("early-renewals/name", nil).object["certificates"].([]any)[0].(object)}, "replaced_by="+numberOf(fresh))
	m.has(m.write("early-renewals/serials/revoke", nil), "revoked=1", "pending=1")
	m.has(m.write("early-renewals/serials/revoke", nil), "revoked=0", "pending=1")
	m.equal("true", m.crl("root").RevokedCertificateEntries[0].ReasonCode == ocsp.Superseded)
	for _, name := range []string{"serials", "name"} {
		m.must(engine.VerbDelete, "early-renewals/"+name, nil)
	}
	m.has(m.read("cert/"+numberOf(b), nil), "renew_early=<nil>")
}

func TestTidyDeletesOnlyWhatItIsAskedTo(t *testing.T) {
	m := newCheckedMount(t)
	m.checks("config/auto-tidy", object{}, check{object{"interval_duration": "59s"}, "at least a minute"},
		check{object{"enabled": true}, "nothing would be deleted"},
		check{object{"interval_duration": "1m"}, ""})
	m.warns(m.write("tidy", nil), "Nothing is deleted")
	m.has(m.read("tidy-status", nil), "state=Inactive")
	m.equal("0", len(m.wakes))
	m.leaf("a", "1h")
	m.write("revoke", object{"serial_number": numberOf(m.leaf("b", "2h"))})
	m.leaf("c", "3h")
	left := func(want string) {
		t.Helper()
		m.equal(want, found(m.testMount, m.read("certs/search", object{"role": "web", "include_expired": true})))
	}
	m.store.Advance(75 * time.Hour)
	m.warns(m.write("tidy", object{"tidy_cert_store": true}), "has started")
	stale := m.wakes
	m.wakes = nil
	m.write("tidy", object{"tidy_revoked_certs": true})
	current := m.wakes
	m.wakes = stale
	m.wake(0)
	m.has(m.read("tidy-status", nil), "state=Running", "time_finished=<nil>")
	before := m.crl("root").Number
	m.wakes = current
	m.wake(0)
	left("[a:expired c:expired]")
	m.fails(engine.VerbList, "certs/revoked", "no such revoked certificate")
	m.store.Advance(time.Second)
	m.wakes = current
	m.wake(0)
	m.has(m.read("tidy-status", nil), "state=Finished", "revoked_cert_deleted_count=1", "time_finished=2030-01-04T03:00:00Z")
	m.equal("1", m.crl("root").Number.Cmp(before))

	next := func() { // runs the wake-ups of one interval
		for i := range m.wakes {
			m.wakes[i].In = 0
		}
		m.wake(0)
	}
	m.write("config/auto-tidy", object{"enabled": true, "tidy_cert_store": true})
	m.write("config/auto-tidy", object{"enabled": false})
	next()
	left("[a:expired c:expired]")
	for range 2 {
		m.write("config/auto-tidy", object{"enabled": true})
	}
	before = m.crl("root").Number
	next()
	left("[]")
	m.equal("1 0", len(m.wakes), m.crl("root").Number.Cmp(before))
}

// Without a holder, a replacement is looked for among all certificates with the name.
func TestOnlyAFewLaterCertificatesAreSearchedForAReplacement(t *testing.T) {
	m := newMount(t)
	first := m.obtain(requester{}, "1h", true)
	m.leaf("a", "3h")
	m.caller = "bob"
	for range maxSuccessors - 2 {
		m.leaf("a", "2h")
	}
	for _, want := range []bool{true, false} {
		c := m.call(m.store.Begin(enginetest.Mount), nil)
		var next succession
		r, err := findCertificate(c, serialOf(first.SerialNumber))
		if err == nil {
			next, err = r.replacement(c, chainsOf(c), time.Time{})
		}
		m.leaf("a", "2h")
		if err != nil || (next.by != nil) != want {
			t.Errorf("it is replaced: %v, %v; want %v", next.by != nil, err, want)
		}
	}
}

func TestAnyCertificateOfSignVerbatimCanBeIndexed(t *testing.T) {
	m := newCheckedMount(t)
	long := padded("a/", 300)
	for _, csr := range []x509.CertificateRequest{{}, {DNSNames: numbered("n%d", 150)}, {Subject: pkix.Name{CommonName: long}}} {
		m.write("sign-verbatim", object{"csr": csrPEM(t, &csr), "ttl": "1h"})
		m.store.Advance(time.Second)
	}
	for name, want := range map[string]int{"n100": 1, "n101": 0, long[:253]: 1, long[:252]: 0} {
		m.equal(fmt.Sprint(want), len(found(m.testMount, m.read("certs/search", object{"name": name}))))
	}
	m.equal(" n0 "+long+" false", m.inventory(engine.ExpiryQuery{To: m.now().Add(2 * time.Hour)}))
	malformed := pkix.Extension{Id: []int{2, 5, 29, 37}, Value: []byte{1}}
	m.rejects("sign-verbatim", object{"csr": csrPEM(t, &x509.CertificateRequest{ExtraExtensions: []pkix.Extension{malformed}})}, "cannot be encoded")
}

func TestSettingsThatHideRevocationsGetWarnings(t *testing.T) {
	m := newMount(t)
	m.warns(m.write("config/crl", object{"expiry": "31d", "ocsp_expiry": "31d"}))
	m.warns(m.write("config/crl", object{"expiry": "32d", "ocsp_expiry": "33d", "disable": true}), "signs empty ones", "for 32d", "for 33d")
	m.warns(m.write("config/crl", object{"expiry": "72h", "ocsp_disable": true, "disable": false}))
}

func TestDeletingARevokedIssuerGetsAWarning(t *testing.T) {
	m := newMount(t)
	m.addIntermediate("sub", "root", nil)
	m.write("issuer/sub/revoke", nil)
	m.warns(m.must(engine.VerbDelete, "issuer/sub", nil), "revoke it again")
}
