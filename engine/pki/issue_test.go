package pki

import (
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"fmt"
	"maps"
	"net"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/engine/enginetest"
)

// Each name is allowed or rejected alike as a common name, as an alternative name, and in a CSR.
func TestNamesCannotEscapeTheRole(t *testing.T) {
	m := newMount(t)
	for _, c := range []struct {
		role           object
		allowed, other string
	}{
		{object{"allow_subdomains": true}, "a.example.com A.b.EXAMPLE.com a.example.com. *.example.com w*w.a.example.com ann@a.example.com bücher.example.com",
			"example.com aexample.com a.example.com.evil.org a.*.example.com **.example.com * *.com a..example.com -a.example.com a_b.example.com " +
				"ann@example.com a.example.com@evil.org *@a.example.com evil.org/.example.com evil.org\x00.example.com " +
				"evil.org,a.example.com. a@b@a.example.com"},
		{object{"allow_bare_domains": true}, "example.com ann@example.com", "a.example.com *.example.com localhost"},
		{object{"allow_subdomains": true, "allow_wildcard_certificates": false}, "a.example.com", "*.example.com ＊.example.com"},
		{object{"allowed_domains": "db-*.example.com", "allow_glob_domains": true}, "db-1.example.com", "web.example.com db-1.example.com.evil.org"},
		{object{"allowed_domains": "bücher.example", "allow_subdomains": true}, "a.bücher.example a.xn--bcher-kva.example a.BÜCHER.example", "a.bucher.example"},
		{object{"allow_subdomains": true, "enforce_hostnames": false}, "a_b.example.com", "a_b.evil.org a.*.example.com"},
		{object{"allow_localhost": true}, "localhost ann@localhost", "a.localhost localhost.evil.org"},
	} {
		role := object{"allowed_domains": "example.com", "allow_localhost": false, "key_type": "ec", "require_cn": false}
		maps.Copy(role, c.role)
		m.write("roles/r", role)
		for name := range strings.FieldsSeq(c.allowed + " " + c.other) {
			requests := [][2]any{{"issue/r", object{"common_name": name}}, {"issue/r", object{"common_name": name, "exclude_cn_from_sans": "true"}},
				{"issue/r", object{"alt_names": []string{name}}},
				{"sign/r", object{"csr": csrPEM(t, &x509.CertificateRequest{Subject: pkix.Name{CommonName: name}})}}}
			if isASCII(name) && !strings.Contains(name, "@") {
				requests = append(requests, [2]any{"sign/r", object{"csr": csrPEM(t, &x509.CertificateRequest{DNSNames: []string{name}})}})
			}
			for n, q := range requests {
				_, err := m.try(engine.VerbWrite, q[0].(string), q[1])
				if want := slices.Contains(strings.Fields(c.allowed), name); want != (err == nil) {
					t.Errorf("%v, %q in request %d: %v", c.role, name, n, err)
				}
			}
		}
	}
}

func TestOtherNamesNeedTheRole(t *testing.T) {
	m := newMount(t)
	m.write("roles/none", object{"allow_any_name": true, "allow_ip_sans": false, "key_type": "ec"})
	m.write("roles/some", object{"allow_any_name": true, "key_type": "ec", "allowed_ip_sans_cidr": "10.0.0.0/8", "allowed_uri_sans": "spiffe://prod/*",
		"allowed_other_sans": "1.3.6.1.4.1.311.20.2.3;UTF8:*@corp", "allowed_serial_numbers": "dev-*", "allowed_user_ids": "u*"})
	good := object{"ip_sans": "10.1.2.3", "uri_sans": "spiffe://prod/web", "other_sans": "1.3.6.1.4.1.311.20.2.3;UTF8:ann@corp", "serial_number": "dev-1",
		"user_ids": "u1"}
	bad := object{"ip_sans": "::ffff:11.1.2.3", "uri_sans": "spiffe://test/web", "other_sans": "1.2.3;UTF8:ann@corp", "serial_number": "1", "user_ids": "root"}
	for field := range good {
		m.rejects("issue/none", object{"common_name": "a", field: good[field]}, "not allowed by this role")
		m.rejects("issue/some", object{"common_name": "a", field: bad[field]}, "not allowed by this role")
	}
	good["common_name"] = "a.example.com"
	c := m.issue("some", good)
	if got := fmt.Sprint(c.Subject, c.DNSNames, c.IPAddresses, c.URIs); !strings.Contains(got, "SERIALNUMBER=dev-1") ||
		!strings.HasSuffix(got, "[a.example.com] [10.1.2.3] [spiffe://prod/web]") || !strings.Contains(string(c.Raw), "ann@corp") {
		t.Errorf("got %s", got)
	}
	for _, csr := range []*x509.CertificateRequest{{IPAddresses: []net.IP{{10, 1, 2, 3}}}, {URIs: []*url.URL{{Scheme: "spiffe", Host: "prod"}}},
		{Subject: pkix.Name{SerialNumber: "1"}}, {Subject: pkix.Name{CommonName: "10.1.2.3"}}} {
		m.rejects("sign/none", object{"common_name": "a", "csr": csrPEM(t, csr)}, "not allowed by this role")
	}
	m.rejects("issue/some", object{"common_name": "a", "alt_names": "10.1.2.3"}, "IP addresses go in ip_sans")
	m.rejects("issue/web", object{}, "no name")
}

