package grpc

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"

	ggrpc "google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	gstatus "google.golang.org/grpc/status"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/dynamicpb"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/conclave-secrets/conclave/internal/format/fieldlimit"
)

// oversize makes a field larger than its default limit. It returns that limit, or 0 if the field's size is fixed.
func oversize(m protoreflect.Message, f protoreflect.FieldDescriptor) fieldlimit.Bytes {
	text := func(limit fieldlimit.Bytes) protoreflect.Value {
		if f.Kind() == protoreflect.BytesKind {
			return protoreflect.ValueOfBytes(make([]byte, limit+1))
		}
		return protoreflect.ValueOfString(strings.Repeat("z", int(limit)+1))
	}
	isText := f.Kind() == protoreflect.StringKind || f.Kind() == protoreflect.BytesKind
	switch {
	case f.IsMap():
		all := m.Mutable(f).Map()
		all.Set(text(fieldlimit.List).MapKey(), all.NewValue())
	case f.IsList() && isText:
		m.Mutable(f).List().Append(text(fieldlimit.List))
	case f.IsList():
		for all := m.Mutable(f).List(); all.Len() <= int(fieldlimit.List); {
			all.Append(all.NewElement())
		}
	case f.Message() != nil: // with a field that this release does not know
		m.Mutable(f).Message().SetUnknown(slices.Repeat([]byte{0xf8, 0x7f, 0}, int(fieldlimit.List)))
	case isText:
		m.Set(f, text(fieldlimit.Text))
		return fieldlimit.Text
	default:
		return 0
	}
	return fieldlimit.List
}

// Every method rejects an oversized field before the node sees it. The server has no node, so any other call fails differently.
func TestEveryFieldOfEveryMethodHasALimit(t *testing.T) {
	s, conn := serve(t, Options{})
	tried := 0
	for name := range s.grpc.GetServiceInfo() {
		service, err := protoregistry.GlobalFiles.FindDescriptorByName(protoreflect.FullName(name))
		if err != nil {
			t.Fatal(err)
		}
		methods := service.(protoreflect.ServiceDescriptor).Methods()
		for i := 0; i < methods.Len() && strings.HasPrefix(name, "conclave."); i++ {
			method := methods.Get(i)
			if routeOf(method) != nil && !method.IsStreamingServer() { // the catalogue tests the limits of routes
				continue
			}
			for j := range method.Input().Fields().Len() {
				f, m := method.Input().Fields().Get(j), dynamicpb.NewMessage(method.Input())
				limit := oversize(m, f)
				if limit == 0 || slices.Contains(limitedLater, f.FullName()) {
					continue
				}
				tried++
				stream, err := conn.NewStream(t.Context(), &ggrpc.StreamDesc{}, fmt.Sprintf("/%s/%s", name, method.Name()))
				if err == nil {
					_ = stream.SendMsg(m) // RecvMsg returns the call's error
					err = stream.RecvMsg(&emptypb.Empty{})
				}
				if got := gstatus.Convert(err); got.Code() != codes.InvalidArgument || !strings.Contains(got.Message(), limit.Exceeded(string(f.Name()))) {
					t.Errorf("%s, %s: got %.200v, want the limit of %v", method.FullName(), f.Name(), err, limit)
				}
			}
		}
	}
	if tried < 70 {
		t.Errorf("only %d fields were tried", tried)
	}
}

func TestProtectingHeadersAreRejected(t *testing.T) {
	for _, header := range []string{"X-Vault-Wrap-TTL", "X-Vault-MFA"} {
		ctx := metadata.NewIncomingContext(t.Context(), metadata.Pairs(header, "60"))
		_, err := guardCall(slog.New(slog.DiscardHandler))(ctx, nil, &ggrpc.UnaryServerInfo{}, func(context.Context, any) (any, error) { return nil, nil })
		if err == nil || !strings.Contains(err.Error(), header) {
			t.Errorf("%s: %v", header, err)
		}
	}
}

// gRPC turns that error into DEADLINE_EXCEEDED.
func TestDeadlineOfAWatchIsNoInternalError(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 0)
	defer cancel()
	_, err := guardCall(slog.New(slog.DiscardHandler))(ctx, nil, &ggrpc.UnaryServerInfo{}, func(ctx context.Context, _ any) (any, error) { return nil, context.Cause(ctx) })
	if err != context.DeadlineExceeded {
		t.Error(err)
	}
}
