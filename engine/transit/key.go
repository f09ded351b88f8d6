package transit

import (
	"cmp"
	"crypto"
	"crypto/ed25519"
	"crypto/hkdf"
	"crypto/sha256"
	"encoding/base64"
	"strconv"
	"strings"

	"github.com/conclave-secrets/conclave/engine"
)

const (
	// maxVersions and maxMaterial bound the versions that a key keeps, because each request reads all of them. They allow a
	// daily rotation of a symmetric key for eleven years, and about 350 versions of the largest keys.
	maxVersions = 4096
	maxMaterial = 1 << 20
	// maxBytes bounds a plaintext, its associated data, and a context.
	maxBytes = 1 << 20
)

// A key is the record of a key with all its versions.
//
// Invariant: MinAvailable <= MinDecryption <= latest(), and MinEncryption is 0 or between the last two.
type key struct {
	Type     string    `json:"type"`
	Versions []version `json:"versions"` // without gaps, from first() on
	// MinAvailable is the oldest version that trim has left; 0: the key was never trimmed.
	MinAvailable    int64 `json:"min_available,omitempty"`
	MinDecryption   int64 `json:"min_decryption"`
	MinEncryption   int64 `json:"min_encryption,omitempty"`
	DeletionAllowed bool  `json:"deletion_allowed,omitempty"`

	Size            int64 `json:"size,omitempty"` // bytes of a new version of the type hmac
	Derived         bool  `json:"derived,omitempty"`
	Convergent      bool  `json:"convergent,omitempty"`
	Exportable      bool  `json:"exportable,omitempty"`
	PlaintextBackup bool  `json:"plaintext_backup,omitempty"`
	// Imported keys take further imported versions, until their first rotation.
	Imported      bool `json:"imported,omitempty"`
	AllowRotation bool `json:"allow_rotation,omitempty"` // of an imported key

	RotatePeriod engine.Duration `json:"rotate_period,omitempty"`
	RotateAfter  int64           `json:"rotate_after,omitempty"` // encryptions
	Encryptions  int64           `json:"encryptions,omitempty"`  // an estimate, since the last rotation; see count

	cache *keyCache // nil: the key is not shared, and may be changed
}

type version struct {
	Material secret `json:"material"` // nil: only the public key was imported
	Created  int64  `json:"created"`  // Unix seconds
	Public   []byte `json:"public,omitempty"`
	// HMAC is nil for the type hmac, and in versions from below feature level 8.
	HMAC secret `json:"hmac,omitempty"`
}

func (k *key) first() int64 { return max(k.MinAvailable, 1) }

func (k *key) latest() int64 { return k.first() + int64(len(k.Versions)) - 1 }

// at returns version n, which the key has.
func (k *key) at(n int64) *version { return &k.Versions[n-k.first()] }

// kind is zero for a type of a later release, so such a key can do nothing.
func (k *key) kind() kind { return kinds[k.Type] }

// predatesExport reports whether the key has a version from a release in which keys could not leave the cluster.
func (k *key) predatesExport() bool { return k.Type != hmacKind && k.Versions[0].HMAC == nil }

// full reports whether the key can take no further version.
func (k *key) full() bool {
	newest := k.at(k.latest())
	return len(k.Versions) >= maxVersions || len(k.Versions)*(len(newest.Material)+len(newest.Public)) >= maxMaterial
}

// addVersion gives the key a new latest version.
func (k *key) addVersion(c *engine.Call) error {
	if _, known := kinds[k.Type]; !known {
		return engine.Invalid("the key has a type that this node's release does not know: upgrade the node")
	}
	v, err := k.kind().generate(c, k.Size)
	if err != nil {
		return err
	}
	return k.append(c, v)
}

// append makes v the latest version, with the time and an HMAC key.
func (k *key) append(c *engine.Call, v version) (err error) {
	if len(k.Versions) > 0 && k.full() {
		return engine.Invalid("the key has %d versions, which is the limit: rewrap its ciphertexts, and trim it", len(k.Versions))
	}
	if k.Type != hmacKind && upgraded(c) {
		if v.HMAC, err = generate(c.Rand, sha256.Size); err != nil {
			return err
		}
	}
	c.Timely()
	v.Created = c.Now().Unix()
	k.Versions, k.Encryptions = append(k.Versions, v), 0
	return nil
}

// upgraded reports whether all nodes know the fields of feature level 8.
func upgraded(c *engine.Call) bool {
	_, err := engine.EncodeRecord(c, &key{Derived: true})
	return err == nil
}

// forWriting checks the version that is to encrypt or sign, and returns it; 0: the latest.
func (k *key) forWriting(n int64) (int64, error) {
	n = cmp.Or(n, k.latest())
	if oldest := max(k.MinEncryption, k.MinDecryption); n < oldest {
		return 0, engine.Invalid("key_version is below %d, the oldest version that may encrypt: leave it out to use the latest", oldest)
	}
	return n, k.checkExists(n)
}

