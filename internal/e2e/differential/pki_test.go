package differential

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/base64"
	"encoding/pem"
	"fmt"
	"maps"
	"net"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/internal/format/certdiff"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
)

// describeX509 returns the parts of a response with a certificate on which both servers have to agree.
func describeX509(t *testing.T, r response) (description string, lifetime time.Duration) {
	t.Helper()
	if !r.ok() {
		return "", 0
	}
	var blocks []string
	der, err := base64.StdEncoding.DecodeString(r.text("certificate"))
	for _, field := range []string{"private_key", "certificate"} {
		found := err == nil
		for block, rest := pem.Decode([]byte(r.text(field))); block != nil; block, rest = pem.Decode(rest) {
			blocks = append(blocks, block.Type)
			if block.Type == "CERTIFICATE" && !found {
				der, found = block.Bytes, true
			}
		}
	}
	c, err := x509.ParseCertificate(der)
	if err != nil {
		t.Fatal(err)
	}
	if serial := strings.ReplaceAll(r.text("serial_number"), ":", ""); strings.TrimLeft(serial, "0") != c.SerialNumber.Text(16) ||
		r.Data["expiration"] != float64(c.NotAfter.Unix()) {
		t.Errorf("the response has %s and %v, the certificate %x and %v", serial, r.Data["expiration"], c.SerialNumber, c.NotAfter)
	}
	chain, _ := r.Data["ca_chain"].([]any)
	return fmt.Sprintln(blocks, len(chain), r.text("private_key_type"), c.Subject, c.Issuer, slices.Sorted(slices.Values(c.DNSNames)), c.EmailAddresses,
		otherNames(c), c.IPAddresses, c.URIs, c.PublicKeyAlgorithm, c.SignatureAlgorithm, c.KeyUsage&^(x509.KeyUsageKeyAgreement|x509.KeyUsageKeyEncipherment), c.ExtKeyUsage,
		c.UnknownExtKeyUsage, c.Policies, c.BasicConstraintsValid, c.IsCA, c.MaxPathLen, c.PermittedDNSDomains,
		c.CRLDistributionPoints, c.OCSPServer, c.IssuingCertificateURL), c.NotAfter.Sub(c.NotBefore)
}

func otherNames(c *x509.Certificate) []asn1.RawValue {
	return slices.DeleteFunc(certdiff.AlternativeNames(c.Extensions), func(name asn1.RawValue) bool { return name.Tag != 0 })
}

func (p *pair) sameCertificate(path string, body object) (vault, conclave response) {
	p.t.Helper()
	began := time.Now()
	vault, conclave = p.same(http.MethodPost, path, body)
	// A server may generate the key between setting the two ends of the validity period, which takes seconds on a busy machine.
	tolerance := 5*time.Second + time.Since(began)
	want, wantLifetime := describeX509(p.t, vault)
	got, gotLifetime := describeX509(p.t, conclave)
	if got != want || (gotLifetime-wantLifetime).Abs() > tolerance {
		p.t.Errorf("%s %.300s:\nVault:    %v %sConclave: %v %s", path, fmt.Sprint(body), wantLifetime, want, gotLifetime, got)
	}
	return vault, conclave
}

// sameFields checks that Conclave returns the value of each of Vault's fields. It may omit those that are not set.
func (p *pair) sameFields(path string, skipped ...string) {
	p.t.Helper()
	vault, conclave := p.same(http.MethodGet, path, nil)
	unset := func(value any) bool {
		return slices.Contains([]string{"", "false", "0", "[]", "<nil>"}, fmt.Sprint(value))
	}
	for name, want := range vault.Data {
		if got := conclave.Data[name]; !(unset(want) && unset(got)) && !reflect.DeepEqual(got, want) && !slices.Contains(skipped, name) {
			p.t.Errorf("%s: %s is %#v at Vault, %#v at Conclave", path, name, want, got)
		}
	}
}

func csrFor(t *testing.T, template x509.CertificateRequest) string {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	der, err := x509.CreateCertificateRequest(rand.Reader, &template, key)
	if err != nil {
		t.Fatal(err)
	}
	return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE REQUEST", Bytes: der}))
}

