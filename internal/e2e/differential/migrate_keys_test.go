package differential

import (
	"cmp"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/auth/cert/certtest"
)

// refuses sends a write that has to fail with status 400 and these words.
func (s server) refuses(words, path string, body object) {
	s.t.Helper()
	if r := s.try(http.MethodPost, path, body); r.Status != http.StatusBadRequest || !strings.Contains(fmt.Sprint(r.Errors), words) {
		s.t.Errorf("%s: %s: status %d %v, want 400 with %q", s.name, path, r.Status, r.Errors, words)
	}
}

func (r report) omits(t *testing.T, texts ...string) {
	t.Helper()
	for _, f := range r.Findings {
		for _, text := range texts {
			if strings.Contains(f.Path+": "+f.Why+". "+f.Next, text) {
				t.Errorf("the report has %q: %+v", text, f)
			}
		}
	}
}

func (r report) mentions(t *testing.T, texts ...string) {
	t.Helper()
	for _, text := range texts {
		if !strings.Contains(r.String(), text) {
			t.Errorf("the report lacks %q:\n%s", text, r)
		}
	}
}

// A transit key that stays at Vault does not fork. It moves later, or is used there until its data has been rewrapped.
func TestTransitKeyThatStays(t *testing.T) {
	t.Parallel()
	p := newPair(t)
	v, c, hello := p.vault, p.conclave, object{"plaintext": "aGk="}
	v.write("sys/mounts/transit", object{"type": "transit"})
	for name, body := range map[string]object{"orders": nil, "later": nil, "forked": nil, "tenant": {"derived": true}, "signer": {"type": "ecdsa-p256"}} {
		v.write("transit/keys/"+name, body)
	}
	sealed := func(s server, name string) object {
		return object{"ciphertext": s.write("transit/encrypt/"+name, hello).text("ciphertext")}
	}
	old, later := sealed(v, "orders"), sealed(v, "later")
	p.migrates(0, nil, "--dry-run").mentions(t, "transit/keys/orders", "reserved")
	p.migrates(0, nil)
	c.refuses(v.address+"/v1/transit/", "transit/encrypt/orders", hello)
	c.refuses("conclave api delete transit/reservations/orders", "transit/keys/orders", nil)

	c.must(http.MethodDelete, "transit/reservations/forked", nil)
	sealed(c, "forked")
	p.migrates(5, []string{"differs transit/keys/forked"}, "--overwrite")
	migrate := func() { p.migrates(0, nil, "--overwrite", "--accept", "transit/keys/forked") }

	p.cutover("start", "--for", "1h")
	forwardsToVault(p, old)
	v.write("transit/keys/later/config", backupAllowed)
	migrate()
	c.write("transit/keys/later/config", object{"auto_rotate_period": "24h"})
	v.write("transit/keys/later/config", object{"auto_rotate_period": "48h"})
	v.write("transit/keys/later/rotate", nil)
	v.write("transit/keys/signer/rotate", nil)
	c.refuses("must be above 2", "transit/reservations/signer/replace", object{"first_version": 2})
	if r := p.run("transit", "reservation", "replace", "orders"); r.code != 0 {
		t.Fatalf("%+v", r)
	}
	plan := p.migrates(0, nil, "--dry-run", "--overwrite", "--accept", "transit/keys/forked")
	plan.mentions(t, "has replaced this transit key", "unless a cut-over forwards them")
	plan.omits(t, "transit/keys/orders: the source does not allow", "auto_rotate_period is not copied")
	migrate()
	if got := c.read("transit/keys/later").Data; got["auto_rotate_period"] != 86400.0 || got["latest_version"] != 2.0 {
		t.Errorf("the key that has moved: %v", got)
	}
	if policies := c.must("LIST", "sys/policies/acl", nil); strings.Contains(fmt.Sprint(policies.Data), "cutover") {
		t.Errorf("the cut-over's policy was copied: %v", policies.Data)
	}
	if status := p.cutover("status"); !strings.Contains(status, "versions below 1001") || strings.Contains(status, "later") {
		t.Errorf("status:\n%s", status)
	}
	rewrapped := object{"ciphertext": c.write("transit/rewrap/orders", old).text("ciphertext")}
	p.same("POST", "transit/decrypt/orders", old, "plaintext")

	p.cutover("end")
	if tokens, policies := v.must("LIST", "auth/token/accessors", nil), v.must("LIST", "sys/policies/acl", nil); len(tokens.Data["keys"].([]any)) != 1 ||
		strings.Contains(fmt.Sprint(policies.Data), "cutover") {
		t.Errorf("Vault keeps %v and %v", tokens.Data, policies.Data)
	}
	c.refuses("cutover start", "transit/decrypt/orders", old)
	p.same("POST", "transit/decrypt/later", later, "plaintext")
	got := c.write("transit/decrypt/orders", rewrapped).text("plaintext")
	if got != "aGk=" || !strings.HasPrefix(fmt.Sprint(rewrapped["ciphertext"]), "vault:v1001:") {
		t.Errorf("%v decrypts to %q", rewrapped, got)
	}
	if r := p.run("delete", "transit/reservations/orders"); r.code != 0 || !strings.Contains(fmt.Sprint(r), "conclave api write transit/reservations/orders source=") {
		t.Errorf("deleting the reservation: %+v", r)
	}
	if r := p.migrates(0, nil, "--only", "transit/keys/orders"); !strings.Contains(fmt.Sprint(r.Findings), "write transit/reservations/orders") {
		t.Errorf("the report does not say how to reserve the name again: %v", r.Findings)
	}
}

