package transit

import (
	"crypto/ed25519"
	"encoding/base64"
	"encoding/pem"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/engine"
)

// description is what callers see of a key.
type description struct {
	Name            string        `json:"name" doc:"name of the key"`
	Type            string        `json:"type" doc:"its algorithm"`
	ParameterSet    string        `json:"parameter_set,omitempty" doc:"for the type ml-dsa"`
	Size            int64         `json:"key_size,omitempty" doc:"for the type hmac: bytes"`
	Keys            map[int64]any `json:"keys" doc:"for each version that may decrypt or verify: when it was made in Unix seconds, or its public key"`
	Latest          int64         `json:"latest_version" doc:"the version that encrypts"`
	MinAvailable    int64         `json:"min_available_version" doc:"the oldest version that trim has left; 0: never trimmed"`
	MinDecryption   int64         `json:"min_decryption_version" doc:"the oldest version that may decrypt"`
	MinEncryption   int64         `json:"min_encryption_version" doc:"the oldest version that may encrypt; 0: each that may decrypt"`
	DeletionAllowed bool          `json:"deletion_allowed" doc:"the key may be deleted"`

	Encrypts bool `json:"supports_encryption" doc:"its type encrypts"`
	Decrypts bool `json:"supports_decryption" doc:"its type decrypts"`
	Derives  bool `json:"supports_derivation" doc:"its type can be derived"`
	Signs    bool `json:"supports_signing" doc:"its type signs"`

	Derived         bool   `json:"derived" doc:"each request needs a context"`
	KDF             string `json:"kdf,omitempty" doc:"for a derived key: hkdf_sha256"`
	Convergent      *bool  `json:"convergent_encryption,omitempty" doc:"for a derived key: equal plaintexts in one context get equal ciphertexts"`
	Exportable      bool   `json:"exportable" doc:"export/ returns the key"`
	PlaintextBackup bool   `json:"allow_plaintext_backup" doc:"backup/ returns the key, if it is exportable"`
	Imported        bool   `json:"imported_key" doc:"the key was imported, and has not been rotated since"`
	AllowRotation   *bool  `json:"imported_key_allow_rotation,omitempty" doc:"the imported key may be rotated"`

	RotatePeriod int64 `json:"auto_rotate_period" doc:"the age in seconds at which the latest version is replaced; 0: never"`
	RotateAfter  int64 `json:"auto_rotate_encryptions,omitempty" doc:"the number of encryptions after which it is replaced"`
	Encryptions  int64 `json:"estimated_encryptions,omitempty" doc:"with auto_rotate_encryptions: the count so far"`
}

// publicVersion describes a version of an asymmetric key.
type publicVersion struct {
	Name    string    `json:"name"` // cosign decodes the public key by it
	Public  string    `json:"public_key"`
	Created time.Time `json:"creation_time"`
}

// describe describes a key. A derived key has public keys only in a context.
func (r named) describe(k *key, context secret) (*description, error) {
	t := k.kind()
	d := &description{Name: r.Name, Size: k.Size, Keys: map[int64]any{}, Latest: k.latest(), MinAvailable: k.MinAvailable,
		MinDecryption: k.MinDecryption, MinEncryption: k.MinEncryption, DeletionAllowed: k.DeletionAllowed,
		Encrypts: t.encrypts(), Decrypts: t.encrypts(), Derives: t.derives(), Signs: t.signs(),
		Derived: k.Derived, Exportable: k.Exportable, PlaintextBackup: k.PlaintextBackup, Imported: k.Imported,
		RotatePeriod: int64(time.Duration(k.RotatePeriod) / time.Second), RotateAfter: k.RotateAfter, Encryptions: k.Encryptions}
	d.Derives = d.Derives && !k.predatesExport() // its description stays as earlier releases return it
	d.Type, d.ParameterSet = k.vaultType()
	if k.Derived {
		d.KDF, d.Convergent = "hkdf_sha256", new(k.Convergent)
	}
	if k.Imported {
		d.AllowRotation = new(k.AllowRotation)
	}
	for n := k.MinDecryption; n <= k.latest(); n++ {
		if !t.signs() {
			d.Keys[n] = k.at(n).Created
			continue
		}
		v := publicVersion{Name: k.Type, Created: time.Unix(k.at(n).Created, 0).UTC()}
		if t.curve != nil {
			v.Name = t.curve.Params().Name
		}
		if !k.Derived {
			v.Public = t.publicText(k.at(n).Public)
		} else if len(context) > 0 {
			public, err := k.public(n, context)
			if err != nil {
				return nil, err
			}
			v.Public = t.publicText(public.(ed25519.PublicKey))
		}
		d.Keys[n] = v
	}
	return d, nil
}

// vaultType returns the key's type as Vault names it.
func (k *key) vaultType() (name, parameterSet string) {
	if set, ok := strings.CutPrefix(k.Type, mldsaKind+"-"); ok {
		return mldsaKind, set
	}
	return k.Type, ""
}

func (t kind) publicText(public []byte) string {
	if t.usesDER() {
		return string(pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: public}))
	}
	return base64.StdEncoding.EncodeToString(public)
}

type showRequest struct {
	named
	Context secret `json:"context" limit:"4MiB" doc:"for a derived Ed25519 key: the context, in base64, whose public keys to return"`
}

func show(c *engine.Call, r *showRequest) (*description, error) {
	k, err := r.find(c)
	if err != nil {
		return nil, err
	} else if k == nil {
		return showRemote(c, r)
	}
	if (k.RotatePeriod != 0 || k.RotateAfter != 0) && k.full() {
		c.Warn(fullWarning)
	}
	return r.describe(k, r.Context)
}

// readable is usable for a read, which responds with 404 if there is no key.
func (r named) readable(c *engine.Call) (*key, error) {
	k, err := r.find(c)
	if err == nil && k == nil {
		err = &engine.NotFoundError{What: keys.What}
	}
	return k, err
}
