package pki

import (
	"cmp"
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rsa"
	"crypto/x509"
	"fmt"
	"io"
	"slices"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/runtime/cpulimit"
)

// A keySpec is the algorithm and size of a key.
type keySpec struct {
	Type string // rsa, ec or ed25519; in a role also any
	Bits int    // 0 for ed25519 and any
}

const anyKey = "any"

var curves = map[int]elliptic.Curve{224: elliptic.P224(), 256: elliptic.P256(), 384: elliptic.P384(), 521: elliptic.P521()}

// newKeySpec applies Vault's defaults, and rejects weak and unknown keys.
func newKeySpec(kind engine.Text, size engine.Int) (keySpec, error) {
	switch bits := int(size); cmp.Or(kind, "rsa") {
	case "rsa":
		if bits = cmp.Or(bits, minRSABits); !slices.Contains([]int{2048, 3072, 4096, 8192}, bits) {
			return keySpec{}, engine.Invalid("key_bits of an RSA key must be 2048, 3072, 4096 or 8192; smaller keys are unsafe")
		}
		return keySpec{"rsa", bits}, nil
	case "ec":
		if bits = cmp.Or(bits, 256); curves[bits] == nil {
			return keySpec{}, engine.Invalid("key_bits of an EC key must be 224, 256, 384 or 521")
		}
		return keySpec{"ec", bits}, nil
	case "ed25519":
		return keySpec{Type: "ed25519"}, nil
	}
	return keySpec{}, engine.Invalid("key_type must be rsa, ec or ed25519")
}

// The sizes of RSA keys that are accepted. Larger ones take too long to verify.
const minRSABits, maxRSABits = 2048, 8192

// specOf describes a key that a client has sent, and rejects a weak one.
func specOf(key crypto.PublicKey) (keySpec, error) {
	switch k := key.(type) {
	case *rsa.PublicKey:
		if bits := k.N.BitLen(); bits < minRSABits || bits > maxRSABits {
			return keySpec{}, engine.Invalid("the RSA key has %d bits: use one with %d to %d", bits, minRSABits, maxRSABits)
		}
		if k.E < 1<<16+1 {
			return keySpec{}, engine.Invalid("the RSA key's public exponent is below 65537: generate a new key")
		}
		return keySpec{"rsa", k.N.BitLen()}, nil
	case *ecdsa.PublicKey:
		return keySpec{"ec", k.Params().BitSize}, nil
	case ed25519.PublicKey:
		return keySpec{Type: "ed25519"}, nil
	}
	return keySpec{}, engine.Invalid("the key is not an RSA, EC or Ed25519 key")
}

func (s keySpec) generate(c *engine.Call) (crypto.Signer, error) {
	switch s.Type {
	case "rsa":
		return engine.Work(c, cpulimit.RSABits(s.Bits), cpulimit.GenerateRSA)
	case "ed25519":
		seed, err := random(c, ed25519.SeedSize)
		if err != nil {
			return nil, err
		}
		return ed25519.NewKeyFromSeed(seed), nil
	}
	for { // ecdsa.GenerateKey ignores its source of randomness
		scalar, err := random(c, (s.Bits+7)/8)
		if err != nil {
			return nil, err
		}
		scalar[0] >>= 8*len(scalar) - s.Bits
		if key, err := ecdsa.ParseRawPrivateKey(curves[s.Bits], scalar); err == nil { // otherwise it is not below the curve's order
			return key, nil
		}
	}
}

func random(c *engine.Call, n int) ([]byte, error) {
	p := make([]byte, n)
	if _, err := io.ReadFull(c.Rand, p); err != nil {
		return nil, fmt.Errorf("reading random bytes: %w", err)
	}
	return p, nil
}

// deterministic signs with ECDSA as in RFC 6979, so that all nodes build the same bytes for one CRL number.
type deterministic struct{ crypto.Signer }

func (d deterministic) Sign(random io.Reader, digest []byte, opts crypto.SignerOpts) ([]byte, error) {
	if _, ec := d.Signer.(*ecdsa.PrivateKey); ec {
		random = nil
	}
	return d.Signer.Sign(random, digest, opts)
}

func sameKey(a, b crypto.PublicKey) bool {
	key, ok := a.(interface{ Equal(crypto.PublicKey) bool })
	return ok && key.Equal(b)
}

// signatureOptions select the signature algorithm of an RSA key. Other keys have only one.
type signatureOptions struct {
	SignatureBits engine.Int  `json:"signature_bits" doc:"hash size for RSA signatures: 256 (default), 384 or 512"`
	UsePSS        engine.Bool `json:"use_pss" doc:"use PSS instead of PKCS #1 v1.5 for RSA signatures"`
}

var rsaAlgorithms = map[signatureOptions]x509.SignatureAlgorithm{
	{256, false}: x509.SHA256WithRSA, {384, false}: x509.SHA384WithRSA, {512, false}: x509.SHA512WithRSA,
	{256, true}: x509.SHA256WithRSAPSS, {384, true}: x509.SHA384WithRSAPSS, {512, true}: x509.SHA512WithRSAPSS,
}

// algorithm returns the algorithm for a signing key; 0: the key's default.
func (o signatureOptions) algorithm(key crypto.PublicKey) (x509.SignatureAlgorithm, error) {
	o.SignatureBits = cmp.Or(o.SignatureBits, 256)
	algorithm, known := rsaAlgorithms[o]
	if !known {
		return 0, engine.Invalid("signature_bits must be 256, 384 or 512")
	}
	if _, isRSA := key.(*rsa.PublicKey); !isRSA {
		return 0, nil
	}
	return algorithm, nil
}
