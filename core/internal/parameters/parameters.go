// Package parameters presents a request's fields to the rules that restrict them, so that these decide alike over gRPC and HTTP.
package parameters

import (
	"encoding/base64"
	"encoding/json"
	"iter"
	"maps"
	"reflect"
	"slices"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-secrets/conclave/engine"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// Route is the policy.Normalizer of a route's requests.
type Route engine.Route

var duration = reflect.TypeFor[engine.Duration]()

// spelled are the types of fields whose values have several spellings.
var spelled = []reflect.Type{duration, reflect.TypeFor[engine.Int](), reflect.TypeFor[engine.Float](), reflect.TypeFor[engine.Bool](),
	reflect.TypeFor[engine.Text](), reflect.TypeFor[engine.Strings](), reflect.TypeFor[engine.Ints](), reflect.TypeFor[engine.Map]()}

// Normalize decodes a value as the route's handler would, and encodes it again.
func (r *Route) Normalize(name string, value json.RawMessage) (json.RawMessage, bool) {
	t := r.typeOf(name)
	if !slices.Contains(spelled, t) {
		return nil, false
	}
	field := reflect.New(t).Interface()
	if json.Unmarshal(value, field) != nil {
		return nil, false
	}
	value, err := json.Marshal(field)
	return value, err == nil
}

func (r *Route) typeOf(name string) reflect.Type {
	route := (*engine.Route)(r)
	for _, p := range route.Parameters() {
		if p.Name != name || p.InPath {
			continue
		}
		if p.Type.Kind() == reflect.Pointer {
			p.Type = p.Type.Elem()
		}
		if p.Type == reflect.TypeFor[engine.SentDuration]() {
			return duration
		}
		return p.Type
	}
	if (name == "ttl" || name == "max_ttl") && !route.TakesBody() { // only its gRPC message has this field
		return duration
	}
	return nil
}

// Sent returns the fields of a typed request as in JSON, without its path and options.
func Sent(request proto.Message) (sent map[string]any, _ error) {
	raw, err := protojson.MarshalOptions{UseProtoNames: true}.Marshal(request)
	if err == nil {
		err = json.Unmarshal(raw, &sent)
	}
	for _, name := range []string{"path", "mount", "read", "write"} {
		delete(sent, name)
	}
	return sent, err
}

// Of iterates over the fields of a typed request, as the same request over HTTP has them. It does nothing until a rule needs them.
func Of(request proto.Message) iter.Seq2[string, any] {
	return func(yield func(string, any) bool) {
		sent, err := Sent(request)
		if err != nil { // cannot happen with a message that came over the network
			yield("", nil)
			return
		}
		rename(request, sent)
		maps.All(sent)(yield)
	}
}

// rename replaces the fields whose name or form differs between the APIs.
func rename(request proto.Message, sent map[string]any) {
	delete(sent, "id") // these two name a lease, and are part of the path
	delete(sent, "prefix")
	if cas, ok := sent["cas"].(string); ok {
		sent["options"] = map[string]any{"cas": json.Number(cas)}
		delete(sent, "cas")
	}
	switch r := request.(type) {
	case *conclavev1.PutSecretRequest:
		data, _ := sent["data"].(map[string]any)
		for name, field := range r.Data {
			data[name] = valueOf(field)
		}
	case *conclavev1.PutMetadataRequest:
		delete(sent, "set_custom_metadata")
		if r.SetCustomMetadata && len(r.CustomMetadata) == 0 {
			sent["custom_metadata"] = map[string]any{}
		}
	case *conclavev1.RenewLeaseRequest:
		if r.Ttl != nil {
			sent["increment"] = sent["ttl"]
			delete(sent, "ttl")
		}
	}
}

func valueOf(field *conclavev1.Field) (value any) {
	switch kind := field.GetKind().(type) {
	case *conclavev1.Field_Binary:
		return base64.StdEncoding.EncodeToString(kind.Binary)
	case *conclavev1.Field_Json:
		if json.Unmarshal([]byte(kind.Json), &value) != nil { // the handler rejects it
			return kind.Json
		}
		return value
	}
	return field.GetText()
}