// identities expands every template to one value.
type identities struct {
	engine.Tx
	value string
}

func (i identities) ExpandIdentity(template string, accept func(name, value string) error) (string, error) {
	return strings.ReplaceAll(template, "{{name}}", i.value), accept("name", i.value)
}

// A user who can choose their own name cannot make it match other names.
func TestIdentityTemplates(t *testing.T) {
	r := defaultRole()
	r.AllowedDomains, r.DomainTemplates, r.AllowBareDomains, r.AllowGlobs = []string{"{{name}}.example.com"}, true, true, true
	for own, allowed := range map[string]string{"ann": "ann.example.com", "*": "", "＊": "", "a*": "", "ann.example.com,bob": "", "": ""} {
		for _, name := range []string{"ann.example.com", "bob.example.com", "*.example.com", "example.com"} {
			if err := r.checkNames(&engine.Call{Tx: identities{value: own}}, &names{dns: []string{name}}); (err == nil) != (name == allowed) {
				t.Errorf("%q asks for %s: %v", own, name, err)
			}
		}
	}
}

func TestLoginThatResemblesAnotherGetsNoCertificate(t *testing.T) {
	r := defaultRole()
	r.AllowedDomains, r.DomainTemplates, r.AllowBareDomains, r.EnforceHostnames = []string{"{{name}}"}, true, true, false
	for _, c := range []struct {
		login, name string
		allowed     bool
	}{
		{"\uff53am", "sam", false}, {"\u017fam", "sam", false}, {"s\u00adam", "sam", false}, {"s\u200bam", "sam", false}, {"\u212aim", "kim", false},
		{"sam.", "sam", false}, {"sam\u3002lee", "sam.lee", false}, {"\u017fam lee", "sam lee", false}, {"ju\u0308rgen", "jürgen", false},
		{"sam@\uff45xample.com", "sam@example.com", false}, {"\u212aim@example.com", "kim@example.com", false},
		{"Sam", "sam", true}, {"jürgen", "jürgen", true}, {"Jürgen Roe", "Jürgen Roe", true}, {"sam@example.com", "sam@example.com", true},
	} {
		n := &names{common: c.name}
		if err := n.normalize(false); err != nil {
			t.Fatal(err)
		}
		if err := r.checkNames(&engine.Call{Tx: identities{value: c.login}}, n); (err == nil) != c.allowed {
			t.Errorf("%+q asks for %s: got %v, want allowed: %v", c.login, c.name, err, c.allowed)
		}
	}
}

func TestBadCSRs(t *testing.T) {
	m := newMount(t)
	named := pkix.Name{CommonName: "a.example.com"}
	extension := func(id asn1.ObjectIdentifier, value any) *x509.CertificateRequest {
		der, err := asn1.Marshal(value)
		if err != nil {
			t.Fatal(err)
		}
		return &x509.CertificateRequest{Subject: named, ExtraExtensions: []pkix.Extension{{Id: id, Value: der}}}
	}
	weak, err := rsa.GenerateKey(rand.Reader, 1024)
	if err != nil {
		t.Fatal(err)
	}
	forged, good := csrDER(t, newKey(t), &x509.CertificateRequest{Subject: named}), csrPEM(t, &x509.CertificateRequest{Subject: named})
	forged[len(forged)-1] ^= 1
	for csr, why := range map[string]string{
		csrPEM(t, extension(oidBasicConstraints, struct{ IsCA bool }{true})):                 "asks for a CA certificate",
		csrPEM(t, extension(oidKeyUsage, asn1.BitString{Bytes: []byte{0x84}, BitLength: 6})): "asks for a CA certificate",
		toPEM(csrBlock, csrDER(t, weak, &x509.CertificateRequest{Subject: named})):           "1024 bits",
		toPEM(csrBlock, forged): "signature is invalid", good[:200]: "truncated", good + good: "exactly one", "hello": "no PEM data",
	} {
		for _, path := range []string{"sign/web", "sign-verbatim", "sign-verbatim/web"} {
			m.rejects(path, object{"csr": csr}, why)
		}
	}
	m.write("roles/big", object{"allow_any_name": true, "key_type": "ec", "key_bits": 384})
	m.rejects("sign/big", object{"csr": good}, "minimum of a 384-bit key")
	m.rejects("roles/weak", object{"key_bits": 1024}, "unsafe")
	if found := m.read("certs/search", nil).object["certificates"].([]any); len(found) != 1 { // the root
		t.Errorf("issued %v", found)
	}
	m.write("roles/ca", object{"allow_any_name": true, "key_type": "ec", "key_usage": "CertSign,DigitalSignature"})
	if c := m.issue("ca", object{"common_name": "a"}); c.KeyUsage != x509.KeyUsageDigitalSignature || c.IsCA {
		t.Errorf("a leaf has the key usage %b", c.KeyUsage)
	}
}

