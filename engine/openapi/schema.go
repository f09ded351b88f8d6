package openapi

import (
	"cmp"
	"encoding/json"
	"path"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"google.golang.org/protobuf/proto"

	"github.com/conclave-secrets/conclave/engine"
)

// A Schema is an OpenAPI schema object. The zero schema allows any value.
type Schema struct {
	Ref                  string             `json:"$ref,omitempty"`
	Type                 string             `json:"type,omitempty"`
	Format               string             `json:"format,omitempty"`
	Description          string             `json:"description,omitempty"`
	Nullable             bool               `json:"nullable,omitempty"`
	Default              string             `json:"default,omitempty"`
	Enum                 []string           `json:"enum,omitempty"`
	Items                *Schema            `json:"items,omitempty"`
	Properties           map[string]*Schema `json:"properties,omitempty"`
	AdditionalProperties *Schema            `json:"additionalProperties,omitempty"`
	AllOf                []*Schema          `json:"allOf,omitempty"`

	Secret  bool     `json:"x-conclave-secret,omitempty"`  // it holds a credential or a secret
	Seconds bool     `json:"x-conclave-seconds,omitempty"` // the number is a duration
	Order   []string `json:"x-conclave-order,omitempty"`   // the names of Properties, in declaration order
}

// add adds a property.
func (s *Schema) add(name string, property *Schema) {
	s.Properties[name], s.Order = property, append(s.Order, name)
}

// secret returns s, marked as a secret if it is one. A reference cannot have the mark, so it is put into an AllOf.
func (s *Schema) secret(is bool) *Schema {
	switch {
	case !is:
		return s
	case s.Ref != "":
		return &Schema{AllOf: []*Schema{s}, Secret: true}
	}
	c := *s
	c.Secret = true
	return &c
}

// with returns s with a description. A reference cannot have one, so it is put into an AllOf.
func (s *Schema) with(doc string) *Schema {
	switch {
	case doc == "":
		return s
	case s.Ref != "":
		return &Schema{AllOf: []*Schema{s}, Description: doc}
	}
	c := *s
	if c.Description != "" {
		doc += "; " + c.Description
	}
	c.Description = doc
	return &c
}

// direction distinguishes requests from responses, because some types accept several forms but are printed in one.
type direction bool

const (
	inRequest  direction = true
	inResponse direction = false
)

// schemas returns the schemas of Go types. Structs in answers get names, so that the document has each only
// once, and so that a struct that contains itself is no problem.
type schemas struct {
	named  map[string]*Schema
	byType map[reflect.Type]string
	apart  []reflect.Type // see Describer
}

const refPrefix = "#/components/schemas/"

// data returns the schema of a response's data, or nil if it has none.
func (s *schemas) data(t reflect.Type) *Schema {
	if t == nil || slices.Contains(s.apart, t) || t.Kind() == reflect.Struct && t.NumField() == 0 {
		return nil
	}
	return s.of(t, inResponse)
}

var (
	marshaler = reflect.TypeFor[json.Marshaler]()
	message   = reflect.TypeFor[proto.Message]()
)

// lenient returns the schema of a type that accepts several forms, or nil for other types.
func lenient(t reflect.Type, d direction) *Schema {
	switch t {
	case reflect.TypeFor[engine.Duration]():
		if d == inRequest {
			return &Schema{Type: "string", Format: "duration", Description: "seconds, or a duration such as 90s, 1h30m or 2d"}
		}
		return &Schema{Type: "integer", Format: "int64", Description: "seconds", Seconds: true}
	case reflect.TypeFor[engine.SentDuration]():
		if d == inRequest {
			return lenient(reflect.TypeFor[engine.Duration](), d)
		}
		return &Schema{Description: "as it was sent: a text such as 3600s, or a number of seconds"}
	case reflect.TypeFor[engine.Bool]():
		return &Schema{Type: "boolean"}
	case reflect.TypeFor[engine.Float]():
		return &Schema{Type: "number"}
	case reflect.TypeFor[engine.Int]():
		return &Schema{Type: "integer", Format: "int64"}
	case reflect.TypeFor[engine.Text]():
		return &Schema{Type: "string"}
	case reflect.TypeFor[engine.Strings]():
		return &Schema{Type: "array", Items: &Schema{Type: "string"}}
	case reflect.TypeFor[engine.Ints]():
		return &Schema{Type: "array", Items: &Schema{Type: "integer", Format: "int64"}}
	case reflect.TypeFor[engine.Map]():
		return &Schema{Type: "object", AdditionalProperties: &Schema{Type: "string"}}
	case reflect.TypeFor[engine.Object]():
		return &Schema{Type: "object", AdditionalProperties: &Schema{}}
	case reflect.TypeFor[json.RawMessage]():
		return &Schema{}
	case reflect.TypeFor[time.Time]():
		return &Schema{Type: "string", Format: "date-time"}
	}
	return nil
}

