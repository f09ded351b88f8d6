package pki

import (
	"crypto/ecdsa"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/base64"
	"encoding/pem"
	"math/big"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/engine"
)

var anyName = object{"allow_any_name": true, "key_type": "ec", "ttl": "1h"}

func TestRolesAreChecked(t *testing.T) {
	m := newCheckedMount(t)
	m.checks("roles/r", object{},
		check{object{"ttl": "1h", "max_ttl": "1h"}, ""},
		check{object{"ttl": "61m", "max_ttl": "1h"}, "longer than max_ttl"},
		check{object{"cn_validations": "disabled"}, ""},
		check{object{"cn_validations": "email,disabled"}, "cn_validations must"},
		check{object{"cn_validations": "ip"}, "cn_validations must"},
		check{object{"serial_number_source": "csr"}, "serial_number_source must"},
		check{object{"allowed_domains": "{{identity.entity.name}}"}, "set allowed_domains_template"},
		check{object{"allowed_domains": "{{name}}", "allowed_domains_template": true}, "malformed"},
		check{object{"allowed_uri_sans": "{{name}}", "allowed_uri_sans_template": true}, "malformed"},
		check{object{"allowed_uri_sans": "{{name}}"}, ""},
		check{object{"key_type": "dsa"}, "key_type must"},
		check{object{"key_type": "ec", "key_bits": 2048}, "key_bits of an EC key"},
		check{object{"signature_bits": 160}, "signature_bits must"},
		check{object{"not_after": "tomorrow"}, "not_after must"},
		check{object{"allowed_ip_sans_cidr": "10.0.0.0/33"}, "must have networks"},
		check{object{"policy_identifiers": "9.9"}, "must have OIDs"},
		check{object{"policy_identifiers": `[{"oid": "1.2.3", "cps": "https://a", "notice": "a, b"}]`}, ""},
		check{object{"policy_identifiers": `[{"oid": "9.9"}]`}, "must have OIDs"},
		check{object{"policy_identifiers": `[{"oid": "1.2.3", "note": "a"}]`}, "has only oid"},
		check{object{"policy_identifiers": `[{"oid": "1.2.3", "cps": "ü"}]`}, "has only oid"},
		check{object{"ext_key_usage_oids": "1.2.99999999999"}, "must have OIDs"},
		check{object{"allowed_other_sans": "*"}, ""},
		check{object{"allowed_other_sans": "1.2.3;utf-8:" + padded("", 253)}, ""},
		check{object{"allowed_other_sans": "1.2.3;UTF8:" + padded("", 254)}, "OID;UTF8:VALUE"},
		check{object{"allowed_other_sans": "1.2.3;UTF8"}, "OID;UTF8:VALUE"},
		check{object{"allowed_other_sans": "x;UTF8:a"}, "OID;UTF8:VALUE"},
		check{object{"allowed_other_sans": "1.2.3;IA5:a"}, "OID;UTF8:VALUE"},
		check{object{"allowed_other_sans": "1.2.3;UTF8:a\x00b"}, "OID;UTF8:VALUE"},
		check{object{"key_usage": "Everything"}, "key_usage has an unknown"},
		check{object{"ext_key_usage": "Everything"}, "ext_key_usage has an unknown"},
		check{object{"issuer_ref": "a/b"}, "issuer_ref"},
		check{object{"update_fields": "colour"}, "update_fields"})
	m.warns(m.write("roles/r", object{"allowed_domains": "example.com"}), "has no effect")
	for _, flag := range []string{"allow_bare_domains", "allow_subdomains", "allow_glob_domains", "allow_any_name"} {
		m.warns(m.write("roles/r", object{"allowed_domains": "example.com", flag: true}))
	}
	m.has(m.warns(m.write("roles/new", object{"ttl": 1, "update_fields": "ttl"})), "issuer_ref=default", "key_type=rsa", "key_bits=2048",
		"cn_validations=[email hostname]", "require_cn=true")
	m.fails(engine.VerbPatch, "roles/missing", "unknown role")
}