// setUpPKI follows Vault's tutorial: a root in one mount, and an intermediate in another. It returns the intermediate's key at Vault.
func (p *pair) setUpPKI() (key string) {
	for _, mount := range []string{"root", "pki"} {
		p.write("sys/mounts/"+mount, object{"type": "pki", "config": object{"max_lease_ttl": "87600h"}})
	}
	p.same(http.MethodGet, "pki/ca/pem", nil)
	p.same("LIST", "pki/issuers", nil)
	p.sameCertificate("root/root/generate/internal", object{"common_name": "Example Root", "issuer_name": "root", "ttl": "87600h", "organization": "Example"})
	for _, s := range []server{p.conclave, p.vault} {
		generated := s.write("pki/intermediate/generate/exported", object{"common_name": "Example CA", "key_type": "ec", "key_bits": 384})
		vault, conclave := p.sameCertificate("root/root/sign-intermediate", object{"csr": generated.text("csr"), "common_name": "Example CA", "ttl": "43800h",
			"format": "pem_bundle", "max_path_length": 0})
		signed := map[string]response{"Vault": vault, "Conclave": conclave}[s.name]
		s.write("pki/intermediate/set-signed", object{"certificate": signed.text("certificate") + "\n" + signed.text("issuing_ca")})
		key = generated.text("private_key")
	}
	p.write("pki/config/urls", object{"crl_distribution_points": "http://pki.example.com/crl", "ocsp_servers": []string{"http://pki.example.com/ocsp"}})
	return key
}

var pkiRoles = map[string]object{
	"default": {},
	"web":     {"allowed_domains": "example.com", "allow_subdomains": true, "key_type": "ec", "ttl": "1h", "max_ttl": "72h", "organization": "A,B"},
	"any": {"allow_any_name": true, "enforce_hostnames": false, "require_cn": false, "key_type": "any", "allowed_uri_sans": "spiffe://*", "client_flag": false,
		"ext_key_usage": "TimeStamping", "ext_key_usage_oids": "1.2.3", "policy_identifiers": "1.2.4", "basic_constraints_valid_for_non_ca": true,
		"allowed_user_ids": "*", "allowed_serial_numbers": "*", "not_before_duration": "10s"},
	"ids": {"allow_any_name": true, "key_type": "ec", "allowed_uri_sans": "spiffe://*", "allowed_other_sans": "*"},
	"glob": {"allowed_domains": "db*.example.com,example.org", "allow_glob_domains": true, "allow_bare_domains": true, "allow_ip_sans": false,
		"allow_wildcard_certificates": false, "key_type": "ed25519", "no_store": true, "cn_validations": "hostname", "key_usage": []string{}},
}

