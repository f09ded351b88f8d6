package transit

import (
	"cmp"
	"crypto"
	"crypto/ed25519"
	"crypto/hmac"
	"encoding/base64"
	"slices"

	"github.com/conclave-secrets/conclave/engine"
)

// A message is one thing to sign, authenticate or verify. Its base64 is decoded late, so that a bad one fails alone.
type message struct {
	Input      *string    `json:"input" secret:"true" doc:"as for a single item"`
	Context    string     `json:"context" doc:"as for a single item"`
	KeyVersion engine.Int `json:"key_version" doc:"for sign and hmac"`
	Signature  string     `json:"signature" doc:"for verify"`
	HMAC       string     `json:"hmac" doc:"for verify"`
	Reference  string     `json:"reference" doc:"any text, which comes back with the result"`

	misplaced bool // see requestFields
}

type messages []message

// UnmarshalJSON implements json.Unmarshaler.
func (m *messages) UnmarshalJSON(p []byte) error {
	type sent struct {
		message
		requestFields
	}
	return decodeItems(p, "the texts input, context, signature, hmac and reference, and the number key_version", func(it sent) bool {
		it.misplaced = it.changed()
		*m = append(*m, it.message)
		return true
	})
}

func (m message) decode() (input, context secret, err error) {
	if m.Input == nil {
		return nil, nil, engine.Invalid("missing input: send the data in base64")
	}
	if input, err = base64.StdEncoding.DecodeString(*m.Input); err != nil {
		return nil, nil, engine.Invalid("input %v", errBase64)
	}
	if context, err = base64.StdEncoding.DecodeString(m.Context); err != nil {
		return nil, nil, engine.Invalid("context %v", errBase64)
	}
	return input, context, nil
}

// messageRequest is what the requests to sign, hmac and verify have in common.
type messageRequest struct {
	named
	HashInPath string   `path:"hash" doc:"the hash algorithm, here or in the field hash_algorithm"`
	Hash       string   `json:"hash_algorithm" doc:"sha2- or sha3- with 224, 256, 384 or 512, sha1, or none; default sha2-256"`
	OldHash    string   `json:"algorithm" doc:"another name of hash_algorithm"`
	Input      *string  `json:"input" secret:"true" limit:"32MiB" doc:"the data, in base64"`
	Context    string   `json:"context" limit:"4MiB" doc:"for a derived Ed25519 key: base64 from which the key is derived"`
	Batch      messages `json:"batch_input" secret:"true" limit:"32MiB" doc:"up to 1000 items, in place of the fields of a single one"`
}

// begin returns the key, its remote part, and the hash function.
func (r *messageRequest) begin(c *engine.Call) (*key, *remote, crypto.Hash, error) {
	hash, known := hashes[cmp.Or(r.HashInPath, r.Hash, r.OldHash, "sha2-256")]
	if !known {
		return nil, nil, 0, engine.Invalid("the hash algorithm must be sha2- or sha3- with 224, 256, 384 or 512, sha1, or none")
	}
	k, away, err := r.reachable(c)
	return k, away, hash, err
}

// An outcome is what sign, hmac or verify has made of one message.
type outcome struct {
	Signature  string `json:"signature,omitempty" doc:"vault:vN:…, where N is the version of the key"`
	HMAC       string `json:"hmac,omitempty" doc:"vault:vN:…, where N is the version of the key"`
	KeyVersion int64  `json:"key_version,omitempty" doc:"the version that has signed"`
	Valid      *bool  `json:"valid,omitempty" doc:"for verify: whether the signature or HMAC is correct"`
	Public     []byte `json:"public_key,omitempty" doc:"for a derived key: the public key in this context"`
}

type batchOutcome struct {
	outcome
	BatchPublic []byte `json:"publickey,omitempty" doc:"public_key, under the name that it has in Vault's batches"`
	Error       string `json:"error,omitempty" doc:"why the item has failed"`
	Reference   string `json:"reference" doc:"as it was sent"`
}

type outcomes struct {
	outcome
	Batch []batchOutcome `json:"batch_results,omitempty" secret:"true" doc:"for each item of batch_input, in its order"`
}

// items returns the request's batch, or else its single item, with the fields that apply to all.
func (r *messageRequest) items(single message) []message {
	if r.Batch == nil {
		single.Input, single.Context = r.Input, r.Context
		return []message{single}
	}
	all := make([]message, len(r.Batch))
	for i, m := range r.Batch {
		m.KeyVersion = cmp.Or(m.KeyVersion, single.KeyVersion)
		all[i] = m
	}
	return all
}

// serve does an operation on the request's batch or, if it has none, on its single message. An item that fails does not fail the
// batch.
func (r *messageRequest) serve(c *engine.Call, k *key, single message, do func(message) (outcome, error)) (*outcomes, error) {
	items := r.items(single)
	warnOfContext(c, !k.Derived && (r.Context != "" || slices.ContainsFunc(r.Batch, func(m message) bool { return m.Context != "" })))
	if slices.ContainsFunc(r.Batch, func(m message) bool { return m.misplaced }) {
		c.Warn(misplacedWarning)
	}
	if r.Batch == nil {
		made, err := do(items[0])
		return &outcomes{outcome: made}, err
	}
	if r.Input != nil && *r.Input != "" || r.Context+single.Signature+single.HMAC != "" {
		return nil, engine.Invalid("input, context, signature and hmac beside batch_input would have no effect: put them into its items")
	}
	results, err := each(c, k, items, func(m message) (batchOutcome, error) {
		made, err := do(m)
		return batchOutcome{outcome: made}, err
	}, func(m message, made batchOutcome, refusal string) batchOutcome {
		return batchOutcome{made.outcome, made.Public, refusal, m.Reference}
	})
	return &outcomes{Batch: results}, err
}