func TestRequestsForCertificatesAreChecked(t *testing.T) {
	m := newCheckedMount(t)
	m.write("roles/r", with(anyName, object{"key_type": "any", "enforce_hostnames": false, "allowed_uri_sans": "*", "allowed_serial_numbers": "*",
		"allowed_user_ids": "*", "allowed_other_sans": "*"}))
	label := padded("", 60) + "."
	m.checks("issue/r", object{"common_name": "a", "exclude_cn_from_sans": true},
		check{object{"common_name": "", "alt_names": "a"}, "common_name field is required"},
		check{object{"common_name": padded("", 64)}, ""},
		check{object{"common_name": padded("", 254)}, "longer than 253 bytes"},
		check{object{"common_name": "a\nb"}, "control character"},
		check{object{"serial_number": padded("", 253)}, ""},
		check{object{"serial_number": padded("", 254)}, "longer than 253 bytes"},
		check{object{"alt_names": padded(strings.Repeat(label, 4), 253)}, ""},
		check{object{"alt_names": padded(strings.Repeat(label, 4), 254)}, "neither a host name"},
		check{object{"alt_names": "a b"}, "neither a host name"},
		check{object{"alt_names": "a\x7fb"}, "neither a host name"},
		check{object{"alt_names": "ü_.example.com"}, "neither a host name"},
		check{object{"alt_names": "ü@example.com"}, "neither a host name"},
		check{object{"alt_names": "a@b@example.com"}, "not allowed by this role"},
		check{object{"alt_names": "*@example.com"}, "not allowed by this role"},
		check{object{"alt_names": "a@*.example.com"}, "not allowed by this role"},
		check{object{"alt_names": "*.*.example.com"}, "not allowed by this role"},
		check{object{"alt_names": "**.example.com"}, "not allowed by this role"},
		check{object{"alt_names": numbered("n%d", 100)}, ""},
		check{object{"alt_names": numbered("n%d", 101)}, "at most 100 names"},
		check{object{"alt_names": numbered("n%d", 100), "user_ids": "u"}, "at most 100 names"},
		check{object{"ip_sans": "10.0.0"}, "not an IP address"},
		check{object{"uri_sans": "%"}, "must be absolute"},
		check{object{"uri_sans": "web"}, "must be absolute"},
		check{object{"other_sans": "web"}, "OID;UTF8:VALUE"},
		check{object{"renewer": padded("", 64)}, ""},
		check{object{"renewer": padded("", 65)}, "renewer must"},
		check{object{"renewer": "a\nb"}, "renewer must"},
		check{object{"format": "pfx"}, "format must"},
		check{object{"private_key_format": "pkcs1"}, "private_key_format must"},
		check{object{"key_type": "dsa"}, "key_type must"},
		check{object{"not_after": "soon"}, "not_after must"},
		check{object{"not_after": "2030-01-01T00:00:00Z"}, "in the past"},
		check{object{"not_after": "2030-02-01T00:00:00Z", "ttl": "1h"}, "cannot be combined"})
	m.rejects("issue/missing", nil, "unknown role")
	m.rejects("issuer/missing/issue/web", nil, "unable to find PKI issuer")
	m.rejects("issue/web", object{"common_name": "a.example.org"}, "common name a.example.org not allowed")
	m.rejects("issue/web", object{"alt_names": "10.0.0.1"}, "name 10.0.0.1 is neither")
	for _, secret := range []string{"hunter2", "hunter_2.x", strings.Repeat(label, 4) + padded("", 10)} {
		if got := quoted(secret); got != "" {
			t.Errorf("an error would quote%s", got)
		}
	}
}

