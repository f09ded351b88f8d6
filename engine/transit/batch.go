package transit

import (
	"bytes"
	"cmp"
	"context"
	"crypto/elliptic"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/format/wholebatch"
	"github.com/conclave-secrets/conclave/internal/runtime/cpulimit"
)

// maxItems bounds a batch.
const maxItems = 1000

// An item is one thing to encrypt, decrypt or rewrap.
type item struct {
	Plaintext      secret     `json:"plaintext" secret:"true" doc:"for encrypt"`
	Ciphertext     string     `json:"ciphertext" doc:"for decrypt and rewrap"`
	AssociatedData secret     `json:"associated_data" secret:"true" doc:"as for a single item"`
	Context        secret     `json:"context" doc:"as for a single item"`
	Padding        padding    `json:"padding_scheme" doc:"as for a single item"`
	KeyVersion     engine.Int `json:"key_version" doc:"for encrypt and rewrap"`
	Reference      string     `json:"reference" doc:"any text, which comes back with the result"`

	misplaced bool // see requestFields
}

// requestFields apply to a whole request. VaultSharp sends them in each item too, where they are ignored, as in Vault.
type requestFields struct {
	Type       string `json:"type"`
	Convergent bool   `json:"convergent_encryption"`
	Code       int    `json:"partial_failure_response_code"`
	Prehashed  bool   `json:"prehashed"`
	Algorithm  string `json:"signature_algorithm"`
	Marshaling string `json:"marshaling_algorithm"`
	SaltLength string `json:"salt_length"`
}

// changed reports whether a field has another value than its default.
func (f requestFields) changed() bool {
	defaults := requestFields{Type: defaultKind, Code: rejectBatch, Algorithm: "pss", Marshaling: "asn1", SaltLength: "auto"}
	return defaults != requestFields{cmp.Or(f.Type, defaults.Type), f.Convergent, cmp.Or(f.Code, defaults.Code), f.Prehashed,
		cmp.Or(f.Algorithm, defaults.Algorithm), cmp.Or(f.Marshaling, defaults.Marshaling), cmp.Or(f.SaltLength, defaults.SaltLength)}
}

const misplacedWarning = "an item of batch_input has a field that was ignored, such as type, prehashed or signature_algorithm: " +
	"send it beside batch_input, where it applies to all items"

// A batch is a list of items; nil: none was sent.
type batch []item

// UnmarshalJSON implements json.Unmarshaler.
func (b *batch) UnmarshalJSON(p []byte) error {
	type sent struct {
		item
		requestFields
		KeyVersion *engine.Int `json:"key_version"` // it may be null
		Nonce      string      // some clients always send it, empty
	}
	return decodeItems(p, "the texts plaintext, ciphertext, associated_data, context, padding_scheme and reference, and the number key_version",
		func(it sent) bool {
			engine.Set(&it.item.KeyVersion, it.KeyVersion)
			it.misplaced = it.changed()
			*b = append(*b, it.item)
			return it.Nonce == ""
		})
}

// decodeItems reads a list item by item, so that one that is too long takes no memory. It rejects unknown fields, because a
// mistyped associated_data would leave a ciphertext unbound. fields names the known ones.
func decodeItems[T any](p []byte, fields string, accept func(T) bool) error {
	decoder := json.NewDecoder(bytes.NewReader(p))
	decoder.DisallowUnknownFields()
	if start, err := decoder.Token(); err != nil || start != json.Delim('[') {
		return errors.New("is not a list")
	}
	if !decoder.More() {
		return errors.New("is empty: send at least one item")
	}
	for n := 1; decoder.More(); n++ {
		if n > maxItems {
			return fmt.Errorf("has more than %d items: send them in several requests", maxItems)
		}
		var it T
		switch err := decoder.Decode(&it); {
		case errors.Is(err, errBase64):
			return fmt.Errorf("has an item %d whose plaintext, associated_data or context %w", n, errBase64)
		case err != nil || !accept(it): // the text of json's error may quote the item
			return fmt.Errorf("has an item %d that is not supported: an item has only %s", n, fields)
		}
	}
	return nil
}

// maxQuickItems is the largest batch for an asymmetric key that a handler processes while it holds its view.
const maxQuickItems = 8

// slowBatch identifies a request's batch by the key that it uses.
type slowBatch struct{ digest [sha256.Size]byte }

