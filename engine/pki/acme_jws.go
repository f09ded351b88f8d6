package pki

import (
	"cmp"
	"crypto"
	"crypto/subtle"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/go-jose/go-jose/v4"

	"github.com/conclave-secrets/conclave/engine"
)

// A nonce is an expiry, random bytes and their MAC, so issuing one stores nothing and any node can check it. Using one stores a record
// until it has expired, in the same commit as the request's effect.

const (
	nonceLifetime = 15 * time.Minute
	nonceMemory   = time.Hour // longer, in case the clocks are corrected
	macDigits     = 32
)

func nonceMAC(c *engine.Call, text string) (string, error) {
	mac, err := c.Hash("acme nonce " + text)
	return mac[:min(len(mac), macDigits)], err
}

func newNonce(c *engine.Call) (string, error) {
	id, err := newID(c)
	if err != nil {
		return "", err
	}
	text := fmt.Sprintf("%016x%s", wall(c).Add(nonceLifetime).Unix(), id)
	mac, err := nonceMAC(c, text)
	return text + mac, err
}

var errNonce = newProblem("badNonce", "the nonce is invalid, expired or used: retry with the one in this response")

func useNonce(c *engine.Call, nonce string) error {
	const timeDigits, textDigits = 16, 48
	if len(nonce) <= textDigits {
		return errNonce
	}
	mac, err := nonceMAC(c, nonce[:textDigits])
	if err != nil {
		return err
	}
	expires, _ := strconv.ParseInt(nonce[:timeDigits], 16, 64)
	left := time.Unix(expires, 0).Sub(wall(c))
	if subtle.ConstantTimeCompare([]byte(mac), []byte(nonce[textDigits:])) != 1 || left < 0 || left > nonceMemory {
		return errNonce
	}
	path := engine.Path{"acme", "nonce", nonce[timeDigits:textDigits]}
	if used, err := c.Record(path); err != nil || used != nil {
		return cmp.Or[error](err, errNonce)
	}
	return c.PutExpiring(path, indexValue, nonceMemory)
}

// flattenedJWS is the only serialization that ACME allows.
type flattenedJWS struct {
	Protected string `json:"protected" limit:"1MiB" doc:"the protected header of the JWS"`
	Payload   string `json:"payload" limit:"1MiB" doc:"the payload of the JWS"`
	Signature string `json:"signature" secret:"true" doc:"the signature of the JWS"`
}

const maxJWSBytes = 64 << 10

var (
	accountAlgorithms = []jose.SignatureAlgorithm{jose.RS256, jose.RS384, jose.RS512, jose.PS256, jose.PS384, jose.PS512, jose.ES256, jose.ES384, jose.ES512,
		jose.EdDSA}
	eabAlgorithms = []jose.SignatureAlgorithm{jose.HS256, jose.HS384, jose.HS512}
)

// parse reads a JWS that is meant for url. It does not verify it.
func (f flattenedJWS) parse(url string, algorithms []jose.SignatureAlgorithm) (*jose.JSONWebSignature, jose.Header, error) {
	if len(f.Protected)+len(f.Payload)+len(f.Signature) > maxJWSBytes {
		return nil, jose.Header{}, malformed("the request is larger than %d bytes", maxJWSBytes)
	}
	jws, err := jose.ParseSignedCompact(f.Protected+"."+f.Payload+"."+f.Signature, algorithms)
	if _, ok := errors.AsType[*jose.ErrUnexpectedSignatureAlgorithm](err); ok {
		p := newProblem("badSignatureAlgorithm", "the JWS must use one of %v", algorithms)
		p.algorithms = algorithms
		return nil, jose.Header{}, p
	} else if err != nil {
		return nil, jose.Header{}, malformed("the request is not a JWS in the flattened JSON serialization")
	}
	header := jws.Signatures[0].Protected
	if sent, _ := header.ExtraHeaders["url"].(string); sent != url {
		return nil, header, newProblem("unauthorized", "the url in the JWS differs from the request's, whose address is path in the mount's config/cluster")
	}
	return jws, header, nil
}

var errSignature = malformed("the signature of the JWS is invalid")

// verifyWithOwnKey verifies a JWS with the key in its header.
func verifyWithOwnKey(jws *jose.JSONWebSignature, header jose.Header) ([]byte, error) {
	if header.JSONWebKey == nil || header.KeyID != "" {
		return nil, malformed("the JWS must have either jwk or kid")
	}
	if _, err := specOf(header.JSONWebKey.Key); err != nil {
		return nil, asProblem("badPublicKey", err)
	}
	payload, err := jws.Verify(header.JSONWebKey.Key)
	if err != nil {
		return nil, errSignature
	}
	return payload, nil
}

func thumbprint(key crypto.PublicKey) (string, error) {
	sum, err := (&jose.JSONWebKey{Key: key}).Thumbprint(crypto.SHA256)
	if err != nil {
		return "", newProblem("badPublicKey", "the key has no JWK thumbprint")
	}
	return base64.RawURLEncoding.EncodeToString(sum), nil
}

// A signedRequest is an ACME request whose signature and nonce are valid.
type signedRequest struct {
	*directory
	requestURL string
	payload    []byte // empty: POST-as-GET
	key        crypto.PublicKey
	account    *account // nil: the request has its key instead of an account
}

func (d *directory) verify(q *acmeRequest) (*signedRequest, error) {
	s := &signedRequest{directory: d, requestURL: d.url + q.Resource}
	jws, header, err := q.parse(s.requestURL, accountAlgorithms)
	if err != nil {
		return nil, err
	}
	if header.JSONWebKey != nil || header.KeyID == "" {
		if s.payload, err = verifyWithOwnKey(jws, header); err != nil {
			return nil, err
		}
		s.key = header.JSONWebKey.Key
		return s, useNonce(d.c, header.Nonce)
	}
	if s.account, err = loadByID[account](d.c, accountPath, strings.TrimPrefix(header.KeyID, d.url+"account/")); err != nil {
		return nil, err
	}
	if s.account == nil || s.account.Directory != d.path {
		return nil, errNoAccount
	}
	if s.key, err = s.account.publicKey(); err != nil {
		return nil, err
	}
	if s.payload, err = jws.Verify(s.key); err != nil {
		return nil, errSignature
	}
	if err := d.checkAccount(s.account); err != nil {
		return nil, err
	}
	return s, useNonce(d.c, header.Nonce)
}

func (s *signedRequest) decode(v any) error {
	if json.Unmarshal(s.payload, v) != nil {
		return malformed("the payload is not the JSON object that this resource takes")
	}
	return nil
}
