package transit

import (
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/rsa"
	"math/big"
	"time"
)

// A backupVersion is a version in Vault's format.
type backupVersion struct {
	Key               secret     `json:"key"`
	HMAC              secret     `json:"hmac_key"`
	Time              time.Time  `json:"time"`
	Created           int64      `json:"creation_time"`
	X                 *number    `json:"ec_x,omitempty"`
	Y                 *number    `json:"ec_y,omitempty"`
	D                 *number    `json:"ec_d,omitempty"`
	RSA               *backupRSA `json:"rsa_key,omitempty"`
	RSAPublic         *backupRSA `json:"rsa_public_key,omitempty"`
	Public            string     `json:"public_key,omitempty"`
	ConvergentVersion int        `json:"convergent_version,omitempty"`
}

type backupRSA struct {
	N      *number   `json:"N"`
	E      int       `json:"E"`
	D      *number   `json:"D,omitempty"`
	Primes []*number `json:"Primes,omitempty"`
}

// A number is a positive big.Int of at most 4096 bits, because parsing takes quadratic time.
type number big.Int

func (n *number) int() *big.Int { return (*big.Int)(n) }

// MarshalJSON implements json.Marshaler.
func (n *number) MarshalJSON() ([]byte, error) { return n.int().MarshalJSON() }

// UnmarshalJSON implements json.Unmarshaler.
func (n *number) UnmarshalJSON(p []byte) error {
	const digits = 1234 // of 2^4096
	if len(p) > digits || n.int().UnmarshalJSON(p) != nil || n.int().Sign() <= 0 {
		return errBackup
	}
	return nil
}

func numberOf(p []byte) *number { return (*number)(new(big.Int).SetBytes(p)) }

func (k *key) backupVersion(n int64) (out backupVersion, err error) {
	t, v := k.kind(), k.at(n)
	out = backupVersion{Time: time.Unix(v.Created, 0).UTC(), Created: v.Created}
	if out.HMAC, err = k.hmacKey(n); err != nil {
		return out, err
	}
	if k.Convergent {
		out.ConvergentVersion = vaultConvergent
	}
	if t.signs() {
		out.Public = t.publicText(v.Public)
	}
	if !t.usesDER() {
		out.Key = v.Material
		return out, nil
	}
	public, err := k.public(n, nil)
	switch public := public.(type) {
	case *rsa.PublicKey:
		out.RSAPublic = &backupRSA{N: (*number)(public.N), E: public.E}
	case *ecdsa.PublicKey:
		point, err := public.Bytes() // a format byte, x and y
		if err != nil {
			return out, err
		}
		out.X, out.Y = numberOf(point[1:1+scalarBytes(public)]), numberOf(point[1+scalarBytes(public):])
	}
	if err != nil || v.Material == nil {
		return out, err
	}
	private, err := k.private(n, nil)
	switch private := private.(type) {
	case *rsa.PrivateKey:
		out.RSA = &backupRSA{N: (*number)(private.N), E: private.E, D: (*number)(private.D)}
		for _, prime := range private.Primes {
			out.RSA.Primes = append(out.RSA.Primes, (*number)(prime))
		}
	case *ecdsa.PrivateKey:
		scalar, err := private.Bytes()
		out.D = numberOf(scalar)
		return out, err
	}
	return out, err
}

// version checks that b is a version of a key like k, and converts it.
func (b backupVersion) version(k *key) (version, error) {
	v, err := b.material(k.kind())
	v.Created = b.Created
	if !b.Time.IsZero() {
		v.Created = b.Time.Unix()
	}
	if k.Type != hmacKind && len(b.HMAC) > 0 {
		v.HMAC = b.HMAC
	}
	// Without both, the HMAC key would be derived from nothing.
	if err != nil || v.Material == nil && (k.Derived || v.HMAC == nil) || len(b.HMAC) > maxHMACBytes || v.Created < 0 || v.Created > 1<<37 {
		return version{}, errBackup
	}
	return v, nil
}

func (b backupVersion) material(t kind) (version, error) {
	switch {
	case t.rsaBits > 0 && b.RSA != nil:
		r := b.RSA
		if r.N == nil || r.D == nil || len(r.Primes) != 2 || r.Primes[0] == nil || r.Primes[1] == nil {
			return version{}, errBackup
		}
		private := &rsa.PrivateKey{N: r.N.int(), E: r.E, D: r.D.int(), Primes: []*big.Int{r.Primes[0].int(), r.Primes[1].int()}}
		return t.fromPrivate(private) // which validates it
	case t.rsaBits > 0 && b.RSAPublic != nil && b.RSAPublic.N != nil:
		return t.fromPublic(&rsa.PublicKey{N: b.RSAPublic.N.int(), E: b.RSAPublic.E})
	case t.curve != nil && b.D != nil:
		bits := t.curve.Params().BitSize
		if b.D.int().BitLen() > bits {
			return version{}, errBackup
		}
		private, err := ecdsa.ParseRawPrivateKey(t.curve, b.D.int().FillBytes(make([]byte, (bits+7)/8)))
		if err != nil {
			return version{}, err
		}
		return t.fromPrivate(private)
	case t.edwards && len(b.Key) == ed25519.PrivateKeySize:
		return t.fromBytes(b.Key[:ed25519.SeedSize])
	case t.signs() && len(b.Key) == 0:
		return t.fromPublicText(b.Public)
	}
	return t.fromBytes(b.Key)
}
