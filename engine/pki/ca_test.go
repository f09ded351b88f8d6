package pki

import (
	"crypto"
	"crypto/ecdh"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"math/big"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/engine"
)

var ecRoot = object{"common_name": "Other Root", "key_type": "ec", "ttl": "365d"}

// foreignCA returns a self-signed CA in PEM, which edit may change before it is signed.
func foreignCA(t *testing.T, key crypto.Signer, edit func(*x509.Certificate)) string {
	c := &x509.Certificate{Subject: pkix.Name{CommonName: "Foreign"}, SerialNumber: big.NewInt(1), IsCA: true, BasicConstraintsValid: true,
		KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageCRLSign, NotAfter: time.Date(2040, 1, 1, 0, 0, 0, 0, time.UTC)}
	if edit != nil {
		edit(c)
	}
	der, err := x509.CreateCertificate(rand.Reader, c, c, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	return toPEM(certificateBlock, der) + "\n"
}

func keyPEM(t *testing.T, key any) string {
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		t.Fatal(err)
	}
	return toPEM("PRIVATE KEY", der) + "\n"
}

func weakKey(t *testing.T) *rsa.PrivateKey {
	key, err := rsa.GenerateKey(rand.Reader, 1024)
	if err != nil {
		t.Fatal(err)
	}
	return key
}

// chainOf returns the common names in an issuer's chain.
func (m *testMount) chainOf(ref string) (names []string) {
	for _, text := range m.read("issuer/"+ref+"/json", nil).object["ca_chain"].([]any) {
		names = append(names, m.parse(text.(string)).Subject.CommonName)
	}
	return names
}

func (m *testMount) importCA(path string, body object) (id string) {
	m.Helper()
	return m.write(path, body).object["imported_issuers"].([]any)[0].(string)
}

func TestRequestsForCAsAreChecked(t *testing.T) {
	m := newCheckedMount(t)
	common := []check{
		{object{"ip_sans": "x"}, "not an IP address"},
		{object{"key_usage": "Everything"}, "unknown value"},
		{object{"format": "pfx"}, "format must"},
		{object{"common_name": padded("a ", 65)}, "longer than 64"},
		{object{"signature_bits": 1}, "signature_bits must"},
	}
	constraints := []check{
		{object{"common_name": ""}, "common_name field is required"},
		{object{"permitted_dns_domains": "*.example.com"}, "must be a domain"},
		{object{"excluded_dns_domains": "a_b"}, "must be a domain"},
		{object{"permitted_email_addresses": "ü@example.com"}, "must be a domain"},
		{object{"excluded_ip_ranges": "x"}, "excluded_ip_ranges must"},
		{object{"not_after": "x"}, "not_after must"},
	}
	for _, path := range []string{"root/generate/internal", "intermediate/generate/internal"} {
		m.checks(path, ecRoot, append(common, check{object{"key_bits": 1}, "key_bits"}, check{object{"key_name": "root"}, "key_name is already in use"})...)
	}
	m.checks("root/generate/internal", ecRoot, append(constraints, check{object{"issuer_name": "root"}, "already in use"},
		check{object{"issuer_name": m.idOf("root")}, "already in use"}, check{object{"issuer_name": "default"}, "reserved"},
		check{object{"issuer_name": "a/b"}, "issuer_name"})...)
	m.checks("root/sign-intermediate", object{"common_name": "Sub", "csr": csrPEM(t, &x509.CertificateRequest{})},
		append(append(common, constraints...), check{object{"skid": "xy"}, "hexadecimal"}, check{object{"csr": "x"}, "no PEM data"})...)
	m.rejects("issuer/missing/sign-intermediate", nil, "unable to find")
	m.rejects("root/generate/kms", ecRoot, "must be internal or exported")
	m.rejects("root/generate/existing", with(ecRoot, object{"key_ref": "missing"}), "no such key")
	m.equal("1 1", len(m.must(engine.VerbList, "issuers", nil).object["keys"].([]any)), len(m.must(engine.VerbList, "keys", nil).object["keys"].([]any)))
}

