package transit

import (
	"strings"
	"testing"
)

func (r response) warns(words string) bool {
	return strings.Contains(strings.Join(r.warnings, "\n"), words)
}

// VaultSharp sends the fields of the request in each item too, with their defaults or null.
func TestItemsMayHaveTheFieldsOfTheRequest(t *testing.T) {
	t.Parallel()
	m := newMount(t)
	m.create("k", "aes256-gcm96")
	m.create("s", "ecdsa-p256")
	const plain = `"context":null,"key_version":null,"nonce":null,"type":"aes256-gcm96","convergent_encryption":false,"partial_failure_response_code":0`
	sealed := m.write("encrypt/k", `{"plaintext":null,%s,"batch_input":[{"plaintext":"aGk=",%[1]s}]}`, plain)
	if opened := m.write("decrypt/k", `{"ciphertext":%q}`, sealed.Batch[0].Ciphertext); opened.Plaintext != "aGk=" || len(sealed.warnings) > 0 {
		t.Errorf("got %q, with the warnings %q", opened.Plaintext, sealed.warnings)
	}
	const scheme = `"prehashed":false,"signature_algorithm":"pss","marshaling_algorithm":"asn1","salt_length":"auto"`
	signed := m.write("sign/s", `{%s,"batch_input":[{"input":"aGk=",%[1]s}]}`, scheme)
	checked := m.write("verify/s", `{"input":null,"hmac":null,%s,"batch_input":[{"input":"aGk=","hmac":null,"signature":%q,%[1]s}]}`, scheme, signed.Batch[0].Signature)
	if !checked.Batch[0].Valid || len(signed.warnings)+len(checked.warnings) > 0 {
		t.Errorf("got %+v, after %+v", checked, signed)
	}
	for path, item := range map[string]string{"encrypt/k": `"plaintext":"aGk=","convergent_encryption":true`, "sign/s": `"input":"aGk=","prehashed":true`} {
		if r := m.write(path, `{"batch_input":[{%s}]}`, item); !r.warns("a field that was ignored") {
			t.Errorf("%s ignores %s without a warning", path, item)
		}
	}
}

// Spring Vault sends a context with any key.
func TestAContextWithoutEffectGetsAWarning(t *testing.T) {
	t.Parallel()
	m := newMount(t)
	m.create("k", "aes256-gcm96")
	m.create("s", "ed25519")
	sealed := m.write("encrypt/k", `{"plaintext":"aGk=","context":"Yw=="}`)
	if opened := m.write("decrypt/k", `{"ciphertext":%q}`, sealed.Ciphertext); opened.Plaintext != "aGk=" || len(opened.warnings) > 0 {
		t.Errorf("got %+v", opened)
	}
	signed := m.write("sign/s", `{"input":"aGk=","context":"Yw=="}`)
	verified := m.write("verify/s", `{"input":"aGk=","context":"Yw==","signature":%q}`, signed.Signature)
	for i, r := range []response{sealed, signed, verified, m.write("encrypt/k", `{"batch_input":[{"plaintext":"aGk=","context":"Yw=="}]}`),
		m.write("datakey/wrapped/k", `{"context":"Yw=="}`), m.write("hmac/k", `{"batch_input":[{"input":"aGk=","context":"Yw=="}]}`)} {
		if !r.warns("context was ignored") || !verified.Valid {
			t.Errorf("%d: got %+v", i, r)
		}
	}
}
