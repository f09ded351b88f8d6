package pki

import (
	"cmp"
	"crypto"
	"crypto/sha256"
	"crypto/x509"
	"fmt"
	"slices"

	"github.com/conclave-secrets/conclave/auth"
	"github.com/conclave-secrets/conclave/engine"
	origin "github.com/conclave-secrets/conclave/internal/access/issued"
)

// A caKey is the private key of one or more issuers. It cannot be read back.
type caKey struct {
	ID      string `json:"id"`
	Name    string `json:"name,omitempty"`
	Private []byte `json:"private" secret:"true"` // PKCS #8
	Public  []byte `json:"public"`                // PKIX

	Holders origin.Holders `json:"holders,omitempty"` // who has imported or exported it
}

const keyDir = "key"

func (k *caKey) reference() (id, name string) { return k.ID, k.Name }

func (k *caKey) signer() (crypto.Signer, error) {
	key, err := x509.ParsePKCS8PrivateKey(k.Private)
	signer, ok := key.(crypto.Signer)
	if !ok {
		return nil, fmt.Errorf("reading a private key: %w", err)
	}
	return signer, nil
}

func (k *caKey) put(tx engine.Tx) error { return engine.PutJSON(tx, engine.Path{keyDir, k.ID}, k) }

func findKey(c *engine.Call, ref string) (*caKey, error) {
	return find[caKey](c, keyDir, ref, func(d defaults) string { return d.Key })
}

func needKey(c *engine.Call, ref string) (*caKey, error) {
	k, err := findKey(c, ref)
	if err == nil && k == nil {
		err = engine.Invalid("there is no such key: list them with 'conclave api list %skeys'", c.Mount.Path)
	}
	return k, err
}

// addKey stores a key, unless the mount has it already. copied says that the caller has it too.
func (a *authorities) addKey(key crypto.Signer, name engine.Text, copied bool) (k *caKey, existed bool, err error) {
	if _, err := specOf(key.Public()); err != nil {
		return nil, false, err
	}
	k = &caKey{Name: string(name)}
	if k.Public, err = x509.MarshalPKIXPublicKey(key.Public()); err != nil {
		return nil, false, fmt.Errorf("encoding a public key: %w", err)
	}
	if old := a.keyFor(k.Public); old != nil {
		return old, true, old.addHolder(a.c) // only an import can repeat a key
	}
	if err := a.checkUnreserved(k.Public, "", k.Name); err != nil {
		return nil, false, err
	}
	if copied {
		if k.Holders, err = k.Holders.WithCaller(a.c); err != nil {
			return nil, false, err
		}
	}
	if k.Private, err = x509.MarshalPKCS8PrivateKey(key); err != nil {
		return nil, false, fmt.Errorf("encoding a private key: %w", err)
	}
	if k.ID, err = auth.NewUUID(a.c.Rand); err != nil {
		return nil, false, err
	}
	if err := checkName("key_name", k, a.keys); err != nil {
		return nil, false, err
	}
	if err := checkRoom("keys", a.keys); err != nil {
		return nil, false, err
	}
	a.keys, a.Key = append(a.keys, k), cmp.Or(a.Key, k.ID)
	return k, false, k.put(a.c)
}

// addHolder records that the caller has a copy of a stored key.
func (k *caKey) addHolder(c *engine.Call) error {
	holders, err := k.Holders.WithCaller(c)
	if err != nil || slices.EqualFunc(holders, k.Holders, slices.Equal) {
		return err
	}
	k.Holders = holders
	return k.put(c)
}

// keyFor returns the key with this public key; nil: there is none.
func (a *authorities) keyFor(public []byte) *caKey {
	if i := slices.IndexFunc(a.keys, func(k *caKey) bool { return slices.Equal(k.Public, public) }); i >= 0 {
		return a.keys[i]
	}
	return nil
}

type keyRef struct {
	Ref string `path:"key_ref" doc:"id or name of the key, or default"`
}

type keyInfo struct {
	ID   string `json:"key_id" doc:"id of the key"`
	Name string `json:"key_name" doc:"name of the key"`
	Type string `json:"key_type" doc:"rsa, ec or ed25519"`
	// SubjectKeyID is only in the response to a read.
	SubjectKeyID string `json:"subject_key_id,omitempty" doc:"subject key identifier of the certificates that are generated for it"`
	PrivateKey   string `json:"private_key,omitempty" secret:"true" doc:"only when an exported key is generated"`
}

func (k *caKey) info() (*keyInfo, error) {
	public, err := x509.ParsePKIXPublicKey(k.Public)
	if err != nil {
		return nil, fmt.Errorf("reading a stored key: %w", err)
	}
	spec, err := specOf(public)
	return &keyInfo{ID: k.ID, Name: k.Name, Type: spec.Type}, err
}

// subjectKeyID is the truncated SHA-256 of a PKIX public key (RFC 7093, method 4).
func subjectKeyID(public []byte) []byte {
	sum := sha256.Sum256(public)
	return sum[:20]
}

type keyEntry struct {
	Name      string `json:"key_name" doc:"name of the key"`
	IsDefault bool   `json:"is_default" doc:"whether it is the default key"`
}