func TestARootHasItsConstraintsAndKeepsItsKey(t *testing.T) {
	m := newCheckedMount(t)
	r := m.has(m.write("root/generate/internal", with(ecRoot, object{"permitted_dns_domains": ".Example.com,example.org", "excluded_dns_domains": "hr.example.org",
		"permitted_email_addresses": "a.example", "excluded_email_addresses": "b.example", "permitted_uri_domains": "c.example", "excluded_uri_domains": "d.example",
		"permitted_ip_ranges": "10.1.2.3/8", "excluded_ip_ranges": "10.0.0.1", "not_before_duration": "1h", "key_usage": "DigitalSignature"})), "private_key=<nil>")
	c := m.parse(r.text("certificate"))
	m.equal("[.example.com example.org] [hr.example.org] [a.example] [b.example] [c.example] [d.example] [10.0.0.0/8] [10.0.0.1/32] true 1h0m0s true",
		c.PermittedDNSDomains, c.ExcludedDNSDomains, c.PermittedEmailAddresses, c.ExcludedEmailAddresses, c.PermittedURIDomains, c.ExcludedURIDomains,
		c.PermittedIPRanges, c.ExcludedIPRanges, c.PermittedDNSDomainsCritical, m.now().Sub(c.NotBefore),
		c.KeyUsage == x509.KeyUsageDigitalSignature|x509.KeyUsageCertSign|x509.KeyUsageCRLSign)
	m.has(m.read("cert/"+numberOf(c), nil), "certificate="+r.text("certificate"))
	m.has(m.read("key/"+r.text("key_id"), nil), "subject_key_id="+colonHex(c.SubjectKeyId), "private_key=<nil>")

	again := m.has(m.write("root/rotate/existing", with(ecRoot, object{"key_ref": r.text("key_id")})), "issuer_name=next", "key_id="+r.text("key_id"),
		"private_key=<nil>")
	exported := m.has(m.write("root/rotate/exported", ecRoot), "issuer_name=")
	if b, err := parseBundle("", engine.Text(exported.text("private_key"))); err != nil ||
		!sameKey(b.keys[0].Public(), m.parse(exported.text("certificate")).PublicKey) {
		t.Errorf("the exported key is not the root's: %v", err)
	}
	m.has(m.read("config/issuers", nil), "default="+m.idOf("root"))
	m.has(m.warns(m.write("root/replace", nil)), "default="+again.text("issuer_id"))
}

func TestAnRSACASignsWithTheChosenAlgorithm(t *testing.T) {
	m := newMount(t)
	m.write("root/generate/internal", object{"common_name": "RSA", "issuer_name": "rsa", "signature_bits": 384, "use_pss": true})
	m.patch("issuer/rsa", object{"revocation_signature_algorithm": "SHA512WithRSA"})
	csr, err := parseCSR(engine.Text(m.write("intermediate/cross-sign", object{"common_name": "a", "key_ref": m.read("issuer/rsa", nil).text("key_id"),
		"signature_bits": 512, "add_basic_constraints": true}).text("csr")))
	if err != nil {
		t.Fatal(err)
	}
	m.equal("SHA384-RSAPSS SHA512-RSA SHA512-RSA 2.5.29.19", m.issuer("rsa").SignatureAlgorithm, m.crl("rsa").SignatureAlgorithm, csr.SignatureAlgorithm,
		csr.Extensions[len(csr.Extensions)-1].Id)
	m.rejects("issuer/rsa/sign-self-issued", object{"certificate": foreignCA(t, newKey(t), nil), "require_matching_certificate_algorithms": true},
		"different algorithms")
}

