package openapi

import (
	"encoding/json"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"google.golang.org/protobuf/proto"

	"github.com/conclave-secrets/conclave/engine"
)

// A schema describes a JSON value in OpenAPI's words. The zero schema allows any value.
type schema struct {
	Ref                  string             `json:"$ref,omitempty"`
	Type                 string             `json:"type,omitempty"`
	Format               string             `json:"format,omitempty"`
	Description          string             `json:"description,omitempty"`
	Nullable             bool               `json:"nullable,omitempty"`
	Default              string             `json:"default,omitempty"`
	Enum                 []string           `json:"enum,omitempty"`
	Items                *schema            `json:"items,omitempty"`
	Properties           map[string]*schema `json:"properties,omitempty"`
	AdditionalProperties *schema            `json:"additionalProperties,omitempty"`
	AllOf                []*schema          `json:"allOf,omitempty"`
}

// with returns s with a description. A reference cannot have one, so it is put into an AllOf.
func (s *schema) with(doc string) *schema {
	switch {
	case doc == "":
		return s
	case s.Ref != "":
		return &schema{AllOf: []*schema{s}, Description: doc}
	}
	c := *s
	if c.Description != "" {
		doc += "; " + c.Description
	}
	c.Description = doc
	return &c
}

// direction tells requests from answers, because some types accept several forms but are printed in one.
type direction bool

const (
	asked    direction = true
	answered direction = false
)

// schemas returns the schemas of Go types. Structs in answers get names, so that the document has each only
// once, and so that a struct that contains itself is no problem.
type schemas struct {
	named  map[string]*schema
	byType map[reflect.Type]string
	apart  []reflect.Type // see Describer
}

const refPrefix = "#/components/schemas/"

// data returns the schema of an answer's data, or nil if it has none.
func (s *schemas) data(t reflect.Type) *schema {
	if t == nil || slices.Contains(s.apart, t) || t.Kind() == reflect.Struct && t.NumField() == 0 {
		return nil
	}
	return s.of(t, answered)
}

var (
	marshaler = reflect.TypeFor[json.Marshaler]()
	message   = reflect.TypeFor[proto.Message]()
)

// lenient returns the schema of a type that accepts several forms, or nil for other types.
func lenient(t reflect.Type, d direction) *schema {
	switch t {
	case reflect.TypeFor[engine.Duration]():
		if d == asked {
			return &schema{Type: "string", Format: "duration", Description: "seconds, or a duration such as 90s, 1h30m or 2d"}
		}
		return &schema{Type: "integer", Format: "int64", Description: "seconds"}
	case reflect.TypeFor[engine.SentDuration]():
		if d == asked {
			return lenient(reflect.TypeFor[engine.Duration](), d)
		}
		return &schema{Description: "as it was sent: a text such as 3600s, or a number of seconds"}
	case reflect.TypeFor[engine.Bool]():
		return &schema{Type: "boolean"}
	case reflect.TypeFor[engine.Float]():
		return &schema{Type: "number"}
	case reflect.TypeFor[engine.Int]():
		return &schema{Type: "integer", Format: "int64"}
	case reflect.TypeFor[engine.Text]():
		return &schema{Type: "string"}
	case reflect.TypeFor[engine.Strings]():
		return &schema{Type: "array", Items: &schema{Type: "string"}}
	case reflect.TypeFor[engine.Ints]():
		return &schema{Type: "array", Items: &schema{Type: "integer", Format: "int64"}}
	case reflect.TypeFor[engine.Map]():
		return &schema{Type: "object", AdditionalProperties: &schema{Type: "string"}}
	case reflect.TypeFor[engine.Object]():
		return &schema{Type: "object", AdditionalProperties: &schema{}}
	case reflect.TypeFor[json.RawMessage]():
		return &schema{}
	case reflect.TypeFor[time.Time]():
		return &schema{Type: "string", Format: "date-time"}
	}
	return nil
}

