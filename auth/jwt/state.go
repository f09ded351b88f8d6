package jwt

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/base64"
	"encoding/json"
	"io"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/auth"
	"github.com/conclave-secrets/conclave/engine"
)

// pending is a login between oidc/auth_url and its callback. It is not stored: it is encrypted in the state parameter, so that
// any node can complete it and unauthenticated clients cannot fill the store. Only a successful login writes a record, which
// prevents replay of its state.
type pending struct {
	id string // random; the key and the nonce are derived from it

	Role     string `json:"r"`
	Client   string `json:"c"`           // hash of client_nonce, the provider and the client id
	Until    int64  `json:"t"`           // by the wall clock
	Redirect string `json:"u,omitempty"` // of a login in a browser
	// Proof is needed to get the tokens from the provider: the PKCE verifier, or the device code.
	Proof engine.Secret `json:"p"`
}

const (
	// loginTimeout is how long a user has to sign in.
	loginTimeout = 15 * time.Minute
	// usedStateTTL is how long a used state is remembered. It allows for clock skew between nodes.
	usedStateTTL  = 4 * loginTimeout
	maxStateBytes = 8 << 10
)

var base64url = base64.RawURLEncoding.Strict()

func digest(text string) string {
	sum := sha256.Sum256([]byte(text))
	return base64url.EncodeToString(sum[:])
}

func randomString(random io.Reader, bytes int) (string, error) {
	p := make([]byte, bytes)
	_, err := io.ReadFull(random, p)
	return base64url.EncodeToString(p), err
}

// binding ties a login to the client that has begun it, and to the provider that it was begun with.
func (f *config) binding(clientNonce engine.Text) string {
	return digest(strings.Join([]string{f.Discovery, f.ClientID, string(clientNonce)}, "\x00"))[:22]
}

func (p *pending) nonce() string { return digest("nonce " + p.id) }

// cipher uses a key that is unique to this login, so its nonce can be zero.
func (p *pending) cipher(tx engine.Tx) (cipher.AEAD, []byte, error) {
	secret, err := tx.Hash("key of the state " + p.id)
	if err != nil {
		return nil, nil, err
	}
	key := sha256.Sum256([]byte(secret))
	block, err := aes.NewCipher(key[:])
	if err != nil {
		return nil, nil, err
	}
	aead, err := cipher.NewGCM(block)
	return aead, make([]byte, 12), err
}

// seal assigns the login's id, and returns its encrypted state.
func (p *pending) seal(c *engine.Call) (state string, err error) {
	if p.id, err = randomString(c.Rand, 18); err != nil {
		return "", err
	}
	aead, nonce, err := p.cipher(c)
	if err != nil {
		return "", err
	}
	text, err := engine.MarshalJSON(p)
	return p.id + "." + base64url.EncodeToString(aead.Seal(nil, nonce, text, nil)), err
}

// resume decrypts a state that this mount issued to this client. It rejects one that has expired or was used.
func resume(tx engine.Tx, f *config, state, clientNonce engine.Text, now time.Time) (*pending, error) {
	id, sealed, _ := strings.Cut(string(state), ".")
	raw, err := base64url.DecodeString(sealed[:min(len(sealed), maxStateBytes)])
	if err != nil || len(id) != 24 {
		return nil, stale("the state is malformed")
	}
	p := &pending{id: id}
	aead, nonce, err := p.cipher(tx)
	if err != nil {
		return nil, err
	}
	text, err := aead.Open(nil, nonce, raw, nil)
	switch {
	case err != nil || json.Unmarshal(text, p) != nil:
		return nil, stale("the state belongs to another mount")
	case now.Unix() > p.Until:
		return nil, stale("the state has expired")
	case subtle.ConstantTimeCompare([]byte(p.Client), []byte(f.binding(clientNonce))) != 1:
		return nil, stale("the state belongs to another client, or the provider was changed")
	}
	spent, err := tx.Record(p.path())
	if err == nil && spent != nil {
		err = stale("the state was used before")
	}
	return p, err
}

func stale(why string) error {
	return &auth.CredentialError{Kind: auth.Invalid, Text: "this login has expired, was used, or was begun elsewhere: begin it again", Why: why}
}

func (p *pending) path() engine.Path { return engine.Path{"spent", p.id} }

// spend marks the state as used, in the token's batch. resume has guarded the record, so only one of two requests with the same
// state succeeds.
func (p *pending) spend(tx engine.Tx) error {
	value, err := engine.EncodeJSON(true)
	if err != nil {
		return err
	}
	return tx.PutExpiring(p.path(), value, usedStateTTL)
}
