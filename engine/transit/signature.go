package transit

import (
	"cmp"
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/rsa"
	_ "crypto/sha1" // registers the hash function
	_ "crypto/sha3" // likewise
	_ "crypto/sha512"
	"encoding/base64"
	"errors"
	"io"
	"math/big"
	"strconv"
	"strings"

	"github.com/cloudflare/circl/sign"

	"github.com/conclave-secrets/conclave/engine"
)

var hashes = map[string]crypto.Hash{
	"none": 0, "sha1": crypto.SHA1,
	"sha2-224": crypto.SHA224, "sha2-256": crypto.SHA256, "sha2-384": crypto.SHA384, "sha2-512": crypto.SHA512,
	"sha3-224": crypto.SHA3_224, "sha3-256": crypto.SHA3_256, "sha3-384": crypto.SHA3_384, "sha3-512": crypto.SHA3_512,
}

// schemeFields select the variant of a signature. Those for another type of key are ignored, because clients such as cosign send
// them for all types.
type schemeFields struct {
	Prehashed  engine.Bool `json:"prehashed" doc:"input is the hash of the data; for Ed25519 that selects Ed25519ph, which needs sha2-512"`
	Algorithm  string      `json:"signature_algorithm" doc:"for RSA: pss (the default) or pkcs1v15"`
	Marshaling string      `json:"marshaling_algorithm" doc:"asn1 (the default), or jws: URL-safe base64, and for ECDSA r and s without ASN.1"`
	SaltLength engine.Text `json:"salt_length" doc:"for pss: auto (the default), hash, or a number of bytes"`
	Purpose    secret      `json:"signature_context" doc:"for Ed25519 and ML-DSA: up to 255 bytes in base64 that separate uses of the key"`
}

// A scheme is schemeFields after validation.
type scheme struct {
	hash      crypto.Hash
	prehashed bool
	pss       *rsa.PSSOptions // nil: PKCS #1 v1.5
	jws       bool
	context   string
}

func (f schemeFields) scheme(k *key, hash crypto.Hash) (*scheme, error) {
	s := &scheme{hash: hash, prehashed: bool(f.Prehashed), jws: f.Marshaling == "jws", context: string(f.Purpose)}
	switch t := k.kind(); {
	case !t.signs():
		return nil, engine.Invalid("key type %s does not support signing: use an Ed25519, ECDSA, RSA or ML-DSA key, or hmac/", k.Type)
	case f.Marshaling != "" && f.Marshaling != "asn1" && !s.jws:
		return nil, engine.Invalid("marshaling_algorithm is asn1 or jws")
	case len(s.context) > 255 || s.context != "" && t.usesDER():
		return nil, engine.Invalid("signature_context is for Ed25519 and ML-DSA keys, and has at most 255 bytes")
	case t.usesDER() && hash == 0 && (!s.prehashed || f.Algorithm != pkcs1v15):
		return nil, engine.Invalid("hash_algorithm=none requires both prehashed=true and signature_algorithm=pkcs1v15")
	case t.edwards && s.prehashed && hash != crypto.SHA512:
		return nil, engine.Invalid("prehashed selects Ed25519ph, which needs hash_algorithm=sha2-512: send that, or the data itself")
	case t.lattice != nil && s.prehashed:
		return nil, engine.Invalid("an ML-DSA key signs the data itself: leave out prehashed")
	case t.rsaBits == 0 || f.Algorithm == pkcs1v15:
		return s, nil
	case f.Algorithm != "" && f.Algorithm != "pss":
		return nil, engine.Invalid("signature_algorithm is pss or pkcs1v15")
	}
	length := strings.ToLower(cmp.Or(string(f.SaltLength), "auto"))
	salt, known := map[string]int{"auto": rsa.PSSSaltLengthAuto, "hash": rsa.PSSSaltLengthEqualsHash}[length]
	if !known {
		var err error
		longest := k.kind().rsaBits/8 - 2 - hash.Size()
		if salt, err = strconv.Atoi(length); err != nil || salt < rsa.PSSSaltLengthEqualsHash || salt > longest {
			return nil, engine.Invalid("salt_length is auto, hash, or a number up to %d", longest)
		}
	}
	s.pss = &rsa.PSSOptions{SaltLength: salt}
	return s, nil
}

