package ssh

import (
	"cmp"
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"errors"
	"io"
	"strings"

	"golang.org/x/crypto/ssh"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/format/sshkey"
	"github.com/conclave-secrets/conclave/internal/format/textfile"
	"github.com/conclave-secrets/conclave/internal/runtime/cpulimit"
)

const (
	maxKeyBytes    = 16 << 10
	defaultRSABits = 4096
)

// parsePublicKey reads the formats of sshkey.Parse. The result may be a certificate.
func parsePublicKey(text string) (ssh.PublicKey, error) {
	text = strings.TrimSpace(textfile.Lines(text))
	switch {
	case text == "":
		return nil, engine.Invalid("missing public_key")
	case len(text) > maxKeyBytes:
		return nil, &engine.TooLargeError{What: "public_key", Bytes: len(text), Limit: maxKeyBytes}
	case strings.Contains(text, "PRIVATE KEY"):
		return nil, engine.Invalid("public_key is a private key: send the file whose name ends in .pub")
	}
	if key, ok := sshkey.Parse(text); ok {
		return key, nil
	}
	return nil, engine.Invalid("public_key is not one SSH public key: send a line such as the one in id_ed25519.pub, or a key in the format of RFC 4716")
}

// parsePrivateKey reads a key in OpenSSH's format, PKCS #1, PKCS #8 or SEC 1.
func parsePrivateKey(text engine.Secret) (crypto.Signer, error) {
	if len(text) > maxKeyBytes {
		return nil, &engine.TooLargeError{What: "private_key", Bytes: len(text), Limit: maxKeyBytes}
	}
	key, err := ssh.ParseRawPrivateKey(textfile.PEM([]byte(text)))
	if errors.As(err, new(*ssh.PassphraseMissingError)) {
		return nil, engine.Invalid("private_key is encrypted: remove its passphrase with 'ssh-keygen -p'")
	}
	if pointer, ok := key.(*ed25519.PrivateKey); ok {
		key = *pointer
	}
	signer, ok := key.(crypto.Signer)
	if err != nil || !ok {
		return nil, engine.Invalid("private_key is not an RSA, ECDSA or Ed25519 private key in PEM")
	}
	return signer, nil
}

// checkStrength rejects a weak key.
func checkStrength(key ssh.PublicKey) error {
	if weakness := sshkey.Weakness(key); weakness != "" {
		return engine.Invalid("%s is too weak: create a new one with 'ssh-keygen -t ed25519'", weakness)
	}
	return nil
}

// A keySpec is an algorithm and a size, as sshkey.Describe returns them.
type keySpec struct {
	algorithm string
	bits      int
}

// keyTypes has each name of a key type that requests may use. A name with bits fixes the size.
var keyTypes = map[string]keySpec{
	"rsa": {"rsa", 0}, ssh.KeyAlgoRSA: {"rsa", 0}, "ed25519": {"ed25519", 0}, ssh.KeyAlgoED25519: {"ed25519", 0}, "ec": {"ecdsa", 0}, "ecdsa": {"ecdsa", 0},
	ssh.KeyAlgoECDSA256: {"ecdsa", 256}, ssh.KeyAlgoECDSA384: {"ecdsa", 384}, ssh.KeyAlgoECDSA521: {"ecdsa", 521},
}

var curves = map[int]elliptic.Curve{256: elliptic.P256(), 384: elliptic.P384(), 521: elliptic.P521()}

func specOf(keyType engine.Text, bits engine.Int) (keySpec, error) {
	spec, known := keyTypes[string(keyType)]
	switch {
	case !known:
		return spec, engine.Invalid("key_type must be ed25519, ec or rsa")
	case spec.algorithm == "rsa":
		if spec.bits = cmp.Or(int(bits), defaultRSABits); spec.bits != 2048 && spec.bits != 3072 && spec.bits != 4096 && spec.bits != 8192 {
			return spec, engine.Invalid("key_bits of an RSA key must be 2048, 3072, 4096 or 8192")
		}
	case spec.algorithm == "ecdsa":
		if spec.bits = cmp.Or(spec.bits, int(bits), 256); curves[spec.bits] == nil {
			return spec, engine.Invalid("key_bits of an elliptic-curve key must be 256, 384 or 521")
		}
	}
	return spec, nil
}

// generate returns a new key. An RSA key takes seconds, so it is generated outside the transaction, and only a few at a time.
func (b *Backend) generate(c *engine.Call, spec keySpec) (crypto.Signer, error) {
	switch spec.algorithm {
	case "ed25519":
		seed := make([]byte, ed25519.SeedSize)
		_, err := io.ReadFull(c.Rand, seed)
		return ed25519.NewKeyFromSeed(seed), err
	case "ecdsa":
		return ecdsa.GenerateKey(curves[spec.bits], c.Rand)
	}
	return engine.Work(c, cpulimit.RSABits(spec.bits), cpulimit.GenerateRSA)
}
