package main

import (
	"bytes"
	"encoding/json"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/dynamicpb"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/clitest"
	"github.com/conclave-secrets/conclave/internal/testkit/testenv"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// hostileAnswers are the server's responses: these payloads where JSON is expected, or errors if there is none.
var hostileAnswers = map[string]any{
	"names": map[string]any{"keys": []string{clitest.Hostile}},
	"fields": map[string]any{clitest.Hostile: clitest.Hostile, "policy": clitest.Hostile, "help": clitest.Hostile,
		"name": clitest.Hostile, "names": []string{clitest.Hostile}},
	"mounts": map[string]any{clitest.Hostile: map[string]any{"type": clitest.Hostile, "accessor": clitest.Hostile,
		"description": clitest.Hostile, "uuid": clitest.Hostile, "options": map[string]string{clitest.Hostile: clitest.Hostile}}},
	"errors": nil,
}

// serveHostile responds to every API method with hostile text in every string.
func serveHostile(t *testing.T, data any, calls *atomic.Int64) (address, ca string) {
	t.Helper()
	raw, err := json.Marshal(data)
	if err != nil {
		t.Fatal(err)
	}
	answer := func(_ any, stream grpc.ServerStream) error {
		calls.Add(1)
		if err := stream.RecvMsg(&emptypb.Empty{}); err != nil {
			return err
		}
		if data == nil {
			refusal, err := status.New(codes.InvalidArgument, clitest.Hostile).WithDetails(&conclavev1.ErrorDetail{Reason: conclavev1.Reason_REASON_INVALID,
				Outcome: conclavev1.Outcome_OUTCOME_NOT_DONE, Hint: clitest.Hostile})
			if err != nil {
				return err
			}
			return refusal.Err()
		}
		called, _ := grpc.MethodFromServerStream(stream)
		found, err := protoregistry.GlobalFiles.FindDescriptorByName(protoreflect.FullName(strings.ReplaceAll(called[1:], "/", ".")))
		if err != nil {
			return err
		}
		m := dynamicpb.NewMessage(found.(protoreflect.MethodDescriptor).Output())
		fillHostile(m, raw, 5)
		return stream.SendMsg(proto.Message(m))
	}
	return clitest.Serve(t, func(*grpc.Server) {}, grpc.UnknownServiceHandler(answer))
}

// fillHostile sets every field of m except booleans, some of which signal a next page.
func fillHostile(m protoreflect.Message, raw []byte, depth int) {
	value := func(f protoreflect.FieldDescriptor, nested func() protoreflect.Value) protoreflect.Value {
		switch f.Kind() {
		case protoreflect.StringKind:
			return protoreflect.ValueOfString(clitest.Hostile)
		case protoreflect.BytesKind:
			return protoreflect.ValueOfBytes(raw)
		case protoreflect.MessageKind:
			v := nested()
			fillHostile(v.Message(), raw, depth-1)
			return v
		case protoreflect.EnumKind:
			return protoreflect.ValueOfEnum(1)
		case protoreflect.Int32Kind:
			return protoreflect.ValueOfInt32(1)
		case protoreflect.Int64Kind:
			return protoreflect.ValueOfInt64(1)
		case protoreflect.Uint32Kind:
			return protoreflect.ValueOfUint32(1)
		case protoreflect.Uint64Kind:
			return protoreflect.ValueOfUint64(1)
		}
		return f.Default()
	}
	fields := m.Descriptor().Fields()
	for i := 0; i < fields.Len() && depth > 0; i++ {
		switch f := fields.Get(i); {
		case f.IsMap():
			all := m.Mutable(f).Map()
			all.Set(value(f.MapKey(), nil).MapKey(), value(f.MapValue(), all.NewValue))
		case f.IsList():
			all := m.Mutable(f).List()
			all.Append(value(f, all.NewElement))
		default:
			m.Set(f, value(f, func() protoreflect.Value { return m.NewField(f) }))
		}
	}
}

// Whatever a server responds, no command writes terminal control sequences or starts a line with the server's text. The commands
// are the examples in the help.
func TestHostileServers(t *testing.T) {
	testenv.Extended(t)
	t.Chdir(t.TempDir()) // some commands write files
	t.Setenv("HOME", t.TempDir())
	t.Setenv("PATH", t.TempDir()) // and some would start a program that connects to an example's host
	for name, data := range hostileAnswers {
		var calls atomic.Int64
		address, ca := serveHostile(t, data, &calls)
		env := map[string]string{"CONCLAVE_ADDR": address, "CONCLAVE_CACERT": ca, "CONCLAVE_TOKEN": "t", "CONCLAVE_HOME": t.TempDir()}
		leaves(newRoot(cli.Streams{}), func(cmd *cobra.Command) {
			for line := range strings.Lines(cmd.Example) {
				args := strings.Fields(strings.NewReplacer(`'`, "", `"`, "").Replace(line))
				if len(args) < 2 || args[0] != "conclave" || notAsked(line) {
					continue
				}
				var out, told bytes.Buffer
				run(append(args[1:], "--timeout", "5s"), cli.Streams{In: strings.NewReader("x\n"), Out: &out, Err: &told, OutIsTerminal: true,
					Env: func(name string) (string, bool) { v, ok := env[name]; return v, ok }})
				text := told.String()
				if !strings.Contains(line, " policy read ") && !strings.Contains(line, " path-help ") {
					text += out.String() // those print multi-line text
				}
				if strings.Contains("\n"+text, "\nforged line") || !clitest.Harmless(out.String()+text) {
					t.Errorf("%s, %s prints %q", name, strings.TrimSpace(line), out.String()+told.String())
				}
			}
		})
		if calls.Load() < 50 {
			t.Errorf("%s: the server was asked %d times only", name, calls.Load())
		}
	}
}

// notAsked reports whether a command does not contact this server, prints a raw value on request, blocks, or changes this host.
func notAsked(line string) bool {
	for _, word := range []string{"--address", "--config", "conclave server", "conclave dev", "conclave scan",
		"conclave audit verify", "conclave audit query", "-field", "--wait", "--format", "-- nginx", "-- systemctl", "/etc/ssh", "|", ">"} {
		if strings.Contains(line, word) {
			return true
		}
	}
	return false
}
