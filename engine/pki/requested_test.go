package pki

import (
	"crypto"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/base64"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/smallstep/pkcs7"
	"golang.org/x/crypto/ocsp"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/engine/enginetest"
	"github.com/conclave-secrets/conclave/internal/compat/levels"
	"github.com/conclave-secrets/conclave/internal/format/certfile"
)

func (m *testMount) der(der []byte, err error) []byte {
	m.Helper()
	if err != nil {
		m.Fatal(err)
	}
	return der
}

func TestACommonNameIsKeptOrTheChangeIsReported(t *testing.T) {
	m := newCheckedMount(t)
	long := padded("", 60) + ".example.com"
	for _, c := range []struct {
		role       object
		sent, want string
		warnings   []string
	}{
		{object{"enforce_hostnames": false}, "jörg", "jörg", nil},
		{object{"enforce_hostnames": false}, "jörg@example.com", "jörg@example.com", nil},
		{object{"cn_validations": "disabled"}, "jörg", "jörg", nil},
		{object{"enforce_hostnames": false}, long, long, []string{"longer than 64"}},
		{nil, "jörg", "xn--jrg-sna", []string{"converted to the ASCII form"}},
		{nil, long, "", []string{"no common name"}},
	} {
		m.write("roles/r", with(anyName, c.role))
		r := m.warns(m.write("issue/r", object{"common_name": c.sent}), c.warnings...)
		m.equal(c.want, m.parse(r.text("certificate")).Subject.CommonName)
	}
	m.rejects("issue/r", object{"common_name": long, "exclude_cn_from_sans": true}, "longer than 64")
	m.equal("Müller", m.parse(m.write("root/generate/internal", with(ecRoot, object{"common_name": "Müller"})).text("certificate")).Subject.CommonName)
	m.rejects("root/generate/internal", with(ecRoot, object{"common_name": long}), "longer than 64")

	// A name that is signed as it was sent must not pass as the name that it resembles.
	m.write("roles/r", object{"key_type": "ec", "enforce_hostnames": false, "allowed_domains": "jörg,admin", "allow_bare_domains": true})
	m.checks("issue/r", object{}, check{object{"common_name": "jörg"}, ""}, check{object{"common_name": "\uff41dmin"}, "not allowed"},
		check{object{"common_name": "jö\u00adrg"}, "not allowed"})
}

func TestACSRIsHonouredOrTheLossIsReported(t *testing.T) {
	m := newCheckedMount(t)
	upn := asn1.ObjectIdentifier{1, 3, 6, 1, 4, 1, 311, 20, 2, 3}
	csrWith := func(id asn1.ObjectIdentifier, value any) object {
		return object{"csr": csrPEM(t, &x509.CertificateRequest{Subject: pkix.Name{CommonName: "ann"},
			ExtraExtensions: []pkix.Extension{{Id: id, Value: m.der(asn1.Marshal(value))}}})}
	}
	other := func(value any) object {
		return csrWith(oidSubjectAltName, []asn1.RawValue{{FullBytes: m.der(asn1.MarshalWithParams(value, "tag:0"))}})
	}
	m.write("roles/r", with(anyName, object{"allowed_other_sans": upn.String() + ";UTF8:*@corp"}))
	request := with(other(encodedOtherName{upn, "ann@corp"}), object{"other_sans": upn.String() + ";UTF8:ann@corp"})
	for _, body := range []object{request, {"csr": request["csr"]}} {
		names := otherNamesIn(m.parse(m.warns(m.write("sign/r", body)).text("certificate")).Extensions)
		if len(names) != 1 || !names[0].equal(otherName{upn, "ann@corp"}) {
			t.Errorf("got the other names %v", names)
		}
	}
	m.rejects("sign/r", other(encodedOtherName{upn, "ann@other"}), "allowed_other_sans")
	for want, body := range map[string]object{
		"the type otherName": other(struct {
			ID    asn1.ObjectIdentifier
			Value string `asn1:"ia5,explicit,tag:0"`
		}{upn, "ann@corp"}),
		"the extension 1.2.3":   csrWith(asn1.ObjectIdentifier{1, 2, 3}, 1),
		"an extended key usage": csrWith(asn1.ObjectIdentifier{2, 5, 29, 37}, []asn1.ObjectIdentifier{{1, 3, 6, 1, 5, 5, 7, 3, 3}}),
		"request's ip_sans":     with(request, object{"ip_sans": "10.0.0.1"}),
	} {
		m.warns(m.write("sign/r", body), want)
	}
	m.warns(m.write("sign-verbatim", with(request, object{"uri_sans": "spiffe://a", "user_ids": "a", "serial_number": "1"})), "serial_number, uri_sans, user_ids")
	m.warns(m.write("root/sign-intermediate", object{"csr": request["csr"]}), "the type otherName")
	m.warns(m.write("issue/r", object{"common_name": "a", "key_type": "ed25519"}), "key_type and key_bits are ignored")
}