func TestCommonNamesFollowTheRole(t *testing.T) {
	m := newMount(t)
	for _, c := range []struct {
		role           object
		allowed, other string
	}{
		{object{"cn_validations": "email"}, "ann@a.example.com", "a.example.com"},
		{object{"cn_validations": "hostname"}, "a.example.com", "ann@a.example.com"},
		{object{"cn_validations": "disabled"}, "Ann Lee,example.org", ""},
		{object{}, "a.localhost,localdomain", "Ann Lee,10.0.0.1,ann@a..example.com,<ann@a.example.com>,ann@-.example.com"},
		{object{"allow_localhost": false}, "", "localhost,a.localhost"},
		{object{"allow_any_name": true}, "10.0.0.1", "Ann Lee,a_b"},
		{object{"allow_any_name": true, "allowed_ip_sans_cidr": "10.0.0.2"}, "10.0.0.2", "10.0.0.1"},
		{object{"allowed_domains": "10.0.0.1,Ann Lee,ann@example.org", "allow_bare_domains": true, "enforce_hostnames": false},
			"10.0.0.1,ANN LEE,ann@example.org", "10.0.0.2,bob@example.org"},
		{object{"allowed_domains": "db*.example.org", "enforce_hostnames": false}, "", "db1.example.org"},
		{object{"allowed_domains": "example.org", "allow_glob_domains": true}, "", "example.org"},
	} {
		m.write("roles/r", with(object{"allowed_domains": "example.com", "allow_subdomains": true, "key_type": "ec"}, c.role))
		for name := range strings.FieldsFuncSeq(c.allowed+","+c.other, func(r rune) bool { return r == ',' }) {
			_, err := m.try(engine.VerbWrite, "issue/r", object{"common_name": name, "exclude_cn_from_sans": true})
			if want := slices.Contains(strings.Split(c.allowed, ","), name); want != (err == nil) {
				t.Errorf("%v, %q: %v", c.role, name, err)
			}
		}
	}
}

func TestNamesAreSignedInTheirNormalForm(t *testing.T) {
	m := newCheckedMount(t)
	m.write("roles/r", with(anyName, object{"enforce_hostnames": false, "require_cn": false, "allowed_other_sans": "*", "allowed_uri_sans": "*",
		"allowed_user_ids": "*"}))
	long := padded("", 60) + ".example.com"
	for want, body := range map[string]object{
		"CN=A.example.com [a.example.com b] [Ann@example.com]": {"common_name": " A.example.com", "alt_names": "a.example.com.,B,Ann@EXAMPLE.com,Ann@example.com"},
		"CN=Bücher.example [] []":                              {"common_name": "Bücher.example", "exclude_cn_from_sans": true},
		"CN=Zoë Lee [] []":                                     {"common_name": "Zoë Lee"},
		"CN=a_b [] []":                                         {"common_name": "a_b"},
		"CN=10.0.0.1 [] []":                                    {"common_name": "10.0.0.1"},
		"CN=*.example.com [*.example.com] []":                  {"common_name": "*.example.com"},
		"CN=* [] []":                                           {"common_name": "*"},
		"CN=" + long + " [" + long + "] []":                    {"common_name": long},
		"CN=a@" + long + " [] [a@" + long + "]":                {"common_name": "a@" + long},
		"0.9.2342.19200300.100.1.1=ann [a] []":                 {"alt_names": "a", "user_ids": "ann"},
	} {
		c := m.issue("r", body)
		m.equal(want, strings.Replace(c.Subject.String(), "#1303616e6e", "ann", 1), c.DNSNames, c.EmailAddresses)
	}
	for _, common := range []string{"", "A B"} {
		c := m.issue("r", object{"common_name": common, "alt_names": "a,ann@example.com", "ip_sans": "10.0.0.1,::1", "uri_sans": "spiffe://a/b",
			"other_sans": "1.2.3;UTF8:x"})
		m.equal("[a] [ann@example.com] [10.0.0.1 ::1] [spiffe://a/b] 4", c.DNSNames, c.EmailAddresses, c.IPAddresses, c.URIs, len(c.IPAddresses[0]))
		if e := c.Extensions[len(c.Extensions)-1]; !e.Id.Equal(oidSubjectAltName) || e.Critical != (common == "") {
			t.Errorf("with the common name %q, the alternative names are critical: %v", common, e.Critical)
		}
	}
	m.equal("[a ann@example.com 10.0.0.1 spiffe://a/b]",
		searchNames(m.issue("r", object{"common_name": "A", "alt_names": "ann@example.com", "ip_sans": "10.0.0.1", "uri_sans": "spiffe://a/b"})))
}

