package auto

import (
	"context"
	"crypto/aes"
	"crypto/cipher"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/conclave-secrets/conclave/internal/plain"
	"github.com/conclave-secrets/conclave/internal/redact"
	"github.com/conclave-secrets/conclave/seal"
)

// A KeyFile is a Keeper whose key lies in a file: 32 random bytes, or these in base64 or hex. The file is read each time, so
// it can lie on a device that is only there while the machine starts.
type KeyFile string

// errOtherKey: the file has another key than that which wrapped the copy.
var errOtherKey = errors.New("it has another key than the one with which this node has sealed its copy of the root key")

// Check tells what is wrong with the file.
func (f KeyFile) Check() error {
	key, err := f.read()
	key.Wipe()
	return err
}

// Wrap implements Keeper.
func (f KeyFile) Wrap(_ context.Context, key redact.Bytes) ([]byte, error) {
	aead, err := f.cipher()
	if err != nil {
		return nil, err
	}
	return aead.Seal(nil, nil, key.Expose(), nil), nil
}

// Unwrap implements Keeper.
func (f KeyFile) Unwrap(_ context.Context, wrapped []byte) (redact.Bytes, error) {
	aead, err := f.cipher()
	if err != nil {
		return redact.Bytes{}, err
	}
	key, err := aead.Open(nil, nil, wrapped, nil)
	if err != nil {
		return redact.Bytes{}, fmt.Errorf("%s: %w", string(f), errOtherKey)
	}
	return redact.New(key), nil
}

func (f KeyFile) cipher() (cipher.AEAD, error) {
	key, err := f.read()
	if err != nil {
		return nil, err
	}
	defer key.Wipe()
	block, err := aes.NewCipher(key.Expose())
	if err != nil {
		return nil, err
	}
	return cipher.NewGCMWithRandomNonce(block)
}

// read returns the key. The caller wipes it.
func (f KeyFile) read() (key redact.Bytes, err error) {
	from, err := os.Open(string(f))
	if err != nil {
		return redact.Bytes{}, err // it names the file
	}
	defer func() { err = errors.Join(err, from.Close()) }()
	const most = 4 * seal.CopyKeySize // in UTF-16 with a mark, the digits of hex take most
	raw, err := io.ReadAll(io.LimitReader(from, most+8))
	if err != nil {
		return redact.Bytes{}, fmt.Errorf("%s: %w", string(f), err)
	}
	defer redact.Wipe(raw)
	if len(raw) == seal.CopyKeySize {
		return redact.New(append([]byte(nil), raw...)), nil
	}
	if text, err := plain.Text(raw); err == nil {
		line := strings.TrimSpace(text)
		for _, decode := range []func(string) ([]byte, error){hex.DecodeString, base64.StdEncoding.DecodeString, base64.RawURLEncoding.DecodeString} {
			if key, err := decode(line); err == nil && len(key) == seal.CopyKeySize {
				return redact.New(key), nil
			}
		}
	}
	return redact.Bytes{}, fmt.Errorf("%s has no key: it must hold 32 random bytes, as from 'openssl rand -base64 32'", string(f))
}
