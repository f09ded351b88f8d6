package grpc

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/conclave-secrets/conclave/internal/network/delivery"
)

// deliveryOf returns the request of a consumer that confirms its credentials, or nil. Its statuses go into the response's trailer.
func deliveryOf(ctx context.Context) *delivery.Request {
	r := delivery.ParseRequest(func(key string) []string { return metadata.ValueFromIncomingContext(ctx, key) })
	if r == nil {
		return nil
	}
	r.Report = func(s delivery.Status) {
		_ = grpc.SetTrailer(ctx, metadata.Pairs(delivery.StatusKey, s.Encode())) // it fails only if the client is gone
	}
	return r
}
