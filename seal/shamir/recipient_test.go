package shamir_test

import (
	"bytes"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"io"
	"strings"
	"testing"
	"time"

	"filippo.io/age"
	agearmor "filippo.io/age/armor"
	"github.com/ProtonMail/go-crypto/openpgp"
	"github.com/ProtonMail/go-crypto/openpgp/armor"
	"github.com/ProtonMail/go-crypto/openpgp/packet"

	"github.com/conclave-secrets/conclave/seal/shamir"
)

// newPGPKey returns a key that was created two days ago. A lifetime of 0 is unlimited.
func newPGPKey(t *testing.T, lifetime time.Duration) *openpgp.Entity {
	created := time.Now().Add(-48 * time.Hour)
	key, err := openpgp.NewEntity("holder", "", "", &packet.Config{Algorithm: packet.PubKeyAlgoEdDSA,
		Time: func() time.Time { return created }, KeyLifetimeSecs: uint32(lifetime / time.Second)})
	if err != nil {
		t.Fatal(err)
	}
	return key
}

func armored(t *testing.T, key *openpgp.Entity) string {
	var text bytes.Buffer
	w, err := armor.Encode(&text, openpgp.PublicKeyType, nil)
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(key.Serialize(w), w.Close()); err != nil {
		t.Fatal(err)
	}
	return text.String()
}

func newAgeKeys(t *testing.T) (*age.X25519Identity, *age.HybridIdentity) {
	//lint:ignore SA1019 key holders may have X25519 keys
	classic, err := age.GenerateX25519Identity()
	if err != nil {
		t.Fatal(err)
	}
	postQuantum, err := age.GenerateHybridIdentity()
	if err != nil {
		t.Fatal(err)
	}
	return classic, postQuantum
}

func TestKeysAreReadAsPeopleSendThem(t *testing.T) {
	classic, postQuantum := newAgeKeys(t)
	pgp := newPGPKey(t, 0)
	for key, want := range map[string]string{
		classic.Recipient().String():     classic.Recipient().String(),
		postQuantum.Recipient().String(): postQuantum.Recipient().String(),
		armored(t, pgp):                  hex.EncodeToString(pgp.PrimaryKey.Fingerprint),
	} {
		inBase64 := base64.StdEncoding.EncodeToString([]byte(key + "\n"))
		for form, text := range map[string]string{
			"alone":             key,
			"below a comment":   "# created: 2026-01-01\n" + key + "\n",
			"in a mail":         strings.ReplaceAll("Hi,\n\nhere is my key:\n\n"+key+"\n\nThanks\n", "\n", "\r\n"),
			"quoted in a reply": "Here it is again.\n\n> " + strings.ReplaceAll(key, "\n", "\n> "),
			"base64 in a mail":  "Hi\r\n\r\n" + inBase64[:64] + "\r\n" + inBase64[64:] + "\r\n\r\nThanks\r\n",
			"in base64":         inBase64,
			"in wrapped base64": inBase64[:64] + "\n" + inBase64[64:] + "\n",
		} {
			if got, err := shamir.NameRecipient(text); err != nil || got != want {
				t.Errorf("%.20s… %s: got %.20q, %v", want, form, got, err)
			}
		}
	}
}

func TestPostQuantumKeyDecryptsItsShare(t *testing.T) {
	_, key := newAgeKeys(t)
	encrypted, err := shamir.EncryptTo(key.Recipient().String(), "the share")
	if err != nil {
		t.Fatal(err)
	}
	r, err := age.Decrypt(agearmor.NewReader(strings.NewReader(encrypted)), key)
	if err != nil {
		t.Fatal(err)
	}
	if got, err := io.ReadAll(r); err != nil || string(got) != "the share" {
		t.Errorf("decrypted %q, %v", got, err)
	}
}

func TestUnusableKeyIsRejectedWithItsCause(t *testing.T) {
	classic, postQuantum := newAgeKeys(t)
	public := classic.Recipient().String()
	signing, revoked := newPGPKey(t, 0), newPGPKey(t, 0)
	signing.Subkeys = nil
	if err := revoked.RevokeKey(packet.KeyCompromised, "", nil); err != nil {
		t.Fatal(err)
	}
	for text, want := range map[string]string{
		armored(t, newPGPKey(t, time.Hour)):                 "has expired",
		armored(t, signing):                                 "only for signing",
		armored(t, revoked):                                 "is revoked",
		"# public key: " + public + "\n" + classic.String(): "secret key",
		postQuantum.String():                                "secret key",
		public + "\n" + postQuantum.Recipient().String():    "several public keys",
		public + "\n" + armored(t, newPGPKey(t, 0)):         "several public keys",
		public + "q": "mistyped",
	} {
		_, err := shamir.NameRecipient(text)
		if !errors.Is(err, shamir.ErrRecipient) || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want ErrRecipient with %q", err, want)
		}
	}
}
