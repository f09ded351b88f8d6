package policy

import (
	"bytes"
	"encoding/json"
)

// A Normalizer knows the types of a request's parameters.
type Normalizer interface {
	// Normalize returns the same JSON for all spellings of a parameter's value, such as "1h", "3600s" and 3600 for a duration. It returns
	// false if the value is invalid, or the parameter has only one spelling for each value.
	Normalize(name string, value json.RawMessage) (json.RawMessage, bool)
}

// matchesByValue applies allows or denies to a parameter as it was written, and then in its normal form.
func matchesByValue(matches func([]any, any) bool, n Normalizer, name string, listed []any, value any) bool {
	if matches(listed, value) {
		return true
	}
	value, ok := normalized(n, name, value)
	if !ok {
		return false
	}
	var normal []any
	for _, written := range listed {
		l, ok := normalized(n, name, written)
		_, wasList := written.([]any)
		if list, _ := l.([]any); len(list) == 1 && !wasList { // it names an element
			l = list[0]
		}
		if ok {
			normal = append(normal, l)
		}
	}
	return matches(normal, value)
}

// normalized takes and returns a canonical value.
func normalized(n Normalizer, name string, value any) (normal any, ok bool) {
	raw, err := json.Marshal(value)
	if n == nil || value == nil || err != nil {
		return nil, false
	}
	raw, ok = n.Normalize(name, raw)
	decoder := json.NewDecoder(bytes.NewReader(raw))
	decoder.UseNumber()
	if !ok || decoder.Decode(&normal) != nil {
		return nil, false
	}
	return canonical(normal)
}

// MarshalJSON implements json.Marshaler.
func (n numeral) MarshalJSON() ([]byte, error) { return []byte(n.decimal()), nil }
