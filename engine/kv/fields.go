package kv

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/conclave-secrets/conclave/engine"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// marshal is deterministic, so that a handler that runs again stages the same bytes.
var marshal = proto.MarshalOptions{Deterministic: true}

// encode checks the fields of a secret and returns the form in which they are stored.
func (e *Engine) encode(data fields) ([]byte, error) {
	for name, f := range data {
		if name == "" {
			return nil, engine.Invalid("a field needs a name")
		}
		switch kind := f.GetKind().(type) {
		case *conclavev1.Field_Text, *conclavev1.Field_Binary:
		case *conclavev1.Field_Json:
			if err := checkJSON([]byte(kind.Json)); err != nil {
				return nil, err
			}
		default:
			return nil, engine.Invalid("a field has no value")
		}
	}
	value, err := marshal.Marshal(&storev1.SecretData{Data: data})
	if err != nil {
		return nil, engine.Invalid("the fields cannot be encoded")
	}
	if len(value) > e.maxValue() {
		return nil, &engine.TooLargeError{What: "secret", Bytes: len(value), Limit: e.maxValue()}
	}
	return value, nil
}

func checkJSON(raw []byte) error {
	if !json.Valid(raw) {
		return engine.Invalid("a field given as JSON is not valid JSON")
	}
	return engine.CheckJSON(raw)
}

// fieldsOf turns a JSON object into fields. A string becomes text. Anything else stays JSON as it was written,
// so that numbers do not pass through a float.
func fieldsOf(o engine.Object) (fields, error) {
	if err := engine.CheckObject(o); err != nil {
		return nil, err
	}
	out := make(fields, len(o))
	for name, raw := range o {
		if raw[0] != '"' {
			out[name] = &conclavev1.Field{Kind: &conclavev1.Field_Json{Json: string(raw)}}
			continue
		}
		var text string
		if err := json.Unmarshal(raw, &text); err != nil {
			return nil, engine.Invalid("a value is not valid JSON")
		}
		out[name] = &conclavev1.Field{Kind: &conclavev1.Field_Text{Text: text}}
	}
	return out, nil
}

// objectOf returns the fields of a version as a JSON object. Binary fields, which only messages write, become
// base64 text (RFC 4648, section 4).
func objectOf(v *engine.Version) (engine.Object, error) {
	data, err := open(v)
	if err != nil {
		return nil, err
	}
	return objectFrom(data)
}

func objectFrom(data fields) (engine.Object, error) {
	out := make(engine.Object, len(data))
	for name, f := range data {
		raw, err := jsonOf(f)
		if err != nil {
			return nil, err
		}
		out[name] = raw
	}
	return out, nil
}

func jsonOf(f *conclavev1.Field) (json.RawMessage, error) {
	text := ""
	switch kind := f.GetKind().(type) {
	case *conclavev1.Field_Json:
		return bytes.TrimSpace([]byte(kind.Json)), nil
	case *conclavev1.Field_Text:
		text = kind.Text
	case *conclavev1.Field_Binary:
		text = base64.StdEncoding.EncodeToString(kind.Binary)
	default:
		return nil, fmt.Errorf("reading a secret: a field has a kind that this version does not know")
	}
	return engine.MarshalJSON(text)
}
