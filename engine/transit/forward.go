package transit

import (
	"cmp"
	"encoding/json"
	"maps"
	"reflect"
	"strconv"
	"strings"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/plugin/cutover"
)

// During a cut-over, the source of a migration does the operations that need a version of a key that has stayed there.

var cutoverMethod = cutover.Method{NeedsToken: true, Forwards: true}

// A remote is the part of a key that is at the source. A nil remote has no version.
type remote struct {
	name  string
	url   string
	below int64 // the first version of the replacement; 0: there is none, so all versions are at the source
	// readOnly means that the replacement's min_encryption_version is set, which is above all versions at the source.
	readOnly bool
}

// locate returns the key to use, and its remote part. If all versions are remote, the key only describes them.
func (r named) locate(c *engine.Call) (*key, *remote, error) {
	k, err := r.find(c)
	if err != nil || k != nil && k.first() == 1 {
		return k, nil, err
	}
	held, err := reservations.Get(c, r.Name)
	switch {
	case err != nil || held == nil:
		return k, nil, err
	case k != nil && k.MinDecryption > held.First: // that has retired the source's versions too
		return k, nil, nil
	case k != nil:
		return k, &remote{name: r.Name, url: held.Source, below: held.First, readOnly: k.MinEncryption != 0}, nil
	}
	if source, err := cutover.Active(c); err != nil {
		return nil, nil, err
	} else if source == nil {
		return nil, nil, r.checkUnreserved(c)
	}
	return &key{Type: held.Type, Derived: held.Derived, Convergent: held.Convergent}, &remote{name: r.Name, url: held.Source}, nil
}

// reachable is locate for a key that must exist.
func (r named) reachable(c *engine.Call) (*key, *remote, error) {
	k, away, err := r.locate(c)
	if err == nil && k == nil {
		err = errNoKey(c)
	}
	return k, away, err
}

// whole reports whether all versions are at the source.
func (r *remote) whole() bool { return r != nil && r.below == 0 }

// has reports whether a version is at the source; 0: the latest.
func (r *remote) has(n int64) bool { return r.whole() || r != nil && n > 0 && n < r.below }

// writes reports whether the source is to encrypt or sign with a version; 0: the latest.
func (r *remote) writes(n engine.Int) bool { return r.has(int64(n)) && !r.readOnly }

// warnOfRemote is for a write of min_decryption_version. Its lowest value is the replacement's first version, which looks as if it
// retired the versions at the source.
func (r named) warnOfRemote(c *engine.Call, k *key) error {
	held, err := reservations.Get(c, r.Name)
	if held != nil && k.MinDecryption == held.First {
		c.Warn("the versions below %d are at the source of the migration, and still decrypt during a cut-over: to retire them, "+
			"rotate the key, rewrap, and set min_decryption_version to %d", held.First, held.First+1)
	}
	return err
}

// made reports whether a version at the source has made a ciphertext, a signature or an HMAC.
func (r *remote) made(text string) bool { return r.has(versionOf(text)) }

// versionOf returns 0 for a text without a version.
func versionOf(text string) int64 {
	rest, prefixed := strings.CutPrefix(text, prefix)
	number, encoded, _ := strings.Cut(rest, ":")
	if n, err := strconv.ParseInt(number, 10, 64); prefixed && err == nil && n > 0 && encoded != "" {
		return n
	}
	return 0
}

// gave reports whether the source may return a ciphertext, a signature or an HMAC.
func (r *remote) gave(text string) bool { return versionOf(text) > 0 && r.made(text) }

// fields are those of a request to the source. Unset ones are not sent.
type fields map[string]any

func (f fields) encode() (engine.Secret, error) {
	maps.DeleteFunc(f, func(_ string, value any) bool { return reflect.ValueOf(value).IsZero() })
	encoded, err := json.Marshal(f)
	return engine.Secret(encoded), err
}

// A forwarding describes an operation at the source.
type forwarding[I, R any] struct {
	route, suffix string
	// request returns the fields for an item, or nil if the key here handles it.
	request func(I) fields
	// take returns the parts of the source's response that belong to the operation, and whether they are well-formed.
	take func(R) (R, bool)
}

// around sends the remote items to the source. The function that it returns must be called once for each item, in their order: it
// returns the source's result, or calls local.
func (f forwarding[I, R]) around(c *engine.Call, away *remote, items []I, local func(I) (R, error)) (func(I) (R, error), error) {
	if away == nil {
		return local, nil
	}
	var bodies []engine.Secret
	for _, it := range items {
		if request := f.request(it); request != nil {
			body, err := request.encode()
			if err != nil {
				return nil, err
			}
			bodies = append(bodies, body)
		}
	}
	source, responses, err := forward(c, f.route+"/"+away.name+f.suffix, bodies)
	return func(it I) (made R, _ error) {
		switch {
		case f.request(it) == nil:
			return local(it)
		case source == nil:
			return made, engine.Invalid("that version of the key has stayed at %s: forward requests to it with 'conclave setup migrate cutover start'", away.url)
		}
		response := responses[0]
		responses = responses[1:]
		if response == nil {
			return made, engine.Invalid("the key is at %s, which rejects the request: check the input, its version, context and associated_data", source.URL())
		}
		var sent R
		if json.Unmarshal(response, &sent) == nil {
			if taken, ok := f.take(sent); ok {
				return taken, nil
			}
		}
		return made, cutover.ErrGarbled
	}, err
}