func TestAnIntermediateStaysWithinItsParent(t *testing.T) {
	m := newCheckedMount(t)
	csr := csrPEM(t, &x509.CertificateRequest{Subject: pkix.Name{CommonName: "Sub", Organization: []string{"shop"}},
		ExtraExtensions: []pkix.Extension{{Id: oidKeyUsage, Value: []byte{3, 2, 6, 0x40}}}})
	for i, c := range [][3]any{{nil, nil, -1}, {nil, -5, -1}, {nil, 0, 0}, {nil, 99, 64}, {1, nil, 0}, {3, nil, 2}, {3, 3, 2}, {3, 1, 1}, {3, 0, 0}} {
		name := fmt.Sprint("root", i)
		m.write("root/generate/existing", with(ecRoot, object{"issuer_name": name, "max_path_length": c[0]}))
		sub := m.parse(m.write("issuer/"+name+"/sign-intermediate", object{"csr": csr, "max_path_length": c[1]}).text("certificate"))
		m.equal(fmt.Sprint(c[2], " CN=Sub"), sub.MaxPathLen, sub.Subject)
	}
	m.core.Info.MaxTTL *= 3
	request := object{"csr": csr, "not_after": "2050-01-01T00:00:00Z", "use_csr_values": true, "skid": "0a:0b"}
	r := m.warns(m.write("root/sign-intermediate", request), "expires with its issuer", "a key usage")
	sub := m.parse(r.text("certificate"))
	m.equal("CN=Sub,O=shop [10 11] true true", sub.Subject, sub.SubjectKeyId, sub.NotAfter.Equal(m.issuer("root").NotAfter),
		sub.KeyUsage&x509.KeyUsageCertSign != 0)
	m.has(r, fmt.Sprint("ca_chain=", []string{r.text("certificate"), r.text("issuing_ca")}))
	m.read("cert/"+numberOf(sub), nil)
	m.rejects("root/sign-intermediate", with(request, object{"enforce_leaf_not_after_behavior": true}), "beyond the expiration")
	m.patch("issuer/root", object{"leaf_not_after_behavior": "always_enforce_err"})
	m.rejects("root/sign-intermediate", request, "beyond the expiration")

	generated := m.has(m.write("intermediate/generate/internal", ecRoot), "private_key=<nil>")
	if parsed, err := parseCSR(engine.Text(generated.text("csr"))); err != nil || len(parsed.Extensions) > 0 {
		t.Errorf("the CSR has extensions, or is invalid: %v", err)
	}
}

func TestOnlyAStrongRootIsCrossSigned(t *testing.T) {
	m := newCheckedMount(t)
	m.addIntermediate("sub", "root", nil)
	m.checks("root/sign-self-issued", object{},
		check{object{"certificate": "x"}, "no PEM data"},
		check{object{"certificate": keyPEM(t, newKey(t))}, "instead of a certificate"},
		check{object{"certificate": toPEM(certificateBlock, m.issuer("sub").Raw)}, "must be a self-issued CA"},
		check{object{"certificate": foreignCA(t, newKey(t), func(c *x509.Certificate) { c.IsCA = false })}, "must be a self-issued CA"},
		check{object{"certificate": foreignCA(t, weakKey(t), nil)}, "1024 bits"})
	m.rejects("issuer/missing/sign-self-issued", nil, "unable to find")
	c := m.parse(m.write("root/sign-self-issued", object{"certificate": foreignCA(t, newKey(t), nil),
		"require_matching_certificate_algorithms": true}).text("certificate"))
	m.equal("<nil> 159", c.CheckSignatureFrom(m.issuer("root")), c.SerialNumber.BitLen())
}

func TestAnExpiredParentIsReportedUnderNameConstraints(t *testing.T) {
	m := newCheckedMount(t)
	m.write("root/generate/internal", with(ecRoot, object{"issuer_name": "short", "ttl": "1h", "permitted_dns_domains": "example.com", "not_before_duration": 0}))
	m.patch("issuer/short", object{"leaf_not_after_behavior": "permit"})
	m.addIntermediate("sub", "short", object{"exclude_cn_from_sans": true})
	request := object{"common_name": "a.example.com"}
	m.write("issuer/sub/issue/web", request)
	m.store.Advance(2 * time.Hour)
	m.rejects("issuer/sub/issue/web", request, "no CA in the chain has expired")
	m.write("root/generate/internal", with(ecRoot, object{"issuer_name": "plain", "ttl": "1h"}))
	m.patch("issuer/plain", object{"leaf_not_after_behavior": "permit"})
	m.addIntermediate("free", "plain", nil)
	m.store.Advance(2 * time.Hour)
	m.write("issuer/free/issue/web", request)
}

