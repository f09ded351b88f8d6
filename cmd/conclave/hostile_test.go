package main

import (
	"bytes"
	"crypto/tls"
	"encoding/json"
	"encoding/pem"
	"io"
	"net"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"unicode"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/dynamicpb"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/conclave-secrets/conclave/audit"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// hostile clears a screen, goes back to the start of the line, begins another one and turns
// the direction of reading.
const hostile = "x\x1b[2J\u009b2J\r\nforged line\u202e\t|"

// hostileAnswers are the ways in which the server answers: with these as JSON where JSON is due, and with
// errors if there is none.
var hostileAnswers = map[string]any{
	"names":  map[string]any{"keys": []string{hostile}},
	"fields": map[string]any{hostile: hostile, "policy": hostile, "help": hostile, "name": hostile, "names": []string{hostile}},
	"mounts": map[string]any{hostile: map[string]any{"type": hostile, "accessor": hostile, "description": hostile, "uuid": hostile, "options": map[string]string{hostile: hostile}}},
	"errors": nil,
}

// serveHostile answers each method of the API with hostile text wherever there can be text.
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
			refusal, err := status.New(codes.InvalidArgument, hostile).WithDetails(&conclavev1.ErrorDetail{Reason: conclavev1.Reason_REASON_INVALID,
				Outcome: conclavev1.Outcome_OUTCOME_NOT_DONE, Hint: hostile})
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
	return serve(t, func(*grpc.Server) {}, grpc.UnknownServiceHandler(answer))
}

// serve runs a server in the place of a node, for the length of the test. ca is the file that its clients trust.
func serve(t *testing.T, register func(*grpc.Server), options ...grpc.ServerOption) (address, ca string) {
	t.Helper()
	proof := httptest.NewTLSServer(nil)
	proof.Close()
	ca = filepath.Join(t.TempDir(), "ca.pem")
	if err := os.WriteFile(ca, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: proof.Certificate().Raw}), 0o600); err != nil {
		t.Fatal(err)
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s := grpc.NewServer(append(options, grpc.Creds(credentials.NewTLS(&tls.Config{Certificates: proof.TLS.Certificates})))...)
	register(s)
	go s.Serve(l) //nolint:errcheck // it ends with Stop
	t.Cleanup(s.Stop)
	return l.Addr().String(), ca
}

// fillHostile sets every field of m but the truth values, of which some mean that there is more to come.
func fillHostile(m protoreflect.Message, raw []byte, depth int) {
	value := func(f protoreflect.FieldDescriptor, nested func() protoreflect.Value) protoreflect.Value {
		switch f.Kind() {
		case protoreflect.StringKind:
			return protoreflect.ValueOfString(hostile)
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

// Whatever a server answers, no command writes what moves a cursor or hides text to a terminal, and
// none begins a line with words of the server's. The commands are those of the examples in the help.
func TestHostileServers(t *testing.T) {
	t.Chdir(t.TempDir()) // some commands write files
	for name, data := range hostileAnswers {
		var calls atomic.Int64
		address, ca := serveHostile(t, data, &calls)
		env := map[string]string{"CONCLAVE_ADDR": address, "CONCLAVE_CACERT": ca, "CONCLAVE_TOKEN": "t", "CONCLAVE_HOME": t.TempDir()}
		leaves(newRoot(streams{}), func(cmd *cobra.Command) {
			for line := range strings.Lines(cmd.Example) {
				args := strings.Fields(strings.NewReplacer(`'`, "", `"`, "").Replace(line))
				if len(args) < 2 || args[0] != "conclave" || notAsked(line) {
					continue
				}
				var out, told bytes.Buffer
				run(append(args[1:], "--timeout", "5s"), streams{in: strings.NewReader("x\n"), out: &out, err: &told, outIsTerminal: true,
					env: func(name string) (string, bool) { v, ok := env[name]; return v, ok }})
				text := told.String()
				if !strings.Contains(line, " policy read ") && !strings.Contains(line, " path-help ") {
					text += out.String() // those print texts of several lines
				}
				if strings.Contains("\n"+text, "\nforged line") || !harmless(out.String()+text) {
					t.Errorf("%s, %s prints %q", name, strings.TrimSpace(line), out.String()+told.String())
				}
			}
		})
		if calls.Load() < 50 {
			t.Errorf("%s: the server was asked %d times only", name, calls.Load())
		}
	}
}

// harmless tells whether text has no control or format character but line ends and tabulators.
func harmless(text string) bool {
	return !strings.ContainsFunc(text, func(r rune) bool { return r != '\n' && r != '\t' && unicode.In(r, unicode.Cc, unicode.Cf) })
}

// notAsked tells of a command that asks no server or not this one, prints a value as it is because
// that was asked for, or waits.
func notAsked(line string) bool {
	for _, word := range []string{"--address", "--config", "conclave server", "conclave dev", "conclave scan", "conclave audit verify", "conclave audit query", "-field", "--wait", "--format", "|", ">"} {
		if strings.Contains(line, word) {
			return true
		}
	}
	return false
}

// Who asks with a made-up path, or logs in under a made-up name, writes no lines of his own into what is
// shown of the audit log.
func TestForgedRecords(t *testing.T) {
	inv, out, _ := world(t, "", nil)
	forged := audit.Brief{Type: "access", Who: hostile, Operation: hostile, Path: hostile, Outcome: hostile, Reason: hostile, Remote: hostile}
	for name, table := range map[string]func(io.Writer){
		"query":  func(w io.Writer) { tableRecords(w, []audit.Brief{forged}) },
		"verify": func(w io.Writer) { tableReport(w, audit.Report{Node: hostile, Cluster: hostile}) },
	} {
		out.Reset()
		if err := inv.render(nil, table); err != nil {
			t.Fatal(err)
		}
		if strings.Contains(out.String(), "\nforged line") || !harmless(out.String()) {
			t.Errorf("%s prints %q", name, out)
		}
	}
}
