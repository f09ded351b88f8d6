package surface

import (
	"context"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/bufbuild/protocompile"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// calls lists the gRPC methods, and the fields of their messages by number, name and type.
func calls(ctx context.Context, source string) ([]string, error) {
	compiler := protocompile.Compiler{
		Resolver: protocompile.WithStandardImports(&protocompile.SourceResolver{ImportPaths: []string{filepath.Join(source, "proto")}}),
	}
	names, err := fs.Glob(os.DirFS(filepath.Join(source, "proto")), "conclave/v1/*.proto")
	if err != nil {
		return nil, err
	}
	files, err := compiler.Compile(ctx, names...)
	if err != nil {
		return nil, fmt.Errorf("reading the gRPC interface: %w", err)
	}
	var lines []string
	for _, f := range files {
		for i := range f.Services().Len() {
			s := f.Services().Get(i)
			for k := range s.Methods().Len() {
				m := s.Methods().Get(k)
				lines = append(lines, fmt.Sprintf("rpc %s %s%s -> %s%s", m.FullName(),
					stream(m.IsStreamingClient()), m.Input().FullName(), stream(m.IsStreamingServer()), m.Output().FullName()))
			}
		}
		lines = append(lines, messages(f.Messages())...)
		lines = append(lines, enums(f.Enums())...)
	}
	return lines, nil
}

func stream(is bool) string {
	if is {
		return "stream "
	}
	return ""
}

func messages(all protoreflect.MessageDescriptors) (lines []string) {
	for i := range all.Len() {
		m := all.Get(i)
		for k := range m.Fields().Len() {
			f := m.Fields().Get(k)
			lines = append(lines, fmt.Sprintf("message %s %d %s %s", m.FullName(), f.Number(), f.Name(), typeOf(f)))
		}
		lines = append(lines, messages(m.Messages())...)
		lines = append(lines, enums(m.Enums())...)
	}
	return lines
}

func typeOf(f protoreflect.FieldDescriptor) string {
	kind := f.Kind().String()
	switch {
	case f.IsMap():
		return fmt.Sprintf("map<%s, %s>", typeOf(f.MapKey()), typeOf(f.MapValue()))
	case f.Message() != nil:
		kind = string(f.Message().FullName())
	case f.Enum() != nil:
		kind = string(f.Enum().FullName())
	}
	switch {
	case f.IsList():
		return "repeated " + kind
	case f.HasOptionalKeyword():
		return "optional " + kind
	case f.ContainingOneof() != nil:
		return kind + " in " + string(f.ContainingOneof().Name())
	}
	return kind
}

func enums(all protoreflect.EnumDescriptors) (lines []string) {
	for i := range all.Len() {
		e := all.Get(i)
		for k := range e.Values().Len() {
			v := e.Values().Get(k)
			lines = append(lines, fmt.Sprintf("enum %s %d %s", e.FullName(), v.Number(), v.Name()))
		}
	}
	return lines
}
