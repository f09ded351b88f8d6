package differential

import (
	"crypto/sha256"
	"encoding/base64"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/internal/testkit/testvault"
)

var transitDescription = []string{"name", "type", "latest_version", "min_available_version", "min_decryption_version", "min_encryption_version",
	"deletion_allowed", "derived", "kdf", "convergent_encryption", "exportable", "allow_plaintext_backup", "imported_key", "auto_rotate_period", "key_size",
	"supports_encryption", "supports_decryption", "supports_derivation", "supports_signing"}

func merged(all ...object) object {
	out := object{}
	for _, o := range all {
		maps.Copy(out, o)
	}
	return out
}

func TestTransit(t *testing.T) {
	t.Parallel()
	p := newPair(t)
	p.write("sys/mounts/transit", object{"type": "transit"})
	t.Run("backups", func(t *testing.T) { transitBackups(p.in(t)) })
	t.Run("upsert", func(t *testing.T) { transitUpsert(p.in(t)) })
	t.Run("import", func(t *testing.T) { transitImport(p.in(t)) })
	t.Run("migrate", func(t *testing.T) { transitMigration(p.in(t)) })
	t.Run("totp", func(t *testing.T) { totpCodes(p.in(t)) })
}

var backupAllowed = object{"exportable": true, "allow_plaintext_backup": true}

// Each server restores the other's backups, and then accepts what the other makes with the key.
func transitBackups(p *pair) {
	for name, settings := range map[string]object{
		"aes128": {"type": "aes128-gcm96"}, "chacha": {"type": "chacha20-poly1305", "derived": true}, "hmac": {"type": "hmac", "key_size": 48},
		"convergent":    {"derived": true, "convergent_encryption": true},
		"convergent128": {"type": "aes128-gcm96", "derived": true, "convergent_encryption": true},
		"ed25519":       {"type": "ed25519"}, "derived": {"type": "ed25519", "derived": true},
		"p256": {"type": "ecdsa-p256"}, "p384": {"type": "ecdsa-p384"}, "p521": {"type": "ecdsa-p521"}, "rsa": {"type": "rsa-2048"},
	} {
		for i, from := range p.both() {
			name := name + "-of-" + from.name
			from.write("transit/keys/"+name, merged(settings, backupAllowed))
			if settings["type"] != "rsa-2048" { // version 2 is only in the backup's archive
				from.write("transit/keys/"+name+"/rotate", nil)
				from.write("transit/keys/"+name+"/rotate", nil)
				from.write("transit/keys/"+name+"/config", object{"min_decryption_version": 3, "min_encryption_version": 3})
			}
			oldest := 1
			if strings.HasPrefix(name, "p") {
				oldest = 2
				from.write("transit/keys/"+name+"/trim", object{"min_available_version": oldest})
			}
			p.both()[1-i].write("transit/restore", from.read("transit/backup/"+name).Data)
			p.same("POST", "transit/keys/"+name+"/config", object{"min_decryption_version": oldest}, transitDescription...)
			transitUse(p, name)
		}
	}
}

func transitUse(p *pair, name string) {
	key, context := p.vault.read("transit/keys/"+name).Data, object{}
	if key["derived"] == true {
		context["context"] = "dGVuYW50"
	}
	p.same("GET", "transit/export/hmac-key/"+name, nil, "keys", "type", "name")
	p.same("POST", "transit/hmac/"+name+"/sha2-512", object{"input": "aGk="}, "hmac")
	p.same("GET", "transit/export/encryption-key/"+name, nil, "keys")
	p.same("GET", "transit/export/signing-key/"+name+"/latest", nil, "keys")
	if key["supports_signing"] == true && key["derived"] == false {
		p.same("GET", "transit/export/public-key/"+name, nil, "keys")
	}
	digest := sha256.Sum256([]byte("hi"))
	signings := []object{{}, {"marshaling_algorithm": "jws"}, {"hash_algorithm": "sha3-384", "salt_length": "hash"}, {"signature_algorithm": "pkcs1v15"}}
	encryptions := []object{{}, {"associated_data": "cm93"}}
	if key["type"] != "ed25519" {
		signings = append(signings, object{"input": base64.StdEncoding.EncodeToString(digest[:]), "prehashed": true, "key_version": "0"})
	}
	if key["type"] == "rsa-2048" {
		encryptions[1] = object{"padding_scheme": "pkcs1v15"}
	}
	for _, from := range p.both() {
		for _, fields := range signings {
			fields = merged(object{"input": "aGk="}, context, fields)
			if key["supports_signing"] == true {
				fields["signature"] = from.write("transit/sign/"+name, fields).text("signature")
				if r, _ := p.same("POST", "transit/verify/"+name, fields, "valid"); r.Data["valid"] != true {
					p.t.Errorf("%s: Vault rejects the signature by %s with %v", name, from.name, fields)
				}
			}
		}
		for _, fields := range encryptions {
			if key["supports_encryption"] == true {
				ciphertext := from.write("transit/encrypt/"+name, merged(object{"plaintext": "aGk="}, context, fields)).text("ciphertext")
				if r, _ := p.same("POST", "transit/decrypt/"+name, merged(object{"ciphertext": ciphertext}, context, fields), "plaintext"); !r.ok() {
					p.t.Errorf("%s: Vault rejects the ciphertext by %s with %v", name, from.name, fields)
				}
			}
		}
	}
	if key["convergent_encryption"] == true {
		p.same("POST", "transit/encrypt/"+name, merged(object{"plaintext": "aGk="}, context), "ciphertext")
	}
	if key["type"] == "ed25519" {
		p.same("POST", "transit/sign/"+name, merged(object{"input": "aGk="}, context), "signature", "public_key", "key_version")
		p.same("POST", "transit/sign/"+name, object{"batch_input": []object{{"input": "!"}, merged(object{"input": "aGk="}, context)}})
	}
}

