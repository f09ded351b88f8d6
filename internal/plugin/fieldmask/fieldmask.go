// Package fieldmask adds partial updates to a route that, as in Vault, replaces its whole record. The web UI relies on it: it
// cannot send a stored secret back.
package fieldmask

import (
	"reflect"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

// A Mask is embedded in a request.
type Mask struct {
	Fields *engine.Strings `json:"update_fields" doc:"change only these fields, and keep the others; without it a write replaces all"`
}

// Keeps reports whether a field keeps its stored value.
func (m Mask) Keeps(field string) bool { return m.Fields != nil && !slices.Contains(*m.Fields, field) }

// Apply copies the fields that are kept from the record at path into next, and returns that record. Without a mask or a record
// it returns an empty one. The mask may also name options, which are request fields that are not stored.
func Apply[R any](tx engine.Tx, path engine.Path, m Mask, next *R, options ...string) (*R, error) {
	stored := new(R)
	if m.Fields == nil {
		return stored, nil
	}
	if _, err := engine.GetJSON(tx, path, stored); err != nil {
		return nil, err
	}
	known := slices.Clone(options)
	for _, f := range reflect.VisibleFields(reflect.TypeFor[R]()) {
		name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		if name == "" {
			continue
		}
		known = append(known, name)
		if m.Keeps(name) {
			reflect.ValueOf(next).Elem().FieldByIndex(f.Index).Set(reflect.ValueOf(stored).Elem().FieldByIndex(f.Index))
		}
	}
	if !sliceops.ContainsAll(known, *m.Fields) {
		return nil, &engine.InvalidError{Why: "update_fields names an unknown field; the fields are " + strings.Join(known, ", ")}
	}
	return stored, nil
}
