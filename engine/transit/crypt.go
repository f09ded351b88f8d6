package transit

import (
	"cmp"

	"github.com/conclave-secrets/conclave/engine"
)

// A result is what encrypt, decrypt, rewrap or datakey has made of one item.
type result struct {
	Ciphertext string `json:"ciphertext,omitempty" doc:"vault:vN:…, where N is the version of the key"`
	KeyVersion int64  `json:"key_version,omitempty" doc:"the version that has encrypted"`
	Plaintext  secret `json:"plaintext,omitzero" secret:"true" doc:"the data, in base64"`
}

type encryptRequest struct {
	cryptRequest
	partial
	Plaintext  secret      `json:"plaintext" secret:"true" limit:"4MiB" doc:"the data, in base64"`
	KeyVersion engine.Int  `json:"key_version" doc:"the version to encrypt with; 0: the latest"`
	Type       string      `json:"type" doc:"the type of the key, if this request creates it"`
	Convergent engine.Bool `json:"convergent_encryption" doc:"the key is convergent, if this request creates it"`
}

// createsNoKey decides between the capabilities update and create.
func createsNoKey(c *engine.Call, r *encryptRequest) (bool, error) {
	if k, err := r.find(c); k != nil || err != nil {
		return true, err
	}
	if held, err := reservations.Get(c, r.Name); held != nil || err != nil {
		return true, err
	}
	s, _, err := loadSettings(c)
	return !s.Upsert, err
}

// newKey makes the missing key. As at Vault, it is derived if the request has a context.
func (r *encryptRequest) newKey(c *engine.Call) (*key, error) {
	s, _, err := loadSettings(c)
	if err != nil {
		return nil, err
	}
	if !s.Upsert {
		return nil, errNoKey(c)
	}
	derived := len(r.Context) > 0 || len(r.Batch) > 0 && len(r.Batch[0].Context) > 0
	k, err := properties{Type: r.Type, Derived: engine.Bool(derived), Convergent: r.Convergent}.blank()
	if err != nil {
		return nil, err
	}
	if !k.kind().encrypts() {
		return nil, k.checkCipher(item{}, "")
	}
	return k, k.addVersion(c)
}

func encrypt(c *engine.Call, r *encryptRequest) (*answer, error) {
	k, away, err := r.locate(c)
	missing := k == nil
	if err == nil && missing {
		k, err = r.newKey(c)
	}
	if err != nil {
		return nil, err
	}
	if bool(r.Convergent) && !k.Convergent {
		return nil, engine.Invalid("the key is not convergent, and that cannot change: leave out convergent_encryption, or choose another name")
	}
	single := item{Plaintext: r.Plaintext, KeyVersion: r.KeyVersion}
	do, err := away.encryption().around(c, away, r.items(single), func(it item) (result, error) {
		if it.Plaintext == nil {
			return result{}, engine.Invalid("missing plaintext to encrypt")
		}
		return k.encrypt(c.Rand, it, it.Padding)
	})
	if err != nil {
		return nil, err
	}
	out, err := r.serve(c, k, single, r.partial, do)
	switch {
	case err != nil:
	case missing:
		_, err = r.putNew(c, k)
	default:
		err = r.count(c, k, max(1, len(r.Batch)))
	}
	return out, err
}

type decryptRequest struct {
	cryptRequest
	partial
	Ciphertext string `json:"ciphertext" limit:"4MiB" doc:"as encrypt, rewrap or datakey has returned it"`
}

func decrypt(c *engine.Call, r *decryptRequest) (*answer, error) {
	k, away, err := r.reachable(c)
	if err != nil {
		return nil, err
	}
	single := item{Ciphertext: r.Ciphertext}
	do, err := k.decryption(c, away, r.items(single), "")
	if err != nil {
		return nil, err
	}
	return r.serve(c, k, single, r.partial, do)
}

// decryption returns the operation that decrypts the items. scheme, if it is set, replaces their padding.
func (k *key) decryption(c *engine.Call, away *remote, items []item, scheme padding) (operation, error) {
	return away.decryption(scheme).around(c, away, items, func(it item) (result, error) {
		plaintext, err := k.decrypt(it, cmp.Or(scheme, it.Padding))
		return result{Plaintext: plaintext}, err
	})
}

type rewrapRequest struct {
	cryptRequest
	Ciphertext     string     `json:"ciphertext" limit:"4MiB" doc:"as encrypt, rewrap or datakey has returned it"`
	KeyVersion     engine.Int `json:"key_version" doc:"the version to encrypt with; 0: the latest"`
	DecryptPadding padding    `json:"decrypt_padding_scheme" doc:"padding_scheme of the old ciphertext"`
	EncryptPadding padding    `json:"encrypt_padding_scheme" doc:"padding_scheme of the new ciphertext"`
}

// rewrap returns partial results for a batch in which only some items fail, as Vault does.
func rewrap(c *engine.Call, r *rewrapRequest) (*answer, error) {
	k, away, err := r.reachable(c)
	if err != nil {
		return nil, err
	}
	single := item{Ciphertext: r.Ciphertext, KeyVersion: r.KeyVersion}
	do, err := r.operation(c, k, away, r.items(single))
	if err != nil {
		return nil, err
	}
	out, err := r.serve(c, k, single, partial{partialResponse}, do)
	if err != nil {
		return nil, err
	}
	return out, r.count(c, k, max(1, len(r.Batch)))
}

// operation rewraps with the key here if there is one, even what the source has encrypted.
func (r *rewrapRequest) operation(c *engine.Call, k *key, away *remote, items []item) (operation, error) {
	if away.whole() {
		return away.rewrapping(r).around(c, away, items, nil)
	}
	decrypt, err := k.decryption(c, away, items, r.DecryptPadding)
	return func(it item) (result, error) {
		opened, err := decrypt(it)
		if err != nil {
			return result{}, err
		}
		it.Plaintext = opened.Plaintext
		return k.encrypt(c.Rand, it, cmp.Or(r.EncryptPadding, it.Padding))
	}, err
}

type dataKeyRequest struct {
	named
	binding
	Bits       engine.Int `json:"bits" doc:"128, 256 (the default) or 512"`
	KeyVersion engine.Int `json:"key_version" doc:"the version to encrypt with; 0: the latest"`
}

func plainDataKey(c *engine.Call, r *dataKeyRequest) (*result, error) {
	bits := cmp.Or(r.Bits, 256)
	if bits != 128 && bits != 256 && bits != 512 {
		return nil, engine.Invalid("invalid bit length: bits is 128, 256 or 512")
	}
	k, away, err := r.reachable(c)
	if err != nil {
		return nil, err
	}
	single := item{KeyVersion: r.KeyVersion, AssociatedData: r.AssociatedData, Context: r.Context, Padding: r.Padding}
	do, err := away.dataKeys(bits).around(c, away, []item{single}, func(it item) (out result, err error) {
		if it.Plaintext, err = generate(c.Rand, int(bits/8)); err == nil {
			out, err = k.encrypt(c.Rand, it, it.Padding)
			out.Plaintext = it.Plaintext
		}
		return out, err
	})
	if err != nil {
		return nil, err
	}
	out, err := do(single)
	if err != nil {
		return nil, err
	}
	warnOfContext(c, !k.Derived && len(r.Context) > 0)
	return &out, r.count(c, k, 1)
}

func wrappedDataKey(c *engine.Call, r *dataKeyRequest) (*result, error) {
	out, err := plainDataKey(c, r)
	if err != nil {
		return nil, err
	}
	out.Plaintext = nil
	return out, nil
}