func (s *scheme) encoding() *base64.Encoding {
	if s.jws {
		return base64.RawURLEncoding
	}
	return base64.StdEncoding
}

// message returns what the algorithm takes: the input, or its hash.
func (s *scheme) message(t kind, input []byte) ([]byte, error) {
	switch {
	case s.prehashed && (len(input) == 0 || s.hash != 0 && t.curve == nil && len(input) != s.hash.Size()):
		// ECDSA takes any length, because Vault's clients do not name the hash function for it.
		return nil, engine.Invalid("with prehashed, input must be a hash by hash_algorithm, and its length differs: send the raw hash in base64, not its hex form")
	case s.prehashed && t.curve != nil && len(input) > crypto.SHA512.Size():
		return nil, engine.Invalid("with prehashed, input must be a hash, but it is longer than any: leave out prehashed")
	case s.prehashed || !t.usesDER():
		return input, nil
	}
	h := s.hash.New()
	h.Write(input)
	return h.Sum(nil), nil
}

func (s *scheme) edwardsOptions() *ed25519.Options {
	if s.prehashed {
		return &ed25519.Options{Hash: crypto.SHA512, Context: s.context}
	}
	return &ed25519.Options{Context: s.context}
}

func scalarBytes(public *ecdsa.PublicKey) int { return (public.Params().BitSize + 7) / 8 }

var errScheme = errors.New("the key has no signature algorithm")

func (s *scheme) sign(rand io.Reader, private crypto.PrivateKey, message []byte) (signature []byte, err error) {
	switch private := private.(type) {
	case ed25519.PrivateKey:
		return private.Sign(nil, message, s.edwardsOptions())
	case sign.PrivateKey:
		return private.Scheme().Sign(private, message, &sign.SignatureOpts{Context: s.context}), nil
	case *ecdsa.PrivateKey:
		if !s.jws {
			return ecdsa.SignASN1(rand, private, message)
		}
		r, s, err := ecdsa.Sign(rand, private, message)
		if err != nil {
			return nil, err
		}
		size := scalarBytes(&private.PublicKey)
		return append(r.FillBytes(make([]byte, size)), s.FillBytes(make([]byte, size))...), nil
	case *rsa.PrivateKey:
		if s.pss != nil {
			return rsa.SignPSS(rand, private, s.hash, message, s.pss)
		}
		if signature, err = rsa.SignPKCS1v15(nil, private, s.hash, message); errors.Is(err, rsa.ErrMessageTooLong) {
			return nil, engine.Invalid("input is too long for hash_algorithm=none: send a hash")
		}
		return signature, err
	}
	return nil, errScheme
}

func (s *scheme) verify(public crypto.PublicKey, message, signature []byte) bool {
	switch public := public.(type) {
	case ed25519.PublicKey:
		return ed25519.VerifyWithOptions(public, message, signature, s.edwardsOptions()) == nil
	case sign.PublicKey:
		return len(signature) == public.Scheme().SignatureSize() && public.Scheme().Verify(public, message, signature, &sign.SignatureOpts{Context: s.context})
	case *ecdsa.PublicKey:
		if !s.jws {
			return ecdsa.VerifyASN1(public, message, signature)
		}
		size := scalarBytes(public)
		return len(signature) == 2*size && ecdsa.Verify(public, message, new(big.Int).SetBytes(signature[:size]), new(big.Int).SetBytes(signature[size:]))
	case *rsa.PublicKey:
		if s.pss != nil {
			return rsa.VerifyPSS(public, s.hash, message, signature, s.pss) == nil
		}
		return rsa.VerifyPKCS1v15(public, s.hash, message, signature) == nil
	}
	return false
}