// forwardsToVault checks that Vault accepts what each operation at Conclave returns.
func forwardsToVault(p *pair, old object) {
	opens := func(name string, made response, more object, want string) {
		p.t.Helper()
		got, _ := p.same("POST", "transit/decrypt/"+name, merged(more, object{"ciphertext": made.text("ciphertext")}), "plaintext")
		if got.text("plaintext") != want {
			p.t.Errorf("%s: Vault decrypts %v, want %q", name, got, want)
		}
	}
	c, bound := p.conclave, object{"context": "YQ==", "associated_data": "Yg=="}
	opens("orders", c.write("transit/encrypt/orders", object{"plaintext": ""}), nil, "")
	opens("tenant", c.write("transit/encrypt/tenant", merged(bound, object{"plaintext": "aGk="})), bound, "aGk=")
	opens("orders", c.write("transit/rewrap/orders", old), nil, "aGk=")
	dataKey := c.write("transit/datakey/plaintext/orders", object{"bits": 512})
	opens("orders", dataKey, nil, dataKey.text("plaintext"))
	batch := c.write("transit/decrypt/orders", object{"partial_failure_response_code": 200,
		"batch_input": []object{{"ciphertext": "vault:v1:" + strings.Repeat("A", 44)}, {"ciphertext": "none"}, old}}).Data["batch_results"].([]any)
	if batch[0].(object)["error"] == nil || batch[1].(object)["error"] == nil || batch[2].(object)["plaintext"] != "aGk=" {
		p.t.Errorf("a batch: %v", batch)
	}
	input := object{"input": "aGk=", "hash_algorithm": "sha2-512", "marshaling_algorithm": "jws"}
	signature := object{"signature": c.write("transit/sign/signer", input).text("signature")}
	mac, _ := p.same("POST", "transit/hmac/orders/sha2-384", object{"input": "aGk="}, "hmac")
	for path, body := range map[string]object{"signer": merged(input, signature), "orders/sha2-384": {"input": "aGk=", "hmac": mac.text("hmac")}} {
		for _, want := range []bool{true, false} {
			if got, _ := p.same("POST", "transit/verify/"+path, body, "valid"); got.Data["valid"] != want {
				p.t.Errorf("verify/%s: %v, want %v", path, got, want)
			}
			body["input"] = "bm8="
		}
	}
	p.same("GET", "transit/keys/signer", nil, "keys", "type", "latest_version")
}

