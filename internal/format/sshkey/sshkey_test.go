package sshkey

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"encoding/base64"
	"fmt"
	"math/big"
	"strings"
	"testing"

	"golang.org/x/crypto/ssh"
)

func publicKey(t *testing.T, key any) ssh.PublicKey {
	public, err := ssh.NewPublicKey(key)
	if err != nil {
		t.Fatal(err)
	}
	return public
}

func TestParseReadsExactlyOneKey(t *testing.T) {
	key := publicKey(t, make(ed25519.PublicKey, ed25519.PublicKeySize))
	line, bare := string(ssh.MarshalAuthorizedKey(key)), base64.StdEncoding.EncodeToString(key.Marshal())
	unfinished := rfc4716Begin + "\nSubject: ann\nComment: one \\\ntwo\n" + bare[:30] + "\n" + bare[30:] + "\n"
	file := unfinished + rfc4716End + "\n"
	for _, text := range []string{line, "no-pty " + line, bare, " " + bare + "\r\n", bare[:30] + " " + bare[30:], file,
		strings.ReplaceAll(file, "\n", "\r\n"), strings.ReplaceAll(file, "\n", "\r")} {
		if got, ok := Parse(text); !ok || !bytes.Equal(got.Marshal(), key.Marshal()) {
			t.Errorf("%q: got %v, %v", text, got, ok)
		}
	}
	for _, text := range []string{"", line + line, file + file, unfinished, bare[:40], bare + "!", rfc4716Begin + "\nComment: \\\n" + rfc4716End} {
		if _, ok := Parse(text); ok {
			t.Errorf("%q is accepted", text)
		}
	}
}

// ofType is a key of which only the type is known.
type ofType struct {
	ssh.PublicKey
	name string
}

func (k ofType) Type() string { return k.name }

func TestDescribeAndWeakness(t *testing.T) {
	rsaKey := func(bits uint) ssh.PublicKey {
		return publicKey(t, &rsa.PublicKey{N: new(big.Int).Lsh(big.NewInt(1), bits-1), E: 65537})
	}
	ec, err := ecdsa.GenerateKey(elliptic.P384(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	for _, test := range []struct {
		key             ssh.PublicKey
		described, weak string
	}{
		{rsaKey(2047), "rsa 2047", "an RSA key of 2047 bits"},
		{rsaKey(2048), "rsa 2048", ""},
		{publicKey(t, ec.Public()), "ecdsa 384", ""},
		{publicKey(t, make(ed25519.PublicKey, ed25519.PublicKeySize)), "ed25519 0", ""},
		{ofType{name: ssh.KeyAlgoSKED25519}, "ed25519 0", ""},
		{ofType{name: "ssh-dss"}, "dsa 0", "a DSA key"},
		{ofType{name: "ssh-future"}, "ssh-future 0", ""},
	} {
		algorithm, bits := Describe(test.key)
		if got, weak := fmt.Sprintf("%s %d", algorithm, bits), Weakness(test.key); got != test.described || weak != test.weak {
			t.Errorf("got %q and %q, want %q and %q", got, weak, test.described, test.weak)
		}
	}
}
