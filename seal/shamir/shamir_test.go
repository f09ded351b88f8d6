package shamir_test

import (
	"bytes"
	"crypto/rand"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"io"
	randv2 "math/rand/v2"
	"slices"
	"strings"
	"testing"

	"filippo.io/age"
	"filippo.io/age/armor"
	"github.com/ProtonMail/go-crypto/openpgp"
	pgparmor "github.com/ProtonMail/go-crypto/openpgp/armor"
	"pgregory.net/rapid"

	"github.com/conclave-secrets/conclave/internal/testkit/testenv"
	"github.com/conclave-secrets/conclave/seal/shamir"
)

// Any threshold of the shares recovers the root, for any parameters; one share fewer is rejected.
func TestAnyThresholdRecovers(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		threshold := rapid.IntRange(2, 9).Draw(t, "threshold")
		n := rapid.IntRange(threshold, 12).Draw(t, "shares")
		root, shares, c, err := shamir.Split(rand.Reader, threshold, n)
		if err != nil {
			t.Fatal(err)
		}
		some := rapid.Permutation(shares).Draw(t, "order")[:threshold]
		got, err := shamir.Recover(c, some)
		if err != nil || !got.Equal(root) {
			t.Fatalf("%d of %d: recovered another root, or %v", threshold, n, err)
		}
		var few *shamir.TooFewError
		if _, err := shamir.Recover(c, some[1:]); !errors.As(err, &few) || few.Have != threshold-1 || few.Need != threshold {
			t.Fatalf("one fewer: got %v, want a TooFewError", err)
		}
	})
}

// The extremes work: one of one, and 255 of 255.
func TestExtremes(t *testing.T) {
	testenv.Extended(t)
	for _, n := range []int{1, shamir.MaxShares} {
		root, shares, c, err := shamir.Split(rand.Reader, n, n)
		if err != nil {
			t.Fatal(err)
		}
		if got, err := shamir.Recover(c, shares); err != nil || !got.Equal(root) {
			t.Errorf("%d of %d: recovered another root, or %v", n, n, err)
		}
	}
}

// All randomness comes from the reader: equal input gives equal shares, and a failing reader is an error.
func TestRandomnessIsAParameter(t *testing.T) {
	split := func() (string, []shamir.Share) {
		root, shares, _, err := shamir.Split(randv2.NewChaCha8([32]byte{4}), 2, 3)
		if err != nil {
			t.Fatal(err)
		}
		return string(root.Expose()), shares
	}
	rootA, a := split()
	rootB, b := split()
	if rootA != rootB || !slices.EqualFunc(a, b, shamir.Share.Equal) {
		t.Error("equal dice gave different shares")
	}
	if _, _, _, err := shamir.Split(bytes.NewReader(make([]byte, 100)), 2, 3); !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Errorf("short reader: got %v, want %v", err, io.ErrUnexpectedEOF)
	}
}

// A wrong share is rejected individually, by its number; so is a repeated one.
func TestWrongAndRepeatedShares(t *testing.T) {
	_, shares, c, err := shamir.Split(rand.Reader, 2, 3)
	if err != nil {
		t.Fatal(err)
	}
	_, others, _, err := shamir.Split(rand.Reader, 2, 3)
	if err != nil {
		t.Fatal(err)
	}
	renumbered := shares[0]
	renumbered.Index = 3
	for what, bad := range map[string]shamir.Share{"of another secret": others[2], "renumbered": renumbered} {
		var wrong *shamir.WrongShareError
		if err := c.Verify(bad); !errors.As(err, &wrong) || wrong.Index != 3 {
			t.Errorf("%s: got %v, want WrongShareError of 3", what, err)
		}
		if _, err := shamir.Recover(c, []shamir.Share{shares[1], bad}); !errors.As(err, &wrong) || wrong.Index != 3 {
			t.Errorf("recovering with one %s: got %v, want WrongShareError of 3", what, err)
		}
	}
	var repeated *shamir.RepeatedError
	if _, err := shamir.Recover(c, []shamir.Share{shares[1], shares[1]}); !errors.As(err, &repeated) || repeated.Index != 2 {
		t.Errorf("one share twice: got %v, want RepeatedError of 2", err)
	}
	if err := c.Verify(shamir.Share{}); !errors.Is(err, shamir.ErrGarbled) {
		t.Errorf("zero share: got %v, want ErrGarbled", err)
	}
	var wrong *shamir.WrongShareError
	if err := (shamir.Commitments{}).Verify(shares[0]); !errors.As(err, &wrong) {
		t.Errorf("no commitments: got %v, want WrongShareError", err)
	}
}

