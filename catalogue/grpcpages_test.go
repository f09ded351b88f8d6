package catalogue_test

import (
	"cmp"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/bufbuild/protocompile"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/conclave-secrets/conclave/engine"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// writeServices adds a page for each gRPC service. The comments come from the .proto files, because the generated code omits them.
func writeServices(t *testing.T, pages *apiPages, all []endpoint) {
	names, _ := fs.Glob(os.DirFS("../proto"), "conclave/v1/*.proto") // the pattern is valid
	compiler := protocompile.Compiler{SourceInfoMode: protocompile.SourceInfoStandard,
		Resolver: protocompile.WithStandardImports(&protocompile.SourceResolver{ImportPaths: []string{"../proto"}})}
	files, err := compiler.Compile(t.Context(), names...)
	if err != nil {
		t.Fatal(err)
	}
	for _, file := range files {
		for i := range file.Services().Len() {
			s := file.Services().Get(i)
			p := &servicePage{apiPage: pages.page("grpc-"+strings.ToLower(string(s.Name())), "gRPC: "+string(s.Name()), cmp.Or(comment(s), string(s.FullName())))}
			fmt.Fprintf(&p.text, "\nThe service is `%s` in [%s](../../../proto/%[2]s). [The gRPC guide](../../guides/grpc.md) has examples and errors.\n",
				s.FullName(), file.Path())
			for k := range s.Methods().Len() {
				p.method(t, s.Methods().Get(k), all)
			}
			for k := 0; k < len(p.types); k++ { // writing one may add others
				p.definition(p.types[k])
			}
		}
	}
}

func comment(d protoreflect.Descriptor) string {
	at := d.ParentFile().SourceLocations().ByDescriptor(d)
	return strings.Join(strings.Fields(at.LeadingComments+" "+at.TrailingComments), " ")
}

// optionComments describe the fields that most requests have, by their type.
var optionComments = map[protoreflect.Name]string{
	"ReadOptions":  "how stale the response may be; unset: linearizable",
	"WriteOptions": "the idempotency key, which makes a retry safe",
}

func fieldComment(f protoreflect.FieldDescriptor) string {
	if f.Message() == nil {
		return comment(f)
	}
	return cmp.Or(comment(f), optionComments[f.Message().Name()])
}

// checkComments fails the test if a field of a request, or of a message inside it, has no description.
func checkComments(t *testing.T, m protoreflect.MessageDescriptor) {
	if m == nil || m.ParentFile().Package() != "conclave.v1" {
		return
	}
	for i := range m.Fields().Len() {
		f := m.Fields().Get(i)
		if !m.IsMapEntry() && fieldComment(f) == "" {
			t.Errorf("the request field %s has no description: add a comment in %s", f.FullName(), m.ParentFile().Path())
		}
		checkComments(t, f.Message())
	}
}

type servicePage struct {
	*apiPage
	types []protoreflect.Descriptor // the messages and enums that the page refers to
}

// refer returns a link to a message or enum.
func (p *servicePage) refer(d protoreflect.Descriptor) string {
	if d.ParentFile().Package() != "conclave.v1" {
		return "`" + string(d.FullName()) + "`"
	}
	if !slices.Contains(p.types, d) {
		p.types = append(p.types, d)
	}
	return fmt.Sprintf("[%s](#%s)", d.Name(), anchorOf("Type "+string(d.Name())))
}

func (p *servicePage) method(t *testing.T, m protoreflect.MethodDescriptor, all []endpoint) {
	if comment(m) == "" {
		t.Fatalf("%s has no comment", m.FullName())
	}
	checkComments(t, m.Input())
	first, _, _ := strings.Cut(comment(m), ". ")
	stream := map[bool]string{true: "a stream of "}
	p.contents = append(p.contents, []string{fmt.Sprintf("[%s](#%s)", m.Name(), anchorOf(string(m.Name()))), sentence(first)})
	fmt.Fprintf(&p.text, "\n## %s\n\n%s\n\n- Request: %s%s.\n- Response: %s%s.\n", m.Name(), sentence(comment(m)),
		stream[m.IsStreamingClient()], p.refer(m.Input()), stream[m.IsStreamingServer()], p.refer(m.Output()))
	verb, path := placeOf(t, m)
	for _, e := range all {
		if rest, ok := strings.CutPrefix(path, e.mount); ok {
			if found, _ := e.routes.Find(verb, rest); found.Route != nil && found.Route.Path == e.Path && found.Route.Verb == e.Verb {
				heading := e.heading()
				if segments := strings.Split(e.Path, "/"); strings.HasSuffix(e.Path, "*}") && len(segments) > len(strings.Split(rest, "/")) {
					e.Path = strings.Join(segments[:len(segments)-1], "/") // the method omits the optional variable
				}
				fmt.Fprintf(&p.text, "- Endpoint: [%s](%s.md#%s).\n- Permission: %s.\n", heading, e.page.name, anchorOf(heading), e.permission())
				return
			}
		}
	}
	switch {
	case path != "":
		fmt.Fprintf(&p.text, "- Permission: policies see it as a %s of `%s`.\n", verb, path)
	case m.Parent().Name() == "Paths":
		p.text.WriteString("- Permission: that of the endpoint that the request names.\n")
	case m.IsStreamingServer() && m.Parent().Name() != "Snapshots":
		p.text.WriteString("- Permission: `read` on the data of each secret. A prefix watch also names those that the caller may only list, and omits all others.\n")
	default:
		p.text.WriteString("- Permission: see [the endpoints of a node](../api.md#endpoints-of-a-node).\n")
	}
}

// placeOf returns the verb and a path of the endpoint that serves a method. The path is empty if a request chooses it, or the node serves it.
func placeOf(t *testing.T, m protoreflect.MethodDescriptor) (engine.Verb, string) {
	generated, err := protoregistry.GlobalFiles.FindDescriptorByName(m.FullName())
	if err != nil {
		t.Fatal(err)
	}
	if route := proto.GetExtension(generated.Options(), conclavev1.E_Route).(*conclavev1.Route); route != nil {
		verb, _ := engine.VerbOf(route.Verb)
		return verb, strings.Replace(route.Path, "{mount}", append(route.MountTypes, "")[0], 1)
	}
	kind, err := protoregistry.GlobalTypes.FindMessageByName(m.Input().FullName())
	if err != nil {
		t.Fatal(err)
	}
	request := kind.New()
	for _, name := range []protoreflect.Name{"path", "id", "prefix"} {
		if f := request.Descriptor().Fields().ByName(name); f != nil && f.Kind() == protoreflect.StringKind {
			request.Set(f, protoreflect.ValueOfString(strings.ToUpper(string(name))))
		}
	}
	place, _ := conclavev1.PlaceOf(request.Interface())
	verb, _ := engine.VerbOf(place.Verb)
	return verb, place.Mount + place.Path
}

func (p *servicePage) definition(d protoreflect.Descriptor) {
	fmt.Fprintf(&p.text, "\n### Type %s\n\n", d.Name())
	if comment(d) != "" {
		p.text.WriteString(sentence(comment(d)) + "\n\n")
	}
	var rows [][]string
	head := "field | type | description"
	switch d := d.(type) {
	case protoreflect.MessageDescriptor:
		for i := range d.Fields().Len() {
			f := d.Fields().Get(i)
			rows = append(rows, []string{"`" + string(f.Name()) + "`", p.typeOf(f), markdown(fieldComment(f))})
		}
	case protoreflect.EnumDescriptor:
		head = "value | description"
		for i := range d.Values().Len() {
			rows = append(rows, []string{"`" + string(d.Values().Get(i).Name()) + "`", markdown(comment(d.Values().Get(i)))})
		}
	}
	if rows == nil {
		p.text.WriteString("It has no fields.\n")
		return
	}
	p.text.WriteString(markdownTable(head, rows))
}

func (p *servicePage) typeOf(f protoreflect.FieldDescriptor) string {
	name := f.Kind().String()
	switch {
	case f.IsMap():
		return "map of " + p.typeOf(f.MapValue())
	case f.Message() != nil:
		name = p.refer(f.Message())
	case f.Enum() != nil:
		name = p.refer(f.Enum())
	}
	if f.IsList() {
		return "list of " + name
	}
	return name
}
