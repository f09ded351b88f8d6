package jose

import (
	"bytes"
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rsa"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"math"
	"slices"

	gojose "github.com/go-jose/go-jose/v4"

	"github.com/conclave-secrets/conclave/internal/format/certfile"
	"github.com/conclave-secrets/conclave/internal/format/textfile"
)

// Key is a key that tokens may be signed with.
type Key struct {
	kid string // "" if the key has no id
	alg string // "": any that fits its type
	key crypto.PublicKey
}

// MaxKeys limits how many keys are tried on a token.
const MaxKeys = 100

const strongKinds = "RSA from 2048 bits, P-256, P-384, P-521 or Ed25519"

var errKey = errors.New("is not a supported public signing key: " + strongKinds + ", in PEM")

// ParseKeys reads public keys or certificates in PEM. The error's text can follow the name of a field.
func ParseKeys(texts []string) ([]Key, error) {
	keys := make([]Key, 0, len(texts))
	for _, text := range texts {
		key, err := parsePEM(text)
		if err != nil {
			return nil, err
		}
		keys = append(keys, Key{key: key})
	}
	return keys, nil
}

// parsePEM reads a public key or a certificate.
func parsePEM(text string) (crypto.PublicKey, error) {
	block, rest := pem.Decode(certfile.PEM([]byte(text)))
	if block == nil || len(bytes.TrimSpace(rest)) > 0 {
		return nil, errKey
	}
	var (
		key crypto.PublicKey
		err error
	)
	switch block.Type {
	case "PUBLIC KEY":
		key, err = x509.ParsePKIXPublicKey(block.Bytes)
	case "RSA PUBLIC KEY":
		key, err = x509.ParsePKCS1PublicKey(block.Bytes)
	case "CERTIFICATE":
		var c *x509.Certificate
		if c, err = x509.ParseCertificate(block.Bytes); err == nil {
			key = c.PublicKey
		}
	default:
		err = errKey
	}
	if err != nil || !strong(key) {
		return nil, errKey
	}
	return key, nil
}

// strong reports whether a key has a supported type, and is neither small enough to forge nor so large that verification is
// expensive.
func strong(key crypto.PublicKey) bool {
	switch k := key.(type) {
	case *rsa.PublicKey:
		return k.N.BitLen() >= 2048 && k.N.BitLen() <= 8192 && k.E >= 3
	case *ecdsa.PublicKey:
		return k.Curve == elliptic.P256() || k.Curve == elliptic.P384() || k.Curve == elliptic.P521()
	case ed25519.PublicKey:
		return len(k) == ed25519.PublicKeySize
	}
	return false
}

// jwk is a key of a set (RFC 7517). Fields of other kinds are not read.
type jwk struct {
	Kty, Use, Alg, Kid, Crv, X, Y, N, E string
	KeyOps                              []string `json:"key_ops"`
}

// parseJWKS reads a key set or a single key. It skips unknown keys, as the RFC requires. The error is a documentError.
func parseJWKS(p []byte) ([]Key, error) {
	p, err := textfile.Decode(p)
	if err != nil {
		return nil, &documentError{err.Error()}
	}
	var set struct {
		Keys []json.RawMessage `json:"keys"`
		Kty  string            `json:"kty"`
	}
	if json.Unmarshal(p, &set) != nil || set.Keys == nil && set.Kty == "" {
		return nil, &documentError{"it is not a JSON Web Key Set (an object with a list of keys)"}
	}
	if set.Keys == nil {
		set.Keys = []json.RawMessage{p}
	}
	var keys []Key
	for _, raw := range set.Keys {
		var k jwk
		if json.Unmarshal(raw, &k) != nil || k.Use != "" && k.Use != "sig" || len(k.KeyOps) > 0 && !slices.Contains(k.KeyOps, "verify") {
			continue
		}
		if key := k.public(); key != nil && strong(key) {
			keys = append(keys, Key{k.Kid, properName(k.Alg), key})
		}
	}
	if len(keys) > MaxKeys {
		return nil, &documentError{"the set has more than 100 keys"}
	}
	return keys, nil
}

// public returns the key, or nil if it is invalid or of an unknown type. go-jose gets only the public parameters, because
// it would reject a usable key for a defect in x5c, x5t or x5u.
func (k *jwk) public() crypto.PublicKey {
	members := map[string]map[string]string{"RSA": {"n": k.N, "e": k.E}, "EC": {"x": k.X, "y": k.Y}, "OKP": {"x": k.X}}[k.Kty]
	if members == nil {
		return nil
	}
	members["kty"], members["crv"] = k.Kty, k.Crv
	var parsed gojose.JSONWebKey
	if text, err := json.Marshal(members); err != nil || parsed.UnmarshalJSON(text) != nil {
		return nil
	}
	if key, ok := parsed.Key.(*rsa.PublicKey); ok && (key.E%2 == 0 || key.E > math.MaxInt32) {
		return nil
	}
	return parsed.Key
}
