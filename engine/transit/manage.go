package transit

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/engine"
)

// put stages the key, and describes it.
func (r named) put(c *engine.Call, k *key) (*description, error) {
	if err := keys.Put(c, r.Name, k); err != nil {
		return nil, err
	}
	if err := r.recordRetirement(c, k); err != nil {
		return nil, err
	}
	return r.describe(k, nil)
}

type unmanaged struct {
	_ struct{} `refuse:"managed_key_name" why:"the cluster makes and keeps all keys itself"`
	_ struct{} `refuse:"managed_key_id" why:"the cluster makes and keeps all keys itself"`
}

// exposure has the settings that let a key leave the cluster. They cannot be turned off, because the key may have left.
type exposure struct {
	Exportable      engine.Bool `json:"exportable" doc:"export/ may return the key; this cannot be undone"`
	PlaintextBackup engine.Bool `json:"allow_plaintext_backup" doc:"backup/ may return an exportable key; this cannot be undone"`
}

// widens reports whether the key lacks one of the settings.
func (r exposure) widens(k *key) bool {
	return bool(r.Exportable) && !k.Exportable || bool(r.PlaintextBackup) && !k.PlaintextBackup
}

// properties are what a new key gets, whether it is generated or imported.
type properties struct {
	exposure
	rotation
	Type         string      `json:"type" doc:"aes256-gcm96 (the default), aes128-gcm96, chacha20-poly1305, hmac, ed25519, ecdsa-p256, rsa-3072, ml-dsa-65, …"`
	ParameterSet engine.Text `json:"parameter_set" doc:"44, 65 or 87, for the type ml-dsa"`
	Derived      engine.Bool `json:"derived" doc:"each request sends a context, from which its key is derived"`
	Convergent   engine.Bool `json:"convergent_encryption" doc:"with derived: equal plaintexts in one context get equal ciphertexts"`
	_            struct{}    `accept:"context"` // Vault checks nothing with it
}

// blank returns a key without versions.
func (r properties) blank() (*key, error) {
	k := &key{Type: cmp.Or(r.Type, defaultKind), MinDecryption: 1, Derived: bool(r.Derived), Convergent: bool(r.Convergent),
		Exportable: bool(r.Exportable), PlaintextBackup: bool(r.PlaintextBackup)}
	if r.ParameterSet != "" {
		k.Type += "-" + string(r.ParameterSet)
	}
	if err := k.checkType(); err != nil {
		return k, err
	}
	return k, r.rotation.apply(k)
}

func (k *key) checkType() error {
	switch t, known := kinds[k.Type]; {
	case !known:
		return engine.Invalid("unknown key type: the types are %s", strings.Join(slices.Sorted(maps.Keys(kinds)), ", "))
	case k.Convergent && !k.Derived:
		return engine.Invalid("convergent encryption requires derivation to be enabled: send derived=true")
	case k.Derived && !t.derives():
		return engine.Invalid("key derivation is not supported for keys of type %s: use an AES, ChaCha20 or Ed25519 key", k.Type)
	case k.Convergent && t.aead == nil:
		return engine.Invalid("convergent encryption is not supported for keys of type %s: use an AES or ChaCha20 key", k.Type)
	}
	return nil
}

type createRequest struct {
	named
	properties
	_    unmanaged
	Size engine.Int `json:"key_size" doc:"for the type hmac: bytes, from 32 (the default) to 512"`
}

func create(c *engine.Call, r *createRequest) (*description, error) {
	k, err := r.blank()
	switch {
	case err != nil:
		return nil, err
	case k.Type != hmacKind && r.Size != 0:
		return nil, engine.Invalid("key_size is only for the type hmac: other types decide their size")
	case k.Type == hmacKind:
		if k.Size = int64(cmp.Or(r.Size, minHMACBytes)); k.Size < minHMACBytes || k.Size > maxHMACBytes {
			return nil, engine.Invalid("key_size must be from %d to %d bytes", minHMACBytes, maxHMACBytes)
		}
	}
	switch old, err := keys.Get(c, r.Name); {
	case err != nil:
		return nil, err
	case old == nil:
		if err := r.checkUnreserved(c); err != nil {
			return nil, err
		}
	case r.Type != "" && k.Type != old.Type:
		return nil, engine.Invalid("the key exists with the type %s, which cannot change: choose another name", old.Type)
	case k.Derived && !old.Derived, k.Convergent && !old.Convergent, r.Size != 0 && k.Size != old.Size:
		return nil, engine.Invalid("the key exists with other values of derived, convergent_encryption or key_size, which cannot change: choose another name")
	case r.widens(old), k.RotatePeriod != 0 && k.RotatePeriod != old.RotatePeriod, k.RotateAfter != 0 && k.RotateAfter != old.RotateAfter:
		c.Warn("the key exists, and its settings are unchanged: change them in keys/NAME/config")
		fallthrough
	default:
		return r.describe(old, nil)
	}
	if err := k.addVersion(c); err != nil {
		return nil, err
	}
	return r.putNew(c, k)
}

