package webhookdriver

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"strings"

	"github.com/conclave-secrets/conclave/engine"
)

// A webhook does not return values, so it stores a revision beside each, which it may log or show. A plain destination.Digest would let
// whoever sees it test guesses at the value, so the revision is that digest, encrypted. A digest is one AES block, and each name has its
// own key, so equal values under two names have unrelated revisions.
//
// It is deterministic, so that a repeated request which arrives late does not look like a change by somebody else.

// encrypted begins each encrypted revision. Earlier releases sent the plain digest.
const encrypted = "k1-"

// revisionOf returns what the webhook stores for a digest. Without a key, that is the digest.
func revisionOf(key engine.Secret, name, digest string) (string, error) {
	if key == "" {
		return digest, nil
	}
	block, ok := blockOf(digest)
	if !ok {
		return "", errors.New("encrypting a revision: the digest is not one block")
	}
	c, err := cipherOf(key, name)
	if err != nil {
		return "", err
	}
	c.Encrypt(block, block)
	return encrypted + hex.EncodeToString(block), nil
}

// digestOf is the inverse of revisionOf. It returns any other revision unchanged.
func digestOf(key engine.Secret, name, revision string) (string, error) {
	text, isEncrypted := strings.CutPrefix(revision, encrypted)
	block, ok := blockOf(text)
	if key == "" || !isEncrypted || !ok {
		return revision, nil
	}
	c, err := cipherOf(key, name)
	if err != nil {
		return "", err
	}
	c.Decrypt(block, block)
	return hex.EncodeToString(block), nil
}

func blockOf(text string) (_ []byte, ok bool) {
	block, err := hex.DecodeString(text)
	return block, err == nil && len(block) == aes.BlockSize
}

func cipherOf(key engine.Secret, name string) (cipher.Block, error) {
	mac := hmac.New(sha256.New, []byte(key))
	mac.Write([]byte(name))
	return aes.NewCipher(mac.Sum(nil))
}
