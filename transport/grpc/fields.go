package grpc

import (
	"context"
	"slices"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/conclave-secrets/conclave/internal/format/fieldlimit"
)

// limitedLater are the fields that may exceed the default, and get their limit where they are used.
var limitedLater = []protoreflect.FullName{
	"conclave.v1.CallPathRequest.body", "conclave.v1.CallPathRequest.parameters", // by the route
	"conclave.v1.PutSecretRequest.data",       // limits.max_value_bytes
	"conclave.v1.RestoreSnapshotRequest.data", // a chunk of a stream
	"conclave.v1.RecoverLostWritesRequest.data",
}

// limitFields rejects a call with an oversized field. The fields of a routed method have the limits of its route.
func limitFields(ctx context.Context, req any, info *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
	if _, ok := info.Server.(routed); ok {
		return handle(ctx, req)
	}
	if err := checkFields(req); err != nil {
		return nil, err
	}
	return handle(ctx, req)
}

// checkFields applies the default limits of JSON requests to the fields of a message.
func checkFields(req any) error {
	m, ok := req.(proto.Message)
	if !ok || proto.Size(m) <= int(fieldlimit.Text) {
		return nil
	}
	for f, value := range m.ProtoReflect().Range {
		var size int
		limit := fieldlimit.Text
		switch {
		case slices.Contains(limitedLater, f.FullName()):
		case f.IsList() || f.Message() != nil:
			alone := m.ProtoReflect().New()
			alone.Set(f, value)
			size, limit = proto.Size(alone.Interface()), fieldlimit.List
		case f.Kind() == protoreflect.StringKind:
			size = len(value.String())
		case f.Kind() == protoreflect.BytesKind:
			size = len(value.Bytes())
		}
		if size > int(limit) {
			return invalid("", "%s", limit.Exceeded(string(f.Name())))
		}
	}
	return nil
}

// checkMetadata rejects the headers of the HTTP API that ask for a protection. If they were ignored, a caller who wants a wrapped
// response would get the secret itself.
func checkMetadata(ctx context.Context) error {
	switch {
	case metadata.ValueFromIncomingContext(ctx, "x-vault-wrap-ttl") != nil:
		return invalid("use Paths.Call, and set its field wrap_ttl", "gRPC calls do not support the header X-Vault-Wrap-TTL")
	case metadata.ValueFromIncomingContext(ctx, "x-vault-mfa") != nil:
		return invalid("send the code to sys/mfa/validate with Paths.Call, or use the HTTP API", "gRPC calls do not support the header X-Vault-MFA")
	}
	return nil
}