// of is the schema of a type.
func (s *schemas) of(t reflect.Type, d direction) *schema {
	if out := lenient(t, d); out != nil {
		return out
	}
	switch {
	case t.Kind() == reflect.Pointer:
		return s.nullable(s.of(t.Elem(), d), d)
	case t.Implements(message) || reflect.PointerTo(t).Implements(message):
		return &schema{Type: "object"}
	case t.Implements(marshaler) || reflect.PointerTo(t).Implements(marshaler):
		return &schema{} // it has its own form, which reflection does not show
	}
	switch t.Kind() {
	case reflect.String:
		return &schema{Type: "string"}
	case reflect.Bool:
		return &schema{Type: "boolean"}
	case reflect.Float32, reflect.Float64:
		return &schema{Type: "number"}
	case reflect.Int, reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64,
		reflect.Uint, reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64:
		return &schema{Type: "integer", Format: "int64"}
	case reflect.Slice, reflect.Array:
		if t.Elem().Kind() == reflect.Uint8 {
			return &schema{Type: "string", Format: "byte"}
		}
		return &schema{Type: "array", Items: s.of(t.Elem(), d)}
	case reflect.Map:
		return &schema{Type: "object", AdditionalProperties: s.of(t.Elem(), d)}
	case reflect.Struct:
		return s.structure(t, d)
	}
	return &schema{}
}

// nullable returns the schema of a pointer. An answer may have null there; a request leaves the field out.
func (s *schemas) nullable(v *schema, d direction) *schema {
	switch {
	case d == asked:
		return v
	case v.Ref != "":
		return &schema{AllOf: []*schema{v}, Nullable: true}
	case v.Type == "":
		return v
	}
	c := *v
	c.Nullable = true
	return &c
}

// structure returns the schema of a struct. In answers, it refers to a struct with a name.
func (s *schemas) structure(t reflect.Type, d direction) *schema {
	if d == asked || t.Name() == "" {
		out := &schema{Type: "object", Properties: map[string]*schema{}}
		s.fields(t, d, out)
		return out
	}
	if name, ok := s.byType[t]; ok {
		return &schema{Ref: refPrefix + name}
	}
	out := &schema{Type: "object", Properties: map[string]*schema{}}
	name := s.name(t.PkgPath(), t.Name())
	s.byType[t], s.named[name] = name, out
	s.fields(t, d, out)
	return &schema{Ref: refPrefix + name}
}

// fields adds the fields of a struct in the way of encoding/json.
func (s *schemas) fields(t reflect.Type, d direction, out *schema) {
	for f := range t.Fields() {
		name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		switch {
		case name == "-" || !f.IsExported() && !f.Anonymous:
			continue
		case f.Anonymous && name == "":
			inner := f.Type
			if inner.Kind() == reflect.Pointer {
				inner = inner.Elem()
			}
			if inner.Kind() == reflect.Struct {
				s.fields(inner, d, out)
				continue
			}
		}
		if name == "" {
			name = f.Name
		}
		if _, outer := out.Properties[name]; !outer {
			out.Properties[name] = s.of(f.Type, d).with(f.Tag.Get("doc"))
		}
	}
}

// name returns a unique name for a type, made of its package and its own name.
func (s *schemas) name(pkg, own string) string {
	var out strings.Builder
	upper := true
	for _, r := range pkg[strings.LastIndexByte(pkg, '/')+1:] + "." + own {
		switch {
		case !unicode.IsLetter(r) && !unicode.IsDigit(r):
			upper = true
			continue
		case upper:
			r = unicode.ToUpper(r)
		}
		upper = false
		out.WriteRune(r)
	}
	name := out.String()
	for n := 2; s.named[name] != nil; n++ {
		name = out.String() + strconv.Itoa(n)
	}
	return name
}

// envelope returns a reference to the envelope of nearly all answers.
func (s *schemas) envelope() string {
	const name = "Envelope"
	if s.named[name] == nil {
		text, whole, truth := &schema{Type: "string"}, &schema{Type: "integer", Format: "int64"}, &schema{Type: "boolean"}
		object := &schema{Type: "object", Nullable: true}
		s.named[name] = &schema{Type: "object", Properties: map[string]*schema{
			"request_id": text.with("names the request in the audit log"), "lease_id": text, "renewable": truth,
			"lease_duration": whole.with("seconds"), "data": object, "wrap_info": object.with("where the answer is wrapped"),
			"auth":       object.with("the token of a login or a renewal"),
			"warnings":   {Type: "array", Nullable: true, Items: text},
			"mount_type": text,
		}}
	}
	return refPrefix + name
}

// errors returns a reference to the body of a refusal.
func (s *schemas) errors() string {
	const name = "Errors"
	if s.named[name] == nil {
		s.named[name] = &schema{Type: "object", Properties: map[string]*schema{"errors": {Type: "array", Items: &schema{Type: "string"}}}}
	}
	return refPrefix + name
}
