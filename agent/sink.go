package agent

import (
	"bytes"
	"context"
	"crypto/aes"
	"crypto/cipher"
	"crypto/ecdh"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/format/textfile"
)

// writeSinks writes the token to all sinks. Calls must not overlap.
func (a *agent) writeSinks(ctx context.Context) (err error) {
	a.token.mu.Lock()
	token := a.token.token
	a.token.mu.Unlock()
	if token.IsZero() {
		return nil
	}
	for _, sink := range a.config.Sinks {
		if _, failed := sink.write([]byte(token.Reveal())); failed != nil {
			err = errors.Join(err, fmt.Errorf("%s: %w", sink.Path, cause(failed)))
		}
	}
	for _, sink := range a.protected {
		if failed := sink.deliver(ctx, a.Client, token); failed != nil {
			err = errors.Join(err, fmt.Errorf("%s: %w", sink.Path, failed))
		}
	}
	return err
}

// A sinkState is a ProtectedSink with its progress. Each token is written once: its reader may delete the file, and a second
// wrapping token would hide that somebody else has used the first.
type sinkState struct {
	ProtectedSink
	peer    *ecdh.PublicKey // the reader's key, once it has been read
	token   client.Token
	text    []byte // token, wrapped and encrypted
	expires time.Time
	written bool
}

func (s *sinkState) deliver(ctx context.Context, c *client.Client, token client.Token) error {
	if s.token == token && s.written {
		return nil
	}
	if s.token != token || s.WrapTTL > 0 && time.Now().After(s.expires) {
		text, err := s.protect(ctx, c, token)
		if err != nil {
			return err
		}
		s.token, s.text, s.expires = token, text, time.Now().Add(s.WrapTTL/2)
	}
	_, err := s.write(s.text)
	s.written = err == nil
	return cause(err)
}

func (s *sinkState) protect(ctx context.Context, c *client.Client, token client.Token) (text []byte, err error) {
	if s.PublicKeyFile != "" && s.peer == nil {
		if s.peer, err = readPublicKey(s.PublicKeyFile); err != nil {
			return nil, fmt.Errorf("reading the public key in %s: %w", s.PublicKeyFile, err)
		}
	}
	text = []byte(token.Reveal())
	if s.WrapTTL > 0 {
		if text, err = wrapToken(ctx, c, token, s.WrapTTL); err != nil {
			return nil, err
		}
	}
	if s.peer != nil {
		return s.encrypt(text)
	}
	return text, nil
}

// wrapToken returns Vault's wrap_info object for a response with the field "token".
func wrapToken(ctx context.Context, c *client.Client, token client.Token, ttl time.Duration) ([]byte, error) {
	answer, err := c.Paths.Write(ctx, "sys/wrapping/wrap", map[string]string{"token": token.Reveal()}, client.PathOptions{WrapTTL: ttl})
	if err != nil {
		return nil, err
	}
	w := answer.Wrap
	if w == nil {
		return nil, errors.New("the response has no wrapping token")
	}
	return jsonLine(map[string]any{"token": w.Token.Reveal(), "accessor": w.Accessor, "ttl": int(w.TTL.Seconds()),
		"creation_time": w.CreatedAt, "creation_path": w.CreationPath, "wrapped_accessor": w.WrappedAccessor})
}

func jsonLine(v any) ([]byte, error) {
	text, err := json.Marshal(v)
	return append(text, '\n'), err
}

// An envelope is Vault Agent's format for an encrypted token. The reader's key file has only the first field.
type envelope struct {
	PublicKey  []byte `json:"curve25519_public_key"`
	Nonce      []byte `json:"nonce"`
	Ciphertext []byte `json:"encrypted_payload"`
}

func readPublicKey(name string) (*ecdh.PublicKey, error) {
	text, err := readInput(name)
	if err != nil {
		return nil, cause(err)
	}
	var file envelope
	if raw, err := textfile.Decode([]byte(text)); err != nil || json.Unmarshal(raw, &file) != nil || len(file.PublicKey) == 0 {
		return nil, errors.New("it is not a JSON object with curve25519_public_key")
	}
	return ecdh.X25519().NewPublicKey(file.PublicKey)
}

// encrypt uses X25519 with a new key, and AES-256-GCM.
func (s *sinkState) encrypt(text []byte) ([]byte, error) {
	own, err := ecdh.X25519().GenerateKey(rand.Reader)
	if err != nil {
		return nil, err
	}
	key, err := own.ECDH(s.peer)
	if err == nil && s.DeriveKey {
		keys := [][]byte{own.PublicKey().Bytes(), s.peer.Bytes()}
		slices.SortFunc(keys, bytes.Compare)
		key, err = hkdf.Key(sha256.New, key, keys[0], string(keys[1]), len(key))
	}
	if err != nil {
		return nil, err
	}
	block, err := aes.NewCipher(key)
	if err != nil {
		return nil, err
	}
	gcm, err := cipher.NewGCMWithRandomNonce(block)
	if err != nil {
		return nil, err
	}
	const nonceSize = 12
	sealed := gcm.Seal(nil, nil, text, []byte(s.AAD))
	return jsonLine(envelope{own.PublicKey().Bytes(), sealed[:nonceSize], sealed[nonceSize:]})
}
