package externalca

import (
	"context"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/pem"
	"errors"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/runtime/cpulimit"
)

// A keyType is Vault's name for an algorithm and a size.
type keyType string

const defaultKeyType = "ec-256"

var generators = map[keyType]func() (any, error){
	"ec-256":   func() (any, error) { return ecdsa.GenerateKey(elliptic.P256(), rand.Reader) },
	"ec-384":   func() (any, error) { return ecdsa.GenerateKey(elliptic.P384(), rand.Reader) },
	"rsa-2048": func() (any, error) { return rsa.GenerateKey(rand.Reader, 2048) },
	"rsa-4096": func() (any, error) { return rsa.GenerateKey(rand.Reader, 4096) },
}

func checkKeyType(field, name string) error {
	if generators[keyType(name)] == nil {
		return engine.Invalid("%s must be ec-256, ec-384, rsa-2048 or rsa-4096", field)
	}
	return nil
}

// generateKey returns a key in PKCS #8 and PEM. It is slow, so it runs outside handlers.
func generateKey(ctx context.Context, t keyType) (engine.Secret, error) {
	key, err := cpulimit.Do(ctx, generators[t])
	if err != nil {
		return "", err
	}
	der, err := x509.MarshalPKCS8PrivateKey(key)
	return engine.Secret(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der})), err
}

func parseKey(text engine.Secret) (crypto.Signer, error) {
	if block, _ := pem.Decode([]byte(text)); block != nil {
		key, err := x509.ParsePKCS8PrivateKey(block.Bytes)
		if signer, ok := key.(crypto.Signer); ok && err == nil {
			return signer, nil
		}
	}
	return nil, errors.New("reading a stored key: it is damaged")
}