func (k *key) checkExists(n int64) error {
	if n > k.latest() {
		return engine.Invalid("the key has no version %d: its latest is %d", n, k.latest())
	}
	return nil
}

// prefix begins a ciphertext, a signature or an HMAC. The version, a colon, and base64 follow.
const prefix = "vault:v"

func versioned(n int64, encoding *base64.Encoding, p []byte) string {
	return prefix + strconv.FormatInt(n, 10) + ":" + encoding.EncodeToString(p)
}

// parse splits a ciphertext, a signature or an HMAC, as what says, and checks that its version may be used.
func (k *key) parse(what, text string, encoding *base64.Encoding) (n int64, p []byte, err error) {
	rest, prefixed := strings.CutPrefix(text, prefix)
	number, encoded, _ := strings.Cut(rest, ":")
	n, err = strconv.ParseInt(number, 10, 64)
	if !prefixed || err != nil || n < 1 || strconv.FormatInt(n, 10) != number {
		return 0, nil, engine.Invalid("invalid %s: it does not begin with a version, such as %s1:", what, prefix)
	}
	if p, err = encoding.Strict().DecodeString(encoded); err != nil {
		return 0, nil, engine.Invalid("invalid %s: no base64 follows its version; see that it was stored whole", what)
	}
	if n < k.MinDecryption {
		return 0, nil, engine.Invalid("%s version is disallowed by policy (too old): it is %d, and the key's min_decryption_version is %d", what, n, k.MinDecryption)
	}
	return n, p, k.checkExists(n)
}

// warnOfContext warns of a context that has no effect, because the caller expects that it binds the result. Spring Vault sends one
// with any key, so it is no error.
func warnOfContext(c *engine.Call, ignored bool) {
	if ignored {
		c.Warn("context was ignored, and does not bind the result: it applies only to encryption and signatures with a key that has derived=true")
	}
}

func (k *key) checkContext(context secret) error {
	switch {
	case k.Derived && len(context) == 0:
		return engine.Invalid("missing 'context' for key derivation: the key is derived, so send a context in base64")
	case len(context) > maxBytes:
		return engine.Invalid("context is longer than %d bytes: send a hash of it", maxBytes)
	}
	return nil
}

func (v *version) derive(context secret, bytes int) ([]byte, error) {
	return hkdf.Key(sha256.New, v.Material, nil, string(context), bytes)
}

// hmacKey returns the key of version n for HMACs.
func (k *key) hmacKey(n int64) ([]byte, error) {
	switch v := k.at(n); {
	case k.Type == hmacKind:
		return v.Material, nil
	case v.HMAC != nil:
		return v.HMAC, nil
	default: // the salt separates it from all keys that derive returns
		return hkdf.Key(sha256.New, v.Material, []byte("conclave-transit-hmac"), "", sha256.Size)
	}
}

// private returns the private key of version n.
func (k *key) private(n int64, context secret) (crypto.PrivateKey, error) {
	v := k.at(n)
	if err := k.checkContext(context); err != nil {
		return nil, err
	}
	switch {
	case v.Material == nil:
		return nil, engine.Invalid("version %d has only a public key: add its private key with keys/NAME/import_version", n)
	case k.Derived:
		seed, err := v.derive(context, ed25519.SeedSize)
		if err != nil {
			return nil, err
		}
		return ed25519.NewKeyFromSeed(seed), nil
	}
	return k.cache.once(keyPart{n, true}, func() (any, error) { return k.kind().parsePrivate(v.Material) })
}

// public returns the public key of version n.
func (k *key) public(n int64, context secret) (crypto.PublicKey, error) {
	if !k.Derived {
		return k.cache.once(keyPart{n, false}, func() (any, error) { return k.kind().parsePublic(k.at(n).Public) })
	}
	private, err := k.private(n, context)
	if err != nil {
		return nil, err
	}
	return private.(ed25519.PrivateKey).Public(), nil
}

var keys = engine.Records[key]{What: "key", Path: "keys", Dir: "key"}

// named is the part of a request that names a key.
type named struct {
	Name string `path:"name" doc:"name of the key"`
}

// existing reads a key that must exist, to change it.
func (r named) existing(c *engine.Call) (*key, error) {
	k, err := keys.Get(c, r.Name)
	if err == nil && k == nil {
		err = r.missing(c)
	}
	return k, err
}

// errNoKey: Vault answers 400 for a missing key, and its clients look for these words.
func errNoKey(c *engine.Call) error {
	return engine.Invalid("encryption key not found: check its name, or create it with a write to %skeys/NAME", c.Mount.Path)
}