func TestTheRoleDecidesWhatIsTakenFromACSR(t *testing.T) {
	m := newCheckedMount(t)
	csr := csrPEM(t, &x509.CertificateRequest{Subject: pkix.Name{CommonName: "csr", SerialNumber: "1", Organization: []string{"admins"}},
		DNSNames: []string{"a"}, EmailAddresses: []string{"a@example.com"}, IPAddresses: []net.IP{{10, 0, 0, 1}}})
	for _, c := range []struct {
		role           object
		altNames, want string
		warnings       []string
	}{
		{nil, "a,a@example.com", "SERIALNUMBER=1,CN=csr [csr a] [10.0.0.1]", []string{"the subject's O.", "request's common_name."}},
		{nil, "b", "SERIALNUMBER=1,CN=csr [csr a] [10.0.0.1]", []string{"the subject's O.", "request's alt_names, common_name."}},
		{object{"use_csr_sans": false, "use_csr_common_name": false, "serial_number_source": "json", "organization": "shop"}, "b", "CN=json,O=shop [json b] []",
			[]string{"the subject's CN, the subject's SERIALNUMBER, an alternative name of the type dNSName"}},
	} {
		m.write("roles/r", with(with(anyName, object{"allowed_serial_numbers": "*"}), c.role))
		signed := m.parse(m.warns(m.write("sign/r", object{"csr": csr, "common_name": "json", "alt_names": c.altNames}), c.warnings...).text("certificate"))
		m.equal(c.want, signed.Subject, signed.DNSNames, signed.IPAddresses)
	}
	m.rejects("sign/r", object{"csr": csr, "common_name": padded("a ", 65), "exclude_cn_from_sans": true}, "not allowed")
	m.write("roles/r", anyName)
	m.rejects("sign/r", object{"csr": csrPEM(t, &x509.CertificateRequest{Subject: pkix.Name{CommonName: "a"}, DNSNames: []string{"a@example.com"}})},
		"neither a host name")
	m.rejects("sign/r", object{"csr": csrPEM(t, &x509.CertificateRequest{ExtraExtensions: []pkix.Extension{{Id: oidKeyUsage, Value: []byte{5, 0}}}})},
		"asks for a CA")
	m.write("roles/r", object{"allow_any_name": true})
	m.rejects("sign/r", object{"csr": csr}, "requires keys of type rsa")
}