// each calls do for each item, with the item's InvalidError as text. A large batch for an asymmetric key takes seconds, so it runs
// outside the handler.
func each[I, R any](c *engine.Call, k *key, items []I, do func(I) (R, error), label func(it I, made R, refusal string) R) ([]R, error) {
	run := func(ctx context.Context) ([]R, error) {
		results := make([]R, len(items))
		for i, it := range items {
			made, err := do(it)
			refusal := new(engine.InvalidError)
			if err != nil && !errors.As(err, &refusal) || ctx.Err() != nil {
				return nil, cmp.Or(ctx.Err(), err)
			}
			results[i] = label(it, made, refusal.Why)
		}
		return results, nil
	}
	if t := k.kind(); len(items) <= maxQuickItems || !t.signs() || t.edwards || t.curve == elliptic.P256() || k.cache == nil {
		return run(c.Context)
	}
	return engine.Work(c, slowBatch{k.cache.digest}, func(ctx context.Context, _ slowBatch) ([]R, error) {
		return cpulimit.Do(ctx, func() ([]R, error) { return run(ctx) })
	})
}

// cryptRequest is what the requests to encrypt, decrypt and rewrap have in common.
type cryptRequest struct {
	named
	binding
	Batch batch `json:"batch_input" secret:"true" limit:"32MiB" doc:"up to 1000 items, in place of the fields of a single one"`
}

// binding has the values that must be the same to encrypt and to decrypt.
type binding struct {
	AssociatedData secret   `json:"associated_data" secret:"true" limit:"4MiB" doc:"base64 that is not encrypted, and must be the same to encrypt and to decrypt"`
	Context        secret   `json:"context" limit:"4MiB" doc:"for a derived key: base64 from which the key is derived"`
	Padding        padding  `json:"padding_scheme" doc:"for an RSA key: oaep (the default) or pkcs1v15"`
	_              struct{} `refuse:"nonce" why:"the nonce is random, or computed from the plaintext if the key is convergent"`
}

// partial selects what happens to a batch in which only some items fail. Vault's clients express it as an HTTP status.
type partial struct {
	Code engine.Int `json:"partial_failure_response_code" doc:"if only some items of a batch fail: 400 (the default) rejects it, 200 returns the error of each"`
}

const (
	partialResponse = 200
	rejectBatch     = 400
)

type answer struct {
	result
	Batch []batchResult `json:"batch_results,omitempty" secret:"true" doc:"for each item of batch_input, in its order"`
}

type batchResult struct {
	result
	Error     string `json:"error,omitempty" doc:"why the item has failed"`
	Reference string `json:"reference" doc:"as it was sent"`
}

// An operation encrypts, decrypts or rewraps an item.
type operation func(item) (result, error)

// items returns the request's batch, or else its single item, with the fields that apply to all.
func (r *cryptRequest) items(single item) []item {
	if r.Batch == nil {
		single.AssociatedData, single.Context, single.Padding = r.AssociatedData, r.Context, r.Padding
		return []item{single}
	}
	all := make([]item, len(r.Batch))
	for i, it := range r.Batch {
		it.Padding = cmp.Or(it.Padding, r.Padding)
		all[i] = it
	}
	return all
}

// serve does an operation on the request's batch or, if it has none, on its single item.
func (r *cryptRequest) serve(c *engine.Call, k *key, single item, p partial, do operation) (*answer, error) {
	items := r.items(single)
	warnOfContext(c, !k.Derived && (len(r.Context) > 0 || slices.ContainsFunc(r.Batch, func(it item) bool { return len(it.Context) > 0 })))
	if slices.ContainsFunc(r.Batch, func(it item) bool { return it.misplaced }) {
		c.Warn(misplacedWarning)
	}
	switch {
	case p.Code != 0 && p.Code != partialResponse && p.Code != rejectBatch:
		return nil, engine.Invalid("partial_failure_response_code is %d or %d", partialResponse, rejectBatch)
	case r.Batch == nil:
		made, err := do(items[0])
		return &answer{result: made}, err
	case len(single.Plaintext)+len(single.Ciphertext)+len(r.AssociatedData)+len(r.Context) > 0 || single.KeyVersion != 0:
		return nil, engine.Invalid("plaintext, ciphertext, associated_data, context and key_version beside batch_input would have no effect: put them into its items")
	}
	results, err := each(c, k, items, func(it item) (batchResult, error) {
		made, err := do(it)
		return batchResult{result: made}, err
	}, func(it item, made batchResult, refusal string) batchResult {
		return batchResult{made.result, refusal, it.Reference}
	})
	if err != nil {
		return nil, err
	}
	var failed []int
	for i, made := range results {
		if made.Error != "" {
			failed = append(failed, i)
		}
	}
	acceptsFailures := p.Code == partialResponse && !wholebatch.Required(c.Context)
	if len(failed) == len(results) || len(failed) > 0 && !acceptsFailures {
		return nil, engine.Invalid("%d of %d items failed, first item %d: %s", len(failed), len(results), failed[0]+1, results[failed[0]].Error)
	}
	return &answer{Batch: results}, nil
}
