package grpc

import (
	"context"

	"google.golang.org/grpc"
)

// Streaming calls pass the same guards as unary calls. Most guards need neither the request nor the response, so they are written
// once, as unary interceptors, and streams pass through them without either.

// guardStream adapts a unary interceptor to streams.
func guardStream(guard grpc.UnaryServerInterceptor) grpc.StreamServerInterceptor {
	return func(service any, s grpc.ServerStream, info *grpc.StreamServerInfo, handle grpc.StreamHandler) error {
		_, err := guard(s.Context(), nil, &grpc.UnaryServerInfo{Server: service, FullMethod: info.FullMethod}, func(ctx context.Context, _ any) (any, error) {
			return nil, handle(service, guardedStream{s, ctx})
		})
		return err
	}
}

// guardedStream carries the context from the guard.
type guardedStream struct {
	grpc.ServerStream
	ctx context.Context
}

// Context implements grpc.ServerStream.
func (s guardedStream) Context() context.Context { return s.ctx }

// RecvMsg implements grpc.ServerStream. It applies the limits of fields.
func (s guardedStream) RecvMsg(m any) error {
	if err := s.ServerStream.RecvMsg(m); err != nil {
		return err
	}
	return checkFields(m)
}