type rotateRequest struct {
	named
	_ unmanaged
}

func rotate(c *engine.Call, r *rotateRequest) (*description, error) {
	k, err := r.existing(c)
	if err != nil {
		return nil, err
	}
	return r.rotate(c, k, 0)
}

type configRequest struct {
	named
	exposure
	rotation
	MinDecryption   *engine.Int  `json:"min_decryption_version" doc:"the oldest version that may decrypt; it can be lowered again"`
	MinEncryption   *engine.Int  `json:"min_encryption_version" doc:"the oldest version that key_version may name; 0: each that may decrypt"`
	DeletionAllowed *engine.Bool `json:"deletion_allowed" doc:"the key may be deleted"`
	// Terraform's provider sends this misspelling for each new key. Vault ignores it, and the next apply sets the real field.
	_ struct{} `accept:"min_encryption_versoin"`
}

func configure(c *engine.Call, r *configRequest) (*description, error) {
	k, err := r.existing(c)
	if err != nil {
		return nil, err
	}
	if r.widens(k) && k.predatesExport() && !c.MaySudo() {
		return nil, &engine.DeniedError{Why: "the key was created when keys could not leave the cluster: to allow that, use a token with the " +
			"capability sudo on this path"}
	}
	k.Exportable, k.PlaintextBackup = k.Exportable || bool(r.Exportable), k.PlaintextBackup || bool(r.PlaintextBackup)
	period := k.RotatePeriod
	if err := r.rotation.apply(k); err != nil {
		return nil, err
	}
	if k.RotatePeriod != period {
		r.schedule(c, k)
	}
	engine.Set(&k.MinDecryption, (*int64)(r.MinDecryption))
	engine.Set(&k.MinEncryption, (*int64)(r.MinEncryption))
	engine.Set(&k.DeletionAllowed, (*bool)(r.DeletionAllowed))
	k.MinDecryption = cmp.Or(k.MinDecryption, 1)
	if err := k.checkMinimums(); err != nil {
		return nil, err
	}
	if r.MinDecryption != nil {
		if err := r.warnOfRemote(c, k); err != nil {
			return nil, err
		}
	}
	return r.put(c, k)
}

func (k *key) checkMinimums() error {
	switch {
	case k.MinDecryption < k.first() || k.MinDecryption > k.latest():
		return engine.Invalid("min_decryption_version must be a version that the key has: from %d to %d", k.first(), k.latest())
	case k.MinEncryption != 0 && (k.MinEncryption < k.MinDecryption || k.MinEncryption > k.latest()):
		return engine.Invalid("min_encryption_version must be 0, or a version that may decrypt: from %d to %d", k.MinDecryption, k.latest())
	}
	return nil
}

type trimRequest struct {
	named
	MinAvailable engine.Int `json:"min_available_version" doc:"the oldest version to keep"`
}

func trim(c *engine.Call, r *trimRequest) (*description, error) {
	k, err := r.existing(c)
	if err != nil {
		return nil, err
	}
	oldest := int64(r.MinAvailable)
	switch {
	case oldest < k.first():
		return nil, engine.Invalid("min_available_version must be sent, and be at least %d, the oldest version that the key has", k.first())
	case oldest > k.MinDecryption || oldest > k.MinEncryption:
		return nil,
			engine.Invalid("first set min_decryption_version and min_encryption_version in keys/NAME/config to at least min_available_version: they are %d and %d",
				k.MinDecryption, k.MinEncryption)
	}
	k.Versions = k.Versions[oldest-k.first():]
	k.MinAvailable = oldest
	return r.put(c, k)
}

func mayDelete(c *engine.Call, r *named, _ string, k *key) error {
	if k == nil {
		return r.missing(c)
	}
	if !k.DeletionAllowed {
		return engine.Invalid("deletion is not allowed for this key, because its ciphertexts would be lost: first set deletion_allowed in keys/NAME/config")
	}
	return nil
}