func TestPKI(t *testing.T) {
	t.Parallel()
	p := newPair(t)
	p.setUpPKI()
	for name, role := range pkiRoles {
		p.same(http.MethodPost, "pki/roles/"+name, role)
		p.sameFields("pki/roles/" + name)
	}
	p.same("LIST", "pki/roles", nil, "keys")
	for _, path := range []string{"config/urls", "config/crl", "config/cluster"} {
		p.sameFields("pki/" + path)
	}
	p.sameFields("root/issuer/root", "certificate", "ca_chain", "issuer_id", "key_id", "revocation_signature_algorithm")

	for _, role := range []string{"web", "glob"} {
		for name := range strings.FieldsSeq("a.example.com example.com *.example.com a.*.example.com db1.example.com example.org a.example.org localhost " +
			"ann@a.example.com ann@example.org a_b.example.com") {
			p.sameCertificate("pki/issue/"+role, object{"common_name": name})
			p.sameCertificate("pki/issue/"+role, object{"common_name": "db.example.com", "alt_names": name})
		}
	}
	named := x509.CertificateRequest{Subject: pkix.Name{CommonName: "a.example.com", Organization: []string{"own"}}, DNSNames: []string{"b.example.com"},
		IPAddresses: []net.IP{{10, 0, 0, 1}}}
	csr := csrFor(t, named)
	// The alternative names are the UPN ann@corp.
	upn := csrFor(t, x509.CertificateRequest{ExtraExtensions: []pkix.Extension{{Id: asn1.ObjectIdentifier{2, 5, 29, 17},
		Value: []byte("\x30\x1a\xa0\x18\x06\x0a\x2b\x06\x01\x04\x01\x82\x37\x14\x02\x03\xa0\x0a\x0c\x08ann@corp")}}})
	p.write("pki/roles/users", object{"allow_any_name": true, "enforce_hostnames": false, "key_type": "ec"})
	for _, c := range []struct {
		path string
		body object
	}{
		{"issue/default", object{"common_name": "localhost"}}, {"issue/default", object{"common_name": "localhost", "private_key_format": "pkcs8"}},
		{"issue/web", object{"ttl": "100h"}}, {"issue/web", object{"format": "der"}}, {"issue/web", object{"format": "pem_bundle"}},
		{"issue/web", object{"format": "other"}}, {"issue/web", object{"common_name": ""}}, {"issue/web", object{"uri_sans": "spiffe://a"}},
		{"issue/none", nil}, {"issuer/default/issue/web", object{"ip_sans": "10.0.0.1,::1"}}, {"issue/glob", object{"ip_sans": "10.0.0.1"}},
		{"sign/any", object{"common_name": "Ann Lee", "csr": csrFor(t, x509.CertificateRequest{}), "user_ids": "ann", "serial_number": "7"}},
		{"issue/ids", object{"uri_sans": "spiffe://a/b", "other_sans": "1.3.6.1.4.1.311.20.2.3;UTF8:ann@corp"}},
		{"issue/ids", object{"ttl": "50000h"}}, {"sign/ids", object{"csr": upn}}, {"sign/web", object{"csr": upn}},
		{"issue/users", object{"common_name": "jörg"}}, {"issue/users", object{"common_name": strings.Repeat("user.", 14) + "example.com"}},
		// as the Vault Secrets Operator sends it
		{"issue/web", object{"alt_names": "", "ip_sans": "", "uri_sans": "", "other_sans": "", "user_ids": "", "ttl": "", "not_after": "", "format": "pem",
			"private_key_format": "", "exclude_cn_from_sans": false, "remove_roots_from_chain": true}},
		// as cert-manager sends it
		{"sign/web", object{"csr": csr, "alt_names": "b.example.com", "ip_sans": "10.0.0.1", "uri_sans": "", "ttl": "2160h0m0s",
			"exclude_cn_from_sans": "true"}},
		{"sign/any", object{"common_name": "", "csr": csrFor(t, x509.CertificateRequest{DNSNames: named.DNSNames}), "exclude_cn_from_sans": "true"}},
		{"sign/web", object{"csr": csr}}, {"sign/default", object{"csr": csr}}, {"sign/web", object{"csr": "x"}},
		{"sign-verbatim", object{"csr": csr}}, {"sign-verbatim/web", object{"csr": csr, "ext_key_usage": "ClientAuth"}},
	} {
		body := object{"common_name": "a.example.com"}
		maps.Copy(body, c.body)
		p.sameCertificate("pki/"+c.path, body)
	}

	p.same(http.MethodPost, "pki/revoke", object{"serial_number": "01:02"})
	p.same(http.MethodGet, "pki/cert/01:02", nil)
	for _, s := range p.both() {
		serial := s.write("pki/issue/web", object{"common_name": "a.example.com"}).text("serial_number")
		revoked := s.write("pki/revoke", object{"serial_number": strings.ReplaceAll(serial, ":", "-")})
		if read := s.as("").read("pki/cert/" + serial); read.Data["revocation_time"] != revoked.Data["revocation_time"] ||
			fmt.Sprint(s.must("LIST", "pki/certs/revoked", nil).Data["keys"]) != "["+serial+"]" || !s.lists("pki", serial) {
			t.Errorf("%s: revoked %v, read %v", s.name, revoked.Data, read.Data)
		}
	}
}

func TestPKILeases(t *testing.T) {
	t.Parallel()
	p := newPair(t)
	p.setUpPKI()
	role := object{"allow_any_name": true, "key_type": "ec", "ttl": "1h", "generate_lease": true}
	p.same(http.MethodPost, "pki/roles/leased", role, "generate_lease")
	role["no_store"] = true
	p.same(http.MethodPost, "pki/roles/unstored", role, "generate_lease")
	for _, s := range p.both() {
		r := s.write("pki/issue/leased", object{"common_name": "a.example.com"})
		if !strings.HasPrefix(r.LeaseID, "pki/issue/leased/") || r.Renewable || r.LeaseDuration < 3500 || r.LeaseDuration > 3600 || s.lists("pki", r.text("serial_number")) {
			t.Errorf("%s: got the lease %q for %d seconds, renewable: %v", s.name, r.LeaseID, r.LeaseDuration, r.Renewable)
		}
		lease := object{"lease_id": r.LeaseID}
		s.write("sys/leases/lookup", lease)
		if s.try(http.MethodPost, "sys/leases/renew", lease).Status != http.StatusBadRequest {
			t.Errorf("%s: the renewal was not rejected", s.name)
		}
		s.write("sys/leases/revoke", lease)
		testwait.Until(t, s.name+" revokes the certificate", func() bool { return s.lists("pki", r.text("serial_number")) })
	}
}

