package differential

import (
	"crypto/ed25519"
	"fmt"
	"maps"
	"net/http"
	"reflect"
	"strings"
	"testing"

	"golang.org/x/crypto/ssh"
)

// certificateOf returns the parts of a signed key on which both servers have to agree.
func certificateOf(t *testing.T, r response) string {
	t.Helper()
	if !r.ok() {
		return ""
	}
	key, _, _, _, err := ssh.ParseAuthorizedKey([]byte(r.text("signed_key")))
	if err != nil {
		t.Fatal(err)
	}
	c := key.(*ssh.Certificate)
	if serial := fmt.Sprintf("%x", c.Serial); serial != r.text("serial_number") {
		t.Errorf("the serial number is %s in the certificate, and %s in the response", serial, r.text("serial_number"))
	}
	if r.text("private_key") != "" {
		c.KeyId = "" // it has the hash of the generated key
	}
	return fmt.Sprintf("%s %d %q %q %ds %q %q %s", c.Type(), c.CertType, c.KeyId, c.ValidPrincipals, c.ValidBefore-c.ValidAfter, c.CriticalOptions,
		c.Extensions, c.Signature.Format)
}

func TestSSH(t *testing.T) {
	t.Parallel()
	p := newPair(t)
	public, err := ssh.NewPublicKey(ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize)).Public())
	if err != nil {
		t.Fatal(err)
	}
	key := string(ssh.MarshalAuthorizedKey(public))
	p.write("sys/mounts/ssh", object{"type": "ssh"})
	if vault, conclave := p.same(http.MethodGet, "ssh/config/ca", nil); !strings.Contains(fmt.Sprint(conclave.Errors), vault.Errors[0]) {
		t.Errorf("without a CA key: %q at Vault, %q at Conclave", vault.Errors, conclave.Errors)
	}
	for _, body := range []object{{"generate_signing_key": false}, {"key_type": "dsa"}} {
		vault, conclave := p.vault.try(http.MethodPost, "ssh/config/ca", body), p.conclave.try(http.MethodPost, "ssh/config/ca", body)
		if vault.ok() || conclave.ok() {
			t.Errorf("config/ca with %v: %d at Vault, %d at Conclave", body, vault.Status, conclave.Status)
		}
	}
	p.same(http.MethodPost, "ssh/config/ca", object{"key_bits": 2048})
	p.same(http.MethodPost, "ssh/config/ca", object{"key_type": "ed25519"})

	roles := map[string]object{
		"plain": {"allow_user_certificates": true, "allowed_users": "*"},
		"user": {"allow_user_certificates": true, "allowed_users": "ann, bob", "default_user": "ann", "ttl": "30m", "max_ttl": 7200,
			"allowed_extensions": "permit-pty,permit-X11-forwarding", "default_extensions": object{"permit-pty": ""}, "not_before_duration": "2m",
			"default_critical_options": object{"force-command": "id"}, "key_id_format": "{{role_name}}/{{public_key_hash}}",
			"algorithm_signer": "rsa-sha2-512"},
		"a@b": {"allow_host_certificates": true, "allowed_domains": "example.com", "allow_subdomains": true, "allow_user_key_ids": true},
		"hvac": {"allow_user_certificates": true, "default_user": "root", "allowed_users_template": "", "ttl": "", "key_bits": 1024, "port": 22,
			"default_extensions": nil, "algorithm_signer": ""},
		"lists": {"allow_user_certificates": true, "default_user": "ann", "allowed_extensions": "*",
			"default_extensions":       []object{{"permit-pty": ""}, {"permit-user-rc": ""}},
			"default_critical_options": []object{{"force-command": "id"}}, "allowed_user_key_lengths": []object{{"ed25519": 0}}},
		"rsa": {"allow_user_certificates": true, "allowed_users": "*", "allowed_user_key_lengths": object{"rsa": []int{2048, 4096}, "ec": 384}},
	}
	for name, role := range roles {
		role["key_type"] = "ca"
		if role["key_id_format"] == nil { // the root tokens have different display names
			role["key_id_format"] = "{{role_name}}"
		}
		p.same(http.MethodPost, "ssh/roles/"+name, role)
		if vault, conclave := p.same(http.MethodGet, "ssh/roles/"+name, nil); !reflect.DeepEqual(vault.Data, conclave.Data) {
			t.Errorf("role %s:\nVault:    %v\nConclave: %v", name, vault.Data, conclave.Data)
		}
	}
	p.same("LIST", "ssh/roles", nil, "keys", "key_info")
	p.same(http.MethodGet, "ssh/roles/none", nil)
	p.same(http.MethodPost, "ssh/roles/none", object{"key_type": "ca"})

	for _, c := range []struct {
		path string
		body object
	}{
		{"sign/plain", object{"valid_principals": "b,a,b"}}, {"sign/plain", object{}}, {"sign/none", object{}}, {"sign/hvac", object{"ttl": ""}},
		{"sign/plain", object{"valid_principals": "a", "extensions": object{"permit-pty": ""}}},
		{"sign/plain", object{"valid_principals": "a", "critical_options": object{"source-address": "192.0.2.0/24"}}},
		{"sign/plain", object{"valid_principals": "a", "public_key": strings.Fields(key)[1]}},
		{"sign/plain", object{"valid_principals": "a", "public_key": "x"}},
		{"sign/user", object{}}, {"sign/user", object{"valid_principals": ""}}, {"sign/user", object{"valid_principals": "bob", "ttl": "2h"}},
		{"sign/user", object{"valid_principals": "root"}}, {"sign/user", object{"ttl": "3h"}}, {"sign/user", object{"key_id": "mine"}},
		{"sign/user", object{"extensions": object{"permit-X11-forwarding": ""}}}, {"sign/user", object{"extensions": object{"permit-user-rc": ""}}},
		{"sign/user", object{"cert_type": "host"}}, {"sign/user", object{"cert_type": "other"}},
		{"sign/a@b", object{"cert_type": "host", "valid_principals": "a.example.com,*.b.example.com", "key_id": "mine"}},
		{"sign/a@b", object{"cert_type": "host", "valid_principals": "example.com"}}, {"sign/a@b", object{"cert_type": "host"}},
		{"sign/lists", object{}}, {"sign/lists", object{"extensions": []object{{"permit-X11-forwarding": ""}}}},
		{"sign/rsa", object{"valid_principals": "a"}},
		{"issue/user", object{"key_type": "ed25519"}}, {"issue/user", object{"key_bits": 2048}}, {"issue/user", object{"key_type": "ec"}},
		{"issue/rsa", object{"valid_principals": "a", "key_bits": 2048}}, {"issue/rsa", object{"valid_principals": "a", "key_type": "ed25519"}},
	} {
		body := object{}
		if strings.HasPrefix(c.path, "sign/") {
			body["public_key"] = key
		}
		maps.Copy(body, c.body)
		vault, conclave := p.same(http.MethodPost, "ssh/"+c.path, body, "private_key_type")
		if vault, conclave := certificateOf(t, vault), certificateOf(t, conclave); vault != conclave {
			t.Errorf("%s %v:\nVault:    %s\nConclave: %s", c.path, c.body, vault, conclave)
		}
	}

	// Roles migrate, and the report says what to do about the CA key.
	p.conclave.must(http.MethodDelete, "sys/mounts/ssh", nil)
	p.vault.write("ssh/roles/empty", object{"key_type": "ca", "allow_user_certificates": true, "allow_empty_principals": true, "not_before_duration": 0})
	if r := p.migrates(0, nil); !strings.Contains(fmt.Sprint(r.Findings), "does not export its SSH CA key") {
		t.Errorf("the report does not mention the CA key:\n%v", r)
	}
	p.migrates(0, nil, "--compare")
	for name := range roles {
		if vault, conclave := p.same(http.MethodGet, "ssh/roles/"+name, nil); !reflect.DeepEqual(vault.Data, conclave.Data) {
			t.Errorf("migrated role %s:\nVault:    %v\nConclave: %v", name, vault.Data, conclave.Data)
		}
	}
}
