package client

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// A stubMethod is a method of a generated client, such as conclavev1.TransitClient.Encrypt.
type stubMethod[Stub, Req, Resp any] func(Stub, context.Context, Req, ...grpc.CallOption) (Resp, error)

// invokeStub calls a method of a generated client. A request that has the field "write" gets an idempotency key, so that it can be retried.
func invokeStub[Stub any, Req proto.Message, Resp any](ctx context.Context, c *Client, activity string, o WriteOptions,
	stub func(grpc.ClientConnInterface) Stub, method stubMethod[Stub, Req, Resp], request Req,
) (none Resp, _ error) {
	k := call{activity: activity, effect: reads}
	if f := request.ProtoReflect().Descriptor().Fields().ByName("write"); f != nil {
		writing, options, err := c.write(activity, o)
		if err != nil {
			return none, err
		}
		k = writing
		if options != nil {
			request.ProtoReflect().Set(f, protoreflect.ValueOfMessage(options.ProtoReflect()))
		}
	}
	k.outside = true // generating an RSA key, or waiting for a directory, takes seconds
	return invoke(ctx, c, k, request, unary(stub, method))
}

// unary adapts a method of a generated client for invoke, which chooses the connection of each attempt.
func unary[Stub, Req, Resp any](
	stub func(grpc.ClientConnInterface) Stub, method stubMethod[Stub, Req, Resp],
) func(context.Context, grpc.ClientConnInterface, Req) (Resp, error) {
	return func(ctx context.Context, conn grpc.ClientConnInterface, r Req) (Resp, error) {
		return method(stub(conn), ctx, r)
	}
}

// present makes nil an empty value, because the API distinguishes empty data from a missing field.
func present(data []byte) []byte {
	if data == nil {
		return []byte{}
	}
	return data
}