// newKeyFields describe a CA's key that is to be generated.
type newKeyFields struct {
	Export  string      `path:"type" optional:"true" doc:"internal; exported, which returns the private key once; or existing, which uses key_ref"`
	KeyType engine.Text `json:"key_type" doc:"rsa (default), ec or ed25519"`
	KeyBits engine.Int  `json:"key_bits" doc:"rsa: 2048 (default), 3072, 4096 or 8192; ec: 224, 256 (default), 384 or 521"`
	KeyName engine.Text `json:"key_name" doc:"name for the new key"`
	_       struct{}    `refuse:"managed_key_name" why:"CA keys are stored in the cluster, and not in a KMS"`
	_       struct{}    `refuse:"managed_key_id" why:"CA keys are stored in the cluster, and not in a KMS"`
}

func (f newKeyFields) generate(c *engine.Call) (crypto.Signer, error) {
	if f.Export != "internal" && f.Export != "exported" {
		return nil, engine.Invalid("the last segment of the path must be internal or exported, or for a CA also existing")
	}
	spec, err := newKeySpec(f.KeyType, f.KeyBits)
	if err != nil {
		return nil, err
	}
	return spec.generate(c)
}

type keyImport struct {
	Bundle  engine.Text `json:"pem_bundle" secret:"true" limit:"1MiB" doc:"one private key in PEM, or DER in base64"`
	KeyName engine.Text `json:"key_name" doc:"name for the key"`
}

type keyRename struct {
	keyRef
	KeyName *engine.Text `json:"key_name" doc:"new name; empty: none"`
}

func keyRoutes() []engine.Route {
	return []engine.Route{
		engine.NewRoute(listRoute("keys", "List the CA keys"), listKeys),
		engine.NewRoute(writeRoute("keys/generate/{type}", "Generate a CA key"), generateKey),
		engine.NewRoute(writeRoute("keys/import", "Import a CA key"), importKey),
		engine.NewRoute(readRoute("key/{key_ref}", "Describe a CA key"), readKey),
		engine.NewRoute(writeRoute("key/{key_ref}", "Rename a CA key"), renameKey),
		engine.NewRoute(deleteRoute("key/{key_ref}", "Delete a CA key that no issuer uses"), deleteKey),
	}
}

func listKeys(c *engine.Call, _ *none) (*listing[keyEntry], error) {
	a, err := loadAuthorities(c)
	if err != nil {
		return nil, err
	}
	return listingOf("key", a.keys, func(k *caKey) (string, keyEntry) { return k.ID, keyEntry{k.Name, k.ID == a.Key} })
}

func generateKey(c *engine.Call, q *newKeyFields) (*keyInfo, error) {
	key, err := q.generate(c)
	if err != nil {
		return nil, err
	}
	info, err := storeKey(c, key, q.KeyName, q.Export == "exported")
	if err != nil || q.Export != "exported" {
		return info, err
	}
	exported, err := formats{}.export(key)
	info.PrivateKey = exported.PrivateKey
	return info, err
}

func importKey(c *engine.Call, q *keyImport) (*keyInfo, error) {
	b, err := parseBundle("pem_bundle", q.Bundle)
	if err != nil {
		return nil, err
	}
	if len(b.keys) != 1 || len(b.certificates) > 0 {
		return nil, engine.Invalid("pem_bundle must have one private key and nothing else; import certificates at issuers/import/bundle")
	}
	return storeKey(c, b.keys[0], q.KeyName, true)
}

func storeKey(c *engine.Call, key crypto.Signer, name engine.Text, copied bool) (*keyInfo, error) {
	a, err := loadAuthorities(c)
	if err != nil {
		return nil, err
	}
	k, existed, err := a.addKey(key, name, copied)
	if err != nil {
		return nil, err
	}
	if existed {
		c.Warn("The mount has this key already. To rename it, write to key/%s.", k.ID)
	}
	if err := a.store(); err != nil {
		return nil, err
	}
	return k.info()
}

func readKey(c *engine.Call, q *keyRef) (*keyInfo, error) {
	k, err := needKey(c, q.Ref)
	if err != nil {
		return nil, err
	}
	info, err := k.info()
	if err == nil {
		info.SubjectKeyID = colonHex(subjectKeyID(k.Public))
	}
	return info, err
}

func renameKey(c *engine.Call, q *keyRename) (*keyInfo, error) {
	k, err := needKey(c, q.Ref)
	if err != nil {
		return nil, err
	}
	a, err := loadAuthorities(c)
	if err != nil {
		return nil, err
	}
	if q.KeyName != nil {
		k.Name = string(*q.KeyName)
	}
	if err := checkName("key_name", k, a.keys); err != nil {
		return nil, err
	}
	if err := k.put(c); err != nil {
		return nil, err
	}
	if err := a.store(); err != nil {
		return nil, err
	}
	return k.info()
}

func deleteKey(c *engine.Call, q *keyRef) (*none, error) {
	k, err := findKey(c, q.Ref)
	if err != nil || k == nil {
		return nil, err
	}
	a, err := loadAuthorities(c)
	if err != nil {
		return nil, err
	}
	if i := slices.IndexFunc(a.issuers, func(i *issuer) bool { return i.KeyID == k.ID }); i >= 0 {
		return nil, engine.Invalid("the issuer %s uses this key: delete the issuer first", a.issuers[i].ID)
	}
	a.keys = slices.DeleteFunc(a.keys, func(other *caKey) bool { return other.ID == k.ID })
	if a.Key == k.ID {
		a.Key = ""
	}
	if err := c.DeleteRecord(engine.Path{keyDir, k.ID}); err != nil {
		return nil, err
	}
	return nil, a.store()
}
