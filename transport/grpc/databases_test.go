package grpc

import (
	"reflect"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/engine/database"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// messageByRoute are the messages that are translated, by their equivalent route.
var messageByRoute = map[string]proto.Message{
	"write config/{name}":       &conclavev1.PutDatabaseConfigRequest{},
	"write roles/{name}":        &conclavev1.PutDatabaseRoleRequest{},
	"write static-roles/{name}": &conclavev1.PutStaticRoleRequest{},
	"write rotate-role/{name}":  &conclavev1.RotateStaticRoleRequest{},
	"read config/{name}":        &conclavev1.DatabaseConfig{},
	"read roles/{name}":         &conclavev1.DatabaseRole{},
	"read static-roles/{name}":  &conclavev1.StaticRole{},
	"read creds/{name}":         &conclavev1.DatabaseCredential{},
	"read static-creds/{name}":  &conclavev1.StaticCredential{},
	"read rotation/{name}":      &conclavev1.RotationStatus{},
}

// left are route fields that no message has, because they duplicate another, have no effect, or were added after the service
// Paths, which carries them.
var left = map[string][]string{
	"read config/{name}":        {"ca_cert", "disable_escaping"},
	"write config/{name}":       {"ca_cert", "disable_escaping"},
	"write roles/{name}":        {"credential_type"},
	"write static-roles/{name}": {"credential_type"},
	"write rotate-role/{name}":  {"end_grace"},
	"read rotation/{name}":      {"holders", "hidden_holders"},
	"read static-creds/{name}":  {"rotation_period", "rotation_schedule", "rotation_window"},
}

// added are message fields for the parts of a reply other than its data.
var added = []string{"mount", "name", "write", "idempotency_key", "index", "lease_id", "lease_duration", "renewable"}

// Each field of a message matches a field of its route by name, and vice versa.
func TestDatabaseFields(t *testing.T) {
	routes, err := database.New().Routes(nil)
	if err != nil {
		t.Fatal(err)
	}
	found := 0
	for _, r := range routes {
		name := r.Verb.String() + " " + r.Path
		message, ok := messageByRoute[name]
		if !ok {
			continue
		}
		found++
		want := jsonNames(r.Response())
		if r.Verb == engine.VerbWrite {
			want = nil
			for _, p := range r.Parameters() {
				want = append(want, p.Name)
			}
		}
		var got []string
		fields := message.ProtoReflect().Descriptor().Fields()
		for i := range fields.Len() {
			got = append(got, fieldNames(fields.Get(i))...)
		}
		drop := func(from []string, names []string) []string {
			from = slices.DeleteFunc(from, func(n string) bool { return slices.Contains(names, n) })
			slices.Sort(from)
			return slices.Compact(from)
		}
		if got, want := drop(got, added), drop(want, append(left[name], added...)); !slices.Equal(got, want) {
			t.Errorf("%s: the message has %q, the route %q", name, got, want)
		}
	}
	if found != len(messageByRoute) {
		t.Errorf("%d of %d routes are there", found, len(messageByRoute))
	}
}

// fieldNames returns the names of a field and its subfields.
func fieldNames(f protoreflect.FieldDescriptor) []string {
	names := []string{string(f.Name())}
	if m := f.Message(); m != nil && m.ParentFile() == conclavev1.File_conclave_v1_conclave_proto {
		for i := range m.Fields().Len() {
			names = append(names, fieldNames(m.Fields().Get(i))...)
		}
	}
	return names
}

// jsonNames returns the JSON names of a struct's fields, recursively.
func jsonNames(t reflect.Type, outer ...reflect.Type) (names []string) {
	if t == nil {
		return nil
	}
	if t.Kind() == reflect.Pointer || t.Kind() == reflect.Slice {
		t = t.Elem()
	}
	if t.Kind() != reflect.Struct || t.PkgPath() == "time" || slices.Contains(outer, t) {
		return nil
	}
	for field := range t.Fields() {
		if name, _, _ := strings.Cut(field.Tag.Get("json"), ","); name != "" {
			names = append(names, name)
		}
		names = append(names, jsonNames(field.Type, append(outer, t)...)...)
	}
	return names
}