// A CA whose key stays at Vault keeps its names and its inventory, and the repairs that the report advises survive --overwrite.
func TestCAThatStays(t *testing.T) {
	t.Parallel()
	p := newPair(t)
	v, c, name := p.vault, p.conclave, object{"common_name": "a.test"}
	v.write("sys/mounts/pki", object{"type": "pki", "config": object{"max_lease_ttl": "87600h"}})
	root := object{"common_name": "Root", "key_type": "ec", "ttl": "87600h"}
	id := v.write("pki/root/generate/internal", merged(root, object{"issuer_name": "main", "key_name": "main-key"})).text("issuer_id")
	v.write("pki/roles/web", object{"allow_any_name": true, "key_type": "ec", "ttl": "1h"})
	v.write("pki/roles/pinned", object{"allow_any_name": true, "key_type": "ec", "ttl": "1h", "issuer_ref": id})
	v.write("pki/roles/named", object{"allow_any_name": true, "key_type": "ec", "ttl": "1h", "issuer_ref": "main"})
	v.write("pki/config/urls", object{"crl_distribution_points": "http://first.example/crl"})
	valid, revoked := v.write("pki/issue/web", name).text("serial_number"), v.write("pki/issue/web", name).text("serial_number")
	v.write("pki/revoke", object{"serial_number": revoked})
	v.write("pki/config/cluster", object{"path": "https://vault.example/v1/pki"})
	v.write("pki/config/urls", object{"crl_distribution_points": "{{cluster_path}}/{{issuer_id}}", "ocsp_servers": "http://ocsp.example",
		"enable_templating": true})
	v.write("sys/mounts/ssh", object{"type": "ssh"})
	v.write("sys/mounts/unused", object{"type": "ssh"})
	v.write("ssh/config/ca", object{"key_type": "ed25519"})
	for _, args := range [][]string{{"--dry-run"}, nil, {"--compare"}} {
		p.migrates(0, nil, args...).mentions(t, "http://first.example/crl", "https://vault.example/v1/pki/"+id, "http://ocsp.example", "ssh/config/ca",
			"does not export CA keys")
	}
	p.same("LIST", "pki/certs", nil, "keys")
	p.same("GET", "pki/cert/"+revoked, nil, "revocation_time")
	c.refuses(v.address+"/v1/pki/revoke", "pki/revoke", object{"serial_number": valid})
	c.refuses("is reserved", "pki/root/generate/internal", root)
	c.refuses("is reserved", "pki/keys/generate/internal", object{"key_name": "main-key", "key_type": "ec"})
	c.refuses("is reserved", "ssh/config/ca", object{"key_type": "ed25519"})
	c.write("unused/config/ca", object{"key_type": "ed25519"})

	csr := c.write("pki/intermediate/generate/internal", object{"common_name": "New", "key_type": "ec"}).text("csr")
	signed := v.write("pki/root/sign-intermediate", object{"csr": csr, "common_name": "New", "ttl": "8760h"}).text("certificate")
	own := fmt.Sprint(c.write("pki/intermediate/set-signed", object{"certificate": signed}).Data["imported_issuers"].([]any)[0])
	c.write("pki/issuer/"+id, object{"issuer_name": "old"})
	c.write("pki/issuer/"+own, object{"issuer_name": "main"})
	c.write("pki/config/issuers", object{"default": own})
	c.write("pki/roles/pinned", object{"issuer_ref": own, "update_fields": "issuer_ref"})
	c.write("pki/config/cluster", object{"path": "https://conclave.example/v1/pki"})
	c.write("pki/config/urls", object{"ocsp_servers": []string{}})
	c.write("ssh/issuers", nil)
	v.write("pki/revoke", object{"serial_number": valid})
	v.write("pki/roles/pinned", object{"allow_any_name": true, "key_type": "ec", "ttl": "2h", "issuer_ref": id})
	p.migrates(0, nil, "--dry-run", "--only", "ssh").omits(t, "The mount is reserved")
	p.migrates(5, []string{"differs pki/roles/pinned"})
	p.migrates(0, nil, "--overwrite").mentions(t, "keeps its own default", "keeps its own issuer_ref")
	p.same("GET", "pki/cert/"+valid, nil, "revocation_time")
	for role, ttl := range map[string]time.Duration{"web": time.Hour, "named": time.Hour, "pinned": 2 * time.Hour} {
		got, err := parseLeaf(c.write("pki/issue/"+role, name).text("certificate"))
		if err != nil || fmt.Sprint(got.CRLDistributionPoints, got.OCSPServer) != "[https://conclave.example/v1/pki/"+own+"] []" ||
			got.NotAfter.Sub(got.NotBefore).Truncate(time.Hour) != ttl {
			t.Errorf("%s: %v, %+v", role, err, got)
		}
	}
}