// A CA imports alike in each form in which people paste it.
func TestPEMAsPeoplePasteIt(t *testing.T) {
	from := newMount(t)
	for _, format := range []string{"der", "pkcs8"} {
		generated := from.write("intermediate/generate/exported", object{"common_name": "Sub", "key_type": "ec", "private_key_format": format})
		signed := from.write("root/sign-intermediate", object{"csr": generated.text("csr"), "ttl": "100d"})
		key, sub, root := generated.text("private_key"), signed.text("certificate"), signed.text("issuing_ca")
		clean := key + "\n" + sub + "\n" + root + "\n"
		for name, text := range map[string]string{
			"clean": clean, "reversed": root + "\n" + sub + "\n" + key, "joined": sub + key + root, "twice": clean + clean,
			"CRLF and BOM": "\ufeff" + strings.ReplaceAll(clean, "\n", "\r\n"), "indented": "  " + strings.ReplaceAll(clean, "\n", "\n  "),
			"one line": strings.ReplaceAll(clean, "\n", " "), "escaped": strings.ReplaceAll(clean, "\n", `\n`), "comments": "Bag Attributes\n" + clean + "end",
		} {
			m := mountOn(t, enginetest.NewStore(from.now()))
			m.write("config/ca", object{"pem_bundle": text})
			m.write("roles/any", object{"allow_any_name": true, "key_type": "ec", "ttl": "1h"})
			if chain := m.write("issue/any", object{"common_name": "a"}).text("ca_chain"); chain != fmt.Sprint([]string{sub, root}) {
				t.Errorf("%s, %s: the chain is %s", format, name, chain)
			}
		}
		m := mountOn(t, enginetest.NewStore(from.now()))
		m.rejects("config/ca", object{"pem_bundle": clean[:len(clean)-100]}, "truncated")
		m.rejects("issuers/import/cert", object{"pem_bundle": clean}, "has a private key")
		m.rejects("config/ca", object{"pem_bundle": clean + from.write("issue/web", object{"common_name": "a.example.com"}).text("certificate")}, "not a CA")
		if _, err := m.try(engine.VerbList, "keys", nil); err == nil {
			t.Error("a rejected import left a key")
		}
	}
}

// A write replaces a role, as in Vault. A patch and a write with update_fields keep the other fields.
func TestRoleUpdates(t *testing.T) {
	m := newMount(t)
	domains := func(r result) string { return r.text("allowed_domains") + r.text("ttl") }
	if got := domains(m.must(engine.VerbPatch, "roles/web", object{"ttl": 1})) + domains(m.write("roles/web", object{"ttl": 2, "update_fields": "ttl"})) +
		domains(m.write("roles/web", object{"ttl": 3})); got != "[example.com]1[example.com]2[]3" {
		t.Errorf("got %s", got)
	}
	m.rejects("roles/web", object{"allow_token_displayname": true}, "not supported")
}

