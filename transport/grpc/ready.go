package grpc

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"

	"github.com/conclave-secrets/conclave/core/fault"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// readyHeader is for clients that balance calls without health checks, such as Node's.
const readyHeader = "x-conclave-require-ready"

// requireReady rejects a call with readyHeader while the health check fails. It would otherwise wait for a leader until its deadline.
func requireReady(h *health.Server) grpc.UnaryServerInterceptor {
	return func(ctx context.Context, req any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
		if metadata.ValueFromIncomingContext(ctx, readyHeader) != nil {
			if now, err := h.Check(ctx, &healthpb.HealthCheckRequest{}); err != nil || now.Status != healthpb.HealthCheckResponse_SERVING {
				return nil, fault.Refuse(conclavev1.Reason_REASON_NO_LEADER, "this node is not ready", "try another node; conclave status shows the reason")
			}
		}
		return handle(ctx, req)
	}
}
