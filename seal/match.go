package seal

import (
	"crypto/hkdf"
	"crypto/sha256"
	"errors"
	"fmt"

	//lint:ignore SA1019 released scanners match secrets with this function
	"github.com/cloudflare/circl/oprf"

	"github.com/conclave-secrets/conclave/internal/secret/redact"
)

// To match leaked values with stored ones, every unsealed node has the same key of an oblivious pseudorandom
// function (RFC 9497, mode OPRF, suite ristretto255-SHA512):
//
//	seed = HKDF-SHA256(id key, info = matchLabel), 32 bytes
//	key  = DeriveKeyPair(seed, matchInfo)
//
// The id key survives rotations and rekeys, so outputs never change.
//
// Ristretto255, because circl says that its arithmetic for P-256 is not constant time in the key. It is also the
// faster one here: a stored value takes 82 µs, and 203 µs with P-256.
const (
	matchLabel = "conclave: the key that matches leaked values, version 1"
	matchInfo  = "conclave match"
)

const (
	// BlindedSize is the size of Evaluate's input and output, in bytes.
	BlindedSize = 32
	// OutputSize is the size of an output, in bytes.
	OutputSize = 64
)

// ErrBlinded means that the input is not a valid blinded value.
var ErrBlinded = errors.New("not a ristretto255 element, or the identity element")

// match calls use with the OPRF server, which does not expose its key.
func (b *Barrier) match(use func(*oprf.Server) ([]byte, error)) ([]byte, error) {
	b.mu.RLock()
	defer b.mu.RUnlock()
	if err := b.usable(); err != nil {
		return nil, err
	}
	if m := b.keys.matcher.Load(); m != nil {
		return use(m)
	}
	seed, err := hkdf.Key(sha256.New, b.keys.keyring.id, nil, matchLabel, sha256.Size)
	if err != nil {
		return nil, fmt.Errorf("deriving the key that matches values: %w", err)
	}
	defer redact.Wipe(seed)
	key, err := oprf.DeriveKey(oprf.SuiteRistretto255, oprf.BaseMode, seed, []byte(matchInfo))
	if err != nil {
		return nil, fmt.Errorf("deriving the key that matches values: %w", err)
	}
	m := oprf.NewServer(oprf.SuiteRistretto255, key)
	b.keys.matcher.Store(&m)
	return use(&m)
}

// Evaluate applies the OPRF to a value that the client has blinded, without learning anything about the value. The client
// unblinds the result to get the output. Errors: ErrSealed, ErrBlinded.
func (b *Barrier) Evaluate(blinded []byte) ([]byte, error) {
	element := oprf.SuiteRistretto255.Group().NewElement()
	if len(blinded) != BlindedSize || element.UnmarshalBinary(blinded) != nil || element.IsIdentity() {
		return nil, ErrBlinded
	}
	return b.match(func(m *oprf.Server) ([]byte, error) {
		evaluated, err := m.Evaluate(&oprf.EvaluationRequest{Elements: []oprf.Blinded{element}})
		if err != nil {
			return nil, fmt.Errorf("evaluating a blinded value: %w", err)
		}
		return evaluated.Elements[0].MarshalBinaryCompress()
	})
}

// Output computes the OPRF output directly from value, which has at most 65,535 bytes. It equals what a client gets through
// Evaluate. The error may be ErrSealed.
func (b *Barrier) Output(value []byte) ([]byte, error) {
	return b.match(func(m *oprf.Server) ([]byte, error) { return m.FullEvaluate(value) })
}
