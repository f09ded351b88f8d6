package grpc

import (
	"context"
	"strconv"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/internal/sites/epoch"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// An epochNode is a Node that can lose its history in a forced promotion.
type epochNode interface {
	// Epoch returns the epoch of the node's state, and whether its cluster has, or had, a standby site.
	Epoch() (current uint64, sites bool)
}

// guardEpoch rejects the calls of a client that has seen a later epoch than this node's, and tells the others the node's epoch.
func guardEpoch(n Node) grpc.UnaryServerInterceptor {
	node, ok := n.(epochNode)
	return func(ctx context.Context, req any, info *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
		if !ok || info.FullMethod == conclavev1.Status_Get_FullMethodName {
			return handle(ctx, req)
		}
		current, sites := node.Epoch()
		for _, text := range metadata.ValueFromIncomingContext(ctx, epoch.Header) {
			if seen, err := strconv.ParseUint(text, 10, 64); err == nil && seen > current {
				return nil, &core.Error{Reason: conclavev1.Reason_REASON_NO_LEADER, Outcome: conclavev1.Outcome_OUTCOME_NOT_DONE,
					Message: "this client has seen a later epoch than this node's, so another site was promoted",
					Hint:    "use the nodes of the promoted site; if the cluster was restored from an earlier snapshot instead, restart the client"}
			}
		}
		if sites && mustCheckSites(ctx, n) {
			_ = grpc.SetTrailer(ctx, epochMetadata(current)) // a header would tell a watch that it is established
			return nil, &core.Error{Reason: conclavev1.Reason_REASON_NO_LEADER, Outcome: conclavev1.Outcome_OUTCOME_NOT_DONE,
				Message: "this node has no contact with another site, which may have been promoted", Hint: "ask that site for its epoch first"}
		}
		answer, err := handle(ctx, req)
		if sites && err == nil && req != nil { // a stream has sent its header already
			_ = grpc.SetHeader(ctx, epochMetadata(current)) // it fails only if the client is gone
		}
		return answer, err
	}
}

func epochMetadata(current uint64) metadata.MD {
	return metadata.Pairs(epoch.Header, strconv.FormatUint(current, 10))
}

// mustCheckSites reports whether the client should ask its other addresses before this node serves it.
func mustCheckSites(ctx context.Context, n Node) bool {
	node, ok := n.(interface{ SiteSilent() bool })
	return ok && len(metadata.ValueFromIncomingContext(ctx, epoch.UncheckedHeader)) > 0 && node.SiteSilent()
}