// Only the capability create lets encrypt create a key.
func transitUpsert(p *pair) {
	for _, capability := range []string{"update", "create"} {
		p.write("sys/policies/acl/"+capability, object{"policy": `path "transit/encrypt/*" { capabilities = ["` + capability + `"] }`})
		limited := *p
		for _, s := range []*server{&limited.vault, &limited.conclave} {
			s.token = s.write("auth/token/create", object{"policies": capability}).Auth.Token
		}
		for range 2 {
			limited.same("POST", "transit/encrypt/by-"+capability, object{"plaintext": "aGk=", "context": "aGk="}, "key_version")
			p.same("GET", "transit/keys/by-"+capability, nil, transitDescription...)
		}
	}
	p.same("GET", "transit/config/keys", nil, "disable_upsert")
	p.same("POST", "transit/config/keys", object{"disable_upsert": true}, "disable_upsert")
	p.same("POST", "transit/encrypt/typo", object{"plaintext": "aGk="})
	p.same("POST", "transit/cache-config", object{"size": 500}, "size")
	p.same("GET", "transit/cache-config", nil, "size")
}

// Vault's command line wraps a key for Conclave.
func transitImport(p *pair) {
	key, file := base64.StdEncoding.EncodeToString([]byte(strings.Repeat("k", 32))), filepath.Join(p.t.TempDir(), "key")
	if err := os.WriteFile(file, []byte(key), 0o600); err != nil {
		p.t.Fatal(err)
	}
	// The first read generates an RSA key, which can outlast the timeout of Vault's client on a busy machine.
	p.conclave.read("transit/wrapping_key")
	cmd := exec.CommandContext(p.t.Context(), "vault", "transit", "import", "transit/keys/imported", "@"+file, "type=aes256-gcm96", "exportable=true")
	cmd.Env = append(testvault.Offline(), "HOME="+p.t.TempDir(), "VAULT_ADDR="+p.conclave.address, "VAULT_CACERT="+p.conclave.caFile,
		"VAULT_TOKEN="+p.conclave.token)
	if out, err := cmd.CombinedOutput(); err != nil {
		p.t.Fatalf("%v: %s", err, out)
	}
	if got := p.conclave.read("transit/export/encryption-key/imported").Data["keys"].(object)["1"]; got != key {
		p.t.Errorf("imported %v", got)
	}
}

// Vault's ciphertexts decrypt after a migration, also those of a version that a second pass has added.
func transitMigration(p *pair) {
	p.vault.write("sys/mounts/moved", object{"type": "transit"})
	p.vault.write("moved/keys/stays", nil)
	p.vault.write("moved/keys/k", merged(backupAllowed, object{"auto_rotate_period": "24h"}))
	for range 2 {
		p.vault.write("moved/keys/k/rotate", nil)
		made := p.vault.write("moved/encrypt/k", object{"plaintext": "aGk="})
		got := p.run("migrate", "--from", "vault", "--only", "moved/")
		if all := got.stdout + got.stderr; got.code != 0 || !strings.Contains(all, "moved/keys/stays") || !strings.Contains(all, "auto_rotate_period") {
			p.t.Fatalf("%+v", got)
		}
		p.same("POST", "moved/decrypt/k", object{"ciphertext": made.text("ciphertext")}, "plaintext")
	}
	p.write("moved/keys/k/rotate", nil)
	own := p.conclave.write("moved/encrypt/k", object{"plaintext": "aGk="})
	got := p.run("migrate", "--from", "vault", "--only", "moved/", "--overwrite", "--yes")
	if got.code == 0 || !strings.Contains(got.stdout+got.stderr, "has rotated its copy") {
		p.t.Errorf("after both have rotated: %+v", got)
	}
	p.conclave.write("moved/decrypt/k", object{"ciphertext": own.text("ciphertext")})
}

// Each server accepts the other's TOTP keys and codes, once.
func totpCodes(p *pair) {
	p.write("sys/mounts/totp", object{"type": "totp"})
	for i, from := range p.both() {
		name, to := "ann@"+from.name+".example", p.both()[1-i]
		made := from.write("totp/keys/"+name, object{"generate": true, "issuer": "The Shop", "account_name": "ann@example.com", "algorithm": "SHA256",
			"digits": 8, "period": "1h"})
		if made.text("barcode") == "" {
			p.t.Errorf("%s returns no barcode", from.name)
		}
		to.write("totp/keys/"+name, object{"url": made.text("url")})
		p.same("GET", "totp/keys/"+name, nil, "issuer", "account_name", "algorithm", "digits", "period")
		code := object{"code": from.read("totp/code/" + name).text("code")}
		if r, _ := p.same("POST", "totp/code/"+name, code, "valid"); r.Data["valid"] != true {
			p.t.Errorf("Vault rejects the code of %s", from.name)
		}
		p.same("POST", "totp/code/"+name, code)
		p.same("POST", "totp/code/"+name, object{"code": "123"}, "valid")
	}
	p.same("LIST", "totp/keys", nil, "keys")
	for _, body := range []object{{"key": "jbswy3dp"}, {"key": "!"}, {}, {"generate": true}, {"key": "JBSWY3DP", "digits": 7}, {"key": "JBSWY3DP", "skew": 2},
		{"generate": true, "issuer": "a", "account_name": "b", "exported": false}} {
		p.same("POST", "totp/keys/k", body)
	}
	p.same("GET", "totp/code/none", nil)
	p.same("GET", "totp/keys/none", nil)
	p.same("DELETE", "totp/keys/none", nil)
}
