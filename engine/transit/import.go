package transit

import (
	"bytes"
	"cmp"
	"crypto"
	"crypto/rsa"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"strings"

	kwp "github.com/tink-crypto/tink-go/v2/kwp/subtle"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/format/certfile"
)

// wrappingPath is the record of the mount's wrapping key, which is a key with one version.
var wrappingPath = engine.Path{"wrapping"}

type wrappingKey struct {
	Public string `json:"public_key" doc:"an RSA key of 4096 bits, in PEM"`
}

// readWrappingKey generates the key on its first use.
func readWrappingKey(c *engine.Call, _ *struct{}) (*wrappingKey, error) {
	k := &key{Type: "rsa-4096", MinDecryption: 1}
	found, err := engine.GetJSON(c, wrappingPath, k)
	if err == nil && !found {
		if err = k.addVersion(c); err == nil {
			err = engine.PutJSON(c, wrappingPath, k)
		}
	}
	if err != nil {
		return nil, err
	}
	return &wrappingKey{k.kind().publicText(k.at(1).Public)}, nil
}

// material is a key to import.
type material struct {
	Ciphertext secret `json:"ciphertext" secret:"true" doc:"base64: an AES key under wrapping_key with OAEP, then the key under that with AES-KWP"`
	Hash       string `json:"hash_function" doc:"the hash function of OAEP: SHA1, SHA224, SHA256 (the default), SHA384 or SHA512"`
	Public     string `json:"public_key" doc:"a public key in PEM, in place of ciphertext"`
}

var oaepHashes = map[string]crypto.Hash{
	"SHA1": crypto.SHA1, "SHA224": crypto.SHA224, "SHA256": crypto.SHA256, "SHA384": crypto.SHA384, "SHA512": crypto.SHA512,
}

// unwrap undoes CKM_RSA_AES_KEY_WRAP of PKCS #11.
func (m material) unwrap(c *engine.Call) ([]byte, error) {
	hash, known := oaepHashes[strings.ToUpper(cmp.Or(m.Hash, "SHA256"))]
	if !known {
		return nil, engine.Invalid("hash_function is SHA1, SHA224, SHA256, SHA384 or SHA512")
	}
	errWrapped := engine.Invalid("ciphertext cannot be unwrapped: wrap the key for %swrapping_key, and name the hash_function that you used", c.Mount.Path)
	wrapping := new(key)
	if found, err := engine.GetJSON(c, wrappingPath, wrapping); err != nil || !found {
		return nil, cmp.Or(err, errWrapped)
	}
	parsed, err := wrapping.private(1, nil)
	if err != nil {
		return nil, err
	}
	private := parsed.(*rsa.PrivateKey)
	if len(m.Ciphertext) <= private.Size() {
		return nil, errTruncated
	}
	ephemeral, err := rsa.DecryptOAEP(hash.New(), nil, private, m.Ciphertext[:private.Size()], nil)
	if err != nil {
		return nil, errWrapped
	}
	wrapper, err := kwp.NewKWP(ephemeral)
	if err != nil {
		return nil, errWrapped
	}
	raw, err := wrapper.Unwrap(m.Ciphertext[private.Size():])
	if err != nil {
		return nil, errWrapped
	}
	return raw, nil
}

// version returns the material as a version for k.
func (m material) version(c *engine.Call, k *key) (version, error) {
	t := k.kind()
	switch {
	case (len(m.Ciphertext) == 0) == (m.Public == ""):
		return version{}, engine.Invalid("send either ciphertext or public_key")
	case m.Public != "" && k.Derived:
		return version{}, engine.Invalid("a derived key needs its private key: send ciphertext")
	case m.Public != "":
		return t.fromPublicText(m.Public)
	}
	raw, err := m.unwrap(c)
	if err != nil {
		return version{}, err
	}
	if !t.edwards && !t.usesDER() {
		return t.fromBytes(raw)
	}
	parsed, err := x509.ParsePKCS8PrivateKey(raw)
	private, ok := parsed.(crypto.Signer)
	if err != nil || !ok {
		return version{}, engine.Invalid("the wrapped key is not a private key in PKCS #8 DER: convert it with 'openssl pkcs8 -topk8 -nocrypt -outform DER'")
	}
	return t.fromPrivate(private)
}

// fromPublicText reads PEM or, for the types whose public keys are shown that way, base64.
func (t kind) fromPublicText(text string) (version, error) {
	if block, _ := pem.Decode(certfile.PEM([]byte(text))); block != nil {
		if public, err := x509.ParsePKIXPublicKey(block.Bytes); err == nil {
			return t.fromPublic(public)
		}
		if public, err := x509.ParsePKCS1PublicKey(block.Bytes); err == nil {
			return t.fromPublic(public)
		}
	} else if raw, err := base64.StdEncoding.DecodeString(text); err == nil && t.signs() && !t.usesDER() {
		public, err := t.parsePublic(raw)
		if err != nil {
			return version{}, errOtherKind
		}
		if t.edwards {
			return t.fromPublic(public)
		}
		return version{Public: raw}, nil
	}
	return version{}, engine.Invalid("public_key is not a public key: send PEM or, for ML-DSA, base64")
}

type importRequest struct {
	named
	properties
	material
	AllowRotation engine.Bool `json:"allow_rotation" doc:"the key may be rotated here, after which it takes no imported version"`
}

func importKey(c *engine.Call, r *importRequest) (*struct{}, error) {
	k, err := r.blank()
	if err != nil {
		return nil, err
	}
	k.Imported, k.AllowRotation = true, bool(r.AllowRotation)
	if err := k.checkRotation(); err != nil {
		return nil, err
	}
	if old, err := keys.Get(c, r.Name); err != nil {
		return nil, err
	} else if old != nil {
		return nil, engine.Invalid("the key already exists: choose another name, or add a version with keys/NAME/import_version")
	}
	if err := r.checkUnreserved(c); err != nil {
		return nil, err
	}
	v, err := r.version(c, k)
	if err != nil {
		return nil, err
	}
	if k.Type == hmacKind {
		k.Size = int64(len(v.Material))
	}
	if err := k.append(c, v); err != nil {
		return nil, err
	}
	_, err = r.putNew(c, k)
	return nil, err
}

type importVersionRequest struct {
	named
	material
	Version engine.Int `json:"version" doc:"a version with only a public key, to which this private key belongs; 0: the latest, or a new one"`
}

func importVersion(c *engine.Call, r *importVersionRequest) (*struct{}, error) {
	k, err := r.existing(c)
	if err != nil {
		return nil, err
	}
	if !k.Imported {
		return nil, engine.Invalid("the key was generated or rotated here, so it takes no imported version: import into a new key")
	}
	v, err := r.version(c, k)
	if err != nil {
		return nil, err
	}
	n := cmp.Or(int64(r.Version), k.latest())
	switch {
	case n >= k.first() && n <= k.latest() && k.at(n).Material == nil && v.Material != nil && bytes.Equal(k.at(n).Public, v.Public):
		k.at(n).Material = v.Material
	case r.Version != 0:
		return nil, engine.Invalid("version must have only a public key, and ciphertext must be its private key: leave it out to add a version")
	default:
		if err := k.append(c, v); err != nil {
			return nil, err
		}
	}
	_, err = r.putRescheduled(c, k)
	return nil, err
}
