package engine

import (
	"fmt"
	"log/slog"
	"reflect"
	"strings"

	"github.com/conclave-secrets/conclave/internal/secret/redact"
)

// MayShow reports whether a mount may exempt a field from hashing in the audit log. That holds only for a name that the routes have,
// and that has the tag secret in none of them, nor in anything that it contains. So a field that nobody has thought of stays hashed.
func (t *Routes) MayShow(field string) bool { return t.nonSecret != nil && t.nonSecret()[field] }

// nonSecretFields maps each name at the top of a request or a response to whether it is free of secrets.
func nonSecretFields(routes []Route) map[string]bool {
	harmless := map[string]bool{}
	for _, r := range routes {
		if r.request != nil {
			noteFields(r.request.of, harmless)
			noteFields(r.response, harmless)
		}
	}
	return harmless
}

func noteFields(t reflect.Type, harmless map[string]bool) {
	if t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	if t.Kind() != reflect.Struct {
		return
	}
	for f := range t.Fields() {
		name, _, _ := strings.Cut(f.Tag.Get("json")+f.Tag.Get("path"), ",")
		if name == "" && f.Anonymous {
			noteFields(f.Type, harmless)
		} else if was, known := harmless[name]; name != "" && (was || !known) {
			harmless[name] = !holdsSecret(f, map[reflect.Type]bool{})
		}
	}
}

// holdsSecret reports whether a field has the tag, or contains one that has. seen ends types that contain themselves.
func holdsSecret(f reflect.StructField, seen map[reflect.Type]bool) bool {
	if f.Tag.Get("secret") != "" {
		return true
	}
	t := f.Type
	for t.Kind() == reflect.Pointer || t.Kind() == reflect.Slice || t.Kind() == reflect.Array || t.Kind() == reflect.Map {
		t = t.Elem()
	}
	if t.Kind() != reflect.Struct || seen[t] {
		return false
	}
	seen[t] = true
	for inner := range t.Fields() {
		if holdsSecret(inner, seen) {
			return true
		}
	}
	return false
}

// A Secret is a text in a record, such as a password. It prints and logs as redacted, and is itself in JSON. Package fmt cannot
// hide it in an unexported field, or when a verb does not fit the struct around it: use redact.Bytes for what is not stored.
type Secret string

// Format implements fmt.Formatter.
func (Secret) Format(f fmt.State, verb rune) { redact.Bytes{}.Format(f, verb) }

// LogValue implements slog.LogValuer.
func (Secret) LogValue() slog.Value { return redact.Bytes{}.LogValue() }

// Bytes returns a copy, for whatever takes a secret of that type.
func (s Secret) Bytes() redact.Bytes { return redact.New([]byte(s)) }