func TestACAIsIssuedAsRequestedOrTheChangeIsReported(t *testing.T) {
	m := newCheckedMount(t)
	m.core.Info.MaxTTL = 10 * time.Hour
	far := object{"not_after": "2050-01-01T00:00:00Z", "ttl": 0, "max_path_length": 2}
	m.warns(m.write("root/generate/internal", with(with(ecRoot, far), object{"issuer_name": "far"})), "valid until not_after")
	csr := m.warns(m.write("intermediate/generate/internal", with(ecRoot, object{"key_usage": "DigitalSignature"})), "no key usages").text("csr")
	sub := m.parse(m.warns(m.write("issuer/far/sign-intermediate", with(far, object{"csr": csr})), "shortened to 10h", "reduced to 1").text("certificate"))
	m.equal("2050 10h0m0s", m.issuer("far").NotAfter.Year(), sub.NotAfter.Sub(m.now()))

	custom, key := pkix.Extension{Id: asn1.ObjectIdentifier{1, 2, 3}, Value: []byte{5, 0}}, newKey(t)
	root := &x509.Certificate{Subject: pkix.Name{CommonName: "Other"}, IsCA: true, BasicConstraintsValid: true, ExtraExtensions: []pkix.Extension{custom}}
	sent := toPEM(certificateBlock, m.der(x509.CreateCertificate(rand.Reader, root, root, key.Public(), key)))
	crossSigned := m.parse(m.write("root/sign-self-issued", object{"certificate": sent}).text("certificate"))
	if !slices.ContainsFunc(crossSigned.Extensions, func(e pkix.Extension) bool { return e.Id.Equal(custom.Id) }) {
		t.Error("cross-signing has dropped an extension")
	}
}

func TestFilesAreAcceptedInEveryFormat(t *testing.T) {
	m, encode := newCheckedMount(t), base64.StdEncoding.EncodeToString
	csr := csrDER(t, newKey(t), &x509.CertificateRequest{DNSNames: []string{"a.example.com"}})
	leaf := m.parse(m.write("sign/web", object{"csr": encode(csr)}).text("certificate"))
	m.write("revoke", object{"certificate": encode(m.der(pkcs7.DegenerateCertificate(slices.Concat(m.issuer("root").Raw, leaf.Raw))))})
	m.equal(leaf.SerialNumber.String(), m.crl("root").RevokedCertificateEntries[0].SerialNumber)
	m.rejects("sign/web", object{"csr": encode(leaf.RawSubjectPublicKeyInfo)}, "has a public key")

	key := newKey(t)
	store := encode(m.der(certfile.Contents{Certificates: []*x509.Certificate{m.parse(foreignCA(t, key, nil))}, Keys: []crypto.Signer{key}}.PKCS12("secret")))
	m.rejects("issuers/import/bundle", object{"pem_bundle": store}, "in the field password")
	m.rejects("issuers/import/cert", object{"pem_bundle": store, "password": "secret"}, "has a private key")
	r := m.warns(m.write("issuers/import/bundle", object{"pem_bundle": store, "password": "secret\n"}))
	m.equal("1 1", len(r.object["imported_issuers"].([]any)), len(r.object["imported_keys"].([]any)))
}

