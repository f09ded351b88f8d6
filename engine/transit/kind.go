package transit

import (
	"crypto"
	"crypto/aes"
	"crypto/cipher"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rsa"
	"crypto/x509"
	"fmt"
	"io"

	"github.com/cloudflare/circl/sign"
	"github.com/cloudflare/circl/sign/mldsa/mldsa44"
	"github.com/cloudflare/circl/sign/mldsa/mldsa65"
	"github.com/cloudflare/circl/sign/mldsa/mldsa87"
	"golang.org/x/crypto/chacha20poly1305"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/runtime/cpulimit"
)

// A kind is a type of key. At most one of aead, edwards, curve, rsaBits and lattice is set; the type hmac has none.
type kind struct {
	number int // in Vault's backups
	bytes  int // of the random material or seed

	aead    func(key []byte) (cipher.AEAD, error)
	edwards bool
	curve   elliptic.Curve
	rsaBits int
	lattice sign.Scheme
}

const (
	defaultKind = "aes256-gcm96"
	hmacKind    = "hmac"
	// mldsaKind is Vault's name for the kinds that begin with it. It sends their ending as parameter_set.
	mldsaKind = "ml-dsa"

	minHMACBytes, maxHMACBytes = 32, 512
)

var kinds = map[string]kind{
	defaultKind:         {number: 0, bytes: 32, aead: gcm},
	"aes128-gcm96":      {number: 8, bytes: 16, aead: gcm},
	"chacha20-poly1305": {number: 5, bytes: chacha20poly1305.KeySize, aead: chacha20poly1305.New},
	hmacKind:            {number: 11},
	"ed25519":           {number: 2, bytes: ed25519.SeedSize, edwards: true},
	"ecdsa-p256":        {number: 1, curve: elliptic.P256()},
	"ecdsa-p384":        {number: 6, curve: elliptic.P384()},
	"ecdsa-p521":        {number: 7, curve: elliptic.P521()},
	"rsa-2048":          {number: 3, rsaBits: 2048},
	"rsa-3072":          {number: 9, rsaBits: 3072},
	"rsa-4096":          {number: 4, rsaBits: 4096},
	"ml-dsa-44":         {number: 14, bytes: mldsa44.SeedSize, lattice: mldsa44.Scheme()},
	"ml-dsa-65":         {number: 14, bytes: mldsa65.SeedSize, lattice: mldsa65.Scheme()},
	"ml-dsa-87":         {number: 14, bytes: mldsa87.SeedSize, lattice: mldsa87.Scheme()},
}

func gcm(key []byte) (cipher.AEAD, error) {
	block, err := aes.NewCipher(key)
	if err != nil {
		return nil, err
	}
	return cipher.NewGCM(block)
}

func (t kind) encrypts() bool { return t.aead != nil || t.rsaBits > 0 }
func (t kind) signs() bool    { return t.edwards || t.usesDER() || t.lattice != nil }
func (t kind) derives() bool  { return t.aead != nil || t.edwards }

// usesDER reports whether the keys are stored as PKCS #8 and PKIX. All others are raw bytes.
func (t kind) usesDER() bool { return t.curve != nil || t.rsaBits > 0 }

// generate makes a version's key material. size is for the type hmac.
func (t kind) generate(c *engine.Call, size int64) (version, error) {
	switch {
	case t.rsaBits > 0:
		private, err := engine.Work(c, cpulimit.RSABits(t.rsaBits), cpulimit.GenerateRSA)
		if err != nil {
			return version{}, err
		}
		return t.fromPrivate(private)
	case t.curve != nil:
		private, err := ecdsa.GenerateKey(t.curve, c.Rand)
		if err != nil {
			return version{}, err
		}
		return t.fromPrivate(private)
	}
	random, err := generate(c.Rand, t.bytes+int(size))
	if err != nil {
		return version{}, err
	}
	return t.fromBytes(random)
}

func generate(rand io.Reader, bytes int) ([]byte, error) {
	p := make([]byte, bytes)
	if _, err := io.ReadFull(rand, p); err != nil {
		return nil, fmt.Errorf("generating random bytes: %w", err)
	}
	return p, nil
}

var errOtherKind = engine.Invalid("the key material does not fit the key's type: check type, and the size or curve of the key")

// fromBytes makes a version of a symmetric key or a seed.
func (t kind) fromBytes(p []byte) (version, error) {
	switch {
	case t.bytes != 0 && len(p) != t.bytes, t.bytes == 0 && (len(p) < minHMACBytes || len(p) > maxHMACBytes), t.usesDER():
		return version{}, errOtherKind
	case t.edwards:
		return t.fromPrivate(ed25519.NewKeyFromSeed(p))
	case t.lattice != nil:
		public, _ := t.lattice.DeriveKey(p)
		raw, err := public.MarshalBinary()
		return version{Material: p, Public: raw}, err
	}
	return version{Material: p}, nil
}

// fromPrivate makes a version of an Ed25519, ECDSA or RSA key.
func (t kind) fromPrivate(private crypto.Signer) (version, error) {
	v, err := t.fromPublic(private.Public())
	if err != nil {
		return v, err
	}
	if raw, ok := private.(ed25519.PrivateKey); ok {
		v.Material = secret(raw) // seed and public key: Vault derives keys from both
	} else if v.Material, err = x509.MarshalPKCS8PrivateKey(private); err != nil {
		return version{}, engine.Invalid("the private key is damaged: its numbers do not belong together")
	}
	return v, nil
}

// fromPublic makes a version that only verifies or encrypts.
func (t kind) fromPublic(public crypto.PublicKey) (version, error) {
	fits := false
	switch public := public.(type) {
	case ed25519.PublicKey:
		if t.edwards && len(public) == ed25519.PublicKeySize {
			return version{Public: public}, nil
		}
	case *ecdsa.PublicKey:
		fits = public.Curve == t.curve
	case *rsa.PublicKey:
		fits = t.rsaBits > 0 && public.N.BitLen() == t.rsaBits && public.N.Bit(0) == 1 && public.E >= 3 && public.E%2 == 1 && public.E < 1<<31-1
	}
	if !fits {
		return version{}, errOtherKind
	}
	der, err := x509.MarshalPKIXPublicKey(public)
	if err != nil {
		return version{}, errOtherKind
	}
	return version{Public: der}, nil
}

func (t kind) parsePrivate(material []byte) (crypto.PrivateKey, error) {
	switch {
	case t.edwards:
		return ed25519.PrivateKey(material), nil
	case t.lattice != nil:
		_, private := t.lattice.DeriveKey(material)
		return private, nil
	}
	return x509.ParsePKCS8PrivateKey(material)
}

func (t kind) parsePublic(public []byte) (crypto.PublicKey, error) {
	switch {
	case t.edwards:
		return ed25519.PublicKey(public), nil
	case t.lattice != nil:
		return t.lattice.UnmarshalBinaryPublicKey(public)
	}
	return x509.ParsePKIXPublicKey(public)
}