// of is the schema of a type.
func (s *schemas) of(t reflect.Type, d direction) *Schema {
	if out := lenient(t, d); out != nil {
		return out
	}
	switch {
	case t.Kind() == reflect.Pointer:
		return s.nullable(s.of(t.Elem(), d), d)
	case t.Implements(message) || reflect.PointerTo(t).Implements(message):
		return &Schema{Type: "object"}
	case t.Implements(reflect.TypeFor[interface{ AsStrings() engine.Strings }]()):
		return s.of(reflect.TypeFor[engine.Strings](), d)
	case t.Implements(marshaler) || reflect.PointerTo(t).Implements(marshaler):
		return &Schema{} // it has its own form, which reflection does not show
	}
	switch t.Kind() {
	case reflect.String:
		return &Schema{Type: "string"}
	case reflect.Bool:
		return &Schema{Type: "boolean"}
	case reflect.Float32, reflect.Float64:
		return &Schema{Type: "number"}
	case reflect.Int, reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64,
		reflect.Uint, reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64:
		return &Schema{Type: "integer", Format: "int64"}
	case reflect.Slice, reflect.Array:
		if t.Elem().Kind() == reflect.Uint8 {
			return &Schema{Type: "string", Format: "byte"}
		}
		return &Schema{Type: "array", Items: s.of(t.Elem(), d)}
	case reflect.Map:
		return &Schema{Type: "object", AdditionalProperties: s.of(t.Elem(), d)}
	case reflect.Struct:
		return s.structure(t, d)
	}
	return &Schema{}
}

// nullable returns the schema of a pointer. A response may have null there; a request leaves the field out.
func (s *schemas) nullable(v *Schema, d direction) *Schema {
	switch {
	case d == inRequest:
		return v
	case v.Ref != "":
		return &Schema{AllOf: []*Schema{v}, Nullable: true}
	case v.Type == "":
		return v
	}
	c := *v
	c.Nullable = true
	return &c
}

// structure returns the schema of a struct. In answers, it refers to a struct with a name.
func (s *schemas) structure(t reflect.Type, d direction) *Schema {
	if d == inRequest || t.Name() == "" {
		out := &Schema{Type: "object", Properties: map[string]*Schema{}}
		s.fields(t, d, out)
		return out
	}
	if name, ok := s.byType[t]; ok {
		return &Schema{Ref: refPrefix + name}
	}
	out := &Schema{Type: "object", Properties: map[string]*Schema{}}
	name := s.name(t.PkgPath(), t.Name())
	s.byType[t], s.named[name] = name, out
	s.fields(t, d, out)
	return &Schema{Ref: refPrefix + name}
}

// fields adds the fields of a struct in the way of encoding/json.
func (s *schemas) fields(t reflect.Type, d direction, out *Schema) {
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
			out.add(name, s.of(f.Type, d).with(f.Tag.Get("doc")).secret(f.Tag.Get("secret") != ""))
		}
	}
}

// name returns a unique name for a type, made of its package and its own name.
func (s *schemas) name(pkg, own string) string {
	var out strings.Builder
	if strings.HasSuffix(path.Dir(pkg), "/core/internal/feature") { // the folder of a feature is no part of the API
		pkg = "sys"
	}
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
	base := cmp.Or(releasedNames[out.String()], out.String())
	name := base
	for n := 2; s.named[name] != nil; n++ {
		name = base + strconv.Itoa(n)
	}
	return name
}

// envelope returns a reference to the envelope of nearly all answers.
func (s *schemas) envelope() string {
	const name = "Envelope"
	if s.named[name] == nil {
		text, whole, truth := &Schema{Type: "string"}, &Schema{Type: "integer", Format: "int64"}, &Schema{Type: "boolean"}
		object := &Schema{Type: "object", Nullable: true}
		s.named[name] = &Schema{Type: "object", Properties: map[string]*Schema{
			"request_id": text.with("names the request in the audit log"), "lease_id": text, "renewable": truth,
			"lease_duration": whole.with("seconds"), "data": object, "wrap_info": object.with("set if the response is wrapped"),
			"auth":       object.with("the token of a login or a renewal"),
			"warnings":   {Type: "array", Nullable: true, Items: text},
			"mount_type": text,
		}}
	}
	return refPrefix + name
}

// errors returns a reference to the body of an error response.
func (s *schemas) errors() string {
	const name = "Errors"
	if s.named[name] == nil {
		s.named[name] = &Schema{Type: "object", Properties: map[string]*Schema{"errors": {Type: "array", Items: &Schema{Type: "string"}}}}
	}
	return refPrefix + name
}