func TestLifetimes(t *testing.T) {
	m := newMount(t)
	m.write("roles/r", object{"allow_any_name": true, "key_type": "ec", "ttl": "1h", "max_ttl": "2h"})
	for want, body := range map[time.Duration]object{time.Hour: {}, time.Minute: {"ttl": "1m0s"}, 2 * time.Hour: {"not_after": "2035-01-01T00:00:00Z"}} {
		body["common_name"] = "a"
		if c := m.issue("r", body); c.NotAfter.Sub(m.now()) != want || m.now().Sub(c.NotBefore) != 30*time.Second {
			t.Errorf("%v: valid from %v to %v", body, c.NotBefore, c.NotAfter)
		}
	}
	m.store.Advance(3650*24*time.Hour - time.Minute)
	m.rejects("issue/r", object{"common_name": "a"}, "beyond the expiration of the CA")
	m.must(engine.VerbPatch, "issuer/root", object{"leaf_not_after_behavior": "truncate"})
	if c := m.issue("r", object{"common_name": "a"}); !c.NotAfter.Equal(m.issuer("root").NotAfter) {
		t.Errorf("it expires at %v", c.NotAfter)
	}
	m.store.Advance(time.Minute)
	m.rejects("issue/r", object{"common_name": "a"}, "the issuer expired")
}

// addIntermediate creates a CA under parent, in the same mount.
func (m *testMount) addIntermediate(name, parent string, fields object) {
	m.Helper()
	body := object{"csr": m.write("intermediate/generate/internal", object{"common_name": name, "key_type": "ec"}).text("csr"), "ttl": "365d"}
	maps.Copy(body, fields)
	imported := m.write("intermediate/set-signed", object{"certificate": m.write("issuer/"+parent+"/sign-intermediate", body).text("certificate")})
	m.must(engine.VerbPatch, fmt.Sprint("issuer/", imported.object["imported_issuers"].([]any)[0]), object{"issuer_name": name})
}

func TestConstraintsOfTheChain(t *testing.T) {
	m := newMount(t)
	m.addIntermediate("top", "root", object{"permitted_dns_domains": "example.com", "excluded_dns_domains": "hr.example.com",
		"permitted_ip_ranges": "10.0.0.0/8", "max_path_length": 1, "exclude_cn_from_sans": true})
	m.addIntermediate("sub", "top", object{"exclude_cn_from_sans": true})
	m.write("roles/r", object{"allow_any_name": true, "key_type": "ec", "issuer_ref": "sub", "ttl": "1h"})
	m.issue("r", object{"common_name": "a.example.com", "ip_sans": "10.0.0.1"})
	for _, body := range []object{{"common_name": "a.example.org"}, {"common_name": "a.hr.example.com"},
		{"common_name": "a.example.com", "ip_sans": "11.0.0.1"}} {
		m.rejects("issue/r", body, "name constraints")
	}
	m.rejects("issuer/sub/sign-intermediate", object{"common_name": "deep", "csr": csrPEM(t, &x509.CertificateRequest{})}, "max_path_length 0")
}

func TestSearchAndInventory(t *testing.T) {
	m := newMount(t)
	var want []string
	for i := range 5 { // the expiries differ at each level of the index
		c := m.issue("web", object{"common_name": "a.example.com", "alt_names": "bücher.example.com", "ttl": []string{"1h", "3601s", "61m", "25h", "49h"}[i]})
		want = append(want, numberOf(c))
		m.store.Advance(time.Second)
	}
	m.issue("web", object{"common_name": "b.example.com", "ttl": "30h", "renewer": "agent"})
	var got []string
	for after := ""; len(got) == 0 || after != ""; {
		var page searchResult
		convert(t, m.read("certs/search", object{"name": "BÜCHER.example.com", "limit": 2, "after": after}).object, &page)
		for _, s := range page.Certificates {
			got = append(got, s.Serial)
		}
		after = page.Next
	}
	if !slices.Equal(got, want) {
		t.Errorf("found %v, want %v", got, want)
	}
	inventory := func(within time.Duration) (names []string) {
		found, _, err := m.backend.Expiring(m.call(m.store.Begin(enginetest.Mount), nil), engine.ExpiryQuery{From: m.now(), To: m.now().Add(within), Limit: 10})
		if err != nil {
			t.Fatal(err)
		}
		for _, e := range found {
			names = append(names, fmt.Sprint(e.Name, " ", e.Owner, " ", e.Renewer, " ", e.Expires.Sub(m.now()).Round(time.Hour)))
		}
		return names
	}
	if got := inventory(100 * time.Hour); !slices.Equal(got, []string{"b.example.com ann agent 30h0m0s", "a.example.com ann  49h0m0s"}) {
		t.Errorf("the inventory has %q", got)
	}
	m.store.Advance(3650*24*time.Hour - 80*time.Hour) // the role's certificates last 72 hours
	if early, late := inventory(7*time.Hour), inventory(9*time.Hour); len(early) != 0 || !slices.Equal(late, []string{"Test Root   80h0m0s"}) {
		t.Errorf("the inventory has %q, and later %q", early, late)
	}
}