// lists reports whether the default issuer's CRL has a serial number.
func (s server) lists(mount, serial string) bool {
	block, _ := pem.Decode([]byte(s.as("").read(mount + "/issuer/default/crl").text("crl")))
	list, err := x509.ParseRevocationList(block.Bytes)
	if err != nil {
		s.t.Fatal(err)
	}
	return slices.ContainsFunc(list.RevokedCertificateEntries, func(e x509.RevocationListEntry) bool {
		return e.SerialNumber.Text(16) == strings.TrimLeft(strings.ReplaceAll(serial, ":", ""), "0")
	})
}

// With a copy of its key, Vault's CA continues here: the same issuer id, roles and revocations.
func TestPKIMigrates(t *testing.T) {
	t.Parallel()
	p := newPair(t)
	key := p.setUpPKI()
	p.conclave.must(http.MethodDelete, "sys/mounts/pki", nil)
	p.conclave.must(http.MethodDelete, "sys/mounts/root", nil)
	for name, role := range pkiRoles {
		p.vault.write("pki/roles/"+name, role)
	}
	p.vault.write("pki/roles/leased", object{"generate_lease": true})
	p.vault.write("pki/config/crl", object{"expiry": "24h"})
	p.vault.write("pki/config/cluster", object{"path": "https://pki.example.com/v1/pki"})
	p.vault.write("pki/config/acme", object{"enabled": true, "default_directory_policy": "role:web"})
	name := object{"common_name": "a.example.com"}
	revoked, valid := p.vault.write("pki/issue/web", name), p.vault.write("pki/issue/web", name)
	p.vault.write("pki/revoke", object{"serial_number": revoked.text("serial_number")})
	p.migrates(0, nil, "--dry-run")
	if r := p.migrates(0, nil).String(); !strings.Contains(r, "does not export CA keys") {
		t.Errorf("the report lacks the key:\n%s", r)
	}
	p.conclave.write("pki/keys/import", object{"pem_bundle": key})
	p.migrates(0, nil, "--compare")
	p.sameFields("pki/issuer/default", "key_id", "revocation_signature_algorithm")
	p.sameFields("pki/roles/leased")
	p.sameFields("pki/config/acme")
	p.sameFields("pki/config/crl")
	p.sameCertificate("pki/issue/web", name)
	if !p.conclave.lists("pki", revoked.text("serial_number")) || p.conclave.lists("pki", valid.text("serial_number")) {
		t.Error("the CRL does not have exactly the revoked certificate")
	}
	p.conclave.write("pki/revoke", object{"certificate": valid.text("certificate")})
	if !p.conclave.lists("pki", valid.text("serial_number")) {
		t.Error("cannot revoke a certificate that Vault has issued")
	}
}

func TestPKIWithTerraform(t *testing.T) {
	t.Parallel()
	for _, s := range newPair(t).both() {
		run := openTofu(t, "testdata/pki.tf", "")
		run(s, "first", "apply", "-auto-approve")
		run(s, "second", "apply", "-auto-approve")
		run(s, "second", "plan", "-detailed-exitcode")
		run(s, "second", "destroy", "-auto-approve")
	}
}

// Both servers return a role's policy qualifiers in the same form, and encode them in the same way.
func TestPolicyQualifiers(t *testing.T) {
	t.Parallel()
	p := sharedPair(t, "sys/mounts/qualified")
	p.write("sys/mounts/qualified", object{"type": "pki"})
	p.write("qualified/root/generate/internal", object{"common_name": "ca", "key_type": "ec", "ttl": "2h"})
	p.write("qualified/roles/r", object{"allow_any_name": true, "key_type": "ec", "ttl": "1h",
		"policy_identifiers": `[{"cps": "https://example.com/?a&b", "notice": "für Tests, nur", "oid": "1.2.3"}, {"oid": "1.2.4"}]`})
	p.same("GET", "qualified/roles/r", nil, "policy_identifiers")
	var encoded []string
	for _, s := range p.both() {
		block, _ := pem.Decode([]byte(s.write("qualified/issue/r", object{"common_name": "a"}).text("certificate")))
		leaf, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			t.Fatal(err)
		}
		for _, e := range leaf.Extensions {
			if e.Id.String() == "2.5.29.32" {
				encoded = append(encoded, string(e.Value))
			}
		}
	}
	if len(encoded) != 2 || encoded[0] != encoded[1] {
		t.Errorf("the extensions are %x", encoded)
	}
}