func TestOCSPAnswersEachCertificate(t *testing.T) {
	m := newCheckedMount(t)
	root, good, revoked := m.issuer("root"), m.leaf("a", "1h"), m.leaf("b", "1h")
	m.write("revoke", object{"serial_number": numberOf(revoked)})
	foreign := m.parse(foreignCA(t, newKey(t), nil))
	var request ocspRequest
	for _, pair := range [][2]*x509.Certificate{{foreign, foreign}, {good, root}, {revoked, root}} {
		request.TBS.List = append(request.TBS.List, parseOCSPRequest(m.der(ocsp.CreateRequest(pair[0], pair[1], nil))).TBS.List...)
	}
	ask := func(nonce string) *engine.Raw {
		request.TBS.Extensions = []pkix.Extension{{Id: oidOCSPNonce, Value: m.der(asn1.Marshal([]byte(nonce)))}}
		return m.write("ocsp", object{"request": base64.StdEncoding.EncodeToString(m.der(asn1.Marshal(request)))}).raw
	}
	for c, want := range map[*x509.Certificate]int{foreign: ocsp.Unknown, good: ocsp.Good, revoked: ocsp.Revoked} {
		if r, err := ocsp.ParseResponseForCert(ask("").Body, c, root); err != nil || r.Status != want {
			t.Errorf("%s: got %+v, %v; want the status %d", c.Subject, r, err, want)
		}
	}
	for size, repeated := range map[int]bool{32: true, 33: false} {
		if nonce := padded("", size); strings.Contains(string(ask(nonce).Body), nonce) != repeated {
			t.Errorf("a nonce of %d bytes must be repeated: %v", size, repeated)
		}
	}
	request.TBS.List = slices.Repeat(request.TBS.List[1:2], maxOCSPCertificates)
	m.equal("0", ask("").Status)
	request.TBS.List = append(request.TBS.List, request.TBS.List[0])
	m.equal("400", ask("").Status)
}

func TestOCSPSignsWithEachKindOfKey(t *testing.T) {
	m := newCheckedMount(t)
	for _, key := range []object{{"key_bits": 224}, {"key_bits": 384}, {"key_bits": 521}, {"key_type": "rsa"}, {"key_type": "ed25519"}} {
		root := m.parse(m.write("root/generate/internal", with(ecRoot, key)).text("certificate"))
		request := base64.StdEncoding.EncodeToString(m.der(ocsp.CreateRequest(root, root, &ocsp.RequestOptions{Hash: crypto.SHA256})))
		r, err := ocsp.ParseResponse(m.write("ocsp", object{"request": request}).raw.Body, nil)
		if err != nil {
			t.Fatal(err)
		}
		// Package ocsp does not know Ed25519.
		if err := root.CheckSignature(root.SignatureAlgorithm, r.TBSResponseData, r.Signature); err != nil ||
			r.SignatureAlgorithm != root.SignatureAlgorithm && root.PublicKeyAlgorithm != x509.Ed25519 {
			t.Errorf("%v: signed with %v: %v", key, r.SignatureAlgorithm, err)
		}
	}
}

func TestTheEndOfALeaseRevokesAnUnexpiredCertificate(t *testing.T) {
	m := newCheckedMount(t)
	m.has(m.warns(m.write("roles/r", with(anyName, object{"generate_lease": true, "no_store": true})), "no_store takes priority"), "generate_lease=false")
	m.write("roles/r", with(anyName, object{"generate_lease": true, "max_ttl": "48h"}))
	m.core.Info.MaxTTL = 10 * time.Hour
	m.warns(m.write("issue/r", object{"common_name": "a", "ttl": "11h"}), "revoked before it expires")
	csr := csrPEM(t, &x509.CertificateRequest{Subject: pkix.Name{CommonName: "a"}})
	for path, passed := range map[string]time.Duration{"issue/r": 0, "sign/r": time.Hour, "sign-verbatim/r": time.Minute} {
		r := m.core.Write(path, object{"common_name": "a", "csr": csr, "ttl": "1h"})
		if r.Err != nil || r.Intent == nil || r.Intent.TTL != time.Hour || r.Intent.Renewable {
			t.Fatalf("%s: got the lease %+v, %v", path, r.Intent, r.Err)
		}
		m.store.Advance(passed)
		if err := m.core.Call(func(c *engine.Call) error { return m.backend.Wake(c, r.Intent.Wake) }).Err; err != nil {
			t.Fatal(err)
		}
		if state := m.read("cert/"+r.Data.(*issued).Serial, nil); (state.text("revocation_time") != "0") != (passed < time.Hour) {
			t.Errorf("%s, after %v: revocation_time is %s", path, passed, state.text("revocation_time"))
		}
	}
}

// oldCluster has a node that knows no leases of certificates.
type oldCluster struct{ engine.Tx }

func (oldCluster) CheckLevel(record any) error { return levels.Check(8, record) }

func TestLeasesNeedTheirFeatureLevel(t *testing.T) {
	m := newMount(t)
	for _, leases := range []engine.Bool{false, true} {
		r := defaultRole()
		r.GenerateLease = leases
		c := m.call(oldCluster{m.store.Begin(enginetest.Mount)}, new(engine.Answers))
		if _, err := storeRole(c, "r", r); (err != nil) != bool(leases) {
			t.Errorf("generate_lease=%v at level 8: %v", leases, err)
		}
	}
}