func TestSignVerbatimCopiesAllButWhatTheIssuerSets(t *testing.T) {
	m := newCheckedMount(t)
	m.write("roles/r", object{"ttl": "2h", "no_store": true, "client_flag": true})
	csr := csrPEM(t, &x509.CertificateRequest{Subject: pkix.Name{CommonName: "Any Name", Organization: []string{"shop"}}, DNSNames: []string{"example.org"},
		ExtraExtensions: []pkix.Extension{{Id: []int{2, 5, 29, 14}, Value: []byte{4, 1, 7}}, {Id: oidKeyUsage, Value: []byte{3, 2, 6, 0x40}}}})
	c := m.parse(m.write("sign-verbatim/r", object{"csr": csr}).text("certificate"))
	m.equal("CN=Any Name,O=shop [example.org] 2h0m0s 20 true 0", c.Subject, c.DNSNames, c.NotAfter.Sub(m.now()), len(c.SubjectKeyId),
		c.KeyUsage == x509.KeyUsageContentCommitment, len(c.ExtKeyUsage))
	m.fails(engine.VerbRead, "cert/"+numberOf(c), "no such certificate")
	plain := csrPEM(t, &x509.CertificateRequest{})
	for usage, want := range map[any]x509.KeyUsage{nil: x509.KeyUsageDigitalSignature | x509.KeyUsageKeyAgreement, "KeyAgreement": x509.KeyUsageKeyAgreement} {
		c := m.parse(m.write("sign-verbatim", object{"csr": plain, "key_usage": usage, "ext_key_usage": "ClientAuth"}).text("certificate"))
		if c.KeyUsage != want || !slices.Equal(c.ExtKeyUsage, []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}) {
			t.Errorf("%v: got the usages %v and %v", usage, c.KeyUsage, c.ExtKeyUsage)
		}
	}
	m.rejects("sign-verbatim", object{"csr": plain, "key_usage": "Everything"}, "unknown value")
	m.rejects("sign-verbatim", object{"csr": plain, "signature_bits": 1}, "signature_bits must")
	m.rejects("sign-verbatim/missing", object{"csr": plain}, "unknown role")
}

func TestEachKeyTypeGetsItsUsagesAndFormat(t *testing.T) {
	m := newCheckedMount(t)
	m.patch("roles/web", object{"client_flag": false, "ext_key_usage": "ServerAuth,TimeStamping", "code_signing_flag": true, "ext_key_usage_oids": "1.2.3",
		"policy_identifiers": "1.2.4", "basic_constraints_valid_for_non_ca": true})
	const sign, agree, encipher = x509.KeyUsageDigitalSignature, x509.KeyUsageKeyAgreement, x509.KeyUsageKeyEncipherment
	for _, c := range []struct {
		request     object
		kind, block string
		usage       x509.KeyUsage
	}{
		{nil, "ec", "EC PRIVATE KEY", sign | agree},
		{object{"key_type": "ec", "key_bits": 521, "private_key_format": "pkcs8"}, "ec", "PRIVATE KEY", sign | agree},
		{object{"key_type": "ed25519"}, "ed25519", "PRIVATE KEY", sign},
		{object{"key_type": "rsa"}, "rsa", "RSA PRIVATE KEY", sign | encipher},
	} {
		r := m.has(m.write("issue/web", with(object{"common_name": "a.example.com"}, c.request)), "private_key_type="+c.kind)
		pair, err := tls.X509KeyPair([]byte(r.text("certificate")), []byte(r.text("private_key")))
		if block, _ := pem.Decode([]byte(r.text("private_key"))); err != nil || block.Type != c.block || pair.Leaf.KeyUsage != c.usage {
			t.Fatalf("%v: got a block %s, %v", c.request, block.Type, err)
		}
		leaf := pair.Leaf
		want := []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageCodeSigning, x509.ExtKeyUsageTimeStamping}
		m.equal("true [1.2.3] [1.2.4] true 159", slices.Equal(leaf.ExtKeyUsage, want), leaf.UnknownExtKeyUsage, leaf.Policies, leaf.BasicConstraintsValid,
			leaf.SerialNumber.BitLen())
		if key, ok := leaf.PublicKey.(*ecdsa.PublicKey); ok && c.request != nil && key.Params().BitSize != 521 {
			t.Errorf("got a key of %d bits", key.Params().BitSize)
		}
	}
	m.write("roles/r", anyName)
	m.has(m.write("issue/r", object{"common_name": "a", "key_type": "ed25519"}), "private_key_type=ec")
	root := m.issuer("root")
	m.has(m.write("issue/r", object{"common_name": "a", "format": "der"}), "ca_chain=["+base64.StdEncoding.EncodeToString(root.Raw)+"]")
	for removeRoots, want := range map[bool]int{false: 2, true: 1} {
		b, err := parseBundle("", engine.Text(m.write("issue/r",
			object{"common_name": "a", "format": "pem_bundle", "remove_roots_from_chain": removeRoots}).text("certificate")))
		if err != nil || len(b.keys) != 1 || len(b.certificates) != want {
			t.Errorf("got %d keys and %d certificates, %v", len(b.keys), len(b.certificates), err)
		}
	}
	if got := m.write("issue/r", object{"common_name": "a"}).text("certificate"); strings.Count(got, "BEGIN") != 1 {
		t.Errorf("the certificate is %s", got)
	}
}