func parseLeaf(text string) (*x509.Certificate, error) {
	block, _ := pem.Decode([]byte(text))
	return x509.ParseCertificate(cmp.Or(block, &pem.Block{}).Bytes)
}

// --overwrite follows the source's changes, except in the settings that go with a key or a password of the cluster.
func TestOverwriteKeepsRepairs(t *testing.T) {
	t.Parallel()
	p := newPair(t)
	const here, there, jwt = "127.0.0.1:2", "127.0.0.1:1", "eyJhbGciOiJSUzI1NiJ9.e30.c2ln"
	ca := certtest.Holder{}.Authority("ca").PEM()
	records := []struct {
		mount, path            string
		source, repair, change object
	}{
		{"", "identity/oidc/config", object{"issuer": ""}, object{"issuer": "https://" + here}, nil},
		{"", "identity/oidc/role/r", object{"key": "default"}, nil, object{"ttl": 60}},
		{"database", "database/config/db", object{"plugin_name": "postgresql-database-plugin", "verify_connection": false, "username": "vault", "password": "p",
			"connection_url": "postgres://{{username}}:{{password}}@" + there + "/db"}, object{"username": "conclave", "password": "q", "verify_connection": false,
			"connection_url": "postgres://{{username}}:{{password}}@" + here + "/db"}, nil},
		{"kubernetes", "kubernetes/config", object{"kubernetes_host": "https://" + there, "disable_local_ca_jwt": true, "service_account_jwt": jwt},
			object{"kubernetes_host": "https://" + here, "kubernetes_ca_cert": ca, "service_account_jwt": jwt}, nil},
		{"", "kubernetes/roles/r", object{"allowed_kubernetes_namespaces": "a", "service_account_name": "b"}, object{"unbound_tokens": true},
			object{"token_max_ttl": 7200}},
		{"ldap", "ldap/config", object{"url": "ldap://" + there, "binddn": "cn=vault", "bindpass": "p"}, object{"binddn": "cn=conclave", "bindpass": "q"},
			object{"userdn": "ou=people"}},
		{"auth/ldap", "auth/ldap/config", object{"url": "ldaps://" + there, "userdn": "ou=people"}, object{"binddn": "cn=conclave", "bindpass": "q"},
			object{"groupdn": "ou=groups"}},
		{"auth/kubernetes", "auth/kubernetes/config", object{"kubernetes_host": "https://" + there, "kubernetes_ca_cert": ca, "disable_local_ca_jwt": true},
			object{"kubernetes_host": "https://" + here, "token_reviewer_jwt": jwt, "update_fields": "kubernetes_host,token_reviewer_jwt"}, object{"issuer": "other"}},
		{"aws", "aws/config/root", object{"access_key": "a", "secret_key": "b", "sts_endpoint": "http://" + there, "iam_endpoint": "http://" + there},
			object{"access_key": "c", "secret_key": "d", "sts_endpoint": "http://" + here}, object{"max_retries": 2}},
		{"ssh", "ssh/roles/r", object{"key_type": "ca", "allow_user_certificates": true, "allow_empty_principals": true},
			object{"default_user": "ann", "allowed_users": "ann", "update_fields": "default_user,allowed_users"}, object{"ttl": 60}},
	}
	for _, r := range records {
		if kind, isAuth := strings.CutPrefix(r.mount, "auth/"); isAuth {
			p.vault.write("sys/"+r.mount, object{"type": kind})
		} else if kind != "" {
			p.vault.write("sys/mounts/"+kind, object{"type": kind})
		}
		p.vault.write(r.path, r.source)
	}
	p.migrates(0, nil)
	want := map[string]object{}
	for _, r := range records {
		if r.repair != nil {
			p.conclave.write(r.path, r.repair)
		}
		p.vault.write(r.path, merged(r.source, r.change))
		want[r.path] = merged(p.conclave.read(r.path).Data, r.change)
	}
	p.migrates(0, nil, "--overwrite")
	for path, fields := range want {
		got := p.conclave.read(path).Data
		for name, value := range fields {
			if fmt.Sprint(got[name]) != fmt.Sprint(value) {
				t.Errorf("%s: %s is %v, want %v", path, name, got[name], value)
			}
		}
	}
}
