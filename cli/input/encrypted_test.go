package input

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/cli/exit"
)

func TestEncryptedFilesAreNamed(t *testing.T) {
	const enc = "ENC[AES256_GCM,data:p673w==,iv:YY=,tag:UQ=,type:str]"
	const sopsYAML = "db:\n    password: " + enc + "\nsops:\n    age:\n        - recipient: age1\n    mac: " + enc + "\n"
	const sealed = "apiVersion: bitnami.com/v1alpha1\nkind: SealedSecret\nspec:\n  encryptedData:\n    password: AgBy3i\n"
	for text, want := range map[string]string{
		sopsYAML: `SOPS Import the plaintext: 'sops --decrypt "my file" | conclave kv import app/ -'`,
		"\ufeff" + strings.ReplaceAll(sopsYAML, "\n", "\r\n"):            "SOPS",
		`{"data": "` + enc + `", "sops": {"mac": "` + enc + `"}}`:        "SOPS",
		"PASSWORD=" + enc + "\nsops_mac=" + enc:                          "SOPS",
		"[db]\npassword = " + enc + "\n[sops]\nmac = " + enc:             "SOPS",
		"age-encryption.org/v1\n-> X25519 abc\n\xff\xfe":                 "age --decrypt",
		"-----BEGIN AGE ENCRYPTED FILE-----\nYWdl\n":                     "age --decrypt",
		"\n-----BEGIN PGP MESSAGE-----\n\nhQEM\n":                        "gpg --decrypt",
		"\x8c\x0d\x04\x09\x03\x02":                                       "gpg --decrypt",
		"$ANSIBLE_VAULT;1.1;AES256\n6231\n":                              "ansible-vault view",
		"password: !vault |\n  $ANSIBLE_VAULT;1.1;AES256\n  6231\n":      "Ansible Vault",
		"\x00GITCRYPT\x00\x91":                                           "git-crypt unlock",
		sealed:                                                           "kubeseal",
		`{"kind": "SealedSecret", "spec": {"encryptedData": {}}}`:        "kubeseal",
		"DOTENV_PUBLIC_KEY=\"03\"\nA=\"encrypted:BD\"\n":                 "dotenvx decrypt",
		`{"_public_key": "ab", "a": "EJ[1:x:y:z]"}`:                      "ejson decrypt",
		"Salted__\x91\x02":                                               "openssl enc -d",
		`{"encrypted": true, "encKeyValidation_DO_NOT_EDIT": "2.a|b|c"}`: "bw export",
		"\x03\xd9\xa2\x9a\x67\xfb\x4b\xb5":                               "keepassxc-cli export",
		`ld({"A":{"d":"b3BkYXRhMDE` + strings.Repeat("A", 60) + `"}});`:  "1Password",
		"PWS3\x91\x00": "Password Safe",
	} {
		err := RejectEncrypted("app/", "my file", []byte(text))
		if err == nil || !strings.Contains(err.Error()+" "+exit.Hint(err), want) {
			t.Errorf("%q: got %v, want %s", text, err, want)
		}
		// An export may have such a file as a value.
		asJSON, _ := json.Marshal(map[string]string{"file": text})
		asYAML := "file: |\n  " + strings.ReplaceAll(sopsYAML, "\n", "\n  ")
		for _, export := range []string{string(asJSON), asYAML} {
			if err := RejectEncrypted("app/", "export", []byte(export)); err != nil {
				t.Errorf("%q: %v", export, err)
			}
		}
	}
	for _, text := range []string{"", "A=ENC[x]\n", "PWS3_PASSWORD=x\n", "Änderung=x\n", "\xc1nderung;x\n",
		"kind: Secret\nmetadata:\n  ownerReferences:\n  - kind: SealedSecret\n"} {
		if err := RejectEncrypted("app/", "file", []byte(text)); err != nil {
			t.Errorf("%q: %v", text, err)
		}
	}
}