func TestWeakKeysAreRejected(t *testing.T) {
	for _, c := range []struct {
		bits, exponent int
		strong         bool
	}{{2047, 65537, false}, {2048, 65537, true}, {8192, 65537, true}, {8193, 65537, false}, {2048, 65536, false}} {
		if _, err := specOf(&rsa.PublicKey{N: new(big.Int).Lsh(big.NewInt(1), uint(c.bits-1)), E: c.exponent}); (err == nil) != c.strong {
			t.Errorf("%+v: %v", c, err)
		}
	}
	if _, err := specOf([]byte("a shared secret")); err == nil {
		t.Error("a symmetric key is accepted")
	}
}

func TestALifetimeIsShortenedWithAWarning(t *testing.T) {
	m := newCheckedMount(t)
	m.core.Info.MaxTTL = 10 * time.Hour
	const inADay = "2030-01-02T00:00:00Z"
	for _, c := range []struct {
		role, request object
		want          time.Duration
		warnings      []string
	}{
		{object{"ttl": 0}, nil, 10 * time.Hour, nil},
		{nil, object{"ttl": "10h"}, 10 * time.Hour, nil},
		{nil, object{"ttl": "11h"}, 10 * time.Hour, []string{"shortened to 10h"}},
		{object{"max_ttl": "2h"}, object{"not_after": inADay}, 2 * time.Hour, []string{"shortened to 2h"}},
		{nil, object{"not_after": inADay}, 10 * time.Hour, []string{"shortened to 10h"}},
		{object{"ttl": "11h"}, nil, 10 * time.Hour, []string{"shortened to 10h"}},
		{object{"max_ttl": "2h", "not_after": inADay}, object{"not_after": "2031-01-01T00:00:00Z"}, 24 * time.Hour, []string{"not_after is ignored"}},
	} {
		m.write("roles/r", with(anyName, c.role))
		r := m.warns(m.write("issue/r", with(object{"common_name": "a"}, c.request)), c.warnings...)
		m.equal(c.want.String(), m.parse(r.text("certificate")).NotAfter.Sub(m.now()))
	}
	m.write("roles/r", with(anyName, object{"max_ttl": "9999d"}))
	beyond := object{"common_name": "a", "not_after": "2050-01-01T00:00:00Z"}
	m.patch("issuer/root", object{"leaf_not_after_behavior": "truncate"})
	m.warns(m.write("issue/r", beyond), "expires with its issuer")
	m.patch("issuer/root", object{"leaf_not_after_behavior": "permit"})
	m.equal("2050", m.issue("r", beyond).NotAfter.Year())
}

func TestTemplatesAreExpandedOnlyIfTheRoleSaysSo(t *testing.T) {
	m := newCheckedMount(t)
	m.core.Identity = map[string]string{"identity.entity.name": "ann"}
	role := with(anyName, object{"allowed_uri_sans": "spiffe://{{identity.entity.id}},spiffe://{{identity.entity.name}}", "allow_any_name": false,
		"allowed_domains": "{{identity.entity.name}}", "allowed_domains_template": true, "allow_bare_domains": true})
	request := object{"common_name": "ann", "uri_sans": "spiffe://ann"}
	m.write("roles/r", role)
	m.rejects("issue/r", request, "URI is not allowed")
	m.write("roles/r", with(role, object{"allowed_uri_sans_template": true}))
	m.write("issue/r", request)
}
