package input

import (
	"bytes"
	"crypto/ed25519"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"strings"
	"testing"
)

// A binary key or certificate is sent as PEM, with a note. Other binary data cannot be sent.
func TestBodyConvertsDER(t *testing.T) {
	der, err := x509.MarshalPKCS8PrivateKey(ed25519.NewKeyFromSeed(bytes.Repeat([]byte{0xff}, ed25519.SeedSize)))
	if err != nil {
		t.Fatal(err)
	}
	var notes strings.Builder
	body, err := ParseBody(bytes.NewReader(der), &notes, []string{"key=-"})
	if err != nil {
		t.Fatal(err)
	}
	var got string
	if err := json.Unmarshal(body["key"], &got); err != nil || got != string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der})) ||
		!strings.Contains(notes.String(), "is sent as text") {
		t.Errorf("got %q, %v, and the notes %q", got, err, &notes)
	}
	if _, err := ParseBody(bytes.NewReader(der[:len(der)-1]), &notes, []string{"key=-"}); err == nil {
		t.Error("a truncated key was accepted")
	}
}