// A wiped share no longer verifies.
func TestWipedShareIsWrong(t *testing.T) {
	_, shares, c, err := shamir.Split(rand.Reader, 2, 2)
	if err != nil {
		t.Fatal(err)
	}
	other := shares[0]
	other.Wipe()
	var wrong *shamir.WrongShareError
	if err := c.Verify(shares[0]); !errors.As(err, &wrong) {
		t.Errorf("after wiping a copy: got %v, want WrongShareError", err)
	}
}

// Only a key holder's age identity decrypts what was encrypted to it. An invalid recipient is rejected without being quoted.
func TestEncryptTo(t *testing.T) {
	//lint:ignore SA1019 key holders may have X25519 keys
	id, err := age.GenerateX25519Identity()
	if err != nil {
		t.Fatal(err)
	}
	armored, err := shamir.EncryptTo(id.Recipient().String(), "the share")
	if err != nil {
		t.Fatal(err)
	}
	if strings.Contains(armored, "the share") {
		t.Error("the armour shows the share")
	}
	r, err := age.Decrypt(armor.NewReader(strings.NewReader(armored)), id)
	if err != nil {
		t.Fatal(err)
	}
	if got, err := io.ReadAll(r); err != nil || string(got) != "the share" {
		t.Errorf("decrypted %q, %v", got, err)
	}
	//lint:ignore SA1019 key holders may have X25519 keys
	stranger, err := age.GenerateX25519Identity()
	if err != nil {
		t.Fatal(err)
	}
	if _, err := age.Decrypt(armor.NewReader(strings.NewReader(armored)), stranger); err == nil {
		t.Error("a stranger's identity opened the share")
	}
	for _, bad := range []string{"", "age1", "ssh-ed25519 AAAA", id.String()} {
		_, err := shamir.EncryptTo(bad, "the share")
		if !errors.Is(err, shamir.ErrRecipient) || strings.Contains(err.Error(), id.String()) || strings.Contains(err.Error(), "the share") {
			t.Errorf("bad recipient: got %v, want ErrRecipient and nothing else", err)
		}
	}
}

// A PGP key, armored or in base64, works like an age recipient. A secret key, or one that cannot encrypt, is rejected.
func TestEncryptToPGP(t *testing.T) {
	custodian, err := openpgp.NewEntity("custodian", "", "", nil)
	if err != nil {
		t.Fatal(err)
	}
	encoded := func(write func(io.Writer) error) (inBase64, armored string) {
		t.Helper()
		var raw, text bytes.Buffer
		w, err := pgparmor.Encode(&text, "PGP PUBLIC KEY BLOCK", nil)
		if err := errors.Join(err, write(&raw), write(w), w.Close()); err != nil {
			t.Fatal(err)
		}
		return base64.StdEncoding.EncodeToString(raw.Bytes()), text.String()
	}
	inBase64, armored := encoded(custodian.Serialize)
	name, err := shamir.NameRecipient(inBase64)
	if want := hex.EncodeToString(custodian.PrimaryKey.Fingerprint); err != nil || name != want {
		t.Errorf("the recipient is called %q, %v; want %q", name, err, want)
	}
	for _, recipient := range []string{inBase64, armored} {
		sealed, err := shamir.EncryptTo(recipient, "the share")
		if err != nil {
			t.Fatal(err)
		}
		_, keys := shamir.EncodeKeys([]string{sealed})
		raw, err := base64.StdEncoding.DecodeString(keys[0])
		if err != nil {
			t.Fatal(err)
		}
		message, err := openpgp.ReadMessage(bytes.NewReader(raw), openpgp.EntityList{custodian}, nil, nil)
		if err != nil {
			t.Fatal(err)
		}
		if got, err := io.ReadAll(message.UnverifiedBody); err != nil || string(got) != "the share" {
			t.Errorf("decrypted %q, %v", got, err)
		}
	}
	secret, secretArmored := encoded(func(w io.Writer) error { return custodian.SerializePrivate(w, nil) })
	custodian.Subkeys = nil
	signing, _ := encoded(custodian.Serialize)
	for what, bad := range map[string]string{"a secret key": secret, "an armored secret key": secretArmored,
		"a key for signing alone": signing, "half a key": inBase64[:len(inBase64)/2]} {
		if _, err := shamir.EncryptTo(bad, "the share"); !errors.Is(err, shamir.ErrRecipient) {
			t.Errorf("%s: got %v, want ErrRecipient", what, err)
		}
	}
}

// A share is accepted as Vault clients return it, and as people write it down.
func TestVaultKeys(t *testing.T) {
	const share = "conclave-share-00000000-1-1-text"
	asHex, asBase64 := shamir.EncodeKeys([]string{share})
	for _, key := range []string{share, asHex[0], asBase64[0]} {
		if text, encoded := shamir.DecodeKey(key); text != share || encoded != (key != share) {
			t.Errorf("%s: got %s, encoded %v", key, text, encoded)
		}
	}
}
