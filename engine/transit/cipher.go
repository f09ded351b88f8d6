package transit

import (
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/hmac"
	"crypto/rsa"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"io"

	"github.com/conclave-secrets/conclave/engine"
)

// A padding is the padding_scheme of RSA encryption; "": oaep.
type padding string

const (
	oaep     = "oaep"
	pkcs1v15 = "pkcs1v15"
)

// checkCipher checks that the key encrypts, and that the parameters apply to its type.
func (k *key) checkCipher(it item, pad padding) error {
	switch t := k.kind(); {
	case !t.encrypts():
		return engine.Invalid("message encryption not supported for key type %s: use an AES, ChaCha20 or RSA key", k.Type)
	case pad != "" && pad != oaep && pad != pkcs1v15:
		return engine.Invalid("padding_scheme is oaep or pkcs1v15")
	case t.aead == nil && len(it.AssociatedData) > 0:
		return engine.Invalid("an RSA key cannot authenticate associated_data: leave it out, or use an AES key")
	}
	return k.checkContext(it.Context)
}

// aead returns the cipher of version n and, for a convergent key, the key from which its nonces are computed.
func (k *key) aead(n int64, context secret) (aead cipher.AEAD, nonceKey []byte, err error) {
	t, material := k.kind(), []byte(k.at(n).Material)
	if k.Derived {
		if material, err = k.at(n).derive(context, t.bytes+sha256.Size); err != nil {
			return nil, nil, err
		}
		material, nonceKey = material[:t.bytes], material[t.bytes:]
	}
	aead, err = t.aead(material)
	return aead, nonceKey, err
}

// convergentNonce is Vault's, except that it also depends on associated data. Two tags under one nonce would reveal the
// authentication key.
func convergentNonce(nonceKey []byte, it item, size int) (nonce []byte, err error) {
	if len(it.AssociatedData) > 0 {
		if nonceKey, err = hkdf.Key(sha256.New, nonceKey, nil, string(it.AssociatedData), sha256.Size); err != nil {
			return nil, err
		}
	}
	mac := hmac.New(sha256.New, nonceKey)
	mac.Write(it.Plaintext)
	return mac.Sum(nil)[:size], nil
}

// encrypt encrypts the item's plaintext with its key version.
func (k *key) encrypt(rand io.Reader, it item, pad padding) (result, error) {
	n, err := k.forWriting(int64(it.KeyVersion))
	if err == nil {
		err = k.checkCipher(it, pad)
	}
	switch {
	case err != nil:
		return result{}, err
	case len(it.Plaintext) > maxBytes:
		return result{}, engine.Invalid("the plaintext is longer than %d bytes: encrypt it yourself, with a key from datakey/plaintext/", maxBytes)
	case len(it.AssociatedData) > maxBytes:
		return result{}, engine.Invalid("associated_data is longer than %d bytes: send a hash of it", maxBytes)
	}
	var sealed []byte
	if k.kind().aead != nil {
		sealed, err = k.seal(rand, n, it)
	} else {
		sealed, err = k.encryptRSA(rand, n, it.Plaintext, pad)
	}
	if err != nil {
		return result{}, err
	}
	return result{Ciphertext: versioned(n, base64.StdEncoding, sealed), KeyVersion: n}, nil
}

func (k *key) seal(rand io.Reader, n int64, it item) ([]byte, error) {
	aead, nonceKey, err := k.aead(n, it.Context)
	if err != nil {
		return nil, err
	}
	var nonce []byte
	if k.Convergent {
		nonce, err = convergentNonce(nonceKey, it, aead.NonceSize())
	} else {
		nonce, err = generate(rand, aead.NonceSize())
	}
	if err != nil {
		return nil, err
	}
	return aead.Seal(nonce, nonce, it.Plaintext, it.AssociatedData), nil
}

func (k *key) encryptRSA(rand io.Reader, n int64, plaintext secret, pad padding) (sealed []byte, err error) {
	public, err := k.public(n, nil)
	if err != nil {
		return nil, err
	}
	if pad == pkcs1v15 {
		//lint:ignore SA1019 Vault offers it, for peers that have no OAEP
		sealed, err = rsa.EncryptPKCS1v15(rand, public.(*rsa.PublicKey), plaintext)
	} else {
		sealed, err = rsa.EncryptOAEP(sha256.New(), rand, public.(*rsa.PublicKey), plaintext, nil)
	}
	if errors.Is(err, rsa.ErrMessageTooLong) {
		return nil, engine.Invalid("the plaintext is too long for a key of type %s: encrypt it yourself, with a key from datakey/plaintext/", k.Type)
	}
	return sealed, err
}

var (
	errTruncated = engine.Invalid("invalid ciphertext: it is too short; see that it was stored whole")
	errForged    = engine.Invalid("cipher: message authentication failed: the ciphertext was changed, or made with another key or other associated_data")
)

// decrypt returns the plaintext of the item's ciphertext, which is not nil even if it is empty.
func (k *key) decrypt(it item, pad padding) (secret, error) {
	if it.Ciphertext == "" {
		return nil, engine.Invalid("missing ciphertext to decrypt")
	}
	if err := k.checkCipher(it, pad); err != nil {
		return nil, err
	}
	n, sealed, err := k.parse("ciphertext", it.Ciphertext, base64.StdEncoding)
	if err != nil {
		return nil, err
	}
	if k.kind().aead == nil {
		return k.decryptRSA(n, sealed, pad)
	}
	aead, _, err := k.aead(n, it.Context)
	if err != nil {
		return nil, err
	}
	if len(sealed) < aead.NonceSize()+aead.Overhead() {
		return nil, errTruncated
	}
	plaintext, err := aead.Open(secret{}, sealed[:aead.NonceSize()], sealed[aead.NonceSize():], it.AssociatedData)
	if err != nil {
		return nil, errForged
	}
	return plaintext, nil
}

func (k *key) decryptRSA(n int64, sealed []byte, pad padding) (plaintext secret, err error) {
	parsed, err := k.private(n, nil)
	if err != nil {
		return nil, err
	}
	switch private := parsed.(*rsa.PrivateKey); {
	case len(sealed) < private.Size():
		return nil, errTruncated
	case pad == pkcs1v15:
		//lint:ignore SA1019 Vault may have made such ciphertexts
		plaintext, err = rsa.DecryptPKCS1v15(nil, private, sealed)
	default:
		plaintext, err = rsa.DecryptOAEP(sha256.New(), nil, private, sealed, nil)
	}
	if err != nil {
		return nil, engine.Invalid("failed to RSA decrypt the ciphertext: it was changed, or made with another key or padding_scheme")
	}
	return append(secret{}, plaintext...), nil
}
