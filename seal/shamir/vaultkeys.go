package shamir

import (
	"encoding/base64"
	"encoding/hex"
	"io"
	"strings"

	"github.com/ProtonMail/go-crypto/openpgp/armor"
)

// Vault clients treat a share as opaque bytes, in hex or base64. Our text form has a checksum and names its cluster, so the bytes
// are that text.

// EncodeKeys encodes shares for Vault clients. A PGP message is encoded without its armor.
func EncodeKeys(shares []string) (asHex, asBase64 []string) {
	for _, share := range shares {
		raw := messageBytes(share)
		asHex = append(asHex, hex.EncodeToString(raw))
		asBase64 = append(asBase64, base64.StdEncoding.EncodeToString(raw))
	}
	return asHex, asBase64
}

func messageBytes(text string) []byte {
	if block, err := armor.Decode(strings.NewReader(text)); err == nil && block.Type == pgpMessage {
		if raw, err := io.ReadAll(block.Body); err == nil {
			return raw
		}
	}
	return []byte(text)
}

// DecodeKey reverses EncodeKeys. A share in text form is returned unchanged. encoded reports whether key was encoded.
// ParseShare reads all these forms itself, and leaves fewer copies in memory.
func DecodeKey(key string) (text string, encoded bool) {
	if raw, err := hex.DecodeString(key); err == nil {
		return orAsItIs(raw, key), true
	}
	if raw, err := base64.StdEncoding.DecodeString(key); err == nil {
		return orAsItIs(raw, key), true
	}
	return key, false
}

// orAsItIs returns raw if it is text, and otherwise key: raw is then a binary share, which ParseShare decodes itself.
func orAsItIs(raw []byte, key string) string {
	if strings.ContainsFunc(string(raw), func(r rune) bool { return r <= ' ' || r > '~' }) {
		return key
	}
	return string(raw)
}
