package kv

import (
	"bytes"
	"encoding/json"

	"github.com/conclave-secrets/conclave/engine"
)

// merge applies a JSON merge patch (RFC 7396) to target, the data of a secret: null removes a member, an object
// is merged into the present one, anything else replaces it. Members that the patch does not name keep their
// exact bytes. Both objects must have passed engine.CheckObject.
func merge(target, patch engine.Object) error {
	for name, raw := range patch {
		switch {
		case string(raw) == "null":
			delete(target, name)
		case raw[0] != '{':
			target[name] = raw
		default:
			merged, err := mergeMember(target[name], raw)
			if err != nil {
				return err
			}
			target[name] = merged
		}
	}
	return nil
}

// mergeMember merges an object into a member, which may be nil or no object. It decodes both as a whole, once.
// Level by level, the deepest values would be read once for every level above them.
func mergeMember(old, patch json.RawMessage) (json.RawMessage, error) {
	var into any
	if len(old) > 0 && old[0] == '{' {
		if err := decodeExactly(old, &into); err != nil {
			return nil, err
		}
	}
	var with any
	if err := decodeExactly(patch, &with); err != nil {
		return nil, err
	}
	return engine.MarshalJSON(mergeValue(into, with))
}

// decodeExactly decodes a checked value and keeps numbers as they are written.
func decodeExactly(raw json.RawMessage, into any) error {
	d := json.NewDecoder(bytes.NewReader(raw))
	d.UseNumber()
	if err := d.Decode(into); err != nil {
		return engine.Invalid("a value is not valid JSON")
	}
	return nil
}

// mergeValue is MergePatch of RFC 7396, section 2. It recurses at most engine.MaxDepth deep.
func mergeValue(target, patch any) any {
	with, ok := patch.(map[string]any)
	if !ok {
		return patch
	}
	into, ok := target.(map[string]any)
	if !ok {
		into = map[string]any{}
	}
	for name, value := range with {
		if value == nil {
			delete(into, name)
			continue
		}
		into[name] = mergeValue(into[name], value)
	}
	return into
}