type signRequest struct {
	messageRequest
	schemeFields
	KeyVersion engine.Int `json:"key_version" doc:"the version to sign with; 0: the latest"`
}

func signInput(c *engine.Call, r *signRequest) (*outcomes, error) {
	k, away, hash, err := r.begin(c)
	if err != nil {
		return nil, err
	}
	s, err := r.scheme(k, hash)
	if err != nil {
		return nil, err
	}
	return r.forwarded(c, k, away, "sign", r.schemeFields, message{KeyVersion: r.KeyVersion}, func(m message) (out outcome, err error) {
		n, err := k.forWriting(int64(m.KeyVersion))
		if err != nil {
			return out, err
		}
		input, context, err := s.decode(k, m)
		if err != nil {
			return out, err
		}
		private, err := k.private(n, context)
		if err != nil {
			return out, err
		}
		signature, err := s.sign(c.Rand, private, input)
		if err != nil {
			return out, err
		}
		if k.Derived {
			out.Public = private.(ed25519.PrivateKey).Public().(ed25519.PublicKey)
		}
		out.Signature, out.KeyVersion = versioned(n, s.encoding(), signature), n
		return out, nil
	})
}

// decode returns what the signature algorithm takes, and the context.
func (s *scheme) decode(k *key, m message) (input, context secret, err error) {
	if input, context, err = m.decode(); err == nil {
		input, err = s.message(k.kind(), input)
	}
	return input, context, err
}

type hmacRequest struct {
	messageRequest
	KeyVersion engine.Int `json:"key_version" doc:"the version to use; 0: the latest"`
}

func hmacInput(c *engine.Call, r *hmacRequest) (*outcomes, error) {
	k, away, hash, err := r.begin(c)
	if err != nil {
		return nil, err
	}
	return r.forwarded(c, k, away, "hmac", schemeFields{}, message{KeyVersion: r.KeyVersion}, func(m message) (outcome, error) {
		n, err := k.forWriting(int64(m.KeyVersion))
		if err != nil {
			return outcome{}, err
		}
		sum, err := k.hmac(n, hash, m)
		if err != nil {
			return outcome{}, err
		}
		return outcome{HMAC: versioned(n, base64.StdEncoding, sum)}, nil
	})
}

func (k *key) hmac(n int64, hash crypto.Hash, m message) ([]byte, error) {
	input, context, err := m.decode()
	switch {
	case err != nil:
		return nil, err
	case hash == 0:
		return nil, engine.Invalid("an HMAC needs a hash algorithm: leave it out to use sha2-256")
	case len(context) > 0 && k.Derived:
		return nil, engine.Invalid("HMAC keys are not derived, so context would have no effect: make it a part of input")
	}
	hmacKey, err := k.hmacKey(n)
	if err != nil {
		return nil, err
	}
	mac := hmac.New(hash.New, hmacKey)
	mac.Write(input)
	return mac.Sum(nil), nil
}

type verifyRequest struct {
	messageRequest
	schemeFields
	Signature string `json:"signature" doc:"as sign has returned it"`
	HMAC      string `json:"hmac" doc:"as hmac has returned it"`
}

func verifyInput(c *engine.Call, r *verifyRequest) (*outcomes, error) {
	k, away, hash, err := r.begin(c)
	if err != nil {
		return nil, err
	}
	return r.forwarded(c, k, away, "verify", r.schemeFields, message{Signature: r.Signature, HMAC: r.HMAC}, func(m message) (_ outcome, err error) {
		valid := false
		switch {
		case (m.Signature == "") == (m.HMAC == ""):
			err = engine.Invalid("send either signature or hmac to verify")
		case m.HMAC != "":
			valid, err = k.verifyHMAC(hash, m)
		default:
			valid, err = k.verifySignature(r.schemeFields, hash, m)
		}
		return outcome{Valid: &valid}, err
	})
}

func (k *key) verifyHMAC(hash crypto.Hash, m message) (bool, error) {
	n, sent, err := k.parse("HMAC", m.HMAC, base64.StdEncoding)
	if err != nil {
		return false, err
	}
	sum, err := k.hmac(n, hash, m)
	return err == nil && hmac.Equal(sum, sent), err
}

func (k *key) verifySignature(f schemeFields, hash crypto.Hash, m message) (bool, error) {
	s, err := f.scheme(k, hash)
	if err != nil {
		return false, err
	}
	n, signature, err := k.parse("signature", m.Signature, s.encoding())
	if err != nil {
		return false, err
	}
	input, context, err := s.decode(k, m)
	if err != nil {
		return false, err
	}
	public, err := k.public(n, context)
	return err == nil && s.verify(public, input, signature), err
}