// forward returns the cut-over's source and its responses; nil if there is nothing to send, or no cut-over.
func forward(c *engine.Call, route string, bodies []engine.Secret) (*cutover.Source, []json.RawMessage, error) {
	if len(bodies) == 0 {
		return nil, nil, nil
	}
	source, err := cutover.Active(c)
	if err != nil || source == nil {
		return nil, nil, err
	}
	responses, err := source.Forward(c, route, bodies)
	return source, responses, err
}

// when returns the fields only if the source is to get them.
func (f fields) when(remote bool) fields {
	if remote {
		return f
	}
	return nil
}

func (it item) fields() fields {
	return fields{"plaintext": it.Plaintext, "ciphertext": it.Ciphertext, "associated_data": it.AssociatedData, "context": it.Context,
		"padding_scheme": it.Padding, "key_version": it.KeyVersion}
}

func (r *remote) takeCiphertext(made result) (result, bool) {
	return result{Ciphertext: made.Ciphertext, KeyVersion: versionOf(made.Ciphertext)}, r.gave(made.Ciphertext)
}

func (r *remote) encryption() forwarding[item, result] {
	return forwarding[item, result]{route: "encrypt", take: r.takeCiphertext,
		request: func(it item) fields { return it.fields().when(it.Plaintext != nil && r.writes(it.KeyVersion)) }}
}

func (r *remote) decryption(scheme padding) forwarding[item, result] {
	return forwarding[item, result]{route: "decrypt",
		take: func(made result) (result, bool) { return result{Plaintext: made.Plaintext}, made.Plaintext != nil },
		request: func(it item) fields {
			it.Padding, it.KeyVersion = cmp.Or(scheme, it.Padding), 0
			return it.fields().when(r.made(it.Ciphertext))
		}}
}

// rewrapping is for a key without a replacement.
func (r *remote) rewrapping(q *rewrapRequest) forwarding[item, result] {
	return forwarding[item, result]{route: "rewrap", take: r.takeCiphertext, request: func(it item) fields {
		f := it.fields()
		f["decrypt_padding_scheme"], f["encrypt_padding_scheme"] = cmp.Or(q.DecryptPadding, it.Padding), cmp.Or(q.EncryptPadding, it.Padding)
		return f
	}}
}

func (r *remote) dataKeys(bits engine.Int) forwarding[item, result] {
	return forwarding[item, result]{route: "datakey/plaintext",
		take: func(made result) (result, bool) {
			out, ok := r.takeCiphertext(made)
			out.Plaintext = made.Plaintext
			return out, ok && len(out.Plaintext) == int(bits/8)
		},
		request: func(it item) fields {
			f := it.fields()
			f["bits"] = bits
			return f.when(r.writes(it.KeyVersion))
		}}
}

// forwarded is serve for a key that may have a remote part. route is sign, hmac or verify.
func (r *messageRequest) forwarded(c *engine.Call, k *key, away *remote, route string, s schemeFields, single message,
	local func(message) (outcome, error)) (*outcomes, error) {
	f := forwarding[message, outcome]{route: route, request: func(m message) fields {
		remote := away.writes(m.KeyVersion)
		if route == "verify" {
			remote = away.made(cmp.Or(m.Signature, m.HMAC))
		}
		return fields{"input": m.Input, "context": m.Context, "key_version": m.KeyVersion, "signature": m.Signature, "hmac": m.HMAC,
			"prehashed": s.Prehashed, "signature_algorithm": s.Algorithm, "marshaling_algorithm": s.Marshaling, "salt_length": s.SaltLength,
			"signature_context": s.Purpose}.when(remote)
	}, take: func(made outcome) (outcome, bool) {
		switch route {
		case "sign":
			return outcome{Signature: made.Signature, KeyVersion: versionOf(made.Signature), Public: made.Public}, away.gave(made.Signature)
		case "hmac":
			return outcome{HMAC: made.HMAC}, away.gave(made.HMAC)
		}
		return outcome{Valid: made.Valid}, made.Valid != nil
	}}
	if hash := cmp.Or(r.HashInPath, r.Hash, r.OldHash); hash != "" { // begin has checked it
		f.suffix = "/" + hash
	}
	do, err := f.around(c, away, r.items(single), local)
	if err != nil {
		return nil, err
	}
	return r.serve(c, k, single, do)
}

// showRemote describes a key that is not here, so that applications get its public keys and versions during a cut-over.
func showRemote(c *engine.Call, r *showRequest) (*description, error) {
	notFound := &engine.NotFoundError{What: keys.What}
	if held, err := reservations.Get(c, r.Name); err != nil || held == nil {
		return nil, cmp.Or[error](err, notFound)
	}
	if len(r.Context) > 0 {
		return nil, engine.Invalid("the key has stayed at the source of the migration: read its public keys in a context there")
	}
	d, err := describeRemote(c, r.Name)
	if d == nil {
		return nil, cmp.Or[error](err, notFound)
	}
	return d, nil
}

// describeRemote returns nil if there is no cut-over, or its source lacks the key.
func describeRemote(c *engine.Call, name string) (*description, error) {
	_, responses, err := forward(c, "keys/"+name, []engine.Secret{""})
	if err != nil || responses == nil || responses[0] == nil {
		return nil, err
	}
	d := new(description)
	if json.Unmarshal(responses[0], d) != nil || d.Name != name {
		return nil, cutover.ErrGarbled
	}
	return d, nil
}