func TestImportsAreChecked(t *testing.T) {
	m := newCheckedMount(t)
	key := newKey(t)
	ca, private := foreignCA(t, key, nil), keyPEM(t, key)
	agreement, err := ecdh.X25519().GenerateKey(rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	m.checks("config/ca", object{},
		check{object{"pem_bundle": csrPEM(t, &x509.CertificateRequest{})}, "has a CSR"},
		check{object{"pem_bundle": toPEM("ENCRYPTED PRIVATE KEY", []byte{1})}, "decrypt it first"},
		check{object{"pem_bundle": strings.Replace(private, "KEY-----\n", "KEY-----\nProc-Type: 4,ENCRYPTED\nDEK-Info: AES\n\n", 1)}, "decrypt it first"},
		check{object{"pem_bundle": ca + toPEM(certificateBlock, []byte{1})}, "PEM block 2"},
		check{object{"pem_bundle": toPEM("EC PRIVATE KEY", []byte{1})}, "PEM block 1"},
		check{object{"pem_bundle": keyPEM(t, agreement)}, "PEM block 1"},
		check{object{"pem_bundle": toPEM("RSA PRIVATE KEY", x509.MarshalPKCS1PrivateKey(weakKey(t)))}, "1024 bits"})
	if _, err := parseBundle("", engine.Text(padded(ca, maxPEMBytes+1))); err == nil || !strings.Contains(err.Error(), "larger than the limit") {
		t.Errorf("got %v", err)
	}
	if _, err := parseBundle("", engine.Text(padded(ca, maxPEMBytes))); err != nil {
		t.Error(err)
	}
	const id, name = "00000000-0000-4000-8000-000000000001", "00000000-0000-4000-8000-000000000002"
	m.patch("issuer/root", object{"issuer_name": name})
	for _, taken := range []string{"x", m.idOf(name), name} {
		m.rejects("issuers/import/cert", object{"pem_bundle": ca, "issuer_id": taken}, "issuer_id must be")
	}
	m.has(m.warns(m.write("issuers/import/cert", object{"pem_bundle": ca, "issuer_id": id}), "only complete chains"), "imported_issuers=["+id+"]")
	m.rejects("issuer/"+id+"/issue/web", nil, "lacks the private key")
	m.fails(engine.VerbRead, "issuer/"+id+"/crl", "has no CRL here")
	m.warns(m.write("config/issuers", object{"default": id}), "has no key")

	m.checks("keys/import", object{}, check{object{"pem_bundle": "x"}, "no PEM data"}, check{object{"pem_bundle": private + private}, "one private key"},
		check{object{"pem_bundle": private + ca}, "one private key"}, check{object{"pem_bundle": private, "key_name": "root"}, "already in use"})
	keyID := m.warns(m.write("keys/import", object{"pem_bundle": toPEM("EC PARAMETERS", []byte{1}) + private})).text("key_id")
	m.has(m.warns(m.write("keys/import", object{"pem_bundle": private}), "has this key already"), "key_id="+keyID)
	m.has(m.warns(m.write("config/ca", object{"pem_bundle": private})), "existing_keys=["+keyID+"]", "imported_keys=<nil>")
	m.has(m.warns(m.write("config/ca", object{"pem_bundle": ca})), "existing_issuers=["+id+"]", "mapping=map["+id+":"+keyID+"]")
	m.equal("<nil> 0", m.leaf("a", "1h").CheckSignatureFrom(m.parse(ca)), len(m.crl(id).RevokedCertificateEntries))

	old := m.importCA("config/ca", object{"pem_bundle": foreignCA(t, key, func(c *x509.Certificate) { c.KeyUsage = x509.KeyUsageCertSign })})
	m.has(m.patch("issuer/"+old, object{}), "usage=issuing-certificates,ocsp-signing,read-only")
	m.rejects("issuer/"+old, object{}, "lacks the key usage CRLSign")
}

func TestTheDefaultsFollowTheFirstOrTheLatest(t *testing.T) {
	m := emptyCheckedMount(t)
	m.fails(engine.VerbList, "issuers", "no such issuer")
	m.fails(engine.VerbRead, "issuer/default", "no default issuer")
	m.fails(engine.VerbRead, "issuer/missing/pem", "no such issuer")
	m.fails(engine.VerbRead, "cert/ca", "no default issuer")
	m.fails(engine.VerbRead, "issuer/missing/json", "unable to find")
	if r := m.read("ca/pem", nil); r.raw != nil {
		t.Errorf("got the CA %s", r.raw.Body)
	}
	key := newKey(t)
	foreign := m.importCA("config/ca", object{"pem_bundle": foreignCA(t, key, nil)})
	m.has(m.read("config/issuers", nil), "default=")
	first := m.write("keys/import", object{"pem_bundle": keyPEM(t, key)}).text("key_id")
	second := m.write("root/generate/internal", ecRoot)
	m.has(m.read("config/issuers", nil), "default="+foreign)
	m.has(m.read("config/keys", nil), "default="+first)

	for _, path := range []string{"config/issuers", "config/keys"} {
		m.checks(path, object{}, check{nil, "default must be"}, check{object{"default": "default"}, "default must be"}, check{object{"default": "missing"}, "list"})
	}
	m.has(m.write("config/issuers", object{"default_follows_latest_issuer": true}), "default="+foreign)
	m.write("config/issuers", object{"default": second.text("issuer_id")})
	m.write("config/keys", object{"default": second.text("key_id")})
	m.importCA("config/ca", object{"pem_bundle": foreignCA(t, newKey(t), nil)})
	m.has(m.read("config/issuers", nil), "default="+second.text("issuer_id"), "default_follows_latest_issuer=true")
	third := m.write("root/generate/existing", ecRoot).text("issuer_id")
	m.equal(third, m.idOf("default"))

	m.warns(m.must(engine.VerbDelete, "issuer/"+foreign, nil))
	m.must(engine.VerbDelete, "key/"+first, nil)
	m.fails(engine.VerbRead, "key/"+first, "no such key")
	m.has(m.read("config/keys", nil), "default="+second.text("key_id"))
	m.warns(m.must(engine.VerbDelete, "issuer/default", nil), "That was the default issuer")
	m.has(m.read("config/issuers", nil), "default=")
	m.fails(engine.VerbRead, "issuer/"+third, "unable to find")
	m.must(engine.VerbDelete, "issuer/"+second.text("issuer_id"), nil)
	m.must(engine.VerbDelete, "key/default", nil)
	m.has(m.read("config/keys", nil), "default=")
	m.must(engine.VerbDelete, "issuer/default", nil)
	m.must(engine.VerbDelete, "key/default", nil)

	m.write("root/generate/internal", ecRoot)
	m.warns(m.must(engine.VerbDelete, "root", nil), "Deleted all")
	m.fails(engine.VerbList, "issuers", "no such issuer")
	m.fails(engine.VerbList, "keys", "no such key")
	m.has(m.read("config/issuers", nil), "default=", "default_follows_latest_issuer=true")
}

func TestKeysAreNamedAndLimited(t *testing.T) {
	m := newMount(t)
	m.has(m.write("keys/generate/internal", object{"key_type": "ed25519", "key_name": "spare"}), "private_key=<nil>", "key_type=ed25519")
	m.rejects("keys/generate/existing", nil, "must be internal or exported")
	m.rejects("key/spare", object{"key_name": "root"}, "already in use")
	m.rejects("key/missing", nil, "no such key")
	m.fails(engine.VerbRead, "key/a b", "key")
	m.has(m.write("key/spare", nil), "key_name=spare")
	m.write("key/spare", object{"key_name": "renamed"})
	m.has(m.read("key/renamed", nil), "key_type=ed25519")
	for range maxAuthorities - 2 {
		if got := m.write("keys/generate/exported", object{"key_type": "ed25519"}).text("private_key"); !strings.Contains(got, "PRIVATE KEY") {
			t.Fatalf("got the key %s", got)
		}
	}
	m.rejects("keys/generate/internal", object{"key_type": "ec"}, "has 64 keys")
}

func TestSettingsOfAnIssuerAreChecked(t *testing.T) {
	m := newCheckedMount(t)
	m.addIntermediate("sub", "root", nil)
	m.checks("issuer/sub", object{"issuer_name": "sub"},
		check{object{"issuer_name": "root"}, "already in use"},
		check{object{"leaf_not_after_behavior": "ignore"}, "leaf_not_after_behavior must"},
		check{object{"usage": "everything"}, "usage may have only"},
		check{object{"revocation_signature_algorithm": "md5"}, "not an algorithm"},
		check{object{"revocation_signature_algorithm": "SHA256WithRSA"}, "not an algorithm"},
		check{object{"manual_chain": "root"}, "must start with the issuer itself"},
		check{object{"manual_chain": "self,missing"}, "unable to find"},
		check{object{"manual_chain": strings.Repeat("self,", 63) + "self"}, ""},
		check{object{"manual_chain": strings.Repeat("self,", 64) + "self"}, "more than 64"},
		check{object{"ocsp_servers": "ocsp"}, "must be absolute"},
		check{object{"update_fields": "colour"}, "update_fields"})
	m.rejects("issuer/missing", nil, "unable to find")
	m.fails(engine.VerbPatch, "issuer/missing", "unable to find")
	before := m.crl("sub").Number
	m.has(m.write("issuer/sub", object{"issuer_name": "sub", "leaf_not_after_behavior": "", "usage": "crl-signing"}), "usage=crl-signing,read-only",
		"leaf_not_after_behavior=err", "manual_chain=<nil>", "revoked=false", "revocation_time=<nil>")
	m.has(m.write("issuer/sub", object{"revocation_signature_algorithm": "ECDSAWithSHA384", "update_fields": "revocation_signature_algorithm"}), "issuer_name=sub")
	m.equal("ECDSA-SHA384 1", m.crl("sub").SignatureAlgorithm, m.crl("sub").Number.Cmp(before))
	m.rejects("issuer/sub/issue/web", nil, "its usage lacks")

	other := m.write("root/generate/internal", ecRoot).text("issuer_id")
	m.has(m.patch("issuer/sub", object{"manual_chain": "self," + other + ",root"}), fmt.Sprint("manual_chain=", []string{m.idOf("sub"), other, m.idOf("root")}))
	m.equal("[sub Other Root Test Root]", m.chainOf("sub"))
	m.must(engine.VerbDelete, "issuer/"+other, nil)
	m.equal("[sub Test Root]", m.chainOf("sub"))
}

func TestAChainTakesTheBestParent(t *testing.T) {
	m := newCheckedMount(t)
	m.addIntermediate("sub", "root", nil)
	parent := func(want string) {
		t.Helper()
		if got := m.read("issuer/sub/json", nil).object["ca_chain"].([]any)[1]; got != m.read("issuer/"+want, nil).text("certificate") {
			t.Errorf("the parent is not %s: the chain is %v", want, m.chainOf("sub"))
		}
	}
	m.write("root/generate/internal", with(ecRoot, object{"issuer_name": "other", "not_after": "2060-01-01T00:00:00Z", "ttl": 0}))
	csr := m.write("intermediate/cross-sign", object{"common_name": "Test Root", "key_ref": "root"}).text("csr")
	crossed := m.write("issuer/other/sign-intermediate", object{"csr": csr, "not_after": "2055-01-01T00:00:00Z"}).text("certificate")
	cross := m.importCA("intermediate/set-signed", object{"certificate": crossed})
	parent("root")
	m.write("root/generate/existing", object{"common_name": "Test Root", "key_ref": "root", "issuer_name": "longer", "not_after": "2050-01-01T00:00:00Z"})
	parent("longer")
	m.warns(m.write("issuer/longer/revoke", nil), "No CRL of this mount")
	m.warns(m.write("issuer/root/revoke", nil), "No CRL of this mount", "the default issuer")
	parent(cross)
	m.equal("[sub Test Root Other Root]", m.chainOf("sub"))

	m.write("config/issuers", object{"default": "sub"})
	chain := string(m.read("ca_chain", nil).raw.Body)
	m.has(m.read("cert/ca_chain", nil), "certificate="+chain, "ca_chain="+chain)
	m.has(m.read("cert/ca", nil), "certificate="+string(m.read("ca/pem", nil).raw.Body), "ca_chain=<nil>")

	// A restore may remove or bring back a parent.
	m.core.Call(func(c *engine.Call) error { return c.DeleteRecord(engine.Path{issuerDir, cross}) }).OK()
	m.wakes = []engine.Wake{{For: engine.WentBack}}
	m.wake(0)
	parent("longer")
}

func TestCertificatesNameTheURLsOfTheirIssuerOrTheMount(t *testing.T) {
	m := newCheckedMount(t)
	m.checks("config/urls", object{"crl_distribution_points": ""},
		check{object{"ocsp_servers": numbered("http://h/%d", 17)}, "more than 16"},
		check{object{"ocsp_servers": numbered("http://h/%d", 16)}, ""},
		check{object{"ocsp_servers": padded("http://h/", 1025)}, "must be absolute"},
		check{object{"ocsp_servers": padded("http://h/~", 1024)}, ""},
		check{object{"ocsp_servers": "http://h/a b"}, "must be absolute"},
		check{object{"ocsp_servers": "http://h/ü"}, "must be absolute"},
		check{object{"ocsp_servers": "http://%"}, "must be absolute"},
		check{object{"ocsp_servers": "http://h/{{issuer_id}}"}, "need enable_templating"})
	m.checks("config/cluster", object{}, check{object{"path": "ldap://h"}, "must be URLs"}, check{object{"aia_path": "http"}, "must be URLs"})
	m.write("config/urls", object{"enable_templating": true, "issuing_certificates": "{{cluster_path}}/ca",
		"crl_distribution_points": "{{cluster_aia_path}}/{{issuer_id}}",
		"ocsp_servers":            "http://ocsp"})
	m.rejects("issue/web", object{"common_name": "a.example.com"}, "needs the mount's address")
	m.write("config/cluster", object{"path": "https://h/v1/pki/", "aia_path": "http://h"})
	c := m.leaf("a", "1h")
	m.equal("[https://h/v1/pki/ca] [http://h/"+m.idOf("root")+"] [http://ocsp]", c.IssuingCertificateURL, c.CRLDistributionPoints, c.OCSPServer)
	m.patch("issuer/root", object{"ocsp_servers": "http://own"})
	c = m.leaf("a", "1h")
	m.equal("[] [http://own]", c.CRLDistributionPoints, c.OCSPServer)
}

func TestCAsThatCrossSignEachOtherHaveFiniteChains(t *testing.T) {
	m := newMount(t)
	other := m.write("root/generate/internal", with(ecRoot, object{"issuer_name": "other"})).text("key_id")
	var ids []string
	for _, c := range [][3]string{{"Test Root", "root", "other"}, {"Other Root", other, "root"}} {
		csr := m.write("intermediate/cross-sign", object{"common_name": c[0], "key_ref": c[1]}).text("csr")
		signed := m.write("issuer/"+c[2]+"/sign-intermediate", object{"csr": csr}).text("certificate")
		ids = append(ids, m.importCA("intermediate/set-signed", object{"certificate": signed}))
	}
	m.must(engine.VerbDelete, "issuer/root", nil)
	m.must(engine.VerbDelete, "issuer/other", nil)
	m.equal("[Test Root Other Root] [Other Root Test Root]", m.chainOf(ids[0]), m.chainOf(ids[1]))
}

func TestAMountHas64IssuersAtMost(t *testing.T) {
	m, key, all := newMount(t), newKey(t), ""
	for range maxAuthorities - 1 {
		all += foreignCA(t, key, nil)
	}
	m.write("issuers/import/cert", object{"pem_bundle": all})
	m.rejects("issuers/import/cert", object{"pem_bundle": foreignCA(t, key, nil)}, "has 64 issuers")
}
