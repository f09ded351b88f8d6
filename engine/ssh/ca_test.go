package ssh

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/pem"
	"strings"
	"testing"

	"golang.org/x/crypto/ssh"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/testkit/testmount"
)

func body(r *testmount.Reply) string { return string(r.OK().Data.(*engine.Raw).Body) }

func pkcs8(t *testing.T) func(key any, err error) string {
	return func(key any, err error) string {
		var der []byte
		if err == nil {
			der, err = x509.MarshalPKCS8PrivateKey(key)
		}
		if err != nil {
			t.Fatal(err)
		}
		return string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}))
	}
}

func TestTheFirstCAKeyIsGeneratedOrImportedOnce(t *testing.T) {
	ca := newCA(t)
	first, public := testKey(t, 1)
	other, _ := testKey(t, 3)
	for _, request := range []object{nil, {"private_key": other}, {"private_key": "damaged"}} {
		ca.Write("config/ca", request).Invalid("keys are already configured")
	}
	ca.Write("config/ca", object{"private_key": first, "public_key": strings.TrimSpace(public) + " comment\n"}).Has("public_key=")
	if got := body(ca.Read("trusted_keys")); got != strings.TrimSpace(public)+" comment\n" || body(ca.Read("public_key")) != got {
		t.Errorf("got the trusted keys %q", got)
	}
	ca.Write("config/ca", object{"private_key": first, "public_key": "no-pty " + public}).OK()
	ca.Read("config/ca").Has("public_key=" + public)

	ca.Write("issuers", nil).OK()
	ca.Delete("config/ca").OK()
	ca.List("issuers").NotFound()
	ca.Read("public_key").NotFound()
	ca.Read("config/ca").Invalid("keys haven't been configured yet")
	ca.sign(nil).Invalid("the mount has no CA key")
	if got := body(ca.Read("trusted_keys")); got != "" {
		t.Errorf("hosts still trust %q", got)
	}
	generated := ca.Write("config/ca", `{"generate_signing_key": true, "key_type": "ec"}`).Get("public_key")
	if got := ca.certificate(ca.sign(nil)).SignatureKey; got.Type() != ssh.KeyAlgoECDSA256 || string(ssh.MarshalAuthorizedKey(got)) != generated {
		t.Errorf("it signs with a key of type %s, and has returned %s", got.Type(), generated)
	}
}

func TestUnfitCAKeysAreRejected(t *testing.T) {
	ca := newCA(t)
	private, public := testKey(t, 3)
	encrypted := string(pem.EncodeToMemory(&pem.Block{Type: "RSA PRIVATE KEY", Headers: map[string]string{"Proc-Type": "4,ENCRYPTED"}}))
	for _, c := range []struct {
		request object
		want    string
	}{
		{object{"private_key": private, "generate_signing_key": true}, "send either"},
		{object{"public_key": public, "generate_signing_key": true}, "send either"},
		{object{"public_key": public}, "missing private_key"},
		{object{"generate_signing_key": false}, "missing private_key"},
		{object{"key_type": "dsa"}, "key_type must be"},
		{object{"private_key": public}, "not an RSA, ECDSA or Ed25519 private key"},
		{object{"private_key": encrypted}, "is encrypted"},
		{object{"private_key": private, "public_key": "x"}, "not one SSH public key"},
		{object{"private_key": pkcs8(t)(rsa.GenerateKey(rand.Reader, 1024))}, "too weak"},
		{object{"private_key": pkcs8(t)(ecdsa.GenerateKey(elliptic.P224(), rand.Reader))}, "does not support this type"},
		{object{"private_key": private + strings.Repeat("\n", 16<<10-len(private)), "generate_signing_key": false}, ""},
	} {
		ca.Write("issuers", c.request).Accepted(c.want)
	}
	ca.Write("issuers", object{"private_key": private + strings.Repeat("\n", 16<<10+1-len(private))}).Fails("larger than the limit")
	leaked, leakedPublic := testKey(t, 4)
	ca.Write("revoke", object{"public_key": leakedPublic}).OK()
	ca.Write("issuers", object{"private_key": leaked}).Invalid("this key is revoked")
	for range maxTrusted - 2 {
		ca.Write("issuers", nil).OK()
	}
	ca.Write("issuers", nil).Invalid("16 CA keys at most")
	ca.Write("issuers", object{"private_key": private}).OK()
}

func TestACAKeyIsTrustedBeforeItSignsAndUntilItIsDeleted(t *testing.T) {
	ca := newCA(t)
	_, oldKey := testKey(t, 1)
	old := issuerID(ca.parse(oldKey))
	added := ca.Write("issuers", nil).Has("default=false", "trusted=true")
	id, key := added.Get("issuer_id"), added.Get("public_key")
	ca.Read("trust").Has("trusted_keys=" + oldKey + key)
	ca.Read("config/ca").Has("public_key=" + oldKey)
	ca.certificate(ca.sign(nil))
	ca.Delete("issuers/" + old).Invalid("this CA key signs")

	ca.Write("issuers/missing/default", nil).Invalid("no such issuer")
	ca.Write("issuers/"+id+"/default", nil).OK()
	ca.Read("issuers/"+id).Has("default=true", "public_key="+key)
	ca.certificate(ca.sign(nil))

	var record []byte
	ca.Call(func(c *engine.Call) (err error) { record, err = c.Record(issuers.At(old)); return err }).OK()
	ca.Delete("issuers/" + old).OK()
	ca.Delete("issuers/" + old).OK()
	ca.Read("trust").Has("trusted_keys=" + key)
	ca.Call(func(c *engine.Call) error { return c.PutRecord(issuers.At(old), record) }).OK() // as a restore of an earlier release did
	ca.Read("issuers/" + old).Has("trusted=false")
	ca.Write("revoke", object{"public_key": oldKey}).OK()
	ca.Write("issuers/"+old+"/default", nil).Invalid("this key is revoked")
}

func TestAnRSAKeyNeverSignsWithSHA1(t *testing.T) {
	ca := newCA(t)
	ca.Write("issuers/"+ca.Write("issuers", `{"key_type": "rsa", "key_bits": 2048}`).Get("issuer_id")+"/default", nil).OK()
	for algorithm, want := range map[string]string{"": ssh.KeyAlgoRSASHA256, ssh.KeyAlgoRSASHA512: ssh.KeyAlgoRSASHA512} {
		ca.role(object{"algorithm_signer": algorithm}).OK()
		if got := ca.certificate(ca.sign(nil)).Signature.Format; got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}
